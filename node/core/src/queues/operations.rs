//! The commands with which operators inspect and change a queue. Removed tasks count as finished,
//! so no other copy brings them back.

use bytes::Bytes;

use super::Queues;
use super::copy::Order;
use super::sequences::ChangeSeq;
use crate::disk::{Clocks, QueueRows, Restored};
use crate::mesh::{Instance, Time, WorkerId};
use crate::wire::queues::TaskId;

/// A change that an operator makes to a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Removes the tasks that wait for a worker or for the end of a delay.
    Purge,
    /// Removes all committed tasks. Also removes the queue itself, unless it has workers. So a
    /// group to which no client is subscribed ceases to exist.
    Delete,
    /// Removes a dead letter.
    Discard(TaskId),
    /// Gives a dead letter to workers again, or ends the delay of a failed task.
    Retry(TaskId),
    /// Stops the queue's deliveries to workers. The value is when the command was given, by the
    /// wall clock since 1970.
    Pause(Time),
    /// Restarts the deliveries of a paused queue. The value is when the command was given, by the
    /// wall clock since 1970.
    Resume(Time),
}

/// The result of an [`Operation`] at one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operated {
    /// The number of tasks that the operation has changed.
    pub tasks: usize,
    /// Whether this node is the owner for the queue's name, and the queue exists here.
    pub exists: bool,
    /// Whether the operation is incomplete and must be repeated, because the queue is moving
    /// between nodes, or has more tasks than one call removes.
    pub is_partial: bool,
    /// The queue's owner in this node's view.
    pub owner: Option<Instance>,
    /// The number of the queue's latest change after the operation. The operation survives this
    /// node's death once [`Queues::is_replicated`] returns true for this number. For all but a
    /// retry, [`Queues::is_confirmed`] is enough.
    pub change: u64,
}

/// A command for many tasks of a queue. It runs in steps: see [`Queues::bulk_step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bulk {
    /// What happens to which tasks.
    pub action: BulkAction,
    /// Selects the tasks whose last failure contains this text. If empty, it selects all.
    pub reason: String,
}

/// What a [`Bulk`] command does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BulkAction {
    /// Gives dead letters to workers again.
    RetryDead,
    /// Removes dead letters.
    DiscardDead,
    /// Ends the delays of failed tasks.
    RetryFailed,
}

impl From<BulkAction> for Bulk {
    fn from(action: BulkAction) -> Self {
        let reason = String::new();
        Self { action, reason }
    }
}

/// The result of one step of a [`Bulk`] command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BulkStep {
    /// The number of changed tasks.
    pub tasks: usize,
    /// If tasks are left, the position to pass as `after` to the next step. It stays the same while
    /// the command must wait for a moving queue.
    pub next: Option<u64>,
}

impl BulkStep {
    /// The most tasks that one step changes, so that the node's other work is held up only for a
    /// moment. Their bytes have a limit, too.
    pub const MAX_TASKS: usize = 10_000;
}

/// A task that waits for a worker or for the end of a delay.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingTask {
    /// The id of the task.
    pub id: TaskId,
    /// How often the task has failed.
    pub attempts: u8,
    /// The reason of the task's last failure, if this owner knows it.
    pub reason: Bytes,
    /// The time until the task's delay ends, or zero if it has none.
    pub delay: Time,
    /// The time since the task was first due.
    pub age: Time,
    /// The task's content: its ZMTP frames, including the frame headers.
    pub body: Bytes,
}

/// A task in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunningTask {
    /// The id of the task.
    pub id: TaskId,
    /// How often the task has failed.
    pub attempts: u8,
    /// The reason of the task's last failure, if this owner knows it.
    pub reason: Bytes,
    /// The worker that has the task. `None` if that worker is unknown, or was lost and may still
    /// return to continue the task.
    pub worker: Option<WorkerId>,
    /// How long the task has been in flight.
    pub age: Time,
    /// Whether the task's worker reports progress.
    pub reports_progress: bool,
    /// The task's content: its ZMTP frames, including the frame headers.
    pub body: Bytes,
}

impl Queues {
    /// Applies an operation to this node's copy of a queue.
    pub fn operate(&mut self, queue: &Bytes, operation: Operation, now: Time) -> Operated {
        self.enter(now);
        let mut operated = self.owner.operate(&mut self.context, queue, operation);
        operated.is_partial |= match operation {
            Operation::Pause(_) | Operation::Resume(_) => false,
            Operation::Purge => self.replicas.has_orphan(&self.context, queue),
            _ => self.replicas.has_former(&self.context, queue),
        };
        self.dispatch_local();
        operated
    }

    /// Runs the next step of a command for many tasks. Pass 0 as `after` for the first step, and
    /// then [`BulkStep::next`] of the previous result.
    pub fn bulk_step(&mut self, queue: &Bytes, bulk: &Bulk, after: u64, now: Time) -> BulkStep {
        self.enter(now);
        let context = &mut self.context;
        let after = Order::from_key(after);
        let step = self.owner.bulk_step(context, queue, bulk, after);
        self.dispatch_local();
        step
    }

    /// The sequence number of a queue's latest change, if this node has the queue. Pass it to
    /// [`Self::is_replicated`] to learn when the queue's current state is safe.
    pub fn last_change(&self, queue: &[u8]) -> Option<u64> {
        self.owner.last_change(queue).map(|it| it.0)
    }

    /// Whether a queue's changes up to the number `change` have reached its replica, and the disks
    /// of both the owner and the replica.
    pub fn is_replicated(&self, queue: &[u8], change: u64) -> bool {
        self.owner
            .is_replicated(&self.context, queue, ChangeSeq(change))
    }

    /// Whether the changes up to the number `change` no longer keep the replica and the disks busy.
    /// Unlike [`Self::is_replicated`], this does not wait for a new replica to be complete.
    pub fn is_acked(&self, queue: &[u8], change: u64) -> bool {
        self.owner.is_acked(&self.context, queue, ChangeSeq(change))
    }

    /// Whether the commands up to the number `change` have reached the replica and the disks, and
    /// all nodes that answer know of them.
    pub fn is_confirmed(&self, queue: &[u8], change: u64) -> bool {
        self.is_acked(queue, change)
            && self
                .context
                .notices
                .is_witnessed_by_all(queue, ChangeSeq(change))
    }

    /// The first `max` tasks of a queue that wait for a worker or for the end of a delay.
    pub fn waiting_tasks(&self, queue: &[u8], max: usize, now: Time) -> Vec<WaitingTask> {
        self.owner.waiting_tasks(queue, max, now)
    }

    /// The first waiting tasks of a queue that are not delayed, `max` at most.
    pub fn ready_tasks(&self, queue: &[u8], max: usize, now: Time) -> Vec<WaitingTask> {
        self.owner.ready_tasks(queue, max, now)
    }

    /// The delayed tasks of a queue that are due first, `max` at most.
    pub fn delayed_tasks(&self, queue: &[u8], max: usize, now: Time) -> Vec<WaitingTask> {
        self.owner.delayed_tasks(queue, max, now)
    }

    /// The oldest tasks in flight of a queue, `max` at most.
    pub fn running_tasks(&self, queue: &[u8], max: usize, now: Time) -> Vec<RunningTask> {
        let awake = self.context.mesh.awake_time(now);
        self.owner.running_tasks(queue, max, now, awake)
    }

    /// Whether this node has no tasks left to hand off to other owners, and no replica of a lost
    /// owner left to promote.
    pub(crate) fn is_settled(&self) -> bool {
        self.owner.is_settled(&self.context) && !self.replicas.has_orphans(&self.context)
    }

    /// Adds the tasks of a backup to a queue, if this node owns it. With `again`, tasks that are
    /// already finished are added under new ids. Returns the sequence number of the queue's latest
    /// change, so that the caller can wait until the tasks are replicated.
    pub(crate) fn add_backup(
        &mut self,
        queue: &Bytes,
        stored: QueueRows,
        clocks: Clocks,
        again: bool,
        restored: &mut Restored,
        now: Time,
    ) -> Option<u64> {
        self.enter(now);
        let context = &mut self.context;
        let owner = &mut self.owner;
        let change = owner.add_backup(context, queue, stored, clocks, again, restored);
        self.dispatch_local();
        change.map(|it| it.0)
    }
}
