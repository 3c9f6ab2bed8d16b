//! Holds back the acks of messages and offers until the disks of the owner and the replica have
//! them, and with `min-copies = 2` until there is a replica. Subscribers get a message before that,
//! so a slow disk delays only acks.
//!
//! The owner asks its replica to sync everything that it has received so far. One such request
//! covers all waiting acks, except those of *lagging* partitions, which did not fit into the batch.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::copies::Copies;
use crate::copies::SyncWaiters;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::pubsub::MISSED;
use crate::wire::values::{Id, LastRecord, Message, Receipt};
use crate::wire::{MessageSeq, OfferSeq, PartitionId, PartitionSet, ReplicationSeq, SyncSeq};

/// An ack that may have to wait for disks or a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ack {
    /// A record of this origin is done: its last number, and how many nodes have it.
    Done(Instance, MessageSeq, u32),
    /// The receipt for an offer: the offering node, and the number of its offer.
    Receipt(Instance, OfferSeq),
    /// Topics of a backup were added.
    Restored,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    /// The ack's serial number, which `Syncs::synced` must reach before it is sent. It is 0 if the
    /// ack does not wait for this node's disk.
    number: u64,
    /// The wait for the replica's disk: the current `Replica::copy`, and the number of the request
    /// to sync that the replica must answer. The second number is 0 after the answer.
    request: Option<(ReplicationSeq, SyncSeq)>,
}

/// The numbers of the last requests to sync that are needed from, sent to and answered by a
/// replica.
#[derive(Debug, Default)]
struct Requests {
    needed: SyncSeq,
    sent: SyncSeq,
    answered: SyncSeq,
    /// The partitions that the replica's last sync has left out.
    lagging: PartitionSet,
    /// The partitions that the replica must write first, because acks of messages wait for them.
    hurried: BTreeSet<PartitionId>,
}

/// The acks that an owner holds back until the disks have the data.
///
/// Invariant: if this node or the replica has a disk, an ack is sent only after that disk has
/// synced a batch that was taken after the ack was added, and did not leave out its partition.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    waiting: BTreeMap<(PartitionId, Ack), Wait>,
    /// The number of the last ack that waits for each batch of this node's disk.
    batches: SyncWaiters<Option<u64>>,
    last_ack: u64,
    synced: u64,
    /// The partitions whose changes did not fit into this node's last synced batch, although acks
    /// wait for them.
    lagging: PartitionSet,
    replicas: BTreeMap<Instance, Requests>,
    last_request: SyncSeq,
    /// For each peer, the unsent confirmations of its offered copies, and whether it must park
    /// those copies. Both are sent together, so that a new session cannot drop only the order to
    /// park.
    receipts: BTreeMap<Instance, (Vec<Receipt>, bool)>,
}

impl Syncs {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn is_waiting(&self, partition: PartitionId, ack: Ack) -> bool {
        self.waiting.contains_key(&(partition, ack))
    }

    /// Whether the ack of this message waits for a disk.
    pub(super) fn holds_ack(&self, partition: PartitionId, (origin, number): Id) -> bool {
        let key = |receivers| (partition, Ack::Done(origin, number, receivers));
        self.waiting.range(key(0)..=key(u32::MAX)).next().is_some()
    }

    /// Whether the ack of any message in a partition waits for a disk.
    pub(super) fn holds_any_ack(&self, partition: PartitionId) -> bool {
        let [first, end] = [
            Ack::Done(Instance(0), MessageSeq::ZERO, 0),
            Ack::Receipt(Instance(0), OfferSeq::ZERO),
        ];
        self.waiting
            .range((partition, first)..(partition, end))
            .next()
            .is_some()
    }

    /// The partitions that this node's last batch has left out, although acks of messages wait.
    pub(super) fn delayed(&self) -> impl Iterator<Item = PartitionId> {
        let all = (!self.lagging.is_empty()).then(|| self.waiting.keys());
        let done = all
            .into_iter()
            .flatten()
            .filter(|it| matches!(it.1, Ack::Done(..)));
        done.map(|it| it.0).filter(|it| self.lagging.contains(*it))
    }

    pub(super) fn awaits_batch(&self) -> bool {
        self.batches.next().is_some() || !self.lagging.is_empty()
    }

    /// The disk takes the next batch, whose sync will cover the acks so far.
    pub(super) fn note_batch(&mut self) {
        self.batches.note_batch();
    }

    /// Sends an ack once the disks of the owner and the replica have the partition's current state.
    pub(super) fn ack_when_synced(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
        ack: Ack,
    ) {
        if !context.mesh.defers_acks() {
            return self.send_ack(context, copies, partition, ack);
        }
        let has_disk = context.mesh.has_disk(context.me);
        self.last_ack += u64::from(has_disk);
        let mut wait = Wait {
            number: self.last_ack,
            request: None,
        };
        // If the same ack already waits, do not restart its wait.
        let is_repeated = ack != Ack::Restored && self.is_waiting(partition, ack);
        if !is_repeated && !self.try_ack(context, copies, partition, ack, &mut wait) {
            *self.batches.next_mut() = has_disk.then_some(wait.number);
            self.waiting.insert((partition, ack), wait);
        }
    }

    /// Answers the origins of records that were skipped instead of published, such as outdated
    /// resends. These answers wait for the disks like other acks.
    pub(super) fn ack_skipped(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        partition: PartitionId,
    ) {
        for it in copies.take_skipped(partition) {
            let ack = Ack::Done(it.origin, it.number, it.receivers);
            self.ack_when_synced(context, copies, partition, ack);
        }
    }

    /// Sends the acks that need not wait any longer.
    pub(super) fn check_acks(&mut self, context: &mut Context, copies: &Copies) {
        let mut waiting = std::mem::take(&mut self.waiting);
        waiting.retain(|(partition, ack), wait| {
            !self.try_ack(context, copies, *partition, *ack, wait)
        });
        self.waiting = waiting;
    }

    /// Sends the acks of one partition that need not wait any longer.
    pub(super) fn check_acks_of(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
    ) {
        let all =
            (partition, Ack::Done(Instance(0), MessageSeq::ZERO, 0))..=(partition, Ack::Restored);
        let waiting = self.waiting.range(all).map(|(key, wait)| (*key, *wait));
        for (key, mut wait) in Vec::from_iter(waiting) {
            match self.try_ack(context, copies, partition, key.1, &mut wait) {
                true => self.waiting.remove(&key),
                false => self.waiting.insert(key, wait),
            };
        }
    }

    /// Sends an ack if its disks and its replica are ready. Returns `false` if it must still wait.
    fn try_ack(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
        mut ack: Ack,
        wait: &mut Wait,
    ) -> bool {
        let log = copies.log(partition);
        let Some(log) = log.filter(|_| copies.owns(partition)) else {
            // Drop the ack, because this node is no longer the owner. Tell an origin to resend its
            // record. A peer that has offered a copy repeats the offer unasked.
            if let Ack::Done(origin, ..) = ack {
                context.send_elsewhere(origin, partition);
            }
            return true;
        };
        let mesh = &context.mesh;
        let is_replicated = match (log.replica, ack) {
            (None, Ack::Receipt(from, _)) => mesh.may_ack_alone(from),
            (None, Ack::Done(origin, number, _)) if mesh.needs_replica() => {
                ack = Ack::Done(origin, number, MISSED);
                mesh.is_stopping(origin)
            }
            (None, _) => true,
            // Wait until the replica has acked its copy. Only then is it known whether that node
            // has a disk.
            (Some(replica), _) if !replica.is_complete => false,
            (Some(replica), _) if !mesh.has_disk(replica.node) => true,
            (Some(replica), _) => {
                let requests = self.replicas.entry(replica.node).or_default();
                let known = wait.request.filter(|(copy, _)| *copy == replica.copy);
                let mut request = known.map_or(self.last_request + 1, |it| it.1);
                if (SyncSeq::FIRST..=requests.answered).contains(&request) {
                    let is_lagging = requests.lagging.contains(partition);
                    let is_hurried = is_lagging && matches!(ack, Ack::Done(..));
                    requests.hurried.extend(is_hurried.then_some(partition));
                    request = if is_lagging {
                        requests.answered + 1
                    } else {
                        SyncSeq::ZERO
                    };
                }
                wait.request = Some((replica.copy, request));
                requests.needed = requests.needed.max(request);
                request == SyncSeq::ZERO
            }
        };
        if self.synced >= wait.number && !self.lagging.contains(partition) {
            wait.number = 0;
        }
        let is_due = is_replicated && wait.number == 0;
        if is_due {
            self.send_ack(context, copies, partition, ack);
        }
        is_due
    }

    fn send_ack(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
        ack: Ack,
    ) {
        match ack {
            Ack::Done(origin, number, receivers) => {
                let done = LastRecord {
                    origin,
                    number,
                    receivers,
                };
                context.report_done(partition, done);
            }
            Ack::Receipt(to, offer) => {
                let replica = copies.replica(partition);
                invariant("only an owner sends receipts", || copies.owns(partition));
                let is_replica = replica.is_some_and(|it| it.node == to);
                let (receipts, must_park) = self.receipts.entry(to).or_default();
                *must_park |= replica.is_none() && context.mesh.must_park(to);
                receipts.push(Receipt {
                    partition,
                    offer,
                    is_replica,
                });
            }
            Ack::Restored => {}
        }
    }

    /// Asks a node to sync at once, and returns the number of the request.
    pub(super) fn request(&mut self, context: &mut Context, node: Instance) -> SyncSeq {
        self.last_request += 1;
        let requests = self.replicas.entry(node).or_default();
        (requests.needed, requests.sent) = (self.last_request, self.last_request);
        context.send(node, Message::Sync(self.last_request));
        self.last_request
    }

    /// Sends the needed requests to sync. A replica gets no new request while one is unanswered,
    /// except with `again`, which repeats requests that may be lost.
    pub(super) fn send_requests(&mut self, context: &mut Context, again: bool) {
        if again {
            self.replicas
                .retain(|node, _| context.mesh.live().contains(node));
        }
        for (node, it) in &mut self.replicas {
            if !it.hurried.is_empty() {
                let hurried = std::mem::take(&mut it.hurried).into_iter().collect();
                context.send(*node, Message::Hurry(hurried));
            }
            let is_free = it.answered >= it.sent || again && !context.is_asking_to_sync(*node);
            if it.needed > it.answered && is_free {
                self.last_request += 1;
                it.sent = self.last_request;
                context.send(*node, Message::Sync(it.sent));
            }
        }
    }

    /// Confirms the copies that peers have offered, so that they can forget them. A peer that is
    /// considered dead gets no confirmation, because it may stay and have the only second copy.
    pub(super) fn send_receipts(&mut self, context: &mut Context) {
        while let Some((to, (receipts, must_park))) = self.receipts.pop_first() {
            if must_park {
                context.send(to, Message::Park);
            }
            context.send(to, Message::Merged(receipts));
        }
    }

    /// A replica has synced everything before a request, except the `lagging` partitions.
    pub(super) fn handle_replica_synced(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        from: Instance,
        request: SyncSeq,
        lagging: PartitionSet,
    ) {
        if let Some(requests) = self.replicas.get_mut(&from) {
            requests.answered = requests.answered.max(request.min(requests.sent));
            invariant("only a sent request to sync is answered", || {
                requests.answered <= requests.sent && requests.sent <= self.last_request
            });
            requests.lagging = lagging.clone();
            self.report_progress(&lagging);
            self.check_acks(context, copies);
        }
    }

    /// Sends an empty list of receipts, as a sign of progress, to the peers whose offered copies
    /// did not fit into the last synced batch. Their real receipts may come only when all is
    /// written.
    fn report_progress(&mut self, lagging: &PartitionSet) {
        if lagging.is_empty() {
            return;
        }
        for (partition, ack) in self.waiting.keys() {
            if let (Ack::Receipt(to, _), true) = (ack, lagging.contains(*partition)) {
                self.receipts.entry(*to).or_default();
            }
        }
    }

    /// This node's disk has synced the last batch.
    pub(super) fn handle_own_synced(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        lagging: PartitionSet,
    ) {
        self.report_progress(&lagging);
        self.lagging = lagging;
        self.synced = self.batches.take_synced().unwrap_or(self.synced);
        invariant("each unsynced ack has a batch to wait for", || {
            self.awaits_batch() || self.waiting.values().all(|it| it.number <= self.synced)
        });
        self.check_acks(context, copies);
    }
}
