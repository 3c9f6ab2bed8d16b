//! The changes of last values that the disk lacks, and the order in which they are written.
//!
//! Partitions go first if a publisher waits for an ack. All other changes are written in repeated
//! passes through the sorted topic names. The database sorts its rows by name, so that order
//! touches the fewest database pages.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use crate::invariants::invariant;
use crate::memory::TopicName;
use crate::values::topic::{Outline, Topic};
use crate::wire::{PartitionId, PartitionSet, Stamp};

/// A place in the order in which changed topics are written to the disk. They are written in
/// repeated passes through their sorted names, so this is the number of a pass and a topic's name.
type Position = (u64, TopicName);

/// The changes of last values that are in no disk batch yet.
///
/// Invariant: each changed partition waits in exactly one of `acked` (written first), `heads`
/// (written in the order of topic names) and `unplaced` (not yet sorted into `heads`).
#[derive(Debug, Default)]
pub(in crate::values) struct Changed {
    partitions: BTreeMap<PartitionId, Unwritten>,
    acked: VecDeque<PartitionId>,
    /// The changed partitions in the order in which they are written to the disk. Each is sorted by
    /// its next changed topic after `cursor`, the topic that was written last.
    heads: BTreeSet<(Position, PartitionId)>,
    unplaced: BTreeSet<PartitionId>,
    cursor: Position,
    /// Whether some changes did not fit into the last disk batch.
    pub(super) has_left: bool,
    /// Whether this node has merged or forgotten a partition's copy since the last disk batch.
    pub(super) is_moving: bool,
    /// Whether the next disk batch must have all changes, regardless of its size limit.
    pub(super) is_unlimited: bool,
}

/// The changes of one partition that have yet to be written to the disk.
#[derive(Debug, Default)]
pub(super) struct Unwritten {
    pub(super) topics: BTreeMap<TopicName, Written>,
    /// The bytes from merged copies that have yet to be written to the disk. If they exceed a
    /// batch, the partition's changes may be split over batches even though an ack waits for them.
    /// Newly published messages do not count, or a fast publisher could delay that ack for ever.
    pub(super) bulk: usize,
    is_acked: bool,
    /// Set while a peer waits for its merged copy to reach this node's disk. Changed topics are
    /// written in numbered passes through their names, and this is the pass during which the copy
    /// was merged.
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

/// The changes of the partition whose turn it is to be written to the disk.
pub(super) struct NextChanges {
    pub(super) partition: PartitionId,
    pub(super) rest: Unwritten,
    /// The next topic to write, or `None` if all the partition's topics must be written now. They
    /// must once a peer has waited a whole pass through the names for its copy to be written.
    pub(super) name: Option<TopicName>,
}

impl Changed {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The partitions whose changes must reach the disk before a publisher, or a peer that has sent
    /// a copy, gets its ack.
    pub(super) fn awaited(&self) -> PartitionSet {
        let awaited = self.partitions.iter().filter(|(_, it)| it.is_awaited());
        awaited.map(|(partition, _)| *partition).collect()
    }

    /// How many topics of a partition have yet to be written to the disk after a copy was merged
    /// into it. Zero if no merged data waits.
    pub(super) fn backlog_in(&self, partition: PartitionId) -> usize {
        match self.partitions.get(&partition) {
            Some(changes) if changes.bulk > 0 => changes.topics.len(),
            _ => 0,
        }
    }

    /// Notes that a topic must be written to the disk, if it differs from its earlier state
    /// `before`.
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

        // If a topic has only lost old messages, do not rewrite its other rows, so that lowering
        // `keep` works on a full disk. The stamp of the dropped messages (`forgotten`) can wait for
        // the topic's next row, because the remaining messages have later stamps.
        let is_trimmed = after.last == before.last && after.entries < before.entries;
        let is_appended = after.edits == before.edits
            && (after.forgotten == before.forgotten || is_trimmed)
            && (after.fingerprint == before.fingerprint || after.last > before.last);
        let topics = &mut self.changes_of(partition).topics;
        match topics.get_mut(&topic.name) {
            // Drop the pending change of a topic that is removed before it was ever written.
            // Otherwise, short-lived topics would fill the memory while the disk is stuck.
            Some(Written::Nothing) if topic.is_void() => {
                topics.remove(&topic.name);
            }
            Some(written @ Written::UpTo(_)) if !is_appended => *written = Written::Outdated,
            Some(_) => {}
            None if was_void => {
                if !topic.is_void() {
                    topics.insert(topic.name.clone(), Written::Nothing);
                }
            }
            None => {
                let valid_up_to = before.last.filter(|_| is_appended);
                topics.insert(
                    topic.name.clone(),
                    valid_up_to.map_or(Written::Outdated, Written::UpTo),
                );
            }
        }
    }

    pub(super) fn note_numbers(&mut self, partition: PartitionId) {
        self.changes_of(partition);
    }

    /// Gives a partition's changes priority in the next disk batches, because an ack waits for them
    /// to be written.
    pub(super) fn prioritize(&mut self, partition: PartitionId) {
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

    /// Notes that a peer's copy of `bytes` was merged into a partition, and that the peer waits for
    /// it to reach the disk. The wait includes the partition's earlier changes, because these may
    /// contain the same values.
    pub(super) fn note_merged(&mut self, partition: PartitionId, bytes: usize) {
        if let Some(changes) = self.partitions.get_mut(&partition) {
            let (pass, _) = self.cursor;
            changes.merged_in.get_or_insert(pass);
            changes.bulk = changes.bulk.max(bytes);
            self.is_moving |= bytes > 0;
        }
    }

    /// A partition's changes that wait for the disk, for the caller to add to. The partition's
    /// place in the order of writing is computed again later.
    fn changes_of(&mut self, partition: PartitionId) -> &mut Unwritten {
        let changes = self.partitions.entry(partition).or_insert_with(|| {
            self.unplaced.insert(partition);
            Unwritten::default()
        });
        if let Some(head) = changes.head.take() {
            self.heads.remove(&(head, partition));
            self.unplaced.insert(partition);
        }
        changes
    }

    /// Takes the changes of the partition in which an ack has waited longest for the disk.
    pub(super) fn take_acked(&mut self) -> Option<(PartitionId, Unwritten)> {
        self.partitions.remove_entry(&self.acked.pop_front()?)
    }

    /// Takes the changes of the partition whose topic is the next to be written to the disk, in the
    /// order of names.
    pub(super) fn take_next(&mut self) -> Option<NextChanges> {
        while let Some(partition) = self.unplaced.pop_first() {
            self.place(partition);
        }
        invariant("each changed partition has one turn", || {
            self.partitions.len() == self.acked.len() + self.heads.len()
        });
        let (head, partition) = self.heads.pop_first()?;
        self.cursor = head;
        let mut rest = self.partitions.remove(&partition).expect("it is listed");
        let (pass, name) = rest.head.take().expect("it was placed");
        let is_overdue = rest.merged_in.is_some_and(|since| pass > since + 1);
        Some(NextChanges {
            partition,
            rest,
            name: (!is_overdue).then_some(name),
        })
    }

    /// Queues the rest of a partition's changes again, after some were added to a disk batch.
    pub(super) fn put_back(&mut self, partition: PartitionId, rest: Unwritten) {
        let is_acked = rest.is_acked;
        self.partitions.insert(partition, rest);
        if is_acked {
            self.acked.push_back(partition)
        } else {
            self.place(partition)
        }
    }

    fn place(&mut self, partition: PartitionId) {
        let changes = self.partitions.get_mut(&partition).expect("it is listed");
        let (pass, name) = &self.cursor;
        let mut later = changes
            .topics
            .range::<TopicName, _>((Excluded(name), Unbounded));
        let head = match (later.next(), changes.topics.first_key_value()) {
            (Some((next, _)), _) => (*pass, next.clone()),
            (None, Some((first, _))) => (pass + 1, first.clone()),
            (None, None) => self.cursor.clone(),
        };
        self.heads.insert((head.clone(), partition));
        changes.head = Some(head);
    }
}
