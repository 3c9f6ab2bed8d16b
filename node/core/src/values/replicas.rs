//! This node as a replica: it stores or refuses the records and copies from owners, and acks them.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::copies::Copies;
use super::offers::Offers;
use super::pieces::ReceivedCopy;
use crate::copies::SyncWaiters;
use crate::mesh::Instance;
use crate::wire::values::{Message, Stamped};
use crate::wire::{PartitionId, PartitionSet, ReplicationSeq, SyncSeq};

/// This node's state as a replica, for each owner that sends it changes (records and copies).
///
/// Invariant: an ack counts all received changes, even refused ones, so refusals are sent before
/// the ack. An owner's request to sync the disk is answered only after writing a batch that was
/// built after the request.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    receiving: BTreeMap<Instance, Receiving>,
    /// The owners to which this replica must send an ack of their records and copies.
    unacked: BTreeSet<Instance>,
    /// For each owner that waits for this node to sync its disk, the number of its latest request.
    sync_requests: SyncWaiters<BTreeMap<Instance, SyncSeq>>,
}

#[derive(Debug, Default)]
struct Receiving {
    stream: ReplicationSeq,
    count: u64,
    /// The partitions for which this replica has refused a record or copy from the owner, and has
    /// not accepted a new copy since.
    refused: BTreeSet<PartitionId>,
}

impl Replicas {
    /// Handles an owner's restart of its replication to this node. Acks to that owner then carry
    /// the id `stream`, and count its records and copies from zero.
    pub(super) fn handle_begin(&mut self, from: Instance, stream: ReplicationSeq) {
        let receiving = Receiving {
            stream,
            ..Receiving::default()
        };
        self.receiving.insert(from, receiving);
    }

    /// Merges or refuses a copy that an owner has sent to this node as its replica. `is_claimed`
    /// says whether this node is itself taking the partition over.
    pub(super) fn handle_copy(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        offers: &mut Offers,
        received: ReceivedCopy,
        is_claimed: bool,
    ) {
        let from = received.from;
        let partition = received.partition;
        // Refuse a copy with an old term, so that its sender stops acting as the owner. That is
        // needless if this node is claiming the partition, because the claim stops the sender
        // anyway.
        let is_outdated = !is_claimed && copies.term(partition) > Some(received.end.term);
        if copies.owns(partition) || is_outdated {
            self.refuse(context, from, partition, superseded(copies, partition));
        } else {
            let takes_log = !is_claimed || copies.is_outranked_by(&received);
            let is_first = copies.log(partition).is_none();
            copies.merge(context, received, takes_log);
            offers.note_replica(partition, from, is_first, context.now);
            self.stream(from).refused.remove(&partition);
        }

        self.note_stored(context, from, 1);
    }

    /// Whether this replica has stored everything of a partition that the owner has sent before the
    /// copy `received`. Only then may that copy leave out unchanged topics.
    pub(super) fn is_current(&self, copies: &Copies, received: &ReceivedCopy) -> bool {
        let stream = self.receiving.get(&received.from);
        let end = &received.end;
        let log = copies
            .log(received.partition)
            .filter(|it| it.is_replica_of(received.from));
        log.is_some_and(|it| it.term == end.term && it.last == end.last)
            && stream.is_some_and(|it| !it.refused.contains(&received.partition))
    }

    /// Refuses an owner's copy, and asks for a whole one. The copy was incomplete or invalid, or
    /// has omitted data that this node lacks.
    pub(super) fn handle_broken_copy(
        &mut self,
        context: &mut Context,
        from: Instance,
        partition: PartitionId,
    ) {
        self.refuse(context, from, partition, Message::Incomplete(partition));
        self.note_stored(context, from, 1);
    }

    /// An owner sends records.
    pub(super) fn handle_append(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        offers: &mut Offers,
        from: Instance,
        records: Vec<Stamped>,
    ) {
        let count = records.len();
        let mut refused = BTreeSet::new();
        copies.prefetch_for_storing(records.iter().map(|it| it.logged.record.partition()));

        for stamped in records {
            let partition = stamped.logged.record.partition();
            if copies.append(from, stamped, context.now) {
                offers.note_source(partition, from);
            } else {
                refused.insert(partition);
            }
        }

        for partition in refused {
            let owner = copies.log(partition).and_then(|log| log.owner);
            let refusal = if copies.owns(partition) || owner.is_some_and(|it| it != from) {
                superseded(copies, partition)
            } else {
                Message::Incomplete(partition)
            };
            self.refuse(context, from, partition, refusal);
        }

        self.note_stored(context, from, count);
    }

    fn refuse(
        &mut self,
        context: &mut Context,
        owner: Instance,
        partition: PartitionId,
        refusal: Message,
    ) {
        context.reply(owner, refusal);
        self.stream(owner).refused.insert(partition);
    }

    fn stream(&mut self, owner: Instance) -> &mut Receiving {
        self.receiving.entry(owner).or_default()
    }

    /// Counts records or copies from an owner as received, whether this replica has stored or
    /// refused them. Schedules the ack to that owner.
    fn note_stored(&mut self, context: &mut Context, from: Instance, count: usize) {
        self.stream(from).count += count as u64;
        self.schedule_ack(context, from);
    }

    fn schedule_ack(&mut self, context: &mut Context, to: Instance) {
        if self.unacked.insert(to) {
            context.wake(to);
        }
    }

    /// Takes this replica's cumulative ack of an owner's records and copies, if one is due.
    pub(super) fn take_ack(&mut self, to: Instance) -> Option<Message> {
        if !self.unacked.remove(&to) {
            return None;
        }
        let Receiving { stream, count, .. } = *self.receiving.get(&to)?;
        Some(Message::Replicated { stream, count })
    }

    /// Tells an owner again which partitions' changes this replica has refused, and repeats its
    /// ack.
    pub(super) fn repeat_answers(&mut self, context: &mut Context, to: Instance) {
        if let Some(receiving) = self.receiving.get(&to) {
            receiving.repeat_refusals(context, to);
            self.schedule_ack(context, to);
        }
    }

    /// Forgets the owners that have long gone. An owner that has only recently been declared dead
    /// stays, because it may still be replicating to this node.
    pub(super) fn retain_live(&mut self, context: &mut Context) {
        self.unacked.retain(|node| !context.is_long_gone(*node));
        self.receiving
            .retain(|node, _| !context.is_long_gone(*node));
        for (node, receiving) in &self.receiving {
            if !context.mesh.live().contains(node) {
                receiving.repeat_refusals(context, *node);
            }
        }
    }

    /// Handles an owner's request to sync this node's disk. The answer follows the next disk batch,
    /// or is sent at once if there is no disk.
    pub(super) fn handle_sync(&mut self, context: &mut Context, from: Instance, request: SyncSeq) {
        if !context.mesh.has_disk(context.me) {
            return context.reply(from, Message::Synced(request));
        }
        self.sync_requests.next_mut().insert(from, request);
    }

    /// Whether an owner waits for this node to write and sync its next disk batch.
    pub(super) fn awaits_batch(&self) -> bool {
        !self.sync_requests.next().is_empty()
    }

    /// Notes that a batch goes to the disk. The owners that have asked for a sync so far are
    /// answered once that batch is synced.
    pub(super) fn note_batch(&mut self) {
        self.sync_requests.note_batch();
    }

    /// Tells the waiting owners that this node has synced its disk. The answer excludes the
    /// `lagging` partitions, whose changes did not all fit into the batch.
    pub(super) fn handle_synced(&mut self, context: &mut Context, lagging: &PartitionSet) {
        for (owner, request) in self.sync_requests.take_synced() {
            let answer = if lagging.is_empty() {
                Message::Synced(request)
            } else {
                Message::SyncedExcept(request, lagging.clone())
            };
            context.reply(owner, answer);
        }
    }
}

impl Receiving {
    /// Tells an owner again in which partitions this replica has refused changes, because the
    /// earlier notices may be lost. The owner must know before the next ack, or it would count
    /// those changes as stored.
    fn repeat_refusals(&self, context: &mut Context, owner: Instance) {
        for partition in &self.refused {
            context.reply(owner, Message::Incomplete(*partition));
        }
    }
}

/// The message with which this node refuses to be the replica of a partition's former owner. It has
/// the term of the current owner.
fn superseded(copies: &Copies, partition: PartitionId) -> Message {
    let term = copies.term(partition).unwrap_or_default();
    Message::Superseded(vec![(partition, term)])
}
