//! The progress of this node's workers. A report restarts the time of the tasks that the worker has
//! received later, in all its queues, because it may do them in turn.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::credits::Credits;
use super::in_flight::Tasks;
use crate::mesh::{ClientId, Time};
use crate::queues::context::Context;
use crate::queues::sequences::ArrivalSeq;
use crate::queues::timers::MAX_PROGRESS_INTERVAL;
use crate::wire::queues::{Job, Message, ReportedTask, TaskId};

/// How many times within a queue's `time` the owners are told of a worker's progress. The interval
/// is at most [`MAX_PROGRESS_INTERVAL`].
const PER_TASK_TIME: u32 = 10;

/// The progress of a worker that is not yet sent to the queues' owners.
///
/// **Invariant:** whenever this node restarts the time of a task, it tells the task's owner, too.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The earliest task with an unsent report. The time of this task and of all later tasks will
    /// restart.
    since: Option<ArrivalSeq>,
    next_at: Time,
}

/// The tasks of one queue whose timeouts a [`Job::Working`] restarts: those with new reports of
/// progress, and those that wait behind them at the worker.
type Restarted = (Vec<ReportedTask>, Vec<TaskId>);

impl Progress {
    /// Whether the owners may be notified again.
    pub(super) fn is_due(&self, now: Time) -> bool {
        now >= self.next_at
    }

    /// Notes a report about the task with this number. Returns whether it is the first unsent
    /// report.
    pub(super) fn note(&mut self, number: ArrivalSeq) -> bool {
        let before = self.since;
        self.since = Some(before.map_or(number, |it| it.min(number)));
        before.is_none()
    }

    /// Sends the collected progress to the owners, and sets the earliest time for the next message.
    pub(super) fn flush(
        &mut self,
        context: &mut Context,
        client: ClientId,
        tasks: &mut Tasks,
        credits: &Credits,
    ) {
        let queues = self.restart(tasks, context.now);
        let all = credits.queues().chain(queues.keys());
        let intervals = all.map(|queue| context.rule(queue).time / PER_TASK_TIME);
        self.next_at = context.now + intervals.fold(MAX_PROGRESS_INTERVAL, Time::min);
        for (queue, restarted) in queues {
            send_working(context, client, &queue, restarted);
        }
    }

    /// Restarts the time of the earliest reported task and of all later tasks. Returns them by
    /// queue.
    fn restart(&mut self, tasks: &mut Tasks, now: Time) -> BTreeMap<Bytes, Restarted> {
        let mut queues: BTreeMap<Bytes, Restarted> = BTreeMap::new();
        let Some(since) = self.since.take() else {
            return queues;
        };
        for (id, task) in tasks.iter_mut().filter(|it| it.1.number >= since) {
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

pub(super) fn send_working(
    context: &mut Context,
    worker: ClientId,
    queue: &Bytes,
    restarted: Restarted,
) {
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
