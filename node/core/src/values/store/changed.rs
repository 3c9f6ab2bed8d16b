//! The changes that the disk lacks, and the order in which they are written.
//!
//! Partitions with acked messages go first. All other changes are written in rounds, in the order
//! of their topics' names. A disk sorts its rows by name, so that order touches the fewest pages.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use crate::invariants::invariant;
use crate::values::topic::{Outline, Topic};
use crate::wire::{PartitionId, PartitionSet, Stamp};

/// A place in the order of writing: the number of a pass through all names, and a topic's name.
type Position = (u64, Bytes);

/// The changes of values that are in no batch yet.
///
/// Invariant: each of the `partitions` is in exactly one of `acked`, `heads` and `unplaced`.
#[derive(Debug, Default)]
pub(in crate::values) struct Changed {
    partitions: BTreeMap<PartitionId, Unwritten>,
    acked: VecDeque<PartitionId>,
    /// The partitions in the order of writing, each at the position of its next changed topic after
    /// `cursor`.
    heads: BTreeSet<(Position, PartitionId)>,
    unplaced: BTreeSet<PartitionId>,
    cursor: Position,
    /// Whether the last batch has left changes out.
    pub(super) has_left: bool,
    /// Whether copies have arrived or left since the last batch.
    pub(super) is_moving: bool,
    /// Whether the next batch must have all changes.
    pub(super) is_unlimited: bool,
}

/// The changes of one partition.
#[derive(Debug, Default)]
pub(super) struct Unwritten {
    pub(super) topics: BTreeMap<Bytes, Written>,
    /// The unwritten bytes that a merge has brought. Many such bytes allow the partition's changes
    /// to be split over batches. New messages do not count, because acks would wait for ever if
    /// messages arrived faster than they are written.
    pub(super) bulk: usize,
    is_acked: bool,
    /// Set if the sender of a merged copy waits for the disk: the writer's pass through all topic
    /// names in which that copy was merged.
    merged_in: Option<u64>,
    head: Option<Position>,
}

/// Which rows of a changed topic the disk has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Written {
    Nothing,
    Outdated,
    /// The topic's rows on the disk are correct up to this stamp.
    UpTo(Stamp),
}

impl Unwritten {
    pub(super) fn is_awaited(&self) -> bool {
        self.is_acked || self.merged_in.is_some()
    }
}

impl Changed {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The partitions with changes that someone waits for.
    pub(super) fn awaited(&self) -> PartitionSet {
        let all = self.partitions.iter();
        let awaited = all.filter(|(_, it)| it.is_awaited());
        awaited.map(|it| *it.0).collect()
    }

    /// How many topics of a merged copy wait for the disk.
    pub(super) fn backlog_in(&self, partition: PartitionId) -> usize {
        let it = self.partitions.get(&partition);
        it.filter(|it| it.bulk > 0).map_or(0, |it| it.topics.len())
    }

    /// Marks a topic for the disk, if it differs from its state `before` a change.
    pub(super) fn note(
        &mut self,
        partition: PartitionId,
        topic: &Topic,
        before: Outline,
        was_void: bool,
    ) {
        let after = topic.outline();
        if after == before {
            return;
        }
        // Do not rewrite a topic that has only lost old entries, so that a lower `keep` frees a
        // full disk. Its `forgotten` stamp can wait for the next row, because the remaining entries
        // are later.
        let is_trimmed = after.last == before.last && after.entries < before.entries;
        let is_appended =
            after.edits == before.edits && (after.forgotten == before.forgotten || is_trimmed);
        let topics = &mut self.changes_of(partition).topics;
        match topics.get_mut(&topic.name) {
            // Drop the pending change of a topic that is removed before it was ever written.
            // Otherwise, short-lived topics would fill the memory while the disk is stuck.
            Some(Written::Nothing) if topic.is_void() => _ = topics.remove(&topic.name),
            Some(written @ Written::UpTo(_)) if !is_appended => *written = Written::Outdated,
            Some(_) => {}
            None if was_void => {
                topics.extend((!topic.is_void()).then(|| (topic.name.clone(), Written::Nothing)));
            }
            None => {
                let right = before.last.filter(|_| is_appended);
                topics.insert(
                    topic.name.clone(),
                    right.map_or(Written::Outdated, Written::UpTo),
                );
            }
        }
    }

    pub(super) fn note_numbers(&mut self, partition: PartitionId) {
        self.changes_of(partition);
    }

    /// Writes the changes of a partition first, because an ack waits for them.
    pub(super) fn hurry(&mut self, partition: PartitionId) {
        if self
            .partitions
            .get(&partition)
            .is_some_and(|it| !it.is_acked)
        {
            self.changes_of(partition).is_acked = true;
            self.unplaced.remove(&partition);
            self.acked.push_back(partition);
        }
    }

    /// Notes that a copy of this size was merged. Its sender also waits for the partition's earlier
    /// changes, because these may contain the same values.
    pub(super) fn note_merged(&mut self, partition: PartitionId, bytes: usize) {
        if let Some(it) = self.partitions.get_mut(&partition) {
            it.merged_in.get_or_insert(self.cursor.0);
            it.bulk = it.bulk.max(bytes);
            self.is_moving |= bytes > 0;
        }
    }

    /// The changes of a partition, to add to them.
    fn changes_of(&mut self, partition: PartitionId) -> &mut Unwritten {
        let it = self.partitions.entry(partition).or_insert_with(|| {
            self.unplaced.insert(partition);
            Unwritten::default()
        });
        if let Some(head) = it.head.take() {
            self.heads.remove(&(head, partition));
            self.unplaced.insert(partition);
        }
        it
    }

    /// Removes the partition for which an ack has waited longest.
    pub(super) fn take_acked(&mut self) -> Option<(PartitionId, Unwritten)> {
        self.partitions.remove_entry(&self.acked.pop_front()?)
    }

    /// Takes the partition with the next changed topic in the order of names, and returns that
    /// name, too. The name is `None` if all the partition's changes must be written now, because
    /// the sender of a copy has waited for a whole pass through the names.
    pub(super) fn take_next(&mut self) -> Option<(PartitionId, Unwritten, Option<Bytes>)> {
        while let Some(partition) = self.unplaced.pop_first() {
            self.place(partition);
        }
        invariant("each changed partition has one turn", || {
            self.partitions.len() == self.acked.len() + self.heads.len()
        });
        let (head, partition) = self.heads.pop_first()?;
        self.cursor = head;
        let mut it = self.partitions.remove(&partition).expect("it is listed");
        let (round, name) = it.head.take().expect("it was placed");
        let is_overdue = it.merged_in.is_some_and(|since| round > since + 1);
        Some((partition, it, (!is_overdue).then_some(name)))
    }

    /// Queues the rest of a partition's changes again, after a part was written.
    pub(super) fn put_back(&mut self, partition: PartitionId, rest: Unwritten) {
        let is_acked = rest.is_acked;
        self.partitions.insert(partition, rest);
        match is_acked {
            true => self.acked.push_back(partition),
            false => self.place(partition),
        }
    }

    fn place(&mut self, partition: PartitionId) {
        let it = self.partitions.get_mut(&partition).expect("it is listed");
        let (round, name) = &self.cursor;
        let mut later = it.topics.range::<Bytes, _>((Excluded(name), Unbounded));
        let head = match (later.next(), it.topics.first_key_value()) {
            (Some((next, _)), _) => (*round, next.clone()),
            (None, Some((first, _))) => (round + 1, first.clone()),
            (None, None) => self.cursor.clone(),
        };
        self.heads.insert((head.clone(), partition));
        it.head = Some(head);
    }
}
