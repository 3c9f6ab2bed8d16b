//! How partitions get a new owner or a new replica.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::log::Log;
use super::message::{End, Logged, Message, Record, State, Values};
use super::{CLAIM_PAUSE, Kept, Output, PartitionSet};
use crate::forward::{Instance, Time};
use crate::output::Inner;

/// A part of a partition's state has about this many bytes.
const PART_BYTES: usize = 256 << 10;

/// A node that is not among the first owners of a partition keeps its replica for this long,
/// because the new owner may not have claimed it yet.
const FORGET_AFTER: Time = Time::from_secs(60);

/// How many nodes, from the owner on, may keep a replica for longer.
const MOST_REPLICAS: usize = 2;

impl Kept {
    /// Claims partitions that the ring assigns to this node, and takes over those that no other
    /// node refuses.
    pub(super) fn review(&mut self) {
        if !self.is_active || !self.has_joined {
            return;
        }
        let mut missing = self.context.mine.clone();
        missing.subtract(&self.owned);
        let mut new = missing.clone();
        new.subtract(&self.claims.partitions);
        if !new.is_empty() {
            self.claims.begin(&mut self.context, missing);
        }
        self.check_claims();
    }

    pub(super) fn check_claims(&mut self) {
        if let Some(granted) = self.claims.take_granted(&self.context) {
            for partition in granted.and(&self.context.mine).iter() {
                self.take_over(partition);
            }
            if !self.context.mine.is_subset(&self.owned) {
                self.claim_at = Some(self.context.now + CLAIM_PAUSE);
            }
        }
        if self.claims.partitions.is_empty() {
            for record in std::mem::take(&mut self.claims.held).into_values() {
                self.route(record);
            }
        }
        for (node, fetch) in std::mem::take(&mut self.claims.fetches) {
            self.handle_fetch(node, &fetch);
        }
    }

    /// Adds a record to its log, or keeps it until this node is the owner. If another node is the
    /// owner, the origin must send it there.
    pub(super) fn route(&mut self, record: Record) {
        let partition = record.partition();
        if self.owned.contains(partition) {
            if self.follows_a_gap(&record) {
                return self.refuse(&record);
            }
            self.refused.remove(&(record.origin, partition));
            self.add(partition, record);
        } else if self.context.mine.contains(partition) {
            let key = (record.origin, partition, record.header.first);
            self.claims.held.insert(key, record);
        } else {
            self.refuse(&record);
        }
    }

    /// Whether earlier records of the origin can be missing, because this node has refused them.
    /// The origin then sends all records again that are not done, in order. So if it begins with
    /// this one, the earlier ones are done, and were lost with another owner.
    fn follows_a_gap(&self, record: &Record) -> bool {
        let (origin, partition) = (record.origin, record.partition());
        let refused = self.refused.get(&(origin, partition));
        let known = self.logs.get(&partition);
        let next = known.and_then(|log| log.next_of(origin));
        let is_next = next.map_or(refused.is_none(), |next| record.header.first <= next);
        let begins_again = refused.is_some_and(|last| record.header.first <= *last);
        !is_next && !begins_again
    }

    /// This node becomes the owner of a partition.
    fn take_over(&mut self, partition: u16) {
        self.owned.insert(partition);
        let written = self.logs.get(&partition).map_or(0, |log| log.written);
        let term = self.claims.current.max(written + 1);
        self.claims.term = self.claims.term.max(term);
        self.terms.insert(partition, term);
        let Some(log) = self.logs.get_mut(&partition) else {
            return;
        };
        (log.owner, log.is_of_owner, log.idle_since) = (None, false, None);
        // Some subscribers may not have the last records. The others recognise their numbers.
        for entry in log.take_resend() {
            let record = entry.logged.record;
            self.context
                .outputs
                .push_back(Output::Inner(Inner::Publish {
                    origin: record.origin,
                    header: record.header,
                    body: record.body.0,
                }));
        }
        self.busy.insert(partition);
        log.replica = self.context.replica_of(partition);
        if let Some(replica) = log.replica {
            self.send_replica(partition, replica);
        }
    }

    /// Another node claims partitions.
    pub(super) fn handle_claim(&mut self, from: Instance, term: u64, claimed: &PartitionSet) {
        self.claims.term = self.claims.term.max(term);
        let mut refused = PartitionSet::default();
        for partition in claimed.iter() {
            let is_here = self.owned.contains(partition) || self.logs.contains_key(&partition);
            let is_concerned = is_here || self.context.mine.contains(partition);
            if is_concerned && self.context.owner_of(partition) != Some(from) {
                refused.insert(partition);
            } else {
                self.hand_off(partition, from, term);
            }
        }
        self.context.reply(from, Message::Claimed { term, refused });
    }

    /// Sends everything about a partition to its new owner.
    fn hand_off(&mut self, partition: u16, to: Instance, term: u64) {
        let was_owned = self.owned.remove(partition);
        let Some(log) = self.logs.get_mut(&partition) else {
            return;
        };
        (log.owner, log.term, log.replica) = (Some(to), term, None);
        if was_owned {
            log.written = self.terms.get(&partition).copied().unwrap_or_default();
            self.store_unpublished(partition);
        }
        self.send_state(partition, to, Purpose::Claim { was_owned });
    }

    /// Stores the last messages of records that this node will not publish, because it is no longer
    /// the owner.
    fn store_unpublished(&mut self, partition: u16) -> Vec<Record> {
        let log = self.logs.get_mut(&partition).into_iter();
        let records = log.flat_map(|log| log.take_unpublished(u64::MAX));
        let records: Vec<Record> = records.cloned().collect();
        for record in &records {
            self.values.store(partition, record, self.context.now);
        }
        records
    }

    /// Another node has become the owner of partitions, because this one was considered dead. Of
    /// two owners, the one with the newer term stays.
    pub(super) fn handle_superseded(&mut self, from: Instance, partitions: Vec<(u16, u64)>) {
        let mut newer = Vec::new();
        for (partition, term) in partitions {
            self.claims.term = self.claims.term.max(term);
            if !self.owned.contains(partition) {
                continue;
            }
            let own = self.terms.get(&partition).copied().unwrap_or_default();
            if own > term {
                newer.push((partition, own));
                if self.logs.get(&partition).and_then(|log| log.replica) == Some(from) {
                    self.send_replica(partition, from);
                }
                continue;
            }
            self.owned.remove(partition);
            if let Some(log) = self.logs.get_mut(&partition) {
                (log.owner, log.term, log.replica) = (Some(from), term, None);
                (log.written, log.is_of_owner) = (own, true);
            }
            for record in self.store_unpublished(partition) {
                self.refuse(&record);
            }
        }
        if !newer.is_empty() {
            self.context.reply(from, Message::Superseded(newer));
        }
        self.review();
    }

    /// Reminds other nodes to claim the partitions that the ring assigns to them. Normally they do
    /// so at once. A node that others have considered dead by mistake does not know that it has
    /// lost them.
    pub(super) fn report_owned(&mut self) {
        let mut others = self.owned.clone();
        others.subtract(&self.context.mine);
        let mut owners: BTreeMap<Instance, Vec<(u16, u64)>> = BTreeMap::new();
        for partition in others.iter() {
            if let Some(owner) = self.context.owner_of(partition) {
                let term = self.terms.get(&partition).copied().unwrap_or_default();
                owners.entry(owner).or_default().push((partition, term));
            }
        }
        for (owner, partitions) in owners {
            self.context.send(owner, Message::Superseded(partitions));
        }
    }

    /// Notifies a node that another one owns a partition.
    fn supersede(&mut self, to: Instance, partition: u16) {
        let own = self.terms.get(&partition).copied();
        let term = match self.owned.contains(partition) {
            true => own.unwrap_or_default(),
            false => self.logs.get(&partition).map_or(0, |log| log.term),
        };
        let superseded = Message::Superseded(vec![(partition, term)]);
        self.context.reply(to, superseded);
    }

    /// A node sends a part of a partition's state.
    pub(super) fn handle_state(&mut self, from: Instance, state: State) {
        let (partition, is_replica) = (state.partition, state.is_replica);
        if !is_replica {
            self.claims.received_at = self.context.now;
        }
        let Some(whole) = self.incoming.add(from, state) else {
            return;
        };
        self.claims.term = self.claims.term.max(whole.end.term);
        let known = self.logs.get(&partition);
        let is_claimed = self.claims.partitions.contains(partition);
        let is_accepted = if self.owned.contains(partition) {
            false
        } else if is_claimed {
            let End {
                term,
                was_owner,
                last,
                ..
            } = whole.end;
            known.is_none_or(|log| log.rank() <= (term, was_owner, last))
        } else {
            is_replica && known.is_none_or(|log| log.term <= whole.end.term)
        };
        if is_accepted {
            self.replace(partition, from, whole);
        } else if is_replica && !is_claimed {
            self.supersede(from, partition);
        }
        if is_replica {
            self.replication.note_stored(&mut self.context, from, 1);
        }
    }

    /// Replaces everything about a partition.
    fn replace(&mut self, partition: u16, from: Instance, whole: Whole) {
        let (now, values) = (self.context.now, &mut self.values);
        values.forget(partition);
        for topic in whole.topics {
            values.import(partition, topic, now);
        }
        let End {
            was_owner,
            term,
            last,
            stored,
            last_records,
        } = whole.end;
        let new = whole.records.iter().filter(|logged| logged.first > stored);
        new.for_each(|logged| values.store(partition, &logged.record, now));
        let mut log = Log::of_state(whole.records, last, last_records);
        (log.owner, log.term) = (Some(from), term);
        (log.written, log.is_of_owner) = (term, was_owner);
        self.logs.insert(partition, log);
        self.busy.insert(partition);
    }

    /// An owner sends records for the replicas at this node.
    pub(super) fn handle_replicate(&mut self, from: Instance, records: Vec<Logged>) {
        let (count, mut refused) = (records.len(), BTreeSet::new());
        for logged in records {
            let partition = logged.record.partition();
            let is_owned = self.owned.contains(partition);
            let log = self.logs.get_mut(&partition).filter(|_| !is_owned);
            let log = log.filter(|log| log.owner == Some(from));
            let record = logged.record.clone();
            let is_next = log.is_some_and(|log| {
                let is_next = log.append(logged);
                log.note_stored();
                is_next
            });
            if is_next {
                self.values.store(partition, &record, self.context.now);
                self.busy.insert(partition);
            } else {
                refused.insert(partition);
            }
        }
        for partition in refused {
            let log = self.logs.get(&partition);
            let owner = log.and_then(|log| log.owner);
            if self.owned.contains(partition) || owner.is_some_and(|owner| owner != from) {
                self.supersede(from, partition);
            } else {
                self.context.reply(from, Message::Incomplete(partition));
            }
        }
        self.replication.note_stored(&mut self.context, from, count);
    }

    /// An owner reports finished records.
    pub(super) fn handle_replica_finished(&mut self, from: Instance, records: Vec<(u16, u64)>) {
        for (partition, number) in records {
            let log = self.logs.get_mut(&partition);
            if let Some(log) = log.filter(|log| log.owner == Some(from)) {
                log.forget_finished(number);
            }
        }
    }

    /// Chooses the nodes for replicas again.
    pub(super) fn choose_replicas(&mut self) {
        let Self {
            context,
            logs,
            owned,
            ..
        } = self;
        let mut changed = Vec::new();
        for (partition, log) in logs.iter_mut().filter(|(it, _)| owned.contains(**it)) {
            let replica = context.replica_of(*partition);
            if log.replica != replica {
                log.replica = replica;
                changed.push(*partition);
            }
        }
        changed.sort_unstable();
        for partition in changed {
            match self.logs[&partition].replica {
                Some(replica) => self.send_replica(partition, replica),
                None => self.publish(partition, u64::MAX),
            }
        }
    }

    /// Sends a partition to the node of its replica.
    pub(super) fn send_replica(&mut self, partition: u16, to: Instance) {
        let last = self.logs.get(&partition).map_or(0, |log| log.last);
        self.send_state(partition, to, Purpose::Replica);
        let now = self.context.now;
        self.replication.note_sent(to, (partition, last), now);
    }

    /// Sends the state of a partition in parts.
    fn send_state(&mut self, partition: u16, to: Instance, purpose: Purpose) {
        let Some(log) = self.logs.get(&partition) else {
            return;
        };
        let (last_records, unfinished) = (log.last_records(), &log.unfinished);
        let end = End {
            term: match purpose {
                Purpose::Replica => self.terms.get(&partition).copied().unwrap_or_default(),
                Purpose::Claim { .. } => log.written,
            },
            was_owner: purpose == Purpose::Claim { was_owned: true },
            last: log.last,
            stored: log.last_published(),
            last_records,
        };
        let part = |begins| State {
            partition,
            begins,
            is_replica: purpose == Purpose::Replica,
            topics: Vec::new(),
            unfinished: Vec::new(),
            end: None,
        };
        let (mut next, mut bytes) = (part(true), 0);
        let topics = self.values.export(partition, self.context.now);
        let records = unfinished
            .iter()
            .map(|entry| Piece::Record(entry.logged.clone()));
        for piece in topics.into_iter().map(Piece::Topic).chain(records) {
            if bytes >= PART_BYTES {
                let full = std::mem::replace(&mut next, part(false));
                self.context.send(to, Message::State(full));
                bytes = 0;
            }
            match piece {
                Piece::Topic(values) => {
                    bytes += values.messages.iter().map(|it| it.len()).sum::<usize>();
                    next.topics.push(values);
                }
                Piece::Record(logged) => {
                    bytes += logged.record.body.len();
                    next.unfinished.push(logged);
                }
            }
        }
        next.end = Some(end);
        self.context.send(to, Message::State(next));
    }

    /// Forgets a replica that is not needed any more.
    pub(super) fn forget_if_unneeded(&mut self, partition: u16) {
        let context = &self.context;
        let mut owners = context.owners_of(partition).take(MOST_REPLICAS);
        let is_needed = self.owned.contains(partition) || owners.any(|it| it == context.me);
        let Some(log) = self.logs.get_mut(&partition) else {
            return;
        };
        if is_needed {
            log.idle_since = None;
            return;
        }
        let since = *log.idle_since.get_or_insert(context.now);
        if context.now.saturating_sub(since) >= FORGET_AFTER {
            self.logs.remove(&partition);
            self.values.forget(partition);
        }
    }
}

/// Why a node gets the state of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// It is to store the replica.
    Replica,
    /// It claims the partition. The sender may have been the owner.
    Claim { was_owned: bool },
}

enum Piece {
    Topic(Values),
    Record(Logged),
}

/// States of partitions whose last part has not arrived.
#[derive(Debug, Default)]
pub(super) struct Incoming(BTreeMap<(Instance, u16), (Vec<Values>, Vec<Logged>)>);

impl Incoming {
    /// Adds a part. Returns the whole state with the last one.
    fn add(&mut self, from: Instance, state: State) -> Option<Whole> {
        let key = (from, state.partition);
        if state.begins {
            self.0.remove(&key);
        }
        let (topics, records) = self.0.entry(key).or_default();
        topics.extend(state.topics);
        records.extend(state.unfinished);
        let end = state.end?;
        let (topics, records) = self.0.remove(&key)?;
        Some(Whole {
            topics,
            records,
            end,
        })
    }

    pub(super) fn forget_gone(&mut self, context: &mut Context) {
        self.0.retain(|(node, _), _| !context.has_gone(*node));
    }
}

/// The state of a partition.
struct Whole {
    topics: Vec<Values>,
    records: Vec<Logged>,
    end: End,
}
