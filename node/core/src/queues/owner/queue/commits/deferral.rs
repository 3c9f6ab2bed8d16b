//! An owner with little memory leaves new tasks at their pusher's node while it is over its budget.
//!
//! Tasks that wait at an owner are replicated. The next owner cannot tell which of them were acked,
//! so it keeps them all, and their pushers send as many again. Without deferral, each restart would
//! make a full queue larger.

use bytes::Bytes;

use super::{Commits, PushedTasks, holds_published_messages};
use crate::mesh::{Instance, Time};
use crate::queues::context::Context;
use crate::queues::copy::{OVERHEAD_BYTES, QueueCopy, Store, key_in};
use crate::queues::owner::capacity::{Intake, NextTask};
use crate::queues::timers::DEFERRED_RESEND_TIMEOUT;
use crate::wire::queues::{AckedTask, Message, Pushed, TaskId};

/// The first task that an owner has left at a pusher's node. The later ones stay there, too.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deferred {
    number: u64,
    task: NextTask,
    /// When the owner asked for the tasks.
    asked_at: Option<Time>,
}

impl Commits {
    pub(in crate::queues::owner) fn has_deferred(&self) -> bool {
        self.origins.values().any(|it| it.deferred.is_some())
    }

    /// Whether a deferred task was pushed at the same node as task `id`, and before it.
    pub(in crate::queues::owner) fn has_deferred_before(&self, id: TaskId) -> bool {
        let origin = self.origins.get(&Instance(id.origin));
        let deferred = origin.and_then(|it| it.deferred);
        deferred.is_some_and(|it| it.number < id.number)
    }

    /// The largest task that waits for room at a pusher's node.
    pub(super) fn next_deferred(&self) -> Option<NextTask> {
        self.origins
            .values()
            .filter_map(|it| it.deferred)
            .filter(|it| it.asked_at.is_none())
            .map(|it| it.task)
            .max_by_key(|it| it.bytes)
    }

    /// Cuts a batch from a pusher's node before the first task that must stay there. Tasks that the
    /// queue already knows take no room, and their pushers must get the ack before the queue
    /// forgets them.
    pub(in crate::queues::owner) fn defer(
        &mut self,
        queue: &[u8],
        copy: &QueueCopy,
        intake: Option<Intake>,
        pushed: &mut PushedTasks<'_>,
    ) {
        let from = pushed.from;
        let tasks = &mut pushed.tasks;
        let origin = self.origins.entry(from).or_default();
        if pushed.after > origin.received {
            return;
        }
        let received = origin.received;
        let last = origin.last;
        let newest = tasks.last().map_or(0, |it| it.task.number);
        let resent = origin.deferred.take_if(|it| it.number <= newest);
        let Some(intake) = intake else {
            return;
        };

        // Pushers' nodes take turns: while one waits, the others must not take the room. And the
        // task that this owner has asked for gets in, even if another one was faster.
        let must_wait = self.next_deferred().is_some();
        let asked = resent.filter(|it| it.asked_at.is_some());
        let accepted_up_to = asked.map_or(received, |it| it.number.max(received));
        let is_deferred = |task: &Pushed| {
            let is_exempt = task.number <= last && intake.takes_last;
            task.number > accepted_up_to
                && !is_exempt
                && (must_wait || intake.defers(&copy.store, next_of(task), task.again))
                && !is_known(queue, copy, from, task, pushed.acked)
        };
        if let Some(at) = tasks.iter().position(|it| is_deferred(&it.task)) {
            let first = &tasks[at].task;
            self.origins.entry(from).or_default().deferred = Some(Deferred {
                number: first.number,
                task: next_of(first),
                asked_at: None,
            });
            tasks.truncate(at);
        }
    }

    /// Asks the pushers' nodes for their deferred tasks if the queue can commit them now.
    pub(in crate::queues::owner) fn ask_deferred(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        store: &Store,
        intake: Option<Intake>,
    ) {
        let next = self.next_deferred().unwrap_or(NextTask::NONE);
        let has_room = intake.is_none_or(|it| it.has_room(store, next));
        let takes_last = intake.is_none_or(|it| it.takes_last);
        let now = context.now;
        for (node, origin) in &mut self.origins {
            // No resend comes if the node has gone, or another owner has acked its tasks.
            let is_overdue = |at: Time| at + DEFERRED_RESEND_TIMEOUT <= now;
            origin
                .deferred
                .take_if(|it| it.asked_at.is_some_and(is_overdue));

            let waiting = origin.deferred.as_mut().filter(|it| it.asked_at.is_none());
            if let Some(deferred) = waiting
                && (has_room || takes_last && deferred.number <= origin.last)
            {
                deferred.asked_at = Some(now);
                origin.is_asked = true;
                let queue = queue.clone();
                context.send(*node, Message::PushAgain { queue });
            }
        }
    }
}

fn next_of(task: &Pushed) -> NextTask {
    NextTask {
        bytes: OVERHEAD_BYTES + task.body.len(),
        is_due: true,
    }
}

/// Whether the queue has, or has finished, a task that node `from` has pushed.
fn is_known(
    queue: &[u8],
    copy: &QueueCopy,
    from: Instance,
    task: &Pushed,
    acked: &[AckedTask],
) -> bool {
    let origin = from.0;
    let number = task.number;
    let at = acked.binary_search_by_key(&number, |it| it.number);
    let acked = at.ok().map(|at| acked[at]);
    let pushed = TaskId { origin, number };
    let id = acked.and_then(AckedTask::own_id).unwrap_or(pushed);
    let body_key = if holds_published_messages(queue) {
        key_in(&task.body)
    } else {
        None
    };
    let push_key = acked.filter(|_| id == pushed).map(|it| it.key);
    let key = body_key.or(push_key);
    copy.store.contains(id)
        || copy.finished.contains(id)
        || key.is_some_and(|it| copy.has_message(it))
}
