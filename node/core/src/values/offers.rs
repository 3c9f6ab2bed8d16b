//! Brings each of this node's copies to the owner of its partition.
//!
//! A node *offers* a copy that the owner may lack: it sends the copy again and again, until the
//! owner confirms it with a *receipt*. The owner does so when its replica has the merged copy. Only
//! then does the node forget its own copy, unless it is that replica.

use std::collections::{BTreeMap, BTreeSet};

use super::budget::Budget;
use super::context::Context;
use super::copies::Copies;
use super::parked::Parked;
use super::timers::{
    MAX_OFFER_BACKOFF, OFFER_DELAY, OFFER_RETRY_AFTER, UNREACHABLE_OFFER_RETRY_AFTER,
};
use super::transfers::Purpose;
use crate::invariants::invariant;
use crate::memory::PartitionMap;
use crate::mesh::{Instance, Time};
use crate::wire::values::{Message, Receipt};
use crate::wire::{OfferSeq, PartitionId, PartitionSet};

/// The assumed write speed of a peer's disk. An owner might confirm the copies from this node only
/// after writing all of them. So the wait before a copy is resent grows by the time to write all of
/// this node's values.
const BYTES_PER_SECOND: usize = 4 << 20;

/// Tracks this node's *offers*: the copies that it sends to the partitions' owners until they
/// confirm them.
///
/// Invariant: a copy is forgotten or parked only after the owner in the ring has confirmed it, and
/// only if no other node has added data to it since the offer. No copy of a partition that this
/// node owns is offered or parked.
#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The last number given to an offer, that is, to a copy sent to its partition's owner.
    last: OfferSeq,
    /// For each partition, when to check whether this node's copy must be sent to the owner.
    due: BTreeMap<PartitionId, Time>,
    /// For each partition, the owner that has all data of this node's copy, or that is being sent
    /// the copy and has yet to confirm it.
    covered: PartitionMap<PartitionId, Cover>,
    /// When each owner last sent a piece of a copy to this node as its replica. While more may
    /// follow, this node does not hand back copies that the owner already has, because it may
    /// become their replica again.
    pieces_at: BTreeMap<Instance, Time>,
    /// The partitions whose copy is not yet completely sent to the owner, or may have been lost
    /// when a session ended.
    undelivered: PartitionSet,
    /// For each owner, when to resend the copies that it has not confirmed.
    retries: BTreeMap<Instance, Retry>,
    /// The partitions whose copies the owner has confirmed, and which this node is about to forget.
    spare: BTreeSet<PartitionId>,
    parked: Parked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cover {
    node: Instance,
    /// The number under which the copy is sent to the owner `node`; `None` once that owner is known
    /// to have the copy's data.
    offer: Option<OfferSeq>,
}

#[derive(Debug)]
struct Retry {
    /// The earliest time of the next resend.
    at: Time,
    /// The wait that follows the next resend.
    backoff: Time,
}

impl Offers {
    pub(super) fn parked(&self) -> &Parked {
        &self.parked
    }

    /// Whether this node's copy of a partition is already handed off, and is only parked or waiting
    /// to be forgotten.
    pub(super) fn is_released(&self, partition: PartitionId) -> bool {
        self.parked.contains(partition) || self.spare.contains(&partition)
    }

    /// Whether this node still awaits `node`'s confirmation of the copy sent under the number
    /// `offer`. It does not if another node has since added data to this node's copy.
    pub(super) fn is_open(&self, partition: PartitionId, node: Instance, offer: OfferSeq) -> bool {
        let offer = Some(offer);
        self.covered.get(&partition) == Some(&Cover { node, offer })
    }

    /// Whether `node` is known to have all data of this node's copy of a partition.
    pub(super) fn is_confirmed(&self, partition: PartitionId, node: Instance) -> bool {
        self.covered.get(&partition) == Some(&Cover { node, offer: None })
    }

    /// For each owner, how many copies of this node it has yet to confirm.
    pub(super) fn unconfirmed(&self) -> BTreeMap<Instance, u64> {
        let mut counts = BTreeMap::new();
        for (_, cover) in self.covered.iter().filter(|(_, it)| it.offer.is_some()) {
            *counts.entry(cover.node).or_default() += 1;
        }
        counts
    }

    fn is_delivered(&self, partition: PartitionId, to: Instance) -> bool {
        let cover = self.covered.get(&partition).filter(|it| it.node == to);
        cover.is_some_and(|it| it.offer.is_none() || !self.undelivered.contains(partition))
    }

    /// Makes this node park the copies that it hands off, instead of erasing them. An owner without
    /// a replica asks for this.
    pub(super) fn require_parking(&mut self) {
        self.parked.require();
    }

    /// Schedules sending this node's copies to the owners that may lack them. Call it when this
    /// node's links or disk work again after a failure.
    pub(super) fn handle_recovery(&mut self, copies: &Copies, now: Time) {
        self.check_all_at(copies.partitions(), now + OFFER_DELAY);
    }

    /// Schedules a check, no later than `at`, of whether this node's copy of a partition must be
    /// sent to the owner.
    pub(super) fn check_at(&mut self, partition: PartitionId, at: Time) {
        let due = self.due.entry(partition).or_insert(at);
        *due = at.min(*due);
    }

    /// Schedules a check, no later than `at`, of whether this node's copies of these partitions
    /// must be sent to their owners.
    pub(super) fn check_all_at(&mut self, partitions: impl Iterator<Item = PartitionId>, at: Time) {
        for partition in partitions {
            self.check_at(partition, at);
        }
    }

    pub(super) fn note_piece(&mut self, from: Instance, now: Time) {
        self.pieces_at.insert(from, now);
    }

    /// Notes that `node` has added data to this node's copy of a partition. Any other node that was
    /// sent the copy earlier no longer counts as having all of it.
    pub(super) fn note_source(&mut self, partition: PartitionId, node: Instance) {
        self.spare.remove(&partition);
        if (self.covered.get(&partition)).is_some_and(|it| it.node != node) {
            self.covered.remove(&partition);
        }
    }

    /// Notes that this node has merged a copy from the owner `node`, as its replica. Schedules a
    /// check of whether data must be sent back to that owner. There is nothing to send back if this
    /// node had no copy before (`is_first`).
    pub(super) fn note_replica(
        &mut self,
        partition: PartitionId,
        node: Instance,
        is_first: bool,
        now: Time,
    ) {
        if is_first {
            self.covered.insert(partition, Cover { node, offer: None });
        } else {
            self.note_source(partition, node);
        }
        self.parked.remove(partition);
        self.check_at(partition, now + OFFER_DELAY);
    }

    /// Stops handing off or parking a partition's copy, because this node has become the owner.
    pub(super) fn note_owned(&mut self, partition: PartitionId) {
        self.covered.remove(&partition);
        self.spare.remove(&partition);
        self.parked.remove(partition);
    }

    /// Cancels the forgetting of handed-off copies, because they may be needed again after a change
    /// of the ring or the live nodes. Also resets the backoff for resending copies to their owners.
    pub(super) fn handle_members(&mut self, context: &Context) {
        self.spare.clear();
        self.retries.clear();
        self.pieces_at
            .retain(|node, _| context.mesh.live().contains(node));
    }

    /// Handles a new session to an owner. Schedules resending the copies that it has not confirmed,
    /// because they may be lost with the old session.
    pub(super) fn handle_session(&mut self, node: Instance, now: Time) {
        let open: PartitionSet = self
            .covered
            .iter()
            .filter(|(_, it)| it.node == node && it.offer.is_some())
            .map(|(partition, _)| partition)
            .collect();
        self.undelivered.unite(&open);
        self.check_all_at(open.iter(), now + OFFER_RETRY_AFTER);
        self.retries.remove(&node);
    }

    /// Whether this node's copies of these partitions are all sent to the owner `to`, or queued on
    /// its link. Schedules sending those that are not.
    pub(super) fn are_sent(
        &mut self,
        context: &Context,
        copies: &Copies,
        to: Instance,
        partitions: &PartitionSet,
    ) -> bool {
        let is_unsent = |partition: &PartitionId| !self.is_delivered(*partition, to);
        let held = copies.partitions().filter(|it| partitions.contains(*it));
        let unsent: PartitionSet = held.filter(is_unsent).collect();
        self.check_all_at(unsent.iter(), context.now + OFFER_DELAY);
        unsent.is_empty()
    }

    /// Notes that a partition's copy is being sent to the owner `node`, and returns the number that
    /// the owner must confirm. A resend has the same number, so that a late confirmation still
    /// counts.
    pub(super) fn open(&mut self, partition: PartitionId, node: Instance) -> OfferSeq {
        self.parked.remove(partition);
        self.spare.remove(&partition);
        if self.is_delivered(partition, node) {
            self.undelivered.remove(partition)
        } else {
            self.undelivered.insert(partition)
        };
        let known = self.covered.get(&partition).filter(|it| it.node == node);
        let number = match known.and_then(|it| it.offer) {
            Some(number) => number,
            None => {
                self.last += 1;
                self.last
            }
        };
        let offer = Some(number);
        self.covered.insert(partition, Cover { node, offer });
        number
    }

    /// Queues this node's copy of a partition for the owner `to`. Schedules a resend in case the
    /// owner does not confirm it.
    pub(super) fn offer(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
        to: Instance,
    ) {
        assert!(!copies.owns(partition), "an owner keeps its copy");
        self.open(partition, to);
        self.await_receipt(context, partition, OFFER_RETRY_AFTER);
        context.transfers.add(to, Purpose::Offer(partition));
    }

    /// Starts the wait for the owner's confirmation of this node's copy of a partition. Call it
    /// when the copy is completely queued on the link, or the owner has reported that its own copy
    /// is equal.
    pub(super) fn note_delivered(
        &mut self,
        context: &Context,
        copies: &Copies,
        partition: PartitionId,
    ) {
        self.undelivered.remove(partition);
        let seconds = copies.values().stats().bytes / BYTES_PER_SECOND;
        self.await_receipt(
            context,
            partition,
            OFFER_RETRY_AFTER + Time::from_secs(seconds as u64),
        );
    }

    fn await_receipt(&mut self, context: &Context, partition: PartitionId, wait: Time) {
        let wait = if context.mesh.is_unreachable() {
            UNREACHABLE_OFFER_RETRY_AFTER
        } else {
            wait
        };
        self.due.insert(partition, context.now + wait);
    }

    /// Queues the copies that are due to be sent or resent to their partitions' owners.
    pub(super) fn send_due(&mut self, context: &mut Context, copies: &Copies) {
        let now = context.now;
        let due: Vec<PartitionId> = self
            .due
            .iter()
            .filter(|(_, at)| **at <= now)
            .map(|(partition, _)| *partition)
            .collect();
        if due.is_empty() {
            return;
        }

        let mut busy = context.awaiting_copies();
        let mut repeated = BTreeSet::new();
        let backing_off = self.retries.iter().filter(|(_, retry)| now < retry.at);
        busy.extend(backing_off.map(|(node, _)| *node));

        for partition in due {
            let log = copies.log(partition).filter(|_| !copies.owns(partition));
            // Cancel the scheduled sending if this node has no copy to hand off, or the partition
            // has no live owner. The next change of the members schedules it again.
            let (Some(log), Some(node)) = (log, context.heir_of(partition)) else {
                self.due.remove(&partition);
                continue;
            };

            let cover = self.covered.get(&partition).filter(|it| it.node == node);
            let is_covered = cover.is_some_and(|it| it.offer.is_none());
            let is_repeat = cover.is_some_and(|it| it.offer.is_some());
            let pieces_at = self.pieces_at.get(&node);
            let may_become_replica =
                is_covered && pieces_at.is_some_and(|at| now < *at + OFFER_DELAY);
            let must_wait = may_become_replica || (is_repeat && busy.contains(&node));
            if self.spare.contains(&partition) {
                continue;
            }

            if is_covered && log.is_replica_of(node) {
                self.due.remove(&partition);
            } else if !must_wait {
                self.offer(context, copies, partition, node);
                if is_repeat {
                    repeated.insert(node);
                }
            }
        }

        for node in repeated {
            let retry = self.retries.entry(node).or_insert(Retry {
                at: now,
                backoff: OFFER_RETRY_AFTER,
            });
            retry.at = now + retry.backoff;
            retry.backoff = MAX_OFFER_BACKOFF.min(2 * retry.backoff);
        }
    }

    /// Sends the copies that are due to their partitions' owners. That includes copies that need no
    /// longer be parked, because this node erases them only after a new confirmation from the
    /// owner.
    pub(super) fn check(&mut self, context: &mut Context, copies: &Copies) {
        let released = self.parked.take_needless(context);
        self.check_all_at(released.iter(), context.now);
        self.parked.ask_owners(context);
        self.send_due(context, copies);
    }

    /// Handles an owner's confirmations that it and its replica have merged copies from this node.
    /// This node may then forget or park each copy, unless it is that replica.
    pub(super) fn handle_receipts(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        from: Instance,
        receipts: Vec<Receipt>,
    ) {
        for receipt in receipts {
            let partition = receipt.partition;
            let offer = Some(receipt.offer);
            let cover = self
                .covered
                .get_mut(&partition)
                .filter(|it| **it == Cover { node: from, offer });
            let (Some(cover), Some(log)) = (cover, copies.log(partition)) else {
                continue;
            };

            assert!(!copies.owns(partition), "an owner has no offer");
            cover.offer = None;
            let retry = Retry {
                at: context.now + OFFER_RETRY_AFTER,
                backoff: OFFER_RETRY_AFTER,
            };
            self.retries.insert(from, retry);

            if receipt.is_replica {
                if !log.is_replica_of(from) {
                    context.send(from, Message::Incomplete(partition));
                }
            } else if context.heir_of(partition) == Some(from) {
                self.spare.insert(partition);
                self.try_park(context, copies, partition);
            }
        }
    }

    /// Parks a handed-off copy, if it must stay on this node's disk. Returns `false` if it may be
    /// erased instead.
    fn try_park(&mut self, context: &Context, copies: &mut Copies, partition: PartitionId) -> bool {
        let is_parked = self.parked.try_park(context, partition);
        if is_parked {
            self.spare.remove(&partition);
            self.due.remove(&partition);
            copies.end_log(partition);
        }
        is_parked
    }

    /// Forgets or parks the handed-off copies whose arrival the owners have confirmed, as far as
    /// the work budget allows.
    pub(super) fn forget_spare(
        &mut self,
        context: &Context,
        copies: &mut Copies,
        budget: &mut Budget,
    ) {
        while let Some(&partition) = self.spare.first()
            && budget.allows(context.now)
        {
            if !self.try_park(context, copies, partition) {
                invariant("a copy is forgotten only with a receipt", || {
                    self.covered
                        .get(&partition)
                        .is_some_and(|it| it.offer.is_none())
                });
                budget.spend(copies.values().work_in(partition));
                self.spare.remove(&partition);
                self.covered.remove(&partition);
                copies.forget(partition);
            }
        }
    }

    /// Whether this node has values that no other live node is known to have.
    pub(super) fn has_only_copies(&self, context: &Context, copies: &Copies) -> bool {
        let has_second_copy = |partition: PartitionId| {
            if copies.owns(partition) {
                return copies.replica(partition).is_some_and(|it| it.is_complete);
            }
            self.covered
                .get(&partition)
                .is_some_and(|it| it.offer.is_none() && context.mesh.live().contains(&it.node))
        };
        copies
            .partitions()
            .any(|it| !has_second_copy(it) && copies.values().topics_in(it) > 0)
    }

    /// The copies that this node must hand off before it stops.
    pub(super) fn to_hand_off(
        &self,
        context: &Context,
        copies: &Copies,
    ) -> impl Iterator<Item = PartitionId> {
        let all = context.mine.is_empty().then(|| copies.partitions());
        all.into_iter()
            .flatten()
            .filter(|it| !self.parked.contains(*it))
            .filter(|it| context.heir_of(*it).is_some() || context.is_orphaned(*it))
    }
}
