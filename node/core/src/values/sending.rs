//! Builds the queued copies when their window has room, and sends them piece by piece.

use super::LastValues;
use super::copies::Scope;
use super::pieces::{PIECE_BYTES, Snapshot};
use super::transfers::{Purpose, Transfer};
use crate::mesh::Instance;
use crate::wire::{OfferSeq, PartitionId, PartitionSet, SyncSeq};

/// A copy below this size is sent whole. A digest would save too little to risk another round trip.
const LEAST_COMPARED_BYTES: usize = 1 << 10;

impl LastValues {
    /// Sends pieces of the queued copies while each peer's window has room. Then tells new owners
    /// which partitions are completely sent.
    pub(super) fn send_copies(&mut self) {
        if !self.context.transfers.is_empty() {
            for to in self.context.transfers.receivers() {
                while self.has_room(to)
                    && let Some((purpose, transfer)) = self.context.transfers.take(to)
                {
                    self.send_piece(to, purpose, transfer);
                }
            }
        }
        self.answers.send(&mut self.context);
    }

    /// Whether this node has given up the partitions that the ring assigns to `to`, and has sent
    /// their copies or queued them on the link. Copies that `to` has claimed may still be unsent,
    /// because it does not serve those partitions without them.
    pub fn has_handed_off(&mut self, to: Instance) -> bool {
        self.send_copies();
        let is_theirs = |it: &PartitionId| self.context.owner_of(*it) == Some(to);
        let mut others = self.owned().clone();
        others.subtract(&self.context.mine);
        let mut held: PartitionSet = self.copies.partitions().filter(is_theirs).collect();
        if let Some(claimed) = self.answers.pending(to) {
            held.subtract(claimed);
        }
        !others.iter().any(|it| is_theirs(&it))
            && self.offers.are_sent(&self.context, &self.copies, to, &held)
    }

    fn has_room(&self, to: Instance) -> bool {
        let is_hurried = self.context.transfers.has_hurried(to);
        (self.windows.get(&to)).is_none_or(|it| it.has_room(is_hurried))
    }

    fn send_piece(&mut self, to: Instance, purpose: Purpose, mut transfer: Transfer) {
        let partition = purpose.partition();
        if !self.is_needed(to, purpose) {
            if let Purpose::Offer(_) = purpose {
                self.answers.refuse(to, partition);
            }
            return;
        }
        let is_open = |offer| self.offers.is_open(partition, to, offer);
        let rest = transfer
            .rest
            .take()
            .filter(|it| it.offer.is_none_or(is_open));
        let mut copy = rest.unwrap_or_else(|| Box::new(self.snapshot(to, purpose, &transfer)));
        let (context, syncs) = (&mut self.context, self.owner.syncs_mut());
        let (message, bytes) = copy.next_piece(context.knows_deltas(to));
        context.send(to, message);
        let window = self.windows.entry(to).or_default();
        window.add(bytes, context.now, || syncs.request(context, to));
        if !copy.is_sent() {
            transfer.rest = Some(copy);
            context.transfers.put_back(to, purpose, transfer);
        } else if copy.offer.is_none() {
            (self.owner).note_copy_sent(context, &self.copies, partition, copy.last);
        } else if copy.basis.is_none() {
            self.note_delivered(to, partition);
        }
    }

    /// Whether a queued copy still belongs at a node.
    fn is_needed(&self, to: Instance, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Replica(it) => self.copies.replica(it).is_some_and(|it| it.node == to),
            Purpose::Offer(it) => {
                self.copies.log(it).is_some()
                    && !self.copies.owns(it)
                    && self.context.heir_of(it) == Some(to)
                    && (self.answers.awaits(to, it) || !self.offers.is_confirmed(it, to))
            }
        }
    }

    fn snapshot(&mut self, to: Instance, purpose: Purpose, transfer: &Transfer) -> Snapshot {
        let partition = purpose.partition();
        let (offer, least) = match purpose {
            Purpose::Offer(_) => (Some(self.offers.open(partition, to)), LEAST_COMPARED_BYTES),
            // If operations wait, try a digest only for a large copy. After a mismatch, the replica
            // would also refuse all records that follow the digest.
            Purpose::Replica(_) if transfer.is_hurried => (None, PIECE_BYTES),
            Purpose::Replica(_) => (None, LEAST_COMPARED_BYTES),
        };
        let compares = !transfer.differs
            && self.copies.values().bytes_in(partition) >= least
            && self.context.knows_deltas(to)
            && self.context.mesh.is_answering(to)
            && !self.context.mesh.is_unreachable();
        let scope = if compares { Scope::Digest } else { Scope::All };
        (self.copies).snapshot(partition, offer, scope, self.context.now)
    }

    /// Lets the new owner take a partition over, and starts the wait for its confirmation. Call it
    /// when the copy is completely queued on the link, or the owner has equal data.
    fn note_delivered(&mut self, to: Instance, partition: PartitionId) {
        self.offers
            .note_delivered(&self.context, &self.copies, partition);
        self.answers.grant(to, partition);
    }

    /// An owner has compared the digest of an offer with its own copy.
    pub(super) fn handle_compared(
        &mut self,
        from: Instance,
        partition: PartitionId,
        offer: OfferSeq,
        is_equal: bool,
    ) {
        let (context, purpose) = (&mut self.context, Purpose::Offer(partition));
        let is_open = self.offers.is_open(partition, from, offer);
        if self.answers.is_hurried(from, partition) {
            // Operations wait for this copy. Give it priority, in case a repeated offer has queued
            // it again while its digest was on the way.
            context.transfers.hurry(from, purpose);
        }
        if context.transfers.contains(from, purpose) || !context.mesh.live().contains(&from) {
            return;
        }
        if is_open && is_equal {
            self.note_delivered(from, partition);
        } else if is_open || self.answers.awaits(from, partition) {
            context.transfers.add(from, purpose);
            context.transfers.note_difference(from, purpose);
            if self.answers.is_hurried(from, partition) {
                context.transfers.hurry(from, purpose);
            }
        }
    }

    /// A node has synced everything before a request, except the `lagging` partitions.
    pub(super) fn handle_peer_synced(
        &mut self,
        from: Instance,
        request: SyncSeq,
        lagging: PartitionSet,
    ) {
        let (context, syncs) = (&mut self.context, self.owner.syncs_mut());
        if let Some(window) = self.windows.get_mut(&from) {
            window.handle_synced(request, context.now);
        }
        syncs.handle_replica_synced(context, &self.copies, from, request, lagging);
    }

    /// Lets more copies go to peers whose answers to requests to sync are overdue. Skips peers for
    /// which pieces still wait on the link.
    pub(super) fn check_windows(&mut self) {
        let context = &self.context;
        for (node, window) in &mut self.windows {
            if !context.is_sending_copies(*node) {
                window.check(context.mesh.is_unreachable(), context.now);
            }
        }
    }
}
