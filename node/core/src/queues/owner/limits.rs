//! Applies the limits of work queues: for each queue, for all queues of a node, and for their
//! number.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::QueueOwner;
use super::capacity::Capacity;
use crate::mesh::Instance;
use crate::output::Output;
use crate::queues::context::Context;
use crate::queues::copy::fair_share;
use crate::queues::copy::store::Store;
use crate::wire::queues::Message;

/// How many refused queues are remembered, to ask for them later.
pub(super) const MAX_REFUSED: usize = 100_000;

impl QueueOwner {
    pub(in crate::queues) fn capacity_of(&self, context: &Context, queue: &[u8]) -> Capacity {
        if context.mesh.stops_on_disk() {
            // No pusher is read any more, and tasks that wait for room would be lost.
            return Capacity::UNLIMITED;
        }
        let (rule, limits) = (context.rule(queue), &context.limits);
        // For other queues, all those of a restricted client count as one.
        let extra = match context.shares.find(queue) {
            Some(_) => 0,
            None => self.shared.iter().map(|it| it.saturating_sub(1)).sum(),
        };
        Capacity {
            tasks: rule.tasks.unwrap_or(limits.queue_tasks),
            bytes: rule.bytes.unwrap_or(limits.queue_bytes),
            free: self.free_bytes,
            share: limits.all_bytes / self.len().saturating_sub(extra).max(1),
        }
    }

    /// Counts the free bytes, and removes dead letters if there are too many.
    pub(super) fn count_usage(&mut self, context: &mut Context) {
        let limits = context.limits;
        let mut shared = vec![0; self.shared.len()];
        let shares = self
            .active()
            .filter_map(|it| context.shares.find(it.name()));
        shares.for_each(|share| shared[share] += 1);
        self.shared = shared;
        let stores = self.queues.values().map(|owned| &owned.copy().store);
        let open: usize = stores.clone().map(|it| it.open().1).sum();
        let dead: usize = stores.clone().map(Store::dead_bytes).sum();
        self.free_bytes = limits.all_bytes.saturating_sub(open);
        if dead > limits.all_dead_bytes {
            let share = fair_share(stores.map(Store::dead_bytes), limits.all_dead_bytes);
            for owned in self.queues.values_mut() {
                owned.limit_dead_letters(context, share);
            }
        }
    }

    /// Whether the node accepts this queue. If not, it asks the sender again when there is room for
    /// another queue.
    pub(super) fn accepts(&mut self, context: &mut Context, queue: &Bytes, from: Instance) -> bool {
        if self.get(queue).is_some() {
            return true;
        }
        if self.has_slot(context, queue) {
            if let Some(share) = context.shares.find(queue) {
                self.shared[share] += 1;
            }
            return true;
        }
        let refused = &mut self.refused;
        if refused.len() < MAX_REFUSED || refused.contains_key(queue) {
            let nodes = refused.entry(queue.clone()).or_default();
            if nodes.is_empty() {
                context
                    .outputs
                    .push_back(Output::TooManyQueues(queue.clone()));
            }
            nodes.insert(from);
        }
        false
    }

    /// Whether there is room for another queue. The names of a restricted client take no more slots
    /// than they leave to others.
    pub(in crate::queues) fn has_slot(&self, context: &Context, queue: &[u8]) -> bool {
        let share = context.shares.find(queue);
        let taken = share.map_or(0, |share| self.shared[share]);
        taken < context.limits.queues.saturating_sub(self.len())
    }

    /// Asks for refused queues again, as far as there is room now.
    pub(super) fn ask_refused(&mut self, context: &mut Context) {
        let is_active = |it: &Bytes| self.queues.get(it).is_some_and(|it| !it.is_dormant());
        self.strays.review(context, is_active);
        let mut asked = BTreeSet::new();
        let due = self.refused.keys().filter(|it| self.has_slot(context, it));
        let free = context.limits.queues.saturating_sub(self.len());
        for queue in due.take(free).cloned().collect::<Vec<Bytes>>() {
            for node in self.refused.remove(&queue).unwrap_or_default() {
                let queue = queue.clone();
                context.send(node, Message::PushAgain { queue });
                asked.insert(node);
            }
        }
        for node in asked {
            context.send(node, Message::TellRegistrations);
        }
    }
}
