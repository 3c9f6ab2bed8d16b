//! Holds back an owner's acks for messages and for copies from peers, until its own disk and the
//! replica's disk have the data. With `min-copies = 2`, acks also wait until there is a replica.
//! Subscribers do not wait, so a slow disk delays only acks.
//!
//! The owner asks its replica to sync all data received so far. The answer covers all waiting acks,
//! except those of *lagging* partitions, whose changes did not fit into the disk batch.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::copies::Copies;
use crate::copies::SyncWaiters;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::pubsub::MISSED;
use crate::wire::values::{Id, LastRecord, Message, Receipt};
use crate::wire::{MessageSeq, OfferSeq, PartitionId, PartitionSet, ReplicationSeq, SyncSeq};

/// An ack that a partition's owner may have to hold back until the disks or the replica have the
/// data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ack {
    /// Tells an origin that its record is done.
    Done {
        origin: Instance,
        /// The sequence number of the record's last message.
        number: MessageSeq,
        /// How many nodes have received the record.
        receivers: u32,
    },
    /// Tells a peer that the owner has merged the copy of a partition that the peer has offered.
    /// The fields are the peer and the sequence number of its offer.
    Receipt(Instance, OfferSeq),
    /// Stands for topics that were restored from a backup. Nothing is sent: the restore only checks
    /// whether this ack still waits.
    Restored,
}

impl Ack {
    /// The lowest ack in the sort order.
    const MIN: Self = Self::Done {
        origin: Instance(0),
        number: MessageSeq::ZERO,
        receivers: 0,
    };
}

/// What to do about a replica that has not answered the last request to sync its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unanswered {
    /// Wait for its answer before sending another request.
    Await,
    /// Send another request, in case the last one was lost.
    Resend,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    /// The ack's position among all acks that have waited for this node's disk. The ack is held
    /// back until `Syncs::synced` reaches this number. It is 0 if the ack does not wait for that
    /// disk.
    number: u64,
    /// What the ack needs from the replica's disk.
    replica: Option<ReplicaWait>,
}

#[derive(Clone, Copy, Debug)]
struct ReplicaWait {
    /// The copy that was sent to the replica. A new copy restarts the wait.
    copy: ReplicationSeq,
    /// The sync request that the replica must answer, or 0 once it has.
    request: SyncSeq,
}

/// The acks for one peer's copies that are ready to send.
#[derive(Debug, Default)]
struct PendingReceipts {
    receipts: Vec<Receipt>,
    /// Whether the peer must park the copies instead of erasing them. This is sent together with
    /// the acks, so that the peer cannot get the acks without the order to park.
    must_park: bool,
}

/// Tracks the numbered requests that ask one replica to sync its disk: the highest that an ack
/// needs, the last sent, and the last answered.
#[derive(Debug, Default)]
struct Requests {
    needed: SyncSeq,
    sent: SyncSeq,
    answered: SyncSeq,
    /// The partitions whose changes did not fit into the last batch that the replica has synced to
    /// its disk.
    lagging: PartitionSet,
    /// The partitions that the replica will be asked to write to its disk first, because publishers
    /// wait for acks in them.
    hurried: BTreeSet<PartitionId>,
}

/// The acks that an owner holds back until its own disk and the replica's disk have the data.
///
/// Invariant: an ack is sent only after each such disk has synced a batch that was built after the
/// ack began to wait, and that has all changes of the ack's partition.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    waiting: BTreeMap<(PartitionId, Ack), Wait>,
    /// For the disk batch being written and for the next one: the highest `Wait::number` among the
    /// acks that wait for that batch.
    batches: SyncWaiters<Option<u64>>,
    last_ack: u64,
    synced: u64,
    /// The partitions whose changes did not fit into this node's last synced batch, although acks
    /// wait for them.
    lagging: PartitionSet,
    replicas: BTreeMap<Instance, Requests>,
    last_request: SyncSeq,
    /// The acks that are ready to send to each peer that has sent copies of partitions.
    receipts: BTreeMap<Instance, PendingReceipts>,
}

impl Syncs {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn is_waiting(&self, partition: PartitionId, ack: Ack) -> bool {
        self.waiting.contains_key(&(partition, ack))
    }

    /// Whether the ack of this message is being held back for a disk or the replica.
    pub(super) fn holds_ack(&self, partition: PartitionId, (origin, number): Id) -> bool {
        let key = |receivers| {
            (
                partition,
                Ack::Done {
                    origin,
                    number,
                    receivers,
                },
            )
        };
        self.waiting.range(key(0)..=key(u32::MAX)).next().is_some()
    }

    /// Whether the ack of any message in `partition` is being held back for a disk or the replica.
    pub(super) fn holds_any_ack(&self, partition: PartitionId) -> bool {
        let first = Ack::MIN;
        let end = Ack::Receipt(Instance(0), OfferSeq::ZERO);
        self.waiting
            .range((partition, first)..(partition, end))
            .next()
            .is_some()
    }

    /// The partitions in which publishers wait for acks, and whose changes did not fit into this
    /// node's last disk batch.
    pub(super) fn delayed_partitions(&self) -> impl Iterator<Item = PartitionId> {
        let all = (!self.lagging.is_empty()).then(|| self.waiting.keys());
        all.into_iter()
            .flatten()
            .filter(|(_, ack)| matches!(ack, Ack::Done { .. }))
            .map(|(partition, _)| *partition)
            .filter(|it| self.lagging.contains(*it))
    }

    pub(super) fn awaits_batch(&self) -> bool {
        self.batches.next().is_some() || !self.lagging.is_empty()
    }

    /// Notes that a batch has gone to this node's disk. The acks held back so far now wait for the
    /// sync of that batch.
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
        if has_disk {
            self.last_ack += 1;
        }
        let mut wait = Wait {
            number: self.last_ack,
            replica: None,
        };
        // Send the ack now if possible, or else hold it back. A repeated ack of a record or a copy
        // is ignored while the first one waits, so that the wait does not restart.
        let is_repeated = ack != Ack::Restored && self.is_waiting(partition, ack);
        if !is_repeated && !self.try_ack(context, copies, partition, ack, &mut wait) {
            *self.batches.next_mut() = has_disk.then_some(wait.number);
            self.waiting.insert((partition, ack), wait);
        }
    }

    /// Acks the records that the owner has skipped instead of publishing them, such as resends of
    /// an overwritten value. Like other acks, these go to the origins only after the disks have
    /// synced.
    pub(super) fn ack_skipped(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        partition: PartitionId,
    ) {
        for record in copies.take_skipped(partition) {
            let ack = Ack::Done {
                origin: record.origin,
                number: record.number,
                receivers: record.receivers,
            };
            self.ack_when_synced(context, copies, partition, ack);
        }
    }

    /// Sends each held-back ack whose data has now reached the replica and the disks.
    pub(super) fn check_acks(&mut self, context: &mut Context, copies: &Copies) {
        let mut waiting = std::mem::take(&mut self.waiting);
        waiting.retain(|(partition, ack), wait| {
            !self.try_ack(context, copies, *partition, *ack, wait)
        });
        self.waiting = waiting;
    }

    /// Sends each held-back ack of `partition` whose data has now reached the replica and the
    /// disks.
    pub(super) fn check_acks_of(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
    ) {
        let all = (partition, Ack::MIN)..=(partition, Ack::Restored);
        let waiting = self.waiting.range(all).map(|(key, wait)| (*key, *wait));
        for (key, mut wait) in Vec::from_iter(waiting) {
            let (_, ack) = key;
            if self.try_ack(context, copies, partition, ack, &mut wait) {
                self.waiting.remove(&key)
            } else {
                self.waiting.insert(key, wait)
            };
        }
    }

    /// Sends `ack` if its data has reached the replica and the disks, or drops it if this node no
    /// longer owns the partition. Returns `false` if the ack must still wait.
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
            // Drop the ack, because this node no longer owns the partition. If the ack is for a
            // record, tell the origin to resend that record. If it is for a peer's copy of the
            // partition, the peer resends the copy by itself.
            if let Ack::Done { origin, .. } = ack {
                context.send_elsewhere(origin, partition);
            }
            return true;
        };

        let mesh = &context.mesh;
        let is_replicated = match (log.replica, ack) {
            (None, Ack::Receipt(from, _)) => mesh.may_ack_alone(from),
            (None, Ack::Done { origin, number, .. }) if mesh.needs_replica() => {
                ack = Ack::Done {
                    origin,
                    number,
                    receivers: MISSED,
                };
                mesh.is_stopping(origin)
            }
            (None, _) => true,
            // Hold the ack back until the replica has confirmed the whole copy of the partition.
            // Only then does this node know whether the replica has a disk to wait for.
            (Some(replica), _) if !replica.is_complete => false,
            (Some(replica), _) if !mesh.has_disk(replica.node) => true,
            (Some(replica), _) => {
                let requests = self.replicas.entry(replica.node).or_default();
                let mut request = match wait.replica {
                    Some(known) if known.copy == replica.copy => known.request,
                    _ => self.last_request + 1,
                };
                if (SyncSeq::FIRST..=requests.answered).contains(&request) {
                    let is_lagging = requests.lagging.contains(partition);
                    if is_lagging && matches!(ack, Ack::Done { .. }) {
                        requests.hurried.insert(partition);
                    }
                    request = if is_lagging {
                        requests.answered + 1
                    } else {
                        SyncSeq::ZERO
                    };
                }

                wait.replica = Some(ReplicaWait {
                    copy: replica.copy,
                    request,
                });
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

    /// Reports a finished record to its origin, or queues the receipt for a peer's copy.
    fn send_ack(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        partition: PartitionId,
        ack: Ack,
    ) {
        match ack {
            Ack::Done {
                origin,
                number,
                receivers,
            } => {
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
                let pending = self.receipts.entry(to).or_default();
                pending.must_park |= replica.is_none() && context.mesh.must_park(to);
                pending.receipts.push(Receipt {
                    partition,
                    offer,
                    is_replica,
                });
            }
            Ack::Restored => {}
        }
    }

    /// Sends `node` a request to sync its disk, even if an earlier request is unanswered. Returns
    /// the new request's sequence number.
    pub(super) fn request(&mut self, context: &mut Context, node: Instance) -> SyncSeq {
        self.last_request += 1;
        let requests = self.replicas.entry(node).or_default();
        requests.needed = self.last_request;
        requests.sent = self.last_request;
        context.send(node, Message::Sync(self.last_request));
        self.last_request
    }

    /// Asks replicas to sync their disks, if acks wait for that.
    pub(super) fn send_requests(&mut self, context: &mut Context, unanswered: Unanswered) {
        let resends = unanswered == Unanswered::Resend;
        if resends {
            self.replicas
                .retain(|node, _| context.mesh.live().contains(node));
        }
        for (node, requests) in &mut self.replicas {
            if !requests.hurried.is_empty() {
                let hurried = std::mem::take(&mut requests.hurried).into_iter().collect();
                context.send(*node, Message::Hurry(hurried));
            }

            let may_send = requests.answered >= requests.sent
                || (resends && !context.is_asking_to_sync(*node));
            if requests.needed > requests.answered && may_send {
                self.last_request += 1;
                requests.sent = self.last_request;
                context.send(*node, Message::Sync(requests.sent));
            }
        }
    }

    /// Sends the pending acks for the copies of partitions that peers have offered to this owner,
    /// so that the peers can forget those copies. A peer that is considered dead gets no ack,
    /// because it may be alive and have the only other copy.
    pub(super) fn send_receipts(&mut self, context: &mut Context) {
        while let Some((to, pending)) = self.receipts.pop_first() {
            if pending.must_park {
                context.send(to, Message::Park);
            }
            context.send(to, Message::Merged(pending.receipts));
        }
    }

    /// Notes that the replica `from` has synced to its disk all that it received before `request`,
    /// except in the `lagging` partitions. Sends the acks that have waited for this.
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

    /// Queues an empty list of acks for each peer that waits for the ack of its copy of a `lagging`
    /// partition, which did not fit into the last disk batch. This shows the peer that the owner
    /// makes progress, as the real ack may come only when everything is written.
    fn report_progress(&mut self, lagging: &PartitionSet) {
        if lagging.is_empty() {
            return;
        }
        for (partition, ack) in self.waiting.keys() {
            if let Ack::Receipt(to, _) = ack
                && lagging.contains(*partition)
            {
                self.receipts.entry(*to).or_default();
            }
        }
    }

    /// Notes that this node's disk has synced a batch, and sends the acks that have waited for it.
    /// `lagging` has the partitions whose changes did not fit into that batch.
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
