//! Brings every copy to the owner of its partition.
//!
//! A node with a copy that the owner may lack offers it, again and again, until it has a receipt.
//! The owner sends the receipt when its replica has the merged copy. Only then does the node forget
//! its own, unless it is that replica.

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::FixedState;

use super::context::Context;
use super::copies::Copies;
use super::parked::Parked;
use crate::mesh::{Instance, Time};
use crate::wire::PartitionSet;
use crate::wire::values::{Message, Receipt};

/// After a change of the mesh, the owner's claim or copy usually makes an offer unnecessary. It
/// arrives within this time.
pub(super) const GRACE: Time = Time::from_millis(500);

/// An offer without a receipt is repeated after this time.
const RETRY_AFTER: Time = Time::from_secs(2);

/// The same while no receipt can arrive. An offer still helps if it has the only copy.
const RETRY_UNREACHABLE_AFTER: Time = Time::from_secs(60);

/// The offers of this node.
///
/// Invariant: a copy is forgotten or parked only for a receipt from the owner in the ring, and only
/// if no other node has added to it since the offer. No owned copy is offered or parked.
#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The number of the last offer.
    last: u64,
    /// Partitions whose copy may have to be offered, and when.
    due: BTreeMap<u16, Time>,
    /// The node that has everything in this node's copy of a partition, or is about to.
    covered: HashMap<u16, Cover, FixedState>,
    /// When each owner last sent a piece for a replica. More of them probably follow.
    pieces_at: BTreeMap<Instance, Time>,
    /// Partitions whose open offer may have ended with its session.
    lost: PartitionSet,
    parked: Parked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cover {
    node: Instance,
    /// The number of the offer, until its receipt arrives.
    offer: Option<u64>,
}

impl Offers {
    pub(super) fn parked(&self) -> &Parked {
        &self.parked
    }

    /// An owner asks this node to park its copies.
    pub(super) fn require_parking(&mut self) {
        self.parked.require();
    }

    /// The links or the disk of this node work again.
    pub(super) fn handle_recovery(&mut self, copies: &Copies, now: Time) {
        self.check_all_at(copies.partitions(), now + GRACE);
    }

    /// Checks at this time whether a copy must be offered.
    pub(super) fn check_at(&mut self, partition: u16, at: Time) {
        let due = self.due.entry(partition).or_insert(at);
        *due = at.min(*due);
    }

    /// The same for several copies.
    pub(super) fn check_all_at(&mut self, partitions: impl Iterator<Item = u16>, at: Time) {
        partitions.for_each(|it| self.check_at(it, at));
    }

    pub(super) fn note_piece(&mut self, from: Instance, now: Time) {
        self.pieces_at.insert(from, now);
    }

    /// A node has added to the copy of a partition.
    pub(super) fn note_source(&mut self, partition: u16, node: Instance) {
        if (self.covered.get(&partition)).is_some_and(|it| it.node != node) {
            self.covered.remove(&partition);
        }
    }

    /// An owner has sent its copy for the replica. If this node had none (`is_first`), it has
    /// nothing that the owner lacks.
    pub(super) fn note_replica(
        &mut self,
        partition: u16,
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
        self.check_at(partition, now + GRACE);
    }

    /// This node becomes the owner, so its copy will have more than any other.
    pub(super) fn note_owned(&mut self, partition: u16) {
        self.covered.remove(&partition);
        self.parked.remove(partition);
    }

    pub(super) fn retain_live(&mut self, context: &Context) {
        self.pieces_at
            .retain(|node, _| context.mesh.live().contains(node));
    }

    /// A session to a node begins.
    pub(super) fn handle_session(&mut self, node: Instance) {
        let open = self.covered.iter();
        let open = open.filter(|(_, it)| it.node == node && it.offer.is_some());
        self.lost.extend(open.map(|it| *it.0));
    }

    /// Whether a node has this one's copies of these partitions, or gets them before the next
    /// message. The others become due.
    pub(super) fn are_sent(
        &mut self,
        context: &Context,
        copies: &Copies,
        to: Instance,
        partitions: &PartitionSet,
    ) -> bool {
        let is_unsent = |partition: &u16| {
            let cover = self.covered.get(partition).filter(|it| it.node == to);
            cover.is_none_or(|it| it.offer.is_some() && self.lost.contains(*partition))
        };
        let held = copies.partitions().filter(|it| partitions.contains(*it));
        let unsent: PartitionSet = held.filter(is_unsent).collect();
        self.check_all_at(unsent.iter(), context.now + GRACE);
        unsent.is_empty()
    }

    /// The number for an offer. A repeated one keeps its number, so that a late receipt counts.
    fn number(&mut self, partition: u16, node: Instance) -> u64 {
        let known = self.covered.get(&partition).filter(|it| it.node == node);
        let number = known.and_then(|it| it.offer).unwrap_or_else(|| {
            self.last += 1;
            self.last
        });
        let offer = Some(number);
        self.covered.insert(partition, Cover { node, offer });
        number
    }

    /// Offers the copy of a partition to a node.
    pub(super) fn offer(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: u16,
        to: Instance,
    ) {
        assert!(!copies.owns(partition), "an owner keeps its copy");
        self.parked.remove(partition);
        self.lost.remove(partition);
        let number = self.number(partition, to);
        let wait = match context.mesh.is_unreachable() {
            true => RETRY_UNREACHABLE_AFTER,
            false => RETRY_AFTER,
        };
        self.due.insert(partition, context.now + wait);
        copies.send(context, partition, to, Some(number));
    }

    /// Sends the offers that are due.
    pub(super) fn send_due(&mut self, context: &mut Context, copies: &Copies) {
        let now = context.now;
        let due = self.due.iter().filter(|(_, at)| **at <= now);
        let due: Vec<u16> = due.map(|(partition, _)| *partition).collect();
        if due.is_empty() {
            return;
        }
        let busy = context.awaiting_copies();
        for partition in due {
            let log = copies.log(partition);
            let log = log.filter(|_| !copies.owns(partition));
            // Without an heir, the next change of the mesh checks the partition again.
            let Some((log, node)) = log.zip(context.heir_of(partition)) else {
                self.due.remove(&partition);
                continue;
            };
            let cover = self.covered.get(&partition);
            let cover = cover.filter(|it| it.node == node);
            let is_covered = cover.is_some_and(|it| it.offer.is_none());
            let is_repeat = cover.is_some_and(|it| it.offer.is_some());
            let pieces_at = self.pieces_at.get(&node);
            let may_be_next = is_covered && pieces_at.is_some_and(|at| now < *at + GRACE);
            if is_covered && log.is_replica_of(node) {
                self.due.remove(&partition);
            } else if !(may_be_next || is_repeat && busy.contains(&node)) {
                self.offer(context, copies, partition, node);
            }
        }
    }

    /// Offers the parked copies if they may be erased by now, and the others that are due.
    pub(super) fn check(&mut self, context: &mut Context, copies: &Copies) {
        let released = self.parked.take_needless(context);
        self.check_all_at(released.iter(), context.now);
        self.parked.ask_owners(context);
        self.send_due(context, copies);
    }

    /// An owner and its replica have merged copies of this node.
    pub(super) fn handle_receipts(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        from: Instance,
        receipts: Vec<Receipt>,
    ) {
        for receipt in receipts {
            let (partition, offer) = (receipt.partition, Some(receipt.offer));
            let cover = self.covered.get_mut(&partition);
            let cover = cover.filter(|it| **it == Cover { node: from, offer });
            let Some((cover, log)) = cover.zip(copies.log(partition)) else {
                continue;
            };
            assert!(!copies.owns(partition), "an owner has no offer");
            cover.offer = None;
            if receipt.is_replica {
                if !log.is_replica_of(from) {
                    context.send(from, Message::Incomplete(partition));
                }
            } else if context.heir_of(partition) == Some(from) {
                if self.parked.try_park(context, partition) {
                    self.due.remove(&partition);
                    copies.end_log(partition);
                } else {
                    self.covered.remove(&partition);
                    copies.forget(partition);
                }
            }
        }
    }

    /// Whether this node has values that no other live node has confirmed.
    pub(super) fn has_only_copies(&self, context: &Context, copies: &Copies) -> bool {
        let is_unconfirmed = |partition: &u16| {
            if copies.owns(*partition) {
                return !copies.replica(*partition).is_some_and(|it| it.is_complete);
            }
            let cover = self.covered.get(partition).filter(|it| it.offer.is_none());
            !cover.is_some_and(|it| context.mesh.live().contains(&it.node))
        };
        let mut unconfirmed = copies.partitions().filter(is_unconfirmed);
        unconfirmed.any(|it| copies.values().topics_in(it) > 0)
    }

    /// The copies that this node must hand off before it stops.
    pub(super) fn to_hand_off(
        &self,
        context: &Context,
        copies: &Copies,
    ) -> impl Iterator<Item = u16> {
        let all = context.mine.is_empty().then(|| copies.partitions());
        let partitions = all.into_iter().flatten();
        let partitions = partitions.filter(|it| !self.parked.contains(*it));
        partitions.filter(|it| context.heir_of(*it).is_some() || context.is_orphaned(*it))
    }
}
