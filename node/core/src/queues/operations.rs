//! What operators do with a queue. Removed tasks count as finished, so no other copy brings them
//! back.

use bytes::Bytes;

use super::Queues;
use super::owner::queue::is_arriving;
use crate::mesh::{Instance, Time};
use crate::wire::queues::TaskId;

/// A change that an operator makes to a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Removes the tasks that wait for a worker or for their time.
    Purge,
    /// Removes all committed tasks, and the queue unless it has workers.
    Delete,
    /// Removes a dead letter.
    Discard(TaskId),
    /// Gives a dead letter to workers again.
    Retry(TaskId),
}

/// The result of an [`Operation`] at one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operated {
    /// The number of tasks that it has changed.
    pub tasks: usize,
    /// It must be repeated, because the queue is moving or has more tasks than one call removes.
    pub is_partial: bool,
    /// The queue's owner in this node's view.
    pub owner: Option<Instance>,
    /// It survives this node's death once [`Queues::is_replicated`] holds for this change.
    pub change: u64,
}

/// A task that waits for a worker or for its time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingTask {
    /// The task.
    pub id: TaskId,
    /// How often it has failed.
    pub attempts: u8,
    /// How long it is still held back.
    pub delay: Time,
    /// Its frames with their headers.
    pub body: Bytes,
}

impl Queues {
    /// Applies an operation to this node's copy of a queue.
    pub fn operate(&mut self, queue: &Bytes, operation: Operation, now: Time) -> Operated {
        self.enter(now);
        let context = &mut self.context;
        let is_owner = context.owns(queue);
        let mut operated = Operated::default();
        match self.owner.queues.get_mut(queue) {
            Some(owned) if is_owner => operated = owned.operate(context, operation),
            Some(owned) => operated.is_partial = owned.copy().store.len() > 0,
            None => operated.is_partial = is_owner && is_arriving(context, queue),
        }
        if is_owner && operation == Operation::Delete {
            self.owner.retire_if_empty(context, queue);
        }
        operated.is_partial |= self.replicas.has_former(context, queue);
        let owner = Some(context.owner_of(queue));
        self.dispatch_local();
        Operated { owner, ..operated }
    }

    /// Whether the replica of a queue includes this change, and the disks of both nodes do.
    pub fn is_replicated(&self, queue: &[u8], change: u64) -> bool {
        let owned = self.owner.queues.get(queue);
        owned.is_none_or(|it| it.is_replicated(&self.context, change))
    }

    /// The first waiting tasks of a queue, `max` at most.
    pub fn waiting_tasks(&self, queue: &[u8], max: usize, now: Time) -> Vec<WaitingTask> {
        let owned = self.owner.get(queue).into_iter();
        owned.flat_map(|it| it.waiting(now)).take(max).collect()
    }
}
