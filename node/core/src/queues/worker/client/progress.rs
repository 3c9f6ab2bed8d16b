//! The progress of this node's workers. A report restarts the time of the tasks that the worker has
//! received later, in all its queues, because it may do them in turn.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Worker;
use crate::mesh::{ClientId, Time};
use crate::queues::context::Context;
use crate::queues::worker::{Key, Workers};
use crate::wire::queues::{Job, Message, ReportedTask, TaskId};

/// Owners learn of a worker's progress at most this often within the time of a task, and at least
/// every [`MAX_INTERVAL`].
const PER_TASK_TIME: u32 = 10;
const MAX_INTERVAL: Time = Time::from_secs(1);

/// A lost host is only noticed after some seconds. A task with reports must not time out before.
pub(in crate::queues) const MIN_REPORTED_TIME: Time = Time::from_secs(5);

/// The progress of a worker that is not yet sent to the queues' owners.
#[derive(Debug, Default)]
pub(in crate::queues) struct Progress {
    /// The number of the earliest task.
    since: Option<u64>,
    next_at: Time,
}

/// The tasks of one queue in [`Job::Working`].
type Restarted = (Vec<ReportedTask>, Vec<TaskId>);

impl Worker {
    /// Restarts the time of the tasks that are due for it. Returns them by queue.
    fn restart(&mut self, now: Time) -> BTreeMap<Bytes, Restarted> {
        let mut queues: BTreeMap<Bytes, Restarted> = BTreeMap::new();
        let Some(since) = self.progress.since.take() else {
            return queues;
        };
        for (id, task) in self.in_flight.iter_mut().filter(|it| it.1.number >= since) {
            let (reported, waiting) = queues.entry(task.queue.clone()).or_default();
            match task
                .reported
                .filter(|_| std::mem::take(&mut task.is_unsent))
            {
                Some(mark) => reported.push(ReportedTask { id: *id, mark }),
                None => waiting.push(*id),
            }
            task.at = now;
        }
        queues
    }
}

impl Workers {
    /// A client reports that it is working on a task. Returns whether it has the task.
    pub(in crate::queues) fn note_working(
        &mut self,
        context: &mut Context,
        client: ClientId,
        task: ReportedTask,
    ) -> bool {
        let Some(worker) = self.clients.get_mut(&client) else {
            return false;
        };
        let Some(in_flight) = worker.in_flight.get_mut(&task.id) else {
            return false;
        };
        if in_flight.is_held {
            // It still runs an earlier delivery, maybe from another connection.
            (in_flight.is_held, in_flight.times) = (false, in_flight.times.max(1));
            worker.isolation.held.retain(|(it, _)| it.id != task.id);
        }
        (in_flight.at, in_flight.is_late) = (context.now, false);
        // From the first report on, the task must survive the loss of this node.
        match in_flight.reported.replace(task.mark) {
            Some(_) => in_flight.is_unsent = true,
            None => send(context, client, &in_flight.queue, (vec![task], Vec::new())),
        }
        let number = in_flight.number;
        self.note_progress(context, client, number);
        true
    }

    /// Sends an owner the marks of a worker's tasks, or of `only` one of them.
    pub(in crate::queues) fn send_marks(
        &self,
        context: &mut Context,
        key: &Key,
        only: Option<TaskId>,
    ) {
        let (owner, queue, client) = key;
        let Some(in_flight) = self.clients.get(client).map(|it| &it.in_flight) else {
            return;
        };
        let ids = only.map_or_else(|| Vec::from_iter(in_flight.keys().copied()), |id| vec![id]);
        let reported = |id: TaskId| {
            let task = in_flight
                .get(&id)
                .filter(|it| it.queue == *queue && !it.is_late)?;
            task.reported.map(|mark| ReportedTask { id, mark })
        };
        let mut tasks = Vec::from_iter(ids.into_iter().filter_map(reported));
        tasks.sort_unstable_by_key(|it| it.id);
        if !tasks.is_empty() {
            let holding = Job::Holding {
                queue: queue.clone(),
                worker: (context.me, *client),
                tasks,
            };
            context.send(*owner, Message::Job(holding));
        }
    }

    /// A client has made a report about its task with this number.
    pub(in crate::queues) fn note_progress(
        &mut self,
        context: &mut Context,
        client: ClientId,
        number: u64,
    ) {
        let worker = self.clients.get_mut(&client);
        let Some(worker) = worker.filter(|it| !it.in_flight.is_empty()) else {
            return;
        };
        let progress = &mut worker.progress;
        let before = progress.since;
        progress.since = Some(before.map_or(number, |it| it.min(number)));
        if context.now >= progress.next_at {
            self.send_progress(context, client);
        } else if before.is_none() {
            self.progressed.insert(client);
            context.start_ticking();
        }
    }

    /// Notifies the owners of all progress that is due.
    pub(in crate::queues) fn send_due_progress(&mut self, context: &mut Context) {
        for client in std::mem::take(&mut self.progressed) {
            match self.clients.get(&client).map(|it| it.progress.next_at) {
                Some(at) if context.now < at => drop(self.progressed.insert(client)),
                _ => self.send_progress(context, client),
            }
        }
    }

    fn send_progress(&mut self, context: &mut Context, client: ClientId) {
        let Some(worker) = self.clients.get_mut(&client) else {
            return;
        };
        let queues = worker.restart(context.now);
        let all = worker.credits.keys().chain(queues.keys());
        let intervals = all.map(|queue| context.rule(queue).time / PER_TASK_TIME);
        worker.progress.next_at = context.now + intervals.fold(MAX_INTERVAL, Time::min);
        for (queue, restarted) in queues {
            send(context, client, &queue, restarted);
        }
    }
}

fn send(context: &mut Context, worker: ClientId, queue: &Bytes, restarted: Restarted) {
    let (queue, (reported, waiting)) = (queue.clone(), restarted);
    let owner = context.owner_of(&queue);
    let working = Job::Working {
        queue,
        worker,
        reported,
        waiting,
    };
    context.send(owner, Message::Job(working));
}
