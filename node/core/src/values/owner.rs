//! This node as an owner: a record goes into the log, to the replica, and then to the subscribers.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::claims::Claims;
use super::context::Context;
use super::copies::{Copies, Scope};
use super::log::{Added, Log, Mark};
use super::offers::Offers;
use super::pieces::Whole;
use super::refusals::Refusals;
use super::replicas::Replicas;
use super::replication::{Change, Replication};
use super::stamping::{self, Arrival};
use super::syncs::{Ack, Syncs};
use super::transfers::Purpose;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::output::Inner;
use crate::wire::pubsub::RecordAck;
use crate::wire::values::{LastRecord, Message, Record};
use crate::wire::{LogSeq, MessageSeq, OfferSeq, PartitionId, PartitionSet, ReplicationSeq, Term};

/// The records and offers that this node has received as an owner, until it has acked them.
///
/// Invariant: each new record is added to its log, held or refused. Records are published and
/// offers confirmed only after the replica's ack, or if there is no other node for a replica.
#[derive(Debug, Default)]
pub(super) struct Owner {
    /// Records for partitions that this node does not own yet, by origin, partition and number. An
    /// origin can send them several times.
    held: BTreeMap<(Instance, PartitionId, MessageSeq), Arrival>,
    refusals: Refusals,
    replication: Replication,
    /// The offered copies that are merged here, but not yet acked by the replica. Maps the
    /// partition and the sender to the offer's number.
    merged: BTreeMap<(PartitionId, Instance), OfferSeq>,
    syncs: Syncs,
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

    /// Whether nothing waits for a claim, a replica or a disk.
    pub(super) fn is_idle(&self) -> bool {
        self.held.is_empty() && self.replication.is_complete() && self.syncs.is_idle()
    }

    /// Refuses a record, so that its origin sends it again unless it is done.
    pub(super) fn refuse(&mut self, context: &mut Context, record: &Record) {
        self.refusals.refuse(context, record);
    }

    /// Adds a record to its log, or keeps it until this node is the owner. If another node is the
    /// owner, the origin must send it there.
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
            let key = (record.origin, partition, record.header.first);
            arrival.has_waited = true;
            self.held.insert(key, arrival);
        } else {
            self.refusals.refuse(context, record);
        }
    }

    /// Routes the records again that have waited for this node to take over their partitions,
    /// unless that take-over is still in progress.
    pub(super) fn route_held(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        claims: &Claims,
    ) {
        let free = self.held.keys().filter(|key| !claims.contains(key.1));
        let free = Vec::from_iter(free.copied());
        let mut held = stamping::sorted(free.iter().filter_map(|it| self.held.remove(it)));
        // Put records of departed origins first, so that they overwrite no newer value. Another
        // owner may have acked them long ago.
        held.sort_by_key(|it| context.mesh.is_live(it.record.origin));
        for arrival in held {
            self.route(context, copies, replicas, arrival);
        }
    }

    fn add(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        arrival: Arrival,
    ) {
        let record = &arrival.record;
        let (origin, partition, number) = (record.origin, record.partition(), record.header.last());
        match copies.add(context, arrival) {
            (Added::Unfinished, _) => {}
            (Added::Finished(receivers), _) => {
                let ack = Ack::Done(origin, number, receivers);
                hurry_replica(context, copies.log(partition), partition);
                self.syncs.ack_when_synced(context, copies, partition, ack);
            }
            // The copy for the replica is still queued, so the record is sent with it or after it.
            (Added::New, log) if hurry_replica(context, Some(log), partition) => {}
            (Added::New, log) => {
                // If the log has no replica yet, set one up. Its first copy includes this record.
                let Some((replica, entry)) = log.replica.zip(log.unfinished.back()) else {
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

    /// A replica has stored a number of changes.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        from: Instance,
        stream: ReplicationSeq,
        count: u64,
    ) {
        for change in self
            .replication
            .handle_ack(from, stream, count, context.now)
        {
            let Some(completes) = copies.note_acked(change) else {
                continue;
            };
            if completes {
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

    /// Marks a record as delivered to all interested nodes, or to all live ones, depending on
    /// `mark`. Schedules the ack to its origin.
    pub(super) fn handle_finished(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        origin: Instance,
        record: RecordAck,
        mark: Mark,
    ) {
        let (partition, number, receivers) =
            (record.stream.partition(), record.last, record.receivers);
        let finished = LastRecord {
            origin,
            number,
            receivers,
        };
        let is_plain = copies.finish(partition, finished, mark);
        // Ack here only if acks wait for disks or a replica. Otherwise, the router has acked.
        if context.mesh.defers_acks() {
            let ack = Ack::Done(origin, number, receivers);
            match is_plain {
                true => context.output(Inner::AckToOrigin(origin, record)),
                false => self.syncs.ack_when_synced(context, copies, partition, ack),
            }
        }
        self.syncs.ack_skipped(context, copies, partition);
    }

    /// Queues the copy of an owned partition for the node where its replica belongs. Only an owner
    /// without any other node continues alone.
    pub(super) fn replicate(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        replicas: &mut Replicas,
        partition: PartitionId,
    ) {
        let node = context.replica_of(partition);
        if let Some(before) = copies.replica(partition).filter(|it| Some(it.node) != node) {
            self.replication.dismiss(before.node, partition);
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
            context.transfers.hurry(node, Purpose::Replica(partition));
        }
    }

    /// Sends the replica only the named topics, at once, because no others have changed. Falls back
    /// to a whole copy if the replica cannot take a part.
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
        let Some(node) = node.filter(|it| context.knows_deltas(*it) && !is_queued(*it)) else {
            return self.replicate(context, copies, replicas, partition);
        };
        let replica = self.replication.begin_copy(context, replicas, node);
        copies.set_replica(partition, Some(replica));
        let mut copy = copies.snapshot(partition, None, Scope::Topics(names), context.now);
        while !copy.is_sent() {
            context.send(node, copy.next_piece(true).0);
        }
        self.note_copy_sent(context, copies, partition, copy.last);
    }

    /// The replica's copy is sent, with the log up to `last`. Sends the records added since then.
    pub(super) fn note_copy_sent(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
        last: LogSeq,
    ) {
        let log = copies.log(partition).expect("only a copy is sent");
        let replica = log.replica.expect("it was sent to the replica");
        let (node, copy, now) = (replica.node, replica.copy, context.now);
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

    /// A node has refused changes of a partition. If it has the replica, it gets the whole copy.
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

    /// Another node has become the owner of partitions, because this node was considered dead. Of
    /// two owners, the one with the newer term stays.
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
        whole: Whole,
        offer: Option<OfferSeq>,
    ) {
        let (partition, from) = (whole.partition, whole.from);
        let is_owned = copies.owns(partition);
        if !is_owned && !context.mine.contains(partition) {
            return;
        }
        // Do not track the offer of a dead peer. It gets no confirmation and keeps repeating the
        // offer, and each repeat would send the replica another copy.
        let needs_receipt = context.mesh.is_awaited(from);
        let is_new = needs_receipt && offer.is_some_and(|it| self.note_offer(partition, from, it));
        let is_first = copies.log(partition).is_none();
        let takes_log = !is_owned && copies.is_outranked_by(&whole);
        let is_changed = copies.merge(context, whole, takes_log);
        offers.note_source(partition, from);
        if !is_owned {
            return;
        }
        let replica = copies.replica(partition);
        if is_changed || is_first {
            copies.note_merged(partition, is_changed);
            self.replicate(context, copies, replicas, partition);
        } else if is_new && replica.is_some_and(|it| it.node != from) {
            // Replicate again before confirming, although nothing has changed. If this node was
            // considered dead, the replica's node may have handed its copy off and forgotten it.
            self.replicate(context, copies, replicas, partition);
        } else if replica.is_none_or(|it| it.is_complete) {
            self.confirm_offers(context, copies, partition);
        }
    }

    /// Notes that a peer awaits the confirmation of an offered copy. Returns `false` for a repeat,
    /// which must not be replicated again. That would restart the wait for the replica's disk,
    /// which can be slower than the repeats.
    fn note_offer(&mut self, partition: PartitionId, from: Instance, offer: OfferSeq) -> bool {
        let awaits_replica = self.merged.insert((partition, from), offer) == Some(offer);
        !awaits_replica && !self.syncs.is_waiting(partition, Ack::Receipt(from, offer))
    }

    /// Schedules the receipts for a partition's merged offers. Call it when the replica has the
    /// merged copy, or no other node can take a replica.
    fn confirm_offers(&mut self, context: &mut Context, copies: &Copies, partition: PartitionId) {
        invariant(
            "an offer is confirmed only when the replica is complete",
            || copies.replica(partition).is_none_or(|it| it.is_complete),
        );
        let of_partition = (partition, Instance(0))..=(partition, Instance(u64::MAX));
        while let Some((&key, &offer)) = self.merged.range(of_partition.clone()).next() {
            self.merged.remove(&key);
            let ack = Ack::Receipt(key.1, offer);
            self.syncs.ack_when_synced(context, copies, partition, ack);
        }
    }

    /// Sends the messages that one input has caused, combined for each peer: notices to former
    /// replicas, requests to sync, and confirmations of offered copies.
    pub(super) fn flush(&mut self, context: &mut Context, copies: &Copies) {
        self.replication.send_dismissals(context, copies);
        self.syncs.send_requests(context, false);
        self.syncs.send_receipts(context);
    }

    /// Restarts the timeout for a replica's ack, because the link to it has taken a message.
    pub(super) fn note_taken(&mut self, to: Instance, now: Time) {
        self.replication.note_taken(to, now);
    }

    /// Forgets the nodes that have gone.
    pub(super) fn retain_live(&mut self, context: &Context) {
        self.replication.retain_live(context);
        self.merged
            .retain(|key, _| context.mesh.live().contains(&key.1));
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
    let replica = log.and_then(|it| it.replica).filter(|it| !it.is_complete);
    replica.is_some_and(|it| {
        context
            .transfers
            .hurry(it.node, Purpose::Replica(partition))
    })
}

/// Selects owned partitions with a copy, by their number and the node of their replica.
fn owned_where(
    copies: &Copies,
    selects: impl Fn(PartitionId, Option<Instance>) -> bool,
) -> PartitionSet {
    let owned = copies.partitions().filter(|it| copies.owns(*it));
    let selected = owned.filter(|it| selects(*it, copies.replica(*it).map(|it| it.node)));
    selected.collect()
}
