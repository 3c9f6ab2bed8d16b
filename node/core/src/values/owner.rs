//! This node as an owner: a record goes into the log, to the replica, and then to the subscribers.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::claims::Claims;
use super::context::Context;
use super::copies::{Copies, ReplicaAck, Scope};
use super::log::{Added, Log, Mark};
use super::offers::Offers;
use super::pieces::ReceivedCopy;
use super::refusals::Refusals;
use super::replicas::Replicas;
use super::replication::{Change, Replication};
use super::stamping::{self, Arrival};
use super::syncs::{Ack, Syncs, Unanswered};
use super::transfers::Purpose;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::output::Inner;
use crate::wire::pubsub::RecordAck;
use crate::wire::values::{LastRecord, Message, Record};
use crate::wire::{LogSeq, MessageSeq, OfferSeq, PartitionId, PartitionSet, ReplicationSeq, Term};

/// This node's state as an owner: the received records and copies that it has not acked yet.
///
/// Invariant: each new record is added to its log, held back or refused. Records are published and
/// copies acked only after the replica's ack, or if there is no other node for a replica.
#[derive(Debug, Default)]
pub(super) struct Owner {
    /// The records that wait until this node owns their partitions.
    held: BTreeMap<HeldKey, Arrival>,
    refusals: Refusals,
    replication: Replication,
    /// The copies from peers that this owner has merged, and will confirm after its replica's ack.
    /// The value is the number under which the peer has sent the copy.
    merged: BTreeMap<(PartitionId, Instance), OfferSeq>,
    syncs: Syncs,
}

/// Identifies a held record by its origin's sequence number, so that a resent record is stored only
/// once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HeldKey {
    origin: Instance,
    partition: PartitionId,
    first: MessageSeq,
}

impl Owner {
    pub(super) fn replication(&self) -> &Replication {
        &self.replication
    }

    pub(super) fn syncs(&self) -> &Syncs {
        &self.syncs
    }

    pub(super) fn syncs_mut(&mut self) -> &mut Syncs {
        &mut self.syncs
    }

    /// Whether records wait until this node has taken over their partitions.
    pub(super) fn holds_records(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether no record or ack at this owner waits for a claim, a replica or a disk.
    pub(super) fn is_idle(&self) -> bool {
        self.held.is_empty() && self.replication.is_complete() && self.syncs.is_idle()
    }

    /// Refuses a record. Its origin then resends it, unless an owner has already acked it.
    pub(super) fn refuse(&mut self, context: &mut Context, record: &Record) {
        self.refusals.refuse(context, record);
    }

    /// Adds a record to its partition's log, or holds it back if this node is about to own that
    /// partition. If another node is the owner, tells the origin to send the record there.
    pub(super) fn route(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        mut arrival: Arrival,
    ) {
        let record = &arrival.record;
        let partition = record.partition();
        if copies.owns(partition) {
            let known = copies.log(partition);
            if self.refusals.follows_a_gap(record, known) {
                return self.refusals.refuse(context, record);
            }
            self.refusals.accept(record);
            self.add(context, copies, replicas, arrival);
        } else if context.mine.contains(partition) {
            let key = HeldKey {
                origin: record.origin,
                partition,
                first: record.header.first,
            };
            arrival.has_waited = true;
            self.held.insert(key, arrival);
        } else {
            self.refusals.refuse(context, record);
        }
    }

    /// Accepts or refuses the records that were held back while this node claimed their partitions.
    /// Records of partitions that it still claims keep waiting.
    pub(super) fn route_held(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        claims: &Claims,
    ) {
        let free: Vec<_> = self
            .held
            .keys()
            .filter(|key| !claims.contains(key.partition))
            .copied()
            .collect();
        let mut held = stamping::sorted_by_stamp(free.iter().filter_map(|it| self.held.remove(it)));
        // Put records of departed origins first, so that they overwrite no newer value. Another
        // owner may have acked them long ago.
        held.sort_by_key(|it| context.mesh.is_live(it.record.origin));
        for arrival in held {
            self.route(context, copies, replicas, arrival);
        }
    }

    /// Adds a record to the log of an owned partition, and passes it on to the replica. If the
    /// record was finished earlier, only repeats its ack.
    fn add(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        arrival: Arrival,
    ) {
        let record = &arrival.record;
        let origin = record.origin;
        let partition = record.partition();
        let number = record.header.last();
        match copies.add(context, arrival) {
            (Added::Unfinished, _) => {}
            (Added::Finished(receivers), _) => {
                let ack = Ack::Done {
                    origin,
                    number,
                    receivers,
                };
                hurry_replica(context, copies.log(partition), partition);
                self.syncs.ack_when_synced(context, copies, partition, ack);
            }
            // If a copy for the replica is queued, give it priority. The record goes along with it.
            (Added::New, log) if hurry_replica(context, Some(log), partition) => {}
            (Added::New, log) => {
                // If the log has no replica yet, set one up. Its first copy includes this record.
                let (Some(replica), Some(entry)) = (log.replica, log.unfinished.back()) else {
                    return self.replicate(context, copies, replicas, partition);
                };
                context.replicate(replica.node, entry.stamped());
                let change = Change {
                    partition,
                    last: log.last,
                    copy: replica.copy,
                };
                self.replication
                    .note_sent(replica.node, change, context.now);
            }
        }
    }

    /// Handles a replica's ack of records and copies, and publishes the records that it now has.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        from: Instance,
        stream: ReplicationSeq,
        count: u64,
    ) {
        let changes = self
            .replication
            .handle_ack(from, stream, count, context.now);
        copies.prefetch_for_storing(changes.iter().map(|it| it.partition));
        for change in changes {
            let ack = copies.note_acked(change);
            if ack == ReplicaAck::Outdated {
                continue;
            }
            if ack == ReplicaAck::Completing {
                self.syncs.check_acks_of(context, copies, change.partition);
                self.confirm_offers(context, copies, change.partition);
            }
            self.publish(context, copies, change.partition, change.last);
        }
    }

    fn publish(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        partition: PartitionId,
        number: LogSeq,
    ) {
        let is_behind = copies.publish(context, partition, number);
        self.syncs.ack_skipped(context, copies, partition);
        if is_behind {
            context.output(Inner::Merged(partition));
        }
    }

    /// Marks a record as delivered, and schedules the ack to its origin. `mark` is [`Log::finish`]
    /// if all subscribers' nodes have the record, or [`Log::reach`] if only the live ones do.
    pub(super) fn handle_finished(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        origin: Instance,
        record: RecordAck,
        mark: Mark,
    ) {
        let partition = record.stream.partition();
        let number = record.last;
        let receivers = record.receivers;
        let finished = LastRecord {
            origin,
            number,
            receivers,
        };
        let is_plain = copies.finish(partition, finished, mark);

        // Ack the record to its origin if this mesh delays acks for disks or `min-copies`. In other
        // meshes, the router has already sent the ack.
        if context.mesh.defers_acks() {
            let ack = Ack::Done {
                origin,
                number,
                receivers,
            };
            if is_plain {
                context.output(Inner::AckToOrigin(origin, record))
            } else {
                self.syncs.ack_when_synced(context, copies, partition, ack)
            }
        }
        self.syncs.ack_skipped(context, copies, partition);
    }

    /// Queues the copy of an owned partition for the node where its replica belongs. If there is no
    /// such node, publishes the partition's waiting records without a replica.
    pub(super) fn replicate(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        partition: PartitionId,
    ) {
        let node = context.replica_of(partition);
        if let Some(previous) = copies.replica(partition)
            && Some(previous.node) != node
        {
            self.replication.dismiss(previous.node, partition);
        }
        invariant("a replica is at another node", || node != Some(context.me));

        let replica = node.map(|it| self.replication.begin_copy(context, replicas, it));
        let last = copies.set_replica(partition, replica);
        let Some(node) = node else {
            self.confirm_offers(context, copies, partition);
            return self.publish(context, copies, partition, last);
        };

        context.transfers.add(node, Purpose::Replica(partition));
        let has_records = copies
            .log(partition)
            .is_some_and(|it| !it.unfinished.is_empty());
        if has_records || self.syncs.holds_any_ack(partition) {
            context
                .transfers
                .prioritize(node, Purpose::Replica(partition));
        }
    }

    /// Sends a partition's replica only the changed topics in `names`, at once. Queues the whole
    /// copy instead if one is already queued, or there is no live replica.
    pub(super) fn replicate_topics(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        partition: PartitionId,
        names: &[Bytes],
    ) {
        let is_queued = |node| {
            context
                .transfers
                .contains(node, Purpose::Replica(partition))
        };
        let node = copies.replica(partition).map(|it| it.node);
        let Some(node) = node.filter(|it| context.mesh.live().contains(it) && !is_queued(*it))
        else {
            return self.replicate(context, copies, replicas, partition);
        };

        let replica = self.replication.begin_copy(context, replicas, node);
        copies.set_replica(partition, Some(replica));
        let mut copy = copies.snapshot(partition, None, Scope::Topics(names), context.now);
        while !copy.is_sent() {
            let (message, _) = copy.next_piece();
            context.send(node, message);
        }
        self.note_copy_sent(context, copies, partition, copy.last);
    }

    /// Notes that a partition's copy, with its log up to `last`, was sent to the replica. Then
    /// sends the replica the later records of the log.
    pub(super) fn note_copy_sent(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
        last: LogSeq,
    ) {
        let log = copies.log(partition).expect("only a copy is sent");
        let replica = log.replica.expect("it was sent to the replica");
        let node = replica.node;
        let copy = replica.copy;
        let now = context.now;
        let change = |last| Change {
            partition,
            last,
            copy,
        };
        self.replication.note_sent(node, change(last), now);
        for entry in log.unfinished.iter().filter(|it| it.logged.first > last) {
            context.replicate(node, entry.stamped());
            self.replication.note_sent(node, change(entry.last()), now);
        }
    }

    /// Restarts replication to a peer, and resends all partitions whose replica is there.
    pub(super) fn replicate_all(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        peer: Instance,
    ) {
        self.replication.begin(context, replicas, peer);
        for partition in owned_where(copies, |_, node| node == Some(peer)).iter() {
            self.replicate(context, copies, replicas, partition);
        }
    }

    /// Moves the replicas that belong at another node now.
    pub(super) fn move_replicas(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
    ) {
        for partition in owned_where(copies, |it, node| node != context.replica_of(it)).iter() {
            self.replicate(context, copies, replicas, partition);
        }
    }

    /// Resends a partition's whole copy to `from`, which reports missing data, if it is the
    /// replica.
    pub(super) fn handle_incomplete(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        from: Instance,
        partition: PartitionId,
    ) {
        if copies.replica(partition).is_some_and(|it| it.node == from) {
            self.replicate(context, copies, replicas, partition);
            context
                .transfers
                .note_difference(from, Purpose::Replica(partition));
        }
    }

    /// Handles a peer's notice that these partitions have another owner, with the given terms.
    /// Gives each partition up, unless this node's term is higher. In that case, tells the peer so.
    pub(super) fn handle_superseded(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        offers: &mut Offers,
        from: Instance,
        partitions: Vec<(PartitionId, Term)>,
    ) {
        let mut newer = Vec::new();
        for (partition, term) in partitions {
            let Some(own) = copies.term(partition).filter(|_| copies.owns(partition)) else {
                continue;
            };
            if own > term {
                newer.push((partition, own));
                self.handle_incomplete(context, copies, replicas, from, partition);
                continue;
            }
            copies.yield_to(partition, from, term);
            offers.check_at(partition, context.now);
            self.syncs.check_acks_of(context, copies, partition);
            for record in copies.log(partition).into_iter().flat_map(Log::unpublished) {
                self.refusals.refuse(context, record);
            }
        }
        if !newer.is_empty() {
            context.reply(from, Message::Superseded(newer));
        }
    }

    /// Merges a copy that a peer has sent to this node as the partition's owner. The sender gets a
    /// confirmation only if `offer` has a number.
    pub(super) fn handle_offer(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        offers: &mut Offers,
        received: ReceivedCopy,
        offer: Option<OfferSeq>,
    ) {
        let partition = received.partition;
        let from = received.from;
        let is_owned = copies.owns(partition);
        if !is_owned && !context.mine.contains(partition) {
            return;
        }

        // Plan a confirmation of the copy only if its sender does not count as dead. A dead sender
        // gets none and keeps resending, and each resend would cause another copy to the replica.
        let needs_receipt = context.mesh.is_awaited(from);
        let is_new = match offer {
            Some(offer) if needs_receipt => self.note_offer(partition, from, offer),
            _ => false,
        };
        let is_first = copies.log(partition).is_none();
        let takes_log = !is_owned && copies.is_outranked_by(&received);
        let is_changed = copies.merge(context, received, takes_log);
        offers.note_source(partition, from);
        if !is_owned {
            return;
        }

        let replica = copies.replica(partition);
        if is_changed || is_first {
            copies.note_merged(partition, is_changed);
            self.replicate(context, copies, replicas, partition);
        } else if is_new && replica.is_some_and(|it| it.node != from) {
            // The merge has changed nothing, but replicate again before confirming the peer's copy.
            // If this node was considered dead, its replica may have handed the partition off and
            // forgotten it.
            self.replicate(context, copies, replicas, partition);
        } else if replica.is_none_or(|it| it.is_complete) {
            self.confirm_offers(context, copies, partition);
        }
    }

    /// Notes that a peer waits for this owner to confirm the copy that it has sent. Returns `false`
    /// for a resend, which must not be replicated again. Each resend would restart the wait for the
    /// replica's disk, so a slow disk might never catch up.
    fn note_offer(&mut self, partition: PartitionId, from: Instance, offer: OfferSeq) -> bool {
        let awaits_replica = self.merged.insert((partition, from), offer) == Some(offer);
        !awaits_replica && !self.syncs.is_waiting(partition, Ack::Receipt(from, offer))
    }

    /// Schedules the confirmations to the peers whose copies of a partition this owner has merged.
    /// Call it when the replica has the merged copy, or no peer can be the replica.
    fn confirm_offers(&mut self, context: &mut Context, copies: &Copies, partition: PartitionId) {
        invariant(
            "an offer is confirmed only when the replica is complete",
            || copies.replica(partition).is_none_or(|it| it.is_complete),
        );
        let of_partition = (partition, Instance(0))..=(partition, Instance(u64::MAX));
        while let Some((&key, &offer)) = self.merged.range(of_partition.clone()).next() {
            self.merged.remove(&key);
            let (_, sender) = key;
            let ack = Ack::Receipt(sender, offer);
            self.syncs.ack_when_synced(context, copies, partition, ack);
        }
    }

    /// Sends the messages that were collected for each peer during one input: that it is no longer
    /// a replica, that it should sync its disk, and that its copies are merged here.
    pub(super) fn flush(&mut self, context: &mut Context, copies: &Copies) {
        self.replication.send_dismissals(context, copies);
        self.syncs.send_requests(context, Unanswered::Await);
        self.syncs.send_receipts(context);
    }

    /// Restarts the timeout for a replica's ack. Call it when a queued message is sent to that
    /// node.
    pub(super) fn note_taken(&mut self, to: Instance, now: Time) {
        self.replication.note_taken(to, now);
    }

    /// Forgets the nodes that have gone.
    pub(super) fn retain_live(&mut self, context: &Context) {
        self.replication.retain_live(context);
        self.merged
            .retain(|(_, sender), _| context.mesh.live().contains(sender));
        let is_here = |node: &Instance| *node == context.me || context.mesh.live().contains(node);
        self.refusals.retain(is_here);
    }
}

/// Gives priority to the copy that is queued for a partition's replica. Returns `false` if no such
/// copy is queued.
pub(super) fn hurry_replica(
    context: &mut Context,
    log: Option<&Log>,
    partition: PartitionId,
) -> bool {
    match log.and_then(|it| it.replica) {
        Some(replica) if !replica.is_complete => context
            .transfers
            .prioritize(replica.node, Purpose::Replica(partition)),
        _ => false,
    }
}

/// The owned partitions with a copy for which `selects(partition, replica's node)` is true.
fn owned_where(
    copies: &Copies,
    selects: impl Fn(PartitionId, Option<Instance>) -> bool,
) -> PartitionSet {
    let replica_node = |partition| copies.replica(partition).map(|it| it.node);
    copies
        .partitions()
        .filter(|&partition| copies.owns(partition) && selects(partition, replica_node(partition)))
        .collect()
}
