//! Tasks that this node has handed off, but must keep on its disk: see `Mesh::parks`.
//!
//! Their owners tell which of them are finished. The others are merged again when a node has gone,
//! because it may have had the last copy in memory, and when enough nodes have disks.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::mesh::{Instance, Time};
use crate::queues::Queues;
use crate::queues::context::Context;
use crate::queues::copy::QueueCopy;
use crate::queues::copy::deduplication::Deduplication;
use crate::queues::copy::finished::Finished;
use crate::queues::copy::store::Store;
use crate::queues::copy::task::State;
use crate::queues::owner::QueueOwner;
use crate::wire::queues::{FinishedIds, Message, TaskId};

/// How often owners are asked for their finished ids.
const ASK_EVERY: Time = Time::from_secs(10);

#[derive(Debug, Default)]
pub(in crate::queues) struct Parked {
    /// The tasks with their message ids. Without these, a resend would be a second task.
    pub(in crate::queues) queues: BTreeMap<Bytes, QueueCopy>,
    /// An owner has asked for it. Its view of the members can be ahead of this node's.
    pub(in crate::queues) is_required: bool,
    ask_at: Time,
}

impl Context {
    fn parks(&self) -> bool {
        self.parked.is_required || self.mesh.parks()
    }

    /// Some tasks are about to leave a store, because other nodes have them.
    pub(in crate::queues) fn park(
        &mut self,
        queue: &Bytes,
        (store, ids): (&Store, &Deduplication),
        tasks: &[TaskId],
    ) {
        if tasks.is_empty() || !self.parks() {
            return;
        }
        let parked = self.parked.queues.entry(queue.clone()).or_default();
        for (id, task) in tasks.iter().filter_map(|id| Some((*id, store.get(*id)?))) {
            let is_dead = task.state() == State::Dead;
            let state = if is_dead {
                task.state()
            } else {
                State::Uncommitted
            };
            parked.store.add(&task.entry(id), state);
            for note in store.export_notes(id, self.now) {
                parked.store.note(id, &note, self.now);
            }
            if let Some(id) = ids.key_of(id).and_then(|key| ids.get(key, self.now)) {
                parked.deduplication.merge(&id, self.now);
            }
        }
        self.start_ticking();
    }

    /// Asks the owners of parked tasks for their finished ids, if that is due.
    pub(in crate::queues) fn check_parked(&mut self) {
        if self.now < self.parked.ask_at {
            return;
        }
        self.parked.ask_at = self.now + ASK_EVERY;
        for parked in self.parked.queues.values_mut() {
            parked.deduplication.expire(self.now);
        }
        for queue in Vec::from_iter(self.parked.queues.keys().cloned()) {
            self.send(self.owner_of(&queue), Message::AskFinished { queue });
        }
    }

    /// An owner has sent finished ids.
    pub(in crate::queues) fn handle_finished(&mut self, queue: &Bytes, ids: &[FinishedIds]) {
        let Some((parked, journal)) = self.parked.queues.get_mut(queue).zip(self.journal.as_mut())
        else {
            return;
        };
        let (parked, mut finished) = (&mut parked.store, Finished::default());
        ids.iter().for_each(|it| finished.merge(it, self.now));
        let done = parked.iter().map(|(id, _)| id);
        for id in Vec::from_iter(done.filter(|id| finished.contains(*id))) {
            parked.remove(id);
            journal.queue(queue).note_tasks([id]);
        }
        if parked.len() == 0 {
            self.parked.queues.remove(queue);
        }
    }
}

impl QueueOwner {
    /// A node with parked tasks asks which are finished.
    pub(in crate::queues) fn tell_finished(
        &self,
        context: &mut Context,
        to: Instance,
        queue: &Bytes,
    ) {
        let (owned, now) = (self.queues.get(queue).into_iter(), context.now);
        for ids in owned.flat_map(|it| it.copy().finished.export(now)) {
            let queue = queue.clone();
            context.send(to, Message::FinishedIds { queue, ids });
        }
    }
}

impl Queues {
    /// Merges the parked tasks again, if the mesh has changed so that this is due.
    pub(in crate::queues) fn review_parked(&mut self, has_node_gone: bool) {
        let (now, context) = (self.context.now, &mut self.context);
        let is_due = || context.mesh.all_know_jobs() && (has_node_gone || !context.parks());
        if context.parked.queues.is_empty() || !is_due() {
            return;
        }
        for (queue, copy) in std::mem::take(&mut context.parked.queues) {
            context.note_dropped(&queue, &copy.store);
            self.owner.merge_marked(context, &queue, copy.pieces(now));
        }
    }
}
