//! Tells the queues' owners that a worker makes progress, so that its tasks do not time out. A
//! report about one task also restarts the timeouts of all tasks that the worker has received
//! later, from any queue, because the worker may do them one after another.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::credits::Credits;
use super::in_flight::Tasks;
use crate::mesh::{ClientId, Time};
use crate::queues::context::Context;
use crate::queues::sequences::ArrivalSeq;
use crate::queues::timers::MAX_PROGRESS_INTERVAL;
use crate::wire::queues::{Job, Message, ReportedTask, TaskId};

/// How many times within a task's timeout (the queue's setting `time`) a worker's progress may be
/// sent to the queues' owners. The interval is at most [`MAX_PROGRESS_INTERVAL`].
const PER_TASK_TIME: u32 = 10;

/// Collects a worker's reports about tasks, to restart the tasks' timeouts in batches.
///
/// **Invariant:** whenever this node restarts the timeout of a task, it also tells the owner of the
/// task's queue.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The earliest task, in order of arrival, that the worker has reported on since its progress
    /// was last sent to the queues' owners. The next sending restarts the timeouts of this task and
    /// all later ones.
    since: Option<ArrivalSeq>,
    next_at: Time,
}

/// The tasks of one queue whose timeouts a [`Job::Working`] restarts: those with new reports of
/// progress, and those that wait behind them at the worker.
type Restarted = (Vec<ReportedTask>, Vec<TaskId>);

impl Progress {
    /// Whether enough time has passed to send the worker's progress to the queues' owners again.
    pub(super) fn is_due(&self, now: Time) -> bool {
        now >= self.next_at
    }

    /// Records that the worker has reported on the task that arrived as `number`. Returns whether
    /// this is its first report since its progress was last sent to the queues' owners.
    pub(super) fn note(&mut self, number: ArrivalSeq) -> bool {
        let before = self.since;
        self.since = Some(before.map_or(number, |it| it.min(number)));
        before.is_none()
    }

    /// Restarts the timeouts of the tasks that the worker has reported on and of those behind them,
    /// and tells the queues' owners. Sets the earliest time for doing so again.
    pub(super) fn flush(
        &mut self,
        context: &mut Context,
        client: ClientId,
        tasks: &mut Tasks,
        credits: &Credits,
    ) {
        let queues = self.restart_timeouts(tasks, context.now);
        let intervals = credits
            .queues()
            .chain(queues.keys())
            .map(|queue| context.rule(queue).time / PER_TASK_TIME);
        self.next_at = context.now + intervals.fold(MAX_PROGRESS_INTERVAL, Time::min);
        for (queue, restarted) in queues {
            send_working(context, client, &queue, restarted);
        }
    }

    /// Restarts the timeout of the earliest task that the worker has reported on since the last
    /// call, and of all tasks that arrived after it. Returns these tasks by queue.
    fn restart_timeouts(&mut self, tasks: &mut Tasks, now: Time) -> BTreeMap<Bytes, Restarted> {
        let mut queues: BTreeMap<Bytes, Restarted> = BTreeMap::new();
        let Some(since) = self.since.take() else {
            return queues;
        };

        for (id, task) in tasks.iter_mut().filter(|(_, task)| task.number >= since) {
            let (reported, waiting) = queues.entry(task.queue.clone()).or_default();
            if let Some(mark) = task.reported
                && task.is_unsent
            {
                task.is_unsent = false;
                reported.push(ReportedTask { id: *id, mark });
            } else {
                waiting.push(*id);
            }
            task.timeout_started_at = now;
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
    let queue = queue.clone();
    let (reported, waiting) = restarted;
    let owner = context.owner_of(&queue);
    let working = Job::Working {
        queue,
        worker,
        reported,
        waiting,
    };
    context.send(owner, Message::Job(working));
}
