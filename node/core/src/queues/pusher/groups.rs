//! Stores published messages until their groups have them.
//!
//! Disks are slower than a burst. So a group first uses this node's budget, and then slows the
//! publishers that can wait. The messages of other publishers are dropped. A group that is full or
//! commits nothing slows nobody.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Pushes;
use super::outgoing::{Outgoing, Source};
use crate::mesh::{ClientId, Instance};
use crate::output::{DropReason, Grouped, Inner, Output, PublishError};
use crate::queues::context::Context;

/// How many uncommitted messages, and how many bytes, the publisher's node stores for a full group.
pub(super) const MAX_GROUPED_TASKS: usize = 100_000;
const MAX_GROUPED_BYTES: usize = 64 << 20;

/// Publishers are slowed when this many quarters of the budget are used. The rest stays free for
/// the messages of publishers that cannot wait.
const SLOWING_QUARTERS: usize = 3;

/// The last read of each slowed publisher is stored, up to this multiple of the budget.
const MAX_BUDGETS: usize = 4;

impl Pushes {
    /// Sends published messages to the owners of their groups' queues. A message without room is
    /// dropped, unless `waits_for_room` lets it wait.
    pub(in crate::queues) fn handle_grouped(
        &mut self,
        context: &mut Context,
        messages: &[Grouped],
        waits_for_room: bool,
    ) {
        let mut queues = BTreeSet::new();
        for message in messages {
            let queue = &message.queue;
            let receipt = message.receipt;
            if waits_for_room || self.admit_grouped(context, message) {
                let source = Source::Publisher {
                    receipt,
                    waits_for_room,
                };
                self.add(context, source, queue.clone(), &message.body);
                queues.insert(queue);
            } else if let Some(receipt) = receipt {
                self.counts.unclaimed += 1;
                let refusal = Inner::GroupHas(receipt, Some(PublishError::GroupFull));
                context.outputs.push_back(Output::Inner(refusal));
            } else {
                context.note_drop(queue, DropReason::GroupBehind, 1);
            }
        }
        self.send_sorted(context, queues);
    }

    /// Whether a message has room. Slows its publisher if the room is running out.
    fn admit_grouped(&mut self, context: &mut Context, message: &Grouped) -> bool {
        let queue = &message.queue;
        if let Some(client) = message.publisher
            && self.is_slowing(context, queue)
        {
            self.slowed.insert((client, queue.clone()));
            context.start_ticking();
            return self.budget.grouped_bytes() / MAX_BUDGETS < context.limits.uncommitted_bytes;
        }

        !self.is_group_full(context, queue, message.receipt.is_some())
    }

    /// Whether this node has no room for a further message to a group. One that `is_acked` is also
    /// refused while the owner reports the group as full, because its publisher must not wait.
    pub(in crate::queues) fn is_group_full(
        &self,
        context: &Context,
        queue: &[u8],
        is_acked: bool,
    ) -> bool {
        let outgoing = self.queues.get(queue);
        let size = outgoing.map(Outgoing::size).unwrap_or_default();
        let is_large = size.items >= MAX_GROUPED_TASKS || size.bytes >= MAX_GROUPED_BYTES;
        (is_acked && outgoing.is_some_and(Outgoing::is_full))
            || (is_large && outgoing.is_some_and(|it| it.was_full_recently(context.awake_time())))
            || size.bytes >= self.share_of(context.limits.uncommitted_bytes)
    }

    fn is_slowing(&self, context: &Context, queue: &[u8]) -> bool {
        let share = self.share_of(context.limits.uncommitted_bytes / 4 * SLOWING_QUARTERS);
        let outgoing = self.queues.get(queue);
        outgoing.is_some_and(|it| it.size().bytes >= share && it.is_advancing(context.awake_time()))
    }

    /// The bytes that one queue may have, if all groups share `budget`.
    ///
    /// Once the budget is used up, that is an equal share, so that slow groups do not block the
    /// others. It is halved at twice the budget, again at three times, and so on. That bounds the
    /// total, although groups that have filled up earlier exceed their share.
    fn share_of(&self, budget: usize) -> usize {
        match self.budget.grouped_bytes() / budget.max(1) {
            0 => usize::MAX,
            times => (budget / self.queues.len().max(1)) >> (times - 1).min(63),
        }
    }

    /// Whether a publisher must wait for a group. `Output::Client` follows when it may continue.
    pub(crate) fn slows(&self, client: ClientId) -> bool {
        self.slowed
            .range((client, Bytes::new())..)
            .next()
            .is_some_and(|(slowed, _)| *slowed == client)
    }

    /// Lets the publishers continue whose groups have caught up, are full or have stalled.
    pub(in crate::queues) fn resume_publishers(&mut self, context: &mut Context) {
        for (client, queue) in std::mem::take(&mut self.slowed) {
            if self.is_slowing(context, &queue) {
                self.slowed.insert((client, queue));
                context.start_ticking();
            } else {
                context.outputs.push_back(Output::Client(client));
            }
        }
    }

    /// Handles an owner's report that a group's queue is full. Publishers that wait for acks get an
    /// error, but their messages stay at this node, and may still be committed.
    pub(in crate::queues) fn handle_full(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
    ) {
        let outgoing = self.queues.get_mut(queue);
        let now = context.awake_time();
        for receipt in outgoing.into_iter().flat_map(|it| it.note_full(from, now)) {
            self.budget.refuse(context, receipt);
        }
        self.send(context, queue);
    }
}
