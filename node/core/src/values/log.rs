//! The log of a partition. It puts the records of all origins in one order.

use std::collections::BTreeSet;

use bytes::Bytes;
use smallvec::SmallVec;

use super::replication::Replica;
use super::stamping::is_of_edge;
use super::store::{is_acked, key_of};
use crate::invariants::invariant;
use crate::memory::{SmallDeque, compact};
use crate::mesh::Instance;
use crate::pubsub::MISSED;
use crate::wire::values::{End, LastRecord, Logged, Record, Stamped};
use crate::wire::{LogSeq, MessageSeq, Stamp, Term};

/// A method that marks a record as delivered: [`Log::finish`] or [`Log::reach`].
pub(super) type Mark = fn(&mut Log, Instance, MessageSeq, u32) -> bool;

/// The log of one partition of last values. It puts the records of all origins in one order, and
/// stores them until they are delivered.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The log position of the last appended message.
    pub(super) last: LogSeq,
    /// The records up to this log position are applied to the stored last values.
    pub(super) stored: LogSeq,
    /// Records that some subscribers may not have yet, in order.
    pub(super) unfinished: SmallDeque<Entry>,
    /// How many records at the front of `unfinished` this node has sent to subscribers. A replica
    /// sends none, and counts those that it has applied to its last values.
    published: usize,
    /// The idempotency keys of the records that this owner has added, and not stored yet.
    unstored_keys: BTreeSet<u128>,
    /// How many records at the front of `unfinished` may be acked to their origins, because no live
    /// node still waits for them.
    acked: usize,
    /// The index in `unfinished` behind the record that was last reported as delivered. The lookup
    /// for the next such report starts there, because a slow subscriber can hold up the first
    /// records for long.
    after_finished: usize,
    /// The last record of each origin, to recognise those that it sends again. Sorted by origin.
    last_records: SmallVec<LastRecord, 2>,
    /// How many nodes have received the record that was last reported as delivered.
    receivers: u32,
    /// The answers that are due to origins whose records will not be published, such as outdated
    /// resends.
    pub(super) done: Vec<LastRecord>,
    /// The partition's replica, if this node is the owner and a peer is available as the replica.
    pub(super) replica: Option<Replica>,
    /// The owner, if it is another node.
    pub(super) owner: Option<Instance>,
    /// Whether this log is the replica of `owner`, and so accepts that node's records.
    pub(super) is_replica: bool,
    /// The term of the owner.
    pub(super) term: Term,
    /// The term in which the records were written. It is lower than `term` after another node has
    /// claimed the partition.
    pub(super) written: Term,
    /// Whether this log was written by the partition's owner, rather than by its replica. Of two
    /// logs with the same term, the next owner prefers the owner's.
    pub(super) is_of_owner: bool,
}

/// A record in the log.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) logged: Logged,
    /// The stamp of the record's first message.
    pub(super) stamp: Stamp,
    progress: Progress,
    age: Age,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Unfinished,
    /// The record has reached all nodes with subscribers, except some that count as dead.
    Reached,
    Finished,
    /// The record will not be published, because it was refused or is an outdated resend. Its
    /// origin gets the ack or failure once all earlier records in the log are delivered.
    Skipped,
}

/// How often [`Log::compact`] has seen a record. The second time, it copies the record out of its
/// read buffer. Most records leave the log before that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Age {
    New,
    Waiting,
    Compact,
}

/// The result of adding an origin's record to a log.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Added {
    /// The record is new, and was appended.
    New,
    /// The log already has the record, which is still on its way to the subscribers.
    Unfinished,
    /// The record is a duplicate, and was already delivered to this many nodes. Its origin needs
    /// the ack again.
    Finished(u32),
}

impl Entry {
    fn new(Stamped { stamp, logged }: Stamped) -> Self {
        Self {
            logged,
            stamp,
            progress: Progress::Unfinished,
            age: Age::New,
        }
    }

    pub(super) fn stamped(&self) -> Stamped {
        Stamped {
            stamp: self.stamp,
            logged: self.logged.clone(),
        }
    }

    /// Keeps the record from being published.
    pub(super) fn skip(&mut self) {
        // Mark only an undelivered record as skipped. A delivery that began before a change of
        // owners may have completed meanwhile.
        if self.progress == Progress::Unfinished {
            self.progress = Progress::Skipped;
        }
    }

    /// If this record was excluded from publishing, marks it as finished and returns the ack or
    /// failure for its origin.
    fn finish_skipped(&mut self, receivers: u32) -> Option<LastRecord> {
        if self.progress != Progress::Skipped {
            return None;
        }
        self.progress = Progress::Finished;

        let record = &self.logged.record;
        let receivers = if !record.is_empty() {
            receivers
        } else if is_of_edge(record) {
            // Report success (0 receivers) for an edge's write that has lost against a later value.
            // If it were reported as failed, the edge would resend it.
            0
        } else {
            MISSED
        };
        Some(LastRecord {
            origin: record.origin,
            number: record.header.last(),
            receivers,
        })
    }

    /// The log's number for the last message of this record.
    pub(super) fn last(&self) -> LogSeq {
        self.logged.first + u64::from(self.logged.record.header.count) - 1
    }
}

/// Orders two logs of a partition by how recent they are: a later term wins, then an owner's log
/// over a replica's, and then the longer log.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogRank {
    pub(super) term: Term,
    pub(super) is_of_owner: bool,
    pub(super) last: LogSeq,
}

impl Log {
    /// A log without records, which still knows the owner and its term.
    pub(super) fn empty(owner: Option<Instance>, term: Term) -> Self {
        Self {
            owner,
            term,
            ..Self::default()
        }
    }

    pub(super) fn is_replica_of(&self, owner: Instance) -> bool {
        self.is_replica && self.owner == Some(owner)
    }

    /// Adds a record from an origin, unless it is already here. Flags it as a resend if an earlier
    /// record with its idempotency key waits to be stored.
    pub(super) fn add(&mut self, mut record: Record, stamp: Stamp) -> Added {
        let origin = record.origin;
        let number = record.header.last();
        if let Some(latest) = self.last_of(origin)
            && number <= latest.number
        {
            let waits = self
                .unfinished
                .iter()
                .skip(self.acked)
                .map(|entry| &entry.logged.record)
                .any(|it| it.origin == origin && it.header.last() == number);
            return if waits {
                Added::Unfinished
            } else {
                Added::Finished(latest.receivers)
            };
        }

        if let Some((key, _)) = key_of(&record) {
            let is_new_key = self.unstored_keys.insert(key);
            if !is_new_key {
                record.header.set_resent(true);
            }
        }
        let first = self.last + 1;
        let logged = Logged { first, record };
        self.append(Stamped { stamp, logged });
        Added::New
    }

    /// Appends a record that already has a log position. Returns `false` unless that is the log's
    /// next position.
    pub(super) fn append(&mut self, stamped: Stamped) -> bool {
        let logged = &stamped.logged;
        let Record { origin, header, .. } = logged.record;
        if logged.first != self.last + 1 {
            return false;
        }
        self.note_last(LastRecord {
            origin,
            number: header.last(),
            receivers: self.last_of(origin).map_or(0, |it| it.receivers),
        });
        self.last += u64::from(header.count);
        self.unfinished.push_back(Entry::new(stamped));
        true
    }

    /// How recent this log is.
    pub(super) fn rank(&self) -> LogRank {
        LogRank {
            term: self.written,
            is_of_owner: self.is_of_owner,
            last: self.last,
        }
    }

    /// Builds a log from the copy that another node has sent.
    pub(super) fn of_copy(records: Vec<Stamped>, end: End) -> Self {
        let mut log = Self {
            last: end.last,
            unfinished: records.into_iter().map(Entry::new).collect(),
            term: end.term,
            written: end.term,
            is_of_owner: end.was_owner,
            ..Self::default()
        };
        log.note_stored();
        for record in end.last_records {
            log.note_last(record);
        }
        log
    }

    /// Marks all records in the log as unpublished, so that a new owner publishes them again.
    pub(super) fn rewind(&mut self) {
        self.published = 0;
        self.acked = 0;
        for entry in self.unfinished.iter_mut() {
            entry.progress = Progress::Unfinished;
        }
    }

    /// Notes that the store has the values of all records, although this node has not published
    /// them.
    pub(super) fn note_stored(&mut self) {
        self.published = self.unfinished.len();
        self.stored = self.last;
        self.unstored_keys.clear();
    }

    /// The records that this node has not published.
    pub(super) fn unpublished(&self) -> impl Iterator<Item = &Record> {
        self.unfinished
            .iter()
            .skip(self.published)
            .map(|entry| &entry.logged.record)
    }

    fn note_last(&mut self, record: LastRecord) {
        match self.find_origin(record.origin) {
            Ok(at) => self.last_records[at] = record,
            Err(at) => self.last_records.insert(at, record),
        }
    }

    fn find_origin(&self, origin: Instance) -> Result<usize, usize> {
        self.last_records
            .binary_search_by_key(&origin, |it| it.origin)
    }

    fn last_of(&self, origin: Instance) -> Option<&LastRecord> {
        self.last_records.get(self.find_origin(origin).ok()?)
    }

    /// The sequence number that the log expects next from an origin, if it knows that origin.
    pub(super) fn next_of(&self, origin: Instance) -> Option<MessageSeq> {
        self.last_of(origin).map(|latest| latest.number + 1)
    }

    /// The last record of each origin.
    pub(super) fn last_records(&self) -> Vec<LastRecord> {
        self.last_records.to_vec()
    }

    /// Forgets the last sequence number of each origin that has long gone.
    pub(super) fn forget_origins(&mut self, mut is_long_gone: impl FnMut(Instance) -> bool) {
        self.last_records.retain(|it| !is_long_gone(it.origin));
    }

    /// Returns the unpublished records up to the log position `number`, and counts them as
    /// published and stored.
    pub(super) fn take_unpublished(&mut self, number: LogSeq) -> impl Iterator<Item = &mut Entry> {
        let start = self.published;
        let waiting = self.unfinished.iter().skip(start);
        self.published += waiting.take_while(|entry| entry.last() <= number).count();
        let next = self.unfinished.get(self.published);
        let published = next.map_or(self.last, |entry| entry.logged.first - 1);
        self.stored = self.stored.max(published);
        self.forget_keys(start);
        self.unfinished.iter_mut().take(self.published).skip(start)
    }

    /// Forgets the keys of the published records from index `start` on. The store has them now.
    fn forget_keys(&mut self, start: usize) {
        if self.stored == self.last {
            return self.unstored_keys.clear();
        }
        for entry in self.unfinished.iter().take(self.published).skip(start) {
            if let Some((key, _)) = key_of(&entry.logged.record) {
                self.unstored_keys.remove(&key);
            }
        }
    }

    /// Notes that all subscribers' nodes have the record of `origin` that ends with the sequence
    /// number `number`. Returns `true` if the log had the record, and its publisher wants no ack.
    pub(super) fn finish(&mut self, origin: Instance, number: MessageSeq, receivers: u32) -> bool {
        self.mark(origin, number, receivers, Progress::Finished)
    }

    /// Notes that a record has reached all live nodes with subscribers. Unlike with
    /// [`Log::finish`], it stays in the log for the nodes that count as dead.
    pub(super) fn reach(&mut self, origin: Instance, number: MessageSeq, receivers: u32) -> bool {
        self.mark(origin, number, receivers, Progress::Reached)
    }

    fn mark(&mut self, origin: Instance, number: MessageSeq, receivers: u32, to: Progress) -> bool {
        let is_wanted = |entry: &Entry| {
            let record = &entry.logged.record;
            record.origin == origin && record.header.last() == number
        };
        let start = self.after_finished.min(self.unfinished.len());
        let behind = self.unfinished.iter().skip(start).position(is_wanted);
        let found = behind
            .map(|at| start + at)
            .or_else(|| self.unfinished.iter().take(start).position(is_wanted));
        let Some(at) = found else { return false };

        let entry = self.unfinished.get_mut(at).expect("it was found");
        let is_plain = !is_acked(&entry.logged.record);
        entry.progress = to;
        self.receivers = if receivers == MISSED { 0 } else { receivers };
        self.after_finished = at + 1;
        if let Ok(at) = self.find_origin(origin) {
            self.last_records[at].receivers = receivers;
        }
        self.drop_finished();
        is_plain
    }

    /// Removes delivered records from the front of the log. For a record that will not be
    /// published, queues the answer to its origin in `done`, once all earlier records have reached
    /// the live nodes.
    pub(super) fn drop_finished(&mut self) {
        while let Some(entry) = self.unfinished.get_mut(self.acked)
            && entry.progress != Progress::Unfinished
        {
            self.done.extend(entry.finish_skipped(self.receivers));
            self.acked += 1;
        }
        self.drop_while(|it| it.progress == Progress::Finished);
        invariant("the cursors of a log stay within its records", || {
            self.acked.max(self.published) <= self.unfinished.len()
        });
    }

    /// Removes records from the front of the log while `is_done` is true for them.
    fn drop_while(&mut self, is_done: impl Fn(&Entry) -> bool) {
        while self.unfinished.front().is_some_and(&is_done)
            && let Some(mut entry) = self.unfinished.pop_front()
        {
            self.done.extend(entry.finish_skipped(self.receivers));
            self.acked = self.acked.saturating_sub(1);
            self.published = self.published.saturating_sub(1);
            self.after_finished = self.after_finished.saturating_sub(1);
        }
    }

    /// The log position up to which no record remains to be delivered to subscribers.
    pub(super) fn finished(&self) -> LogSeq {
        let first = self.unfinished.front();
        first.map_or(self.last, |entry| entry.logged.first - 1)
    }

    /// Drops a replica's records up to the log position `number`, which the owner has reported as
    /// delivered.
    pub(super) fn forget_finished(&mut self, number: LogSeq) {
        self.drop_while(|it| it.last() <= number);
    }

    /// Copies the records that were already in the log at the previous call out of their read
    /// buffers, so that those buffers can be freed.
    pub(super) fn compact(&mut self) {
        for entry in self.unfinished.iter_mut().rev() {
            match entry.age {
                Age::New => entry.age = Age::Waiting,
                Age::Waiting => {
                    entry.age = Age::Compact;
                    let body: &Bytes = &entry.logged.record.body;
                    entry.logged.record.body = compact(body).into();
                }
                Age::Compact => break,
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::wire::{Header, StreamId};

    /// A record with `count` messages that begins with number `first` of this origin.
    pub(crate) fn record(origin: u64, first: u64, count: u32) -> Record {
        Record {
            origin: Instance(origin),
            header: Header {
                stream: StreamId::new(7),
                publisher: 1,
                first: MessageSeq::new(first),
                count,
                messages: count,
                length: 0,
            },
            body: Bytes::new().into(),
        }
    }

    #[test]
    fn records_of_all_origins_are_numbered_in_one_order() {
        let mut log = Log::default();
        for (origin, first, count) in [(1, 1, 3), (2, 1, 1), (1, 4, 2)] {
            assert_eq!(
                log.add(record(origin, first, count), Stamp::new(1)),
                Added::New
            );
        }
        let taken = log.take_unpublished(LogSeq::new(5));
        let ends: Vec<u64> = taken
            .map(|it| it.logged.record.header.last().get())
            .collect();
        assert_eq!((log.last.get(), ends), (6, vec![3, 1]));
        assert_eq!(log.take_unpublished(LogSeq::new(6)).count(), 1);
    }

    #[test]
    fn a_record_that_comes_again_is_recognised() {
        let mut log = Log::default();
        log.add(record(1, 1, 3), Stamp::new(1));
        log.add(record(1, 4, 1), Stamp::new(1));
        assert_eq!(log.add(record(1, 1, 3), Stamp::new(1)), Added::Unfinished);
        log.finish(Instance(1), MessageSeq::new(3), 2);
        assert_eq!(log.add(record(1, 1, 3), Stamp::new(1)), Added::Finished(2));
        assert_eq!((log.finished().get(), log.unfinished.len()), (3, 1));
    }

    #[test]
    fn records_finish_in_any_order() {
        let mut log = Log::default();
        for first in 1..=3 {
            log.add(record(1, first, 1), Stamp::new(1));
        }
        assert_eq!(log.take_unpublished(LogSeq::new(3)).count(), 3);
        log.finish(Instance(1), MessageSeq::new(2), 1);
        assert_eq!((log.finished().get(), log.published), (0, 3));
        log.finish(Instance(1), MessageSeq::FIRST, 1);
        assert_eq!((log.finished().get(), log.published), (2, 1));
        for first in 4..=6 {
            log.add(record(2, first, 1), Stamp::new(1));
        }
        for number in [5, 4, 6] {
            log.finish(Instance(2), MessageSeq::new(number), 1);
        }
        assert_eq!((log.finished().get(), log.unfinished.len()), (2, 4));
        log.finish(Instance(1), MessageSeq::new(3), 1);
        assert_eq!((log.finished().get(), log.unfinished.len()), (6, 0));
    }

    #[test]
    fn a_replica_notices_a_gap() {
        let mut log = Log::default();
        let logged = |first| Stamped {
            stamp: Stamp::new(first),
            logged: Logged {
                first: LogSeq::new(first),
                record: record(1, first, 1),
            },
        };
        assert!(log.append(logged(1)) && !log.append(logged(3)));
    }
}
