//! Both sides of a replica: the owner sends its copy and then each record, and the replica stores
//! or refuses them.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::copies::Whole;
use super::offers::GRACE;
use super::replication::Change;
use super::{Kept, Logs};
use crate::mesh::{Instance, Time};
use crate::wire::PartitionSet;
use crate::wire::values::{Message, Stamped};

impl Kept {
    /// Sends the copy of an owned partition to the node where its replica belongs. Only an owner
    /// without any other node continues alone.
    pub(super) fn replicate(&mut self, partition: u16) {
        assert!(
            self.owned.contains(partition),
            "only an owner has a replica"
        );
        let node = self.context.replica_of(partition);
        let replica = node.map(|it| self.replication.begin_copy(&mut self.context, it));
        let log = self.logs.entry(partition).or_default();
        let (before, last) = (std::mem::replace(&mut log.replica, replica), log.last);
        if let Some(before) = before.filter(|it| Some(it.node) != node) {
            let dismissed = self.dismissed.entry(before.node);
            dismissed.or_default().insert(partition);
        }
        let Some(replica) = replica else {
            self.confirm_offers(partition);
            return self.publish(partition, last);
        };
        self.send_copy(partition, replica.node, None);
        let change = Change {
            partition,
            last,
            copy: replica.copy,
        };
        (self.replication).note_sent(replica.node, change, self.context.now);
    }

    /// Sends a node all partitions whose replica it has, in a new stream.
    pub(super) fn replicate_all(&mut self, peer: Instance) {
        self.replication.begin(&mut self.context, peer);
        self.replicate_if(|_, replica| replica == Some(peer));
    }

    /// Replicates some of the owned partitions. `is_due` gets the node where the replica belongs,
    /// and the node where it is.
    pub(super) fn replicate_if(
        &mut self,
        is_due: impl Fn(Option<Instance>, Option<Instance>) -> bool,
    ) {
        let owned = self.logs.iter().filter(|(it, _)| self.owned.contains(**it));
        let due = owned.filter(|(partition, log)| {
            let desired = self.context.replica_of(**partition);
            is_due(desired, log.replica.map(|it| it.node))
        });
        let due: PartitionSet = due.map(|(partition, _)| *partition).collect();
        due.iter().for_each(|partition| self.replicate(partition));
    }

    /// A replica has stored a number of changes.
    pub(super) fn handle_ack(&mut self, from: Instance, stream: u64, count: u64) {
        let now = self.context.now;
        for change in self.replication.handle_ack(from, stream, count, now) {
            let log = self.logs.get_mut(&change.partition);
            let replica = log.and_then(|log| log.replica.as_mut());
            let Some(replica) = replica.filter(|it| it.copy == change.copy) else {
                continue;
            };
            if !std::mem::replace(&mut replica.is_complete, true) {
                self.confirm_offers(change.partition);
            }
            self.publish(change.partition, change.last);
        }
    }

    /// A node has refused changes of a partition. If it has the replica, it gets the whole copy.
    pub(super) fn handle_incomplete(&mut self, from: Instance, partition: u16) {
        let replica = self.logs.get(&partition).and_then(|log| log.replica);
        if replica.is_some_and(|it| it.node == from) {
            self.replicate(partition);
        }
    }

    /// This node no longer has an owner's replicas of these partitions. It offers their copies at
    /// this time, unless the owner has sent them again.
    pub(super) fn end_replicas(&mut self, from: Instance, partitions: &PartitionSet, at: Time) {
        for (partition, log) in &mut self.logs {
            if log.owner == Some(from) && partitions.contains(*partition) {
                log.is_replica = false;
                self.offers.check_at(*partition, at);
            }
        }
    }

    /// An owner sends its copy for the replica at this node, or pieces of it.
    pub(super) fn handle_replica_copy(
        &mut self,
        from: Instance,
        partition: u16,
        whole: Option<Whole>,
    ) {
        let known = self.logs.get(&partition);
        let term = known.map_or(self.terms.get(&partition).copied(), |log| Some(log.term));
        match whole {
            None => self.refuse_changes(from, partition, false),
            Some(_) if self.owned.contains(partition) => self.refuse_changes(from, partition, true),
            // The sender answers the claim next, and stops publishing.
            Some(whole) if self.claims.partitions.contains(partition) => {
                let rank = (whole.end.term, whole.end.was_owner, whole.end.last);
                let takes_log = known.is_none_or(|log| log.rank() <= rank);
                self.store_replica(whole, takes_log);
            }
            Some(whole) if term <= Some(whole.end.term) => self.store_replica(whole, true),
            Some(_) => self.refuse_changes(from, partition, true),
        }
        self.replication.note_stored(&mut self.context, from, 1);
    }

    fn store_replica(&mut self, whole: Whole, takes_log: bool) {
        let (from, partition, now) = (whole.from, whole.partition, self.context.now);
        self.merge(whole, takes_log);
        self.parked.partitions.remove(partition);
        if let Some(log) = self.logs.get_mut(&partition).filter(|_| takes_log) {
            log.is_replica = true;
        } else {
            self.unannounced.insert(partition);
        }
        self.replication.set_refused(from, partition, false);
        self.offers.check_at(partition, now + GRACE);
    }

    /// An owner sends records for the replicas at this node. Those of older nodes have the stamp 0.
    pub(super) fn handle_append(&mut self, from: Instance, records: Vec<Stamped>) {
        let (count, now, mut refused) = (records.len(), self.context.now, BTreeSet::new());
        for mut it in records {
            let partition = it.logged.record.partition();
            let log = self.logs.get_mut(&partition).filter(|log| {
                let is_next = it.logged.is_sound() && it.logged.first == log.last + 1;
                log.is_replica && log.owner == Some(from) && is_next
            });
            let Some(log) = log else {
                refused.insert(partition);
                continue;
            };
            if it.stamp == 0 {
                it.stamp = self.values.stamp(&it.logged.record, now);
            }
            self.values.store(&it.logged.record, it.stamp, now);
            log.append(it);
            log.note_stored();
            self.offers.note_source(partition, from, false);
            self.busy.insert(partition);
        }
        for partition in refused {
            let owner = self.logs.get(&partition).and_then(|log| log.owner);
            let has_other = self.owned.contains(partition) || owner.is_some_and(|it| it != from);
            self.refuse_changes(from, partition, has_other);
        }
        self.replication.note_stored(&mut self.context, from, count);
    }

    /// Refuses an owner's changes of a partition, because another node owns it (`has_other`), or
    /// because earlier ones are missing.
    fn refuse_changes(&mut self, from: Instance, partition: u16, has_other: bool) {
        let log = self.logs.get(&partition);
        let log = log.filter(|_| !self.owned.contains(partition));
        let term = log.map_or(self.terms.get(&partition).copied(), |log| Some(log.term));
        let refusal = match has_other {
            true => Message::Superseded(vec![(partition, term.unwrap_or_default())]),
            false => Message::Incomplete(partition),
        };
        self.context.reply(from, refusal);
        self.replication.set_refused(from, partition, true);
    }
}

/// An owner reports finished records.
pub(super) fn handle_finished(logs: &mut Logs, from: Instance, records: Vec<(u16, u64)>) {
    for (partition, number) in records {
        let log = logs.get_mut(&partition);
        if let Some(log) = log.filter(|log| log.is_replica && log.owner == Some(from)) {
            log.forget_finished(number);
        }
    }
}

/// Tells replicas which records are finished, so that they do not publish them again.
pub(super) fn report_finished(busy: &mut PartitionSet, logs: &mut Logs, context: &mut Context) {
    let mut finished: BTreeMap<Instance, Vec<(u16, u64)>> = BTreeMap::new();
    let is_still_busy = |partition: &u16| {
        let Some(log) = logs.get_mut(partition) else {
            return false;
        };
        log.compact();
        if let Some(replica) = log.replica {
            let up_to = (*partition, log.finished());
            finished.entry(replica.node).or_default().push(up_to);
        }
        !log.unfinished.is_empty()
    };
    *busy = busy.iter().filter(is_still_busy).collect();
    for (replica, records) in finished {
        context.send(replica, Message::Finished(records));
    }
}
