//! Silent workers: PULL sockets, and group members without a credit. They do not report outcomes,
//! so a task is done when it has been written.

use std::collections::{BTreeSet, HashSet, VecDeque};

use bytes::Bytes;

use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::queues::context::Context;
use crate::queues::worker::Workers;
use crate::wire::queues::{Outcome, TaskId};

/// The tasks that a client gets without reporting their outcomes.
#[derive(Debug, Default)]
pub(in crate::queues) struct Silent {
    queues: BTreeSet<Bytes>,
    /// Bytes that were taken for writing, and bytes that have been written.
    taken: u64,
    written: u64,
    unwritten: VecDeque<Unwritten>,
    /// When something was last written, or nothing was waiting.
    progress_at: Time,
}

#[derive(Debug)]
struct Unwritten {
    /// Where the task ends, in bytes since the connection began.
    end: u64,
    id: TaskId,
    /// If nothing is written for this long, the client is disconnected and others get the task.
    patience: Time,
}

impl Silent {
    pub(in crate::queues) fn is_of(&self, queue: &Bytes) -> bool {
        self.queues.contains(queue)
    }

    /// The client does not report tasks of this queue.
    pub(in crate::queues) fn begin(&mut self, queue: Bytes) {
        self.queues.insert(queue);
    }

    /// The client reports tasks of this queue from now on, or gets none.
    pub(in crate::queues) fn end(&mut self, queue: &Bytes) {
        self.queues.remove(queue);
    }

    /// Notes a task that ends after `waiting` bytes.
    pub(in crate::queues) fn give(
        &mut self,
        id: TaskId,
        waiting: usize,
        patience: Time,
        now: Time,
    ) {
        if self.unwritten.is_empty() {
            self.progress_at = now;
        }
        let end = self.taken + waiting as u64;
        self.unwritten.push_back(Unwritten { end, id, patience });
    }

    /// The tasks that were not written.
    pub(in crate::queues) fn unwritten(&self) -> HashSet<TaskId> {
        self.unwritten.iter().map(|it| it.id).collect()
    }

    /// Whether it has not read for too long.
    fn is_stuck(&self, now: Time, resumed_at: Time) -> bool {
        let since = self.progress_at.max(resumed_at);
        let first = self.unwritten.front();
        first.is_some_and(|it| since + it.patience <= now)
    }

    /// Counts bytes that are about to be written.
    pub(in crate::queues) fn take(&mut self, bytes: usize) {
        self.taken += bytes as u64;
    }

    fn next_written(&mut self) -> Option<TaskId> {
        let first = self.unwritten.front()?;
        if first.end > self.written {
            return None;
        }
        self.unwritten.pop_front().map(|it| it.id)
    }
}

impl Workers {
    /// Disconnects silent workers that have not read for nearly as long as a task may take.
    /// Unwritten tasks then go to other workers, so these workers must not get them, too.
    pub(in crate::queues) fn close_stuck(&self, context: &mut Context) {
        let resumed_at = context.mesh.pause().map_or(Time::ZERO, |it| it.resumed_at);
        let now = context.now;
        let stuck = self.clients.iter();
        let stuck = stuck.filter(|(_, worker)| worker.silent.is_stuck(now, resumed_at));
        let stuck = stuck.map(|(client, _)| Output::CloseClient(*client));
        context.outputs.extend(stuck);
    }

    /// Whether a client gets tasks without reporting their outcomes.
    pub(in crate::queues) fn is_silent(&self, client: ClientId) -> bool {
        let worker = self.clients.get(&client);
        worker.is_some_and(|it| !it.silent.queues.is_empty())
    }

    /// Whether a task waits to be written to a silent worker.
    pub(in crate::queues) fn is_any_unwritten(&self) -> bool {
        let mut clients = self.clients.values();
        clients.any(|worker| !worker.silent.unwritten.is_empty())
    }

    /// More bytes have been written to a client.
    pub(in crate::queues) fn handle_written(
        &mut self,
        context: &mut Context,
        client: ClientId,
        bytes: usize,
    ) {
        let Some(worker) = self.clients.get_mut(&client) else {
            return;
        };
        let silent = &mut worker.silent;
        silent.written += bytes as u64;
        silent.progress_at = context.now;
        let written: Vec<TaskId> = std::iter::from_fn(|| silent.next_written()).collect();
        for id in written {
            self.end(context, client, id, &Outcome::Done);
        }
    }
}
