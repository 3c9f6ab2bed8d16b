//! This node's copies of partitions: their logs and values, and whether it is owner or replica.

mod prefetching;
mod sweeping;

use std::collections::BTreeMap;

use bytes::Bytes;

use super::context::Context;
use super::log::{Added, Log, Mark};
use super::ownership::{Ownership, Wakeups};
use super::pieces::{ReceivedCopy, Snapshot};
use super::replication::{Change, Replica};
use super::stamping::Arrival;
use super::store::{FirstAttempt, Precedence, Store};
use crate::invariants::invariant;
use crate::memory::PartitionMap;
use crate::mesh::{Instance, Time};
use crate::output::Inner;
use crate::pubsub::MISSED;
use crate::wire::values::{Basis, End, LastRecord, Message, Part, Stamped, Version};
use crate::wire::{LogSeq, OfferSeq, PartitionId, PartitionSet, Term};

/// Which topics of a copy are sent.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope<'a> {
    All,
    /// Only a digest of the topics, because the receiver probably has them.
    Digest,
    /// Only the named topics, because the replica has the others.
    Topics(&'a [Bytes]),
}

/// This node's copies of partitions. Other modules can read their logs, but not change them.
///
/// Invariant: only an owned log has a replica, and it never is a replica itself. A log's records up
/// to [`Log::stored`] are applied to the values. An owner publishes nothing in a partition until
/// the replica has acked the last copy that was queued for it.
#[derive(Debug, Default)]
pub(super) struct Copies {
    values: Store,
    logs: PartitionMap<PartitionId, Log>,
    ownership: Ownership,
    /// The partitions with records that are not yet delivered to all subscribers, or whose delivery
    /// is not yet reported to the replica.
    busy: PartitionSet,
    slices: sweeping::Slices,
    own_records: u64,
}

/// What a replica's ack of a record or copy means to the owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaAck {
    /// The ack no longer counts, for example because of a newer copy.
    Outdated,
    /// The replica has acked the last copy that was queued for it.
    Completing,
    /// The replica was already complete.
    Current,
}

impl Copies {
    pub(super) fn values(&self) -> &Store {
        &self.values
    }

    /// The store, to apply rules, to read values and to exchange rows with the disk. Do not store
    /// records through it: they must pass through their partition's log.
    pub(super) fn values_mut(&mut self) -> &mut Store {
        &mut self.values
    }

    pub(super) fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    pub(super) fn wakeups_mut(&mut self) -> &mut Wakeups {
        &mut self.ownership.wakeups
    }

    pub(super) fn own_records(&self) -> u64 {
        self.own_records
    }

    pub(super) fn owns(&self, partition: PartitionId) -> bool {
        self.ownership.owned().contains(partition)
    }

    pub(super) fn log(&self, partition: PartitionId) -> Option<&Log> {
        self.logs.get(&partition)
    }

    pub(super) fn logs(&self) -> impl Iterator<Item = (PartitionId, &Log)> {
        self.logs.iter()
    }

    /// The partitions of which this node has a copy.
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.logs.keys()
    }

    /// The owned partitions whose replica may not know yet that all their records are delivered.
    pub(super) fn unreported(&self) -> PartitionSet {
        self.busy.and(self.ownership.owned())
    }

    /// The replica of an owned partition.
    pub(super) fn replica(&self, partition: PartitionId) -> Option<Replica> {
        self.log(partition)?.replica
    }

    /// The term of a partition's owner, as far as this node knows it.
    pub(super) fn term(&self, partition: PartitionId) -> Option<Term> {
        match self.log(partition) {
            Some(log) if !self.owns(partition) => Some(log.term),
            _ => self.ownership.term(partition),
        }
    }

    /// Makes this node the owner of a partition. Returns its term as the owner: that of the
    /// `claim`, raised if necessary above the term in which the partition's log was written.
    pub(super) fn take_over(&mut self, partition: PartitionId, claim: Term) -> Term {
        let written = self.log(partition).map_or(Term::ZERO, |log| log.written);
        let term = claim.max(written.saturating_add(1));
        self.ownership.acquire(partition, term);
        let Some(log) = self.logs.get_mut(&partition) else {
            return term;
        };

        log.owner = None;
        log.is_replica = false;
        log.is_of_owner = false;
        // Publish the records in the log again, because some subscribers may lack them. Nodes that
        // already have them skip the duplicates by their sequence numbers.
        log.rewind();
        if !log.unfinished.is_empty() {
            self.ownership.withhold(partition);
        }

        // Make the subscribers' nodes read this partition's values again. They may have missed
        // messages while it had two owners, and may not notice the change of owners themselves.
        self.ownership.note_merged(partition);
        self.busy.insert(partition);
        term
    }

    /// Stops being a partition's owner or replica, because `owner` has taken it over in `term`.
    pub(super) fn yield_to(&mut self, partition: PartitionId, owner: Instance, term: Term) {
        let own_term = self.ownership.release(partition);
        let Some(log) = self.logs.get_mut(&partition) else {
            if self.ownership.term(partition).is_some() {
                self.ownership.fence(partition, term);
            }
            return;
        };
        log.owner = Some(owner);
        log.term = term;
        log.replica = None;
        log.is_replica = false;
        if let Some(own_term) = own_term {
            log.written = own_term;
            log.is_of_owner = true;
        }
    }

    /// Gives up the partitions that the ring assigns to other nodes, without waiting for claims.
    /// Call it when no peer can link to this node, because no claim can arrive then.
    pub(super) fn yield_unassigned(&mut self, context: &Context) {
        for partition in self.ownership.owned().clone().iter() {
            if let Some(owner) = context.owner_of(partition)
                && owner != context.me
                && let Some(term) = self.term(partition)
            {
                self.yield_to(partition, owner, term);
            }
        }
    }

    /// Handles a new session to a peer. Reminders to claim partitions from this node may have been
    /// lost, so the peer's next reminder will list all such partitions instead of a sample.
    pub(super) fn handle_session(&mut self, node: Instance) {
        self.ownership.forget_reminder(node);
    }

    /// Reminds other nodes to claim the partitions that this node owns but the ring assigns to
    /// them.
    pub(super) fn remind_owners(&mut self, context: &mut Context) {
        self.ownership.remind_owners(context);
    }

    /// Notes whether this node lacks a partition's values because it had no memory to accept them.
    pub(super) fn set_lacking(&mut self, partition: PartitionId, is_lacking: bool) {
        self.ownership.set_lacking(partition, is_lacking);
    }

    /// Stops owning the partitions of which this node has no copy.
    pub(super) fn release_empty(&mut self) {
        self.ownership.retain(&self.partitions().collect());
    }

    /// Adds a record from an origin to the log of an owned partition.
    pub(super) fn add(&mut self, context: &Context, arrival: Arrival) -> (Added, &Log) {
        let partition = arrival.record.partition();
        let log = self.logs.get_or_default(partition);
        let has_failed = arrival.has_failed(&mut self.values, log);
        let (mut record, stamp) = arrival.choose_stamp(context, &mut self.values, log);
        // Decide here whether this is a publisher's resend. Its key may have expired by the time
        // that a slow replica, or this node after that replica's ack, stores the record.
        let is_resend = self.values.knows_original(&record, context.now);
        record.header.set_resent(is_resend);
        let mut added = log.add(record, stamp);
        match &mut added {
            Added::New => {
                self.busy.insert(partition);
            }
            Added::Finished(receivers) if has_failed => *receivers = MISSED,
            _ => {}
        }
        (added, log)
    }

    /// Sets an owned partition's replica. Returns the log position of the partition's last message.
    pub(super) fn set_replica(
        &mut self,
        partition: PartitionId,
        replica: Option<Replica>,
    ) -> LogSeq {
        assert!(self.owns(partition), "only an owner has a replica");
        let log = self.logs.get_or_default(partition);
        log.replica = replica;
        log.last
    }

    /// Notes a replica's ack of a record or copy.
    pub(super) fn note_acked(&mut self, change: Change) -> ReplicaAck {
        let log = self.logs.get_mut(&change.partition);
        let replica = log.and_then(|it| it.replica.as_mut());
        let Some(replica) = replica.filter(|it| it.copy == change.copy) else {
            return ReplicaAck::Outdated;
        };

        if replica.is_complete {
            ReplicaAck::Current
        } else {
            replica.is_complete = true;
            ReplicaAck::Completing
        }
    }

    /// Publishes and stores a partition's records up to `number`, which the replica has acked.
    /// Returns whether the subscribers' nodes must read the partition again: after a merge, or
    /// because the store already had a later value than a published message.
    pub(super) fn publish(
        &mut self,
        context: &mut Context,
        partition: PartitionId,
        number: LogSeq,
    ) -> bool {
        let mut is_behind = self.ownership.note_published(partition);
        let log = self.logs.get_mut(&partition).expect("it was replicated");
        let is_replicated = log.replica.is_none_or(|it| it.is_complete);
        assert!(is_replicated, "the replica has the copy before the records");
        invariant("an owned log is no replica", || !log.is_replica);

        let stored = log.stored;
        for entry in log.take_unpublished(number) {
            let record = &entry.logged.record;
            if record.is_empty() {
                entry.skip();
                continue;
            }

            if entry.logged.first > stored {
                if record.origin == context.me {
                    self.own_records += 1;
                }
                let is_latest = self.values.store(record, entry.stamp, context.now);
                is_behind |= !is_latest;
            }

            let mut header = record.header;
            let mut stamp = entry.stamp;
            match self.values.first_attempt(record) {
                // Skip a resend whose topic has a newer value. A subscriber that has missed the
                // first attempt would otherwise end with the old value.
                Some(FirstAttempt::Outdated) => {
                    entry.skip();
                    continue;
                }
                Some(FirstAttempt::Current(first)) => {
                    header.set_resent(true);
                    stamp = first;
                }
                None => header.set_resent(false),
            }

            context.output(Inner::SendToSubscribers {
                origin: record.origin,
                header,
                body: record.body.0.clone(),
                stamp,
            });
        }

        if log.stored > stored
            && let Some(term) = self.ownership.term(partition)
        {
            let version = Version::new(context.me, term, log.stored);
            self.values.note_version(partition, version);
        }

        log.drop_finished();
        is_behind
    }

    /// Marks a record as delivered. Returns `true` if the log had it, and its publisher wants no
    /// ack.
    pub(super) fn finish(
        &mut self,
        partition: PartitionId,
        record: LastRecord,
        mark: Mark,
    ) -> bool {
        let Some(log) = self.logs.get_mut(&partition) else {
            return false;
        };
        mark(log, record.origin, record.number, record.receivers)
    }

    /// Takes the answers that are due to origins whose records this owner has decided not to
    /// publish, such as outdated resends.
    pub(super) fn take_skipped(&mut self, partition: PartitionId) -> Vec<LastRecord> {
        let log = self.logs.get_mut(&partition);
        log.map_or_else(Vec::new, |log| std::mem::take(&mut log.done))
    }

    /// Tells replicas which records are delivered, so that they skip them if they become the owner.
    pub(super) fn report_finished(&mut self, context: &mut Context) {
        let mut finished: BTreeMap<Instance, Vec<(PartitionId, LogSeq)>> = BTreeMap::new();
        let mut still_busy = PartitionSet::default();
        for partition in self.busy.iter() {
            let Some(log) = self.logs.get_mut(&partition) else {
                continue;
            };
            log.compact();
            if let Some(replica) = log.replica {
                let up_to = (partition, log.finished());
                finished.entry(replica.node).or_default().push(up_to);
            }
            if !log.unfinished.is_empty() {
                still_busy.insert(partition);
            }
        }
        self.busy = still_busy;
        for (replica, records) in finished {
            context.send(replica, Message::Finished(records));
        }
    }

    /// Stores a record as a replica. Returns `false` unless it is the next in the owner's log.
    pub(super) fn append(&mut self, from: Instance, stamped: Stamped, now: Time) -> bool {
        let logged = &stamped.logged;
        let partition = stamped.logged.record.partition();
        let Some(log) = self.logs.get_mut(&partition) else {
            return false;
        };
        let is_next = log.is_replica_of(from) && logged.is_sound() && logged.first == log.last + 1;
        if !is_next {
            return false;
        }

        invariant(
            "only a node that is not the owner appends as a replica",
            || !self.ownership.owned().contains(partition) && log.replica.is_none(),
        );
        self.values.store(&logged.record, stamped.stamp, now);
        log.append(stamped);
        log.note_stored();

        let version = Version::new(from, log.term, log.last);
        self.values.note_version(partition, version);
        self.busy.insert(partition);
        true
    }

    /// Drops from this node's replica logs the records that their owner reports as delivered.
    pub(super) fn forget_finished(&mut self, from: Instance, records: Vec<(PartitionId, LogSeq)>) {
        for (partition, _) in &records {
            self.logs.prefetch(*partition);
        }
        for (partition, number) in records {
            if let Some(log) = self.logs.get_mut(&partition)
                && log.is_replica_of(from)
            {
                log.forget_finished(number);
            }
        }
    }

    /// Stops being `owner`'s replica for these partitions, but does not drop the copies. Returns
    /// the partitions that were affected.
    pub(super) fn end_replicas(
        &mut self,
        owner: Instance,
        partitions: &PartitionSet,
    ) -> PartitionSet {
        let mut ended = PartitionSet::default();
        for (partition, log) in self.logs.iter_mut() {
            if log.owner == Some(owner) && partitions.contains(partition) {
                log.is_replica = false;
                ended.insert(partition);
            }
        }
        ended
    }

    /// Captures a partition's copy for sending. With an `offer` number it is for the owner, and
    /// otherwise for the replica.
    pub(super) fn snapshot(
        &self,
        partition: PartitionId,
        offer: Option<OfferSeq>,
        scope: Scope,
        now: Time,
    ) -> Snapshot {
        let log = self.log(partition).expect("only a copy is sent");
        let end = End {
            term: match offer {
                None => self.ownership.term(partition).expect("an owner has a term"),
                Some(_) => log.written,
            },
            was_owner: offer.is_some() && log.is_of_owner,
            last: log.last,
            stored: log.stored,
            last_records: log.last_records(),
        };

        let values = &self.values;
        let (contents, basis, compared) = match scope {
            Scope::All => (values.export(partition, now), None, 0),
            Scope::Topics(names) => (
                values.export_only(partition, names, now),
                Some(Basis::Replica),
                0,
            ),
            Scope::Digest => {
                let (digest, items) = values.digest(partition, now);
                (
                    values.export_only(partition, &[], now),
                    Some(Basis::Digest(digest)),
                    items,
                )
            }
        };

        let all = Part {
            partition,
            index: 0,
            offer,
            contents,
            unfinished: log.unfinished.iter().map(|it| it.stamped()).collect(),
            end: Some(end),
        };
        Snapshot::new(all, basis, compared)
    }

    /// Whether a received copy's log is at least as recent as this node's log of that partition.
    pub(super) fn is_outranked_by(&self, received: &ReceivedCopy) -> bool {
        let known = self.log(received.partition);
        known.is_none_or(|log| log.rank() <= received.rank())
    }

    /// Merges a received copy's values into this node's copy, and returns whether that has changed
    /// them. With `takes_log`, the received log also replaces this node's log.
    pub(super) fn merge(
        &mut self,
        context: &Context,
        received: ReceivedCopy,
        takes_log: bool,
    ) -> bool {
        let partition = received.partition;
        let now = context.now;
        // As an owner that stays with its own log, ignore the unpublished records in the received
        // log. Their origins will resend them.
        if !takes_log && !received.is_replica {
            return self.values.merge(partition, received.contents, now);
        }

        let End {
            term, last, stored, ..
        } = received.end;
        let version = (last > stored).then(|| Version::new(received.from, term, last));
        let precedence = Precedence::Remote(version);
        let is_changed = self
            .values
            .merge_with(partition, received.contents, precedence, now);
        for Stamped { stamp, logged } in &received.records {
            if logged.first > stored {
                self.values.store(&logged.record, *stamp, now);
            }
        }

        if let Some(version) = version {
            self.values.note_version(partition, version);
        }
        if takes_log {
            invariant("no copy replaces the log of an owner", || {
                !self.owns(partition)
            });
            let mut log = Log::of_copy(received.records, received.end);
            log.owner = Some(received.from);
            log.is_replica = received.is_replica;
            *self.logs.get_or_default(partition) = log;
            self.busy.insert(partition);
        }

        is_changed
    }

    /// Notes a merge of values into a partition. If this node is the owner, readers wait until the
    /// replica has the merged values, too.
    pub(super) fn note_merged(&mut self, partition: PartitionId, is_changed: bool) {
        self.logs.get_or_default(partition);
        if self.owns(partition) {
            self.ownership.withhold(partition);
            if is_changed {
                self.ownership.note_merged(partition);
            }
        }
    }

    /// Empties the log of a partition that this node has handed off and parks. The values stay.
    pub(super) fn end_log(&mut self, partition: PartitionId) {
        invariant("an owner never parks its copy", || !self.owns(partition));
        if let Some(log) = self.logs.get_mut(&partition) {
            *log = Log::empty(log.owner, log.term);
        }
    }

    /// Forgets a copy that is handed off.
    pub(super) fn forget(&mut self, partition: PartitionId) {
        if let Some(log) = self.logs.remove(&partition) {
            self.ownership.fence(partition, log.term);
            self.values.forget(partition);
        }
    }
}
