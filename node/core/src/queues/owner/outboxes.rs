//! The owner's operations on outboxes: the queues in which an edge stores data for its hub.

use bytes::Bytes;

use super::QueueOwner;
use crate::mesh::{ClientId, Time};
use crate::queues::context::Context;
use crate::queues::copy::QueueCopy;
use crate::queues::failure::Failure;
use crate::queues::{LongestWait, QueueSize};
use crate::wire::queues::{Piece, TaskId};

impl QueueOwner {
    pub(in crate::queues) fn named_copies(&self) -> impl Iterator<Item = (&Bytes, &QueueCopy)> {
        self.queues.all().iter().map(|(name, it)| (name, it.copy()))
    }

    pub(in crate::queues) fn may_deliver(&self, context: &Context, queue: &Bytes) -> bool {
        let is_held = self
            .queues
            .get(queue)
            .is_some_and(|it| it.is_paused() || it.has_chores(context));
        context.owns(queue) && !is_held && !context.awaits_tasks(queue)
    }

    pub(in crate::queues) fn usage_of(&self, context: &Context, queue: &Bytes) -> f64 {
        self.queues.get(queue).map_or(0.0, |owned| {
            let capacity = self.admission.capacity_of(context, &self.queues, queue);
            capacity.usage(owned.store())
        })
    }

    /// Turns tasks of an edge's outbox into dead letters with this `failure`, although no worker
    /// has had them.
    pub(in crate::queues) fn reject(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        tasks: Vec<TaskId>,
        failure: &Failure,
    ) {
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.give_to_nobody(&tasks, context.awake_time());
            let me = context.me;
            self.handle_failed(context, me, queue, (me, ClientId::INTERNAL), tasks, failure);
        }
    }

    pub(in crate::queues) fn add_own(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        piece: Piece,
    ) {
        self.queues.open(context, queue).append(context, piece);
    }

    /// The number of tasks in a queue, without dead letters.
    pub(crate) fn waiting_in(&self, queue: &[u8]) -> usize {
        self.copy_of(queue)
            .map_or(0, |it| it.store.len() - it.store.dead())
    }

    /// A counter that changes when a merge reorders the queue's tasks. A caller that reads the
    /// queue by position must then start over.
    pub(crate) fn moves_in(&self, queue: &[u8]) -> u64 {
        self.copy_of(queue).map_or(0, |it| it.store.moves())
    }

    /// The size of each queue.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = QueueSize<'_>> {
        self.named_copies().map(|(name, copy)| QueueSize {
            queue: name,
            waiting: copy.store.len() - copy.store.dead(),
            dead: copy.store.dead(),
        })
    }

    /// The longest wait in each queue with ready tasks.
    pub(crate) fn longest_waits(&self, now: Time) -> impl Iterator<Item = LongestWait<'_>> {
        self.named_copies().filter_map(move |(name, copy)| {
            let count = copy.store.len() - copy.store.dead();
            Some(LongestWait {
                queue: name,
                count: count as u64,
                age: copy.store.longest_wait(now)?,
            })
        })
    }
}
