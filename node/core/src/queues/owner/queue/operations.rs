//! The operations of `queues/operations.rs` on one queue.

use super::OwnedQueue;
use crate::mesh::Time;
use crate::queues::context::Context;
use crate::queues::copy::task::State;
use crate::queues::{Operated, Operation, WaitingTask};
use crate::wire::queues::{TaskId, failures};

/// How many tasks one call removes, so that it delays messages only for a moment.
const MAX_REMOVED: usize = 50_000;

fn is_waiting(state: State) -> bool {
    matches!(state, State::Ready | State::Later(_) | State::Delayed(_))
}

impl OwnedQueue {
    pub(in crate::queues) fn operate(
        &mut self,
        context: &mut Context,
        operation: Operation,
    ) -> Operated {
        let store = &self.copy.store;
        let those = |is_meant: fn(State) -> bool| -> Vec<TaskId> {
            let tasks = store.iter().filter(|(_, task)| is_meant(task.state()));
            tasks.map(|(id, _)| id).take(MAX_REMOVED).collect()
        };
        let tasks = match operation {
            Operation::Purge => those(is_waiting),
            Operation::Delete => those(|state| state != State::Uncommitted),
            Operation::Discard(id) | Operation::Retry(id) => {
                Vec::from_iter((store.state(id) == Some(State::Dead)).then_some(id))
            }
        };
        let count = tasks.len();
        if matches!(operation, Operation::Retry(_)) {
            self.revive(context, &tasks);
        } else {
            self.counts.purged += count as u64;
            self.finish(context, tasks);
        }
        Operated {
            tasks: count,
            is_partial: count == MAX_REMOVED || self.is_awaited(context),
            owner: Some(context.me),
            change: self.feeds.last_change(),
        }
    }

    pub(in crate::queues) fn is_replicated(&self, context: &Context, change: u64) -> bool {
        let feeds = &self.feeds;
        (feeds.replica().is_none() || feeds.is_complete()) && feeds.acked_change(context) >= change
    }

    pub(in crate::queues) fn last_change(&self) -> u64 {
        self.feeds.last_change()
    }

    /// Whether the tasks of a former owner may still arrive.
    pub(in crate::queues) fn is_awaited(&self, context: &Context) -> bool {
        self.arrival.is_awaited(context, &self.name)
    }

    /// The tasks that wait, in order.
    pub(in crate::queues) fn waiting(&self, now: Time) -> impl Iterator<Item = WaitingTask> {
        let tasks = self.copy.store.iter().filter(|it| is_waiting(it.1.state()));
        tasks.map(move |(id, task)| WaitingTask {
            id,
            attempts: failures(task.attempt),
            delay: match task.state() {
                State::Later(at) | State::Delayed(at) => at.saturating_sub(now),
                _ => Time::ZERO,
            },
            body: task.body.clone(),
        })
    }
}
