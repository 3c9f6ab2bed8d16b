//! Sends the queued copies of partitions piece by piece, while the peer's send window has room.

use super::LastValues;
use super::copies::Scope;
use super::pieces::{PIECE_BYTES, Snapshot};
use super::transfers::{Purpose, Transfer};
use crate::mesh::Instance;
use crate::wire::{OfferSeq, PartitionId, PartitionSet, SyncSeq};

/// A partition's copy below this size is sent whole, without first sending a digest to see whether
/// the peer already has it. The saving would not be worth the risk of another round trip.
const MIN_COMPARED_BYTES: usize = 1 << 10;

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
    /// their copies or queued them on the link. Unsent copies that `to` has claimed are ignored,
    /// because `to` waits for them anyway before it serves those partitions.
    pub fn has_handed_off(&mut self, to: Instance) -> bool {
        self.send_copies();
        let belongs_to_peer = |it: &PartitionId| self.context.owner_of(*it) == Some(to);
        let mut others = self.owned().clone();
        others.subtract(&self.context.mine);
        let mut held: PartitionSet = self.copies.partitions().filter(belongs_to_peer).collect();
        if let Some(claimed) = self.answers.pending(to) {
            held.subtract(claimed);
        }
        !others.iter().any(|it| belongs_to_peer(&it))
            && self.offers.are_sent(&self.context, &self.copies, to, &held)
    }

    fn has_room(&self, to: Instance) -> bool {
        let is_hurried = self.context.transfers.has_hurried(to);
        (self.windows.get(&to)).is_none_or(|it| it.has_room(is_hurried))
    }

    /// Sends the next piece of a partition's copy, and queues the rest again. Drops the transfer if
    /// the peer no longer needs it.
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
        let context = &mut self.context;
        let syncs = self.owner.syncs_mut();
        let (message, bytes) = copy.next_piece();
        context.send(to, message);

        let window = self.windows.entry(to).or_default();
        window.add(bytes, context.now, || syncs.request(context, to));
        if !copy.is_sent() {
            transfer.rest = Some(copy);
            context.transfers.put_back(to, purpose, transfer);
        } else if copy.offer.is_none() {
            self.owner
                .note_copy_sent(context, &self.copies, partition, copy.last);
        } else if copy.basis.is_none() {
            self.note_delivered(to, partition);
        }
    }

    /// Whether a queued copy of a partition must still be sent to `to`, as its replica or owner.
    fn is_needed(&self, to: Instance, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Replica(partition) => self
                .copies
                .replica(partition)
                .is_some_and(|it| it.node == to),
            Purpose::Offer(partition) => {
                self.copies.log(partition).is_some()
                    && !self.copies.owns(partition)
                    && self.context.heir_of(partition) == Some(to)
                    && (self.answers.awaits(to, partition)
                        || !self.offers.is_confirmed(partition, to))
            }
        }
    }

    fn snapshot(&mut self, to: Instance, purpose: Purpose, transfer: &Transfer) -> Snapshot {
        let partition = purpose.partition();
        let (offer, min_digest_bytes) = match purpose {
            Purpose::Offer(_) => (Some(self.offers.open(partition, to)), MIN_COMPARED_BYTES),
            // Reads or writes wait for this copy, so send a digest in its place only if it is
            // large. If the digest did not match, the replica would also refuse all records sent
            // after it.
            Purpose::Replica(_) if transfer.is_hurried => (None, PIECE_BYTES),
            Purpose::Replica(_) => (None, MIN_COMPARED_BYTES),
        };

        let sends_digest = !transfer.differs
            && self.copies.values().bytes_in(partition) >= min_digest_bytes
            && self.context.mesh.live().contains(&to)
            && self.context.mesh.is_answering(to)
            && !self.context.mesh.is_unreachable();
        let scope = if sends_digest {
            Scope::Digest
        } else {
            Scope::All
        };
        self.copies
            .snapshot(partition, offer, scope, self.context.now)
    }

    /// Lets the new owner `to` take a partition over, and starts waiting for it to confirm this
    /// node's copy. Call it when that copy is completely queued on the link, or the owner has
    /// reported that its own copy is equal.
    fn note_delivered(&mut self, to: Instance, partition: PartitionId) {
        self.offers
            .note_delivered(&self.context, &self.copies, partition);
        self.answers.grant(to, partition);
    }

    /// Handles an owner's reply to the digest of this node's copy of a partition. If the owner's
    /// copy is equal, this node's copy counts as sent. If not, it is queued in full.
    pub(super) fn handle_compared(
        &mut self,
        from: Instance,
        partition: PartitionId,
        offer: OfferSeq,
        is_equal: bool,
    ) {
        let context = &mut self.context;
        let purpose = Purpose::Offer(partition);
        let is_open = self.offers.is_open(partition, from, offer);
        if self.answers.is_hurried(from, partition) {
            // Give this copy priority, because reads or writes wait for it at the owner. A retry
            // may have queued it again without priority, while this node waited for the reply to
            // its digest.
            context.transfers.prioritize(from, purpose);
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
                context.transfers.prioritize(from, purpose);
            }
        }
    }

    /// Handles a peer's answer to a request to sync its disk. All that this node sent before the
    /// request is on that disk, except for changes of the `lagging` partitions.
    pub(super) fn handle_peer_synced(
        &mut self,
        from: Instance,
        request: SyncSeq,
        lagging: PartitionSet,
    ) {
        let context = &mut self.context;
        let syncs = self.owner.syncs_mut();
        if let Some(window) = self.windows.get_mut(&from) {
            window.handle_synced(request, context.now);
        }
        syncs.handle_replica_synced(context, &self.copies, from, request, lagging);
    }

    /// Reopens the send window for copies to each peer that has not confirmed a disk sync in time.
    /// Skips peers for which pieces of copies are still queued on the link.
    pub(super) fn check_windows(&mut self) {
        let context = &self.context;
        for (node, window) in &mut self.windows {
            if !context.is_sending_copies(*node) {
                window.check(context.mesh.is_unreachable(), context.now);
            }
        }
    }
}
