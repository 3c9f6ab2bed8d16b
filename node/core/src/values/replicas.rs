//! This node as a replica: it stores or refuses the changes of owners, and acks them.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::copies::Copies;
use super::offers::Offers;
use super::pieces::Whole;
use crate::copies::SyncWaiters;
use crate::mesh::Instance;
use crate::wire::values::{Message, Stamped};
use crate::wire::{PartitionId, PartitionSet, ReplicationSeq, SyncSeq};

/// This node's state as a replica: the stream of changes from each owner.
///
/// Invariant: an ack counts all received changes, even refused ones, so the refusals are sent
/// first. A request to sync is answered only after a disk batch that was taken after the request.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    receiving: BTreeMap<Instance, Receiving>,
    /// Owners that an ack is due for.
    unacked: BTreeSet<Instance>,
    /// The last request to sync of each owner.
    asked: SyncWaiters<BTreeMap<Instance, SyncSeq>>,
}

#[derive(Debug, Default)]
struct Receiving {
    stream: ReplicationSeq,
    count: u64,
    /// The partitions in which this node has refused a change, and has not accepted a new copy
    /// since.
    refused: BTreeSet<PartitionId>,
}

impl Replicas {
    /// An owner begins a new stream.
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
        whole: Whole,
        is_claimed: bool,
    ) {
        let (from, partition) = (whole.from, whole.partition);
        // Refuse a copy with an old term, unless this node is taking the partition over. In that
        // case, the sender is about to stop publishing anyway.
        let is_outdated = !is_claimed && copies.term(partition) > Some(whole.end.term);
        if copies.owns(partition) || is_outdated {
            self.refuse(context, from, partition, superseded(copies, partition));
        } else {
            let takes_log = !is_claimed || copies.is_outranked_by(&whole);
            let is_first = copies.log(partition).is_none();
            copies.merge(context, whole, takes_log);
            offers.note_replica(partition, from, is_first, context.now);
            self.stream(from).refused.remove(&partition);
        }
        self.note_stored(context, from, 1);
    }

    /// Whether this node has stored all changes that an owner has sent before a copy.
    pub(super) fn is_current(&self, copies: &Copies, whole: &Whole) -> bool {
        let (stream, end) = (self.receiving.get(&whole.from), &whole.end);
        let log = copies
            .log(whole.partition)
            .filter(|it| it.is_replica_of(whole.from));
        log.is_some_and(|it| (it.term, it.last) == (end.term, end.last))
            && stream.is_some_and(|it| !it.refused.contains(&whole.partition))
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
        let (count, mut refused) = (records.len(), BTreeSet::new());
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
            let refusal = match copies.owns(partition) || owner.is_some_and(|it| it != from) {
                true => superseded(copies, partition),
                false => Message::Incomplete(partition),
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

    /// Counts an owner's changes as received, whether stored or refused, and schedules the ack.
    fn note_stored(&mut self, context: &mut Context, from: Instance, count: usize) {
        self.stream(from).count += count as u64;
        self.schedule_ack(context, from);
    }

    fn schedule_ack(&mut self, context: &mut Context, to: Instance) {
        if self.unacked.insert(to) {
            context.wake(to);
        }
    }

    /// The ack for an owner, if one is due. One ack replaces all earlier ones.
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

    /// An owner asks this node to sync.
    pub(super) fn handle_sync(&mut self, context: &mut Context, from: Instance, request: SyncSeq) {
        if !context.mesh.has_disk(context.me) {
            return context.reply(from, Message::Synced(request));
        }
        self.asked.next_mut().insert(from, request);
    }

    /// Whether an owner waits for the next batch.
    pub(super) fn awaits_batch(&self) -> bool {
        !self.asked.next().is_empty()
    }

    /// Whether the next batch must have all changes, because a waiting owner runs a version that
    /// cannot be told which partitions were left out.
    pub(super) fn awaits_all(&self, context: &Context) -> bool {
        let mut owners = self.asked.next().keys();
        owners.any(|it| context.mesh.live().contains(it) && !context.knows_deltas(*it))
    }

    /// The disk takes the next batch, whose sync will answer all requests so far.
    pub(super) fn note_batch(&mut self) {
        self.asked.note_batch();
    }

    /// Answers the owners' requests after a sync. The batch lacked changes of `lagging` partitions.
    pub(super) fn handle_synced(&mut self, context: &mut Context, lagging: &PartitionSet) {
        for (owner, request) in self.asked.take_synced() {
            let answer = match lagging.is_empty() {
                true => Message::Synced(request),
                // Do not answer an owner whose version lacks `SyncedExcept`. It will ask again.
                false if !context.knows_deltas(owner) => continue,
                false => Message::SyncedExcept(request, lagging.clone()),
            };
            context.reply(owner, answer);
        }
    }
}

impl Receiving {
    /// Repeats the refusals, which may have been dropped. The owner must get them before the next
    /// ack, or it would count the refused changes as stored.
    fn repeat_refusals(&self, context: &mut Context, owner: Instance) {
        for partition in &self.refused {
            context.reply(owner, Message::Incomplete(*partition));
        }
    }
}

/// The refusal for a node that no longer owns a partition.
fn superseded(copies: &Copies, partition: PartitionId) -> Message {
    let term = copies.term(partition).unwrap_or_default();
    Message::Superseded(vec![(partition, term)])
}
