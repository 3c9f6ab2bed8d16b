//! Counts the uncommitted tasks of each pusher and of all, and decides who may add more.

use std::collections::{BTreeSet, HashMap};

use super::Outcome;
use super::acked::Waiter;
use super::outgoing::{Push, Source};
use super::shares::{Shares, Usage};
use crate::copies::Amount;
use crate::invariants::invariant;
use crate::mesh::ClientId;
use crate::output::{Inner, Output, PublishError, PushError, Receipt};
use crate::queues::Limits;
use crate::queues::context::Context;

/// Limits for the uncommitted messages of a group. Further messages are dropped, because a slow
/// group must not hold publishers back.
const MAX_GROUPED_TASKS: usize = 100_000;
const MAX_GROUPED_BYTES: usize = 64 << 20;

/// When the budget of all pushers is used up, each queue may still take the budget divided by this.
/// So this many queues fit before the hard limit of twice the budget.
const QUEUE_SHARES: usize = 64;

/// Counts the memory of uncommitted tasks, and the acks that clients wait for.
///
/// **Invariant:** a task counts from [`Budget::add`] until [`Budget::release`], even if its pusher
/// has gone. A pusher that was stopped by these limits is woken when it may be read again.
#[derive(Debug, Default)]
pub(in crate::queues) struct Budget {
    pushers: HashMap<ClientId, Pusher>,
    shares: Shares,
    tasks: usize,
    /// Number of acked messages and pushes without an answer.
    awaited: usize,
    /// Bytes from pushers, and bytes for groups.
    bytes: usize,
    grouped_bytes: usize,
}

/// A client that pushes tasks.
#[derive(Debug, Default)]
struct Pusher {
    used: Used,
    /// For how many acks the client waits.
    awaited: usize,
}

/// The uncommitted tasks of one pusher, in all queues or in one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Used {
    tasks: usize,
    bytes: usize,
}

impl Budget {
    pub(super) fn len(&self) -> usize {
        self.tasks
    }

    pub(super) fn open(&mut self, client: ClientId) {
        self.pushers.insert(client, Pusher::default());
    }

    /// A pusher has disconnected. Its tasks stay.
    pub(super) fn close(&mut self, client: ClientId) {
        self.pushers.remove(&client);
    }

    pub(super) fn set_name(&mut self, client: ClientId, name: Option<&str>) {
        self.shares.set_name(client, name);
    }

    /// Whether the limits for pushers let a client be read now. [`Self::has_share`] checks the
    /// further limit of a restricted client.
    pub(super) fn may_read(&self, client: ClientId, limits: &Limits) -> bool {
        let pusher = self.pushers.get(&client);
        pusher.is_none_or(|it| !it.used.is_full(limits) && it.used.fits(self.usage(limits)))
    }

    /// Whether a restricted client is within its share of the budget, and so may be read. No output
    /// follows when that changes.
    pub(super) fn has_share(&self, client: ClientId, limits: &Limits) -> bool {
        let pusher = self.pushers.get(&client).zip(self.share(client, limits));
        pusher.is_none_or(|(it, share)| it.used.fits(share))
    }

    pub(super) fn has_used_share(&self, client: ClientId, limits: &Limits) -> bool {
        self.share(client, limits)
            .is_some_and(|it| it.fullness() == 2)
    }

    /// Whether a pusher that has `used` this much in a queue may add another task to it. Even if
    /// full queues take the whole budget, each other queue has a small share.
    pub(super) fn has_room_in(
        &self,
        client: ClientId,
        queue_bytes: usize,
        used: Used,
        limits: &Limits,
    ) -> bool {
        let fits = |usage: Usage| {
            let is_small = queue_bytes < usage.limit / QUEUE_SHARES;
            is_small && usage.fullness() < 2 || used.fits(usage)
        };
        !used.is_full(limits)
            && fits(self.usage(limits))
            && self.share(client, limits).is_none_or(fits)
    }

    pub(in crate::queues) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.pushers.get(&client).is_some_and(|it| it.awaited > 0)
    }

    /// Whether a client waits for an ack.
    pub(in crate::queues) fn is_awaited(&self) -> bool {
        self.awaited > 0
    }

    /// Whether clients wait for at least as many acks as there are uncommitted tasks.
    pub(super) fn are_all_awaited(&self) -> bool {
        self.tasks <= self.awaited
    }

    /// Whether the acked pushes of a client are refused.
    pub(super) fn refuses(&self, client: ClientId, mut limits: Limits) -> bool {
        // Refusals begin at twice the limits. A pusher that is also a worker is read beyond its
        // limits, because it may have to report a task.
        limits.pusher_tasks *= 2;
        limits.pusher_bytes *= 2;
        let pusher = self.pushers.get(&client);
        pusher.is_some_and(|it| it.used.is_full(&limits)) || self.fullness(&limits) == 2
    }

    /// Whether the queue of a group accepts no more messages. When all groups together reach their
    /// limit, each may still have an equal share, so that slow groups do not stop others.
    pub(super) fn is_group_full(
        &self,
        Amount { items, bytes }: Amount,
        queues: usize,
        limits: &Limits,
    ) -> bool {
        // Halve each group's share for each further multiple of the limit that all groups use. That
        // bounds the total, although groups that filled up earlier exceed their share.
        let share = match self.grouped_bytes / limits.uncommitted_bytes {
            0 => MAX_GROUPED_BYTES,
            times => (limits.uncommitted_bytes / queues.max(1)) >> (times - 1).min(63),
        };
        items >= MAX_GROUPED_TASKS || bytes >= share.min(MAX_GROUPED_BYTES)
    }

    pub(super) fn add(&mut self, push: &mut Push) {
        let bytes = push.cost();
        self.tasks += 1;
        match push.source {
            Source::Pusher(client) | Source::Acked(client, _) => {
                self.bytes += bytes;
                push.share = self.shares.add(client, bytes);
                if let Some(pusher) = self.pushers.get_mut(&client) {
                    pusher.used.add(bytes);
                }
            }
            Source::Publisher { receipt, .. } => {
                self.grouped_bytes += bytes;
                self.awaited += usize::from(receipt.is_some());
            }
        }
    }

    /// A client waits for one more ack.
    pub(super) fn begin_wait(&mut self, client: ClientId) {
        self.pushers.entry(client).or_default().awaited += 1;
        self.awaited += 1;
    }

    /// A client no longer waits for one of its acks.
    pub(super) fn end_wait(&mut self, client: ClientId) {
        self.awaited -= 1;
        if let Some(pusher) = self.pushers.get_mut(&client) {
            pusher.awaited -= 1;
        }
    }

    /// The publisher of an acked message learns that a group is full.
    pub(super) fn refuse(&mut self, context: &mut Context, receipt: Receipt) {
        self.awaited -= 1;
        let answer = Inner::GroupHas(receipt, Some(PublishError::GroupFull));
        context.outputs.push_back(Output::Inner(answer));
    }

    /// Removes tasks from the budget, and notifies the clients that have waited for them.
    pub(super) fn release(&mut self, context: &mut Context, pushes: Vec<Push>, outcome: Outcome) {
        let fullness = self.fullness(&context.limits);
        for push in pushes {
            self.release_one(context, push, outcome, fullness);
        }
        invariant("without tasks, no bytes count and no client waits", || {
            self.tasks > 0 || self.bytes + self.grouped_bytes + self.awaited == 0
        });
        if self.fullness(&context.limits) < fullness {
            let pushers = BTreeSet::from_iter(self.pushers.keys().copied()).into_iter();
            context.outputs.extend(pushers.map(Output::Client));
        }
    }

    /// Removes a task from the budget, and notifies its client. `fullness` is the result of
    /// [`Self::fullness`] before the owner's ack.
    fn release_one(
        &mut self,
        context: &mut Context,
        push: Push,
        outcome: Outcome,
        fullness: usize,
    ) {
        let (bytes, has_failed) = (push.cost(), outcome == Outcome::Unreplicated);
        self.tasks -= 1;
        let client = match push.source {
            Source::Pusher(client) => client,
            Source::Acked(client, acked) => {
                for Waiter { client, id, .. } in acked.waiters {
                    self.end_wait(client);
                    let answer = Inner::Pushed(client, id, has_failed.then_some(PushError::Late));
                    context.outputs.push_back(Output::Inner(answer));
                }
                client
            }
            Source::Publisher { receipt, .. } => {
                self.grouped_bytes -= bytes;
                self.awaited -= usize::from(receipt.is_some());
                let error = has_failed.then_some(PublishError::Late);
                let answer = receipt.map(|receipt| Output::Inner(Inner::GroupHas(receipt, error)));
                return context.outputs.extend(answer);
            }
        };
        self.bytes -= bytes;
        if let Some(name) = &push.share {
            self.shares.remove(name, bytes);
        }
        if let Some(pusher) = self.pushers.get_mut(&client) {
            let used = &mut pusher.used;
            let was_full = used.is_full(&context.limits);
            used.remove(bytes);
            let has_room = was_full && !used.is_full(&context.limits);
            if has_room || fullness > 0 && used.is_empty() {
                context.outputs.push_back(Output::Client(client));
            }
        }
    }

    /// How many times the limit of all pushers together is exceeded: 0, 1 or 2.
    fn fullness(&self, limits: &Limits) -> usize {
        self.usage(limits).fullness()
    }

    fn usage(&self, limits: &Limits) -> Usage {
        let (bytes, limit) = (self.bytes, limits.uncommitted_bytes);
        Usage { bytes, limit }
    }

    fn share(&self, client: ClientId, limits: &Limits) -> Option<Usage> {
        self.shares.usage(client, self.usage(limits))
    }
}

impl Used {
    pub(super) fn add(&mut self, bytes: usize) {
        self.tasks += 1;
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, bytes: usize) {
        self.tasks -= 1;
        self.bytes -= bytes;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks == 0
    }

    /// Whether a pusher with these tasks may add another.
    fn fits(&self, usage: Usage) -> bool {
        match usage.fullness() {
            0 => true,
            // Beyond the limit, only a pusher without uncommitted tasks may add a task, so that
            // each gets its turn.
            1 => self.is_empty(),
            // At twice the limit, no pusher may add a task. Otherwise, an endless series of
            // connections could leave one task each.
            _ => false,
        }
    }

    fn is_full(&self, limits: &Limits) -> bool {
        self.tasks >= limits.pusher_tasks || self.bytes >= limits.pusher_bytes
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::mesh::{Instance, Time};
    use crate::names::groups::name;
    use crate::output::Grouped;
    use crate::queues::Queues;
    use crate::wire::{MessageSeq, StreamId};

    fn grouped(receipt: Option<crate::output::Receipt>) -> Grouped {
        Grouped {
            queue: Bytes::from_static(b"$group.g A"),
            body: Bytes::from_static(b"\0\x01A"),
            receipt,
        }
    }

    #[test]
    fn groups_that_take_nothing_leave_room_for_others() {
        let limits = Limits {
            queue_tasks: 0,
            uncommitted_bytes: 10_000,
            ..Limits::default()
        };
        let mut queues = Queues::new(Instance(1), limits);
        let message = |group: &str| Grouped {
            queue: name(group.as_bytes(), b"A"),
            ..grouped(None)
        };
        for group in 0..20 {
            let stuck = message(&format!("stuck{group}"));
            queues.handle_grouped(&vec![stuck; 1000], Time::ZERO);
        }
        let dropped = queues.stats().counts.unclaimed;
        assert!(dropped > 19_000, "{dropped}");
        queues.handle_grouped(&[message("busy")], Time::ZERO);
        assert_eq!(queues.stats().counts.unclaimed, dropped);
    }

    #[test]
    fn messages_for_a_full_group_are_dropped_and_reported() {
        let limits = Limits {
            queue_tasks: 10,
            ..Limits::default()
        };
        let mut queues = Queues::new(Instance(1), limits);
        queues.handle_grouped(&vec![grouped(None); MAX_GROUPED_TASKS], Time::ZERO);
        queues.handle_grouped(&vec![grouped(None); 10], Time::ZERO);
        assert_eq!(queues.stats().counts.unclaimed, 0);
        queues.handle_grouped(
            &[
                grouped(None),
                grouped(Some((StreamId::new(3), MessageSeq::new(7)))),
            ],
            Time::ZERO,
        );
        assert_eq!(queues.stats().counts.unclaimed, 2);
        let outputs: Vec<Output> = std::iter::from_fn(|| queues.poll_output()).collect();
        let refusal = Inner::GroupHas(
            (StreamId::new(3), MessageSeq::new(7)),
            Some(PublishError::GroupFull),
        );
        assert_eq!(outputs, [Output::Inner(refusal)]);
    }
}
