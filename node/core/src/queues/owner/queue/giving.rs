//! Decides when a queue delivers, and whether it must take turns with other queues of its group.

use super::OwnedQueue;
use crate::mesh::{Awake, WorkerId};
use crate::names::groups;
use crate::queues::context::Context;

impl OwnedQueue {
    /// Gives ready tasks to workers, now or at the end of this input.
    pub(super) fn give(&mut self, context: &mut Context) {
        if self.workers().is_empty() && groups::parts(self.name()).is_some() {
            // The consumer of another prefix may inherit these messages, or wait for their commit.
            context.interleaved.insert(self.name().clone());
        } else if self.only_consumer().is_none() {
            self.give_at_most(context, usize::MAX);
        } else if self.has_deliveries(context) {
            context.interleaved.insert(self.name().clone());
        }
    }

    /// Gives ready tasks to workers. Returns how many it has given, or dropped for their age.
    pub(in crate::queues::owner) fn give_at_most(
        &mut self,
        context: &mut Context,
        max: usize,
    ) -> usize {
        if !self.has_deliveries(context) || !self.is_settled(context) {
            return 0;
        }
        let copy = &mut self.copy;
        let outage = self.redelivery.outage();
        self.consumers
            .give(context, copy, outage, &self.chores, &mut self.counts, max)
    }

    fn has_deliveries(&self, context: &mut Context) -> bool {
        let can_deliver =
            self.store().has_ready() && !self.workers().is_empty() && !self.is_paused();
        can_deliver && context.cached_owner_of(self.name()) == context.me
    }

    /// Whether the queue need not wait for other copies, or for bulk work on its tasks.
    pub(in crate::queues::owner) fn is_settled(&self, context: &Context) -> bool {
        !context.is_arriving(self.name())
            && !context.incoming.awaits_ids(self.name())
            && !self.has_chores(context)
    }

    /// The worker that gets all messages of this group's queue in their order. A sticky queue has
    /// an order for each topic instead. And a hung job must not hold up the group's other queues.
    pub(in crate::queues::owner) fn only_consumer(&self) -> Option<WorkerId> {
        groups::parts(self.name())?;
        let mut workers = self.workers().iter();
        let (worker_id, worker) = workers.next()?;
        let is_hung = worker.is_late() && !worker.silent;
        let keeps_order = !is_hung && !self.workers().is_any_sticky();
        (keeps_order && workers.next().is_none()).then_some(*worker_id)
    }

    pub(in crate::queues::owner) fn free_credit(&self) -> usize {
        let free = self.workers().free();
        free.map(|(_, it)| it.credit as usize - it.busy()).sum()
    }

    pub(in crate::queues::owner) fn joined_at(&self, worker_id: WorkerId) -> Option<Awake> {
        self.renewal.joined_at(worker_id)
    }

    /// Whether this queue without workers may soon get a consumer of the group's other queues, who
    /// has joined these at `started_at`.
    pub(in crate::queues::owner) fn expects(
        &mut self,
        context: &Context,
        worker_id: WorkerId,
        started_at: Option<Awake>,
    ) -> bool {
        let now = context.awake_time();
        self.consumers.is_catching_up(&worker_id)
            || started_at.is_some_and(|at| self.renewal.may_still_join(worker_id, at, now))
    }
}
