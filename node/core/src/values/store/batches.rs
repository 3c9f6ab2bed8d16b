//! Turns changed last values into the rows of the next disk batch, up to a size limit.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use super::Store;
use super::changed::{Changed, NextChanges, Unwritten, Written};
use super::rows::topic_rows;
use crate::disk::{Clocks, EntryRow, KeyRow, PartitionRows, TopicRows};
use crate::memory::TopicName;
use crate::mesh::Time;
use crate::wire::values::TopicEntries;
use crate::wire::{PartitionId, PartitionSet, Stamp};

/// A disk batch has this many bytes for changes that publishers' acks wait for, and as many for
/// other changes. That is about 3000 small rows each.
const SHARE_BYTES: usize = 2 << 20;

/// The bytes that each row counts towards a disk batch's size limit, in addition to its message.
const ROW_BYTES: usize = 512;
/// The bytes that each idempotency key counts towards a disk batch's size limit.
const KEY_BYTES: usize = 128;

/// Up to this many unchanged rows before each changed row count towards a batch's size, because the
/// database rewrites whole pages.
const PAGE_ROWS: usize = 16;
const SKIPPED_BYTES: usize = 256;

/// While partitions move to or from this node, an unchanged row between two changed rows counts
/// this many times towards a disk batch's size limit. That keeps scattered writes few: such a row
/// is about to change, too, so its database page would be written twice.
const MOVING_WEIGHT: usize = 8;

/// The rows of last values that are being collected for one disk batch.
struct Builder {
    partitions: BTreeMap<PartitionId, PartitionRows>,
    keys: Vec<KeyRow>,
    /// The bytes that still fit into the current half of the disk batch. The first half is for
    /// changes that publishers' acks wait for, and the second for all other changes.
    room: usize,
    clocks: Clocks,
    now: Time,
}

impl Store {
    /// Starts tracking which values change, so that they can be written to the disk.
    pub(in crate::values) fn note_changes(&mut self) {
        self.index.changed = Some(Changed::default());
        self.keys.new = Some(BTreeSet::new());
    }

    pub(in crate::values) fn has_changes(&self) -> bool {
        let changed = self.index.changed.as_ref();
        changed.is_some_and(|it| !it.is_empty())
    }

    /// Whether some changed values did not fit into the last disk batch.
    pub(in crate::values) fn has_left_rows(&self) -> bool {
        self.index.changed.as_ref().is_some_and(|it| it.has_left)
    }

    /// The partitions with changes that are in no disk batch yet, although a publisher or the
    /// sender of a copy waits for them.
    pub(in crate::values) fn lagging(&self) -> PartitionSet {
        let changed = self.index.changed.as_ref();
        changed.map(Changed::awaited).unwrap_or_default()
    }

    /// Lifts the size limit of the next disk batch, so that it has all changed values.
    pub(in crate::values) fn lift_batch_limit(&mut self) {
        if let Some(changed) = &mut self.index.changed {
            changed.is_unlimited = true;
        }
    }

    /// Gives a partition's changes priority in the next disk batches, because an ack waits for them
    /// to be written.
    pub(in crate::values) fn hurry_rows(&mut self, partition: PartitionId) {
        if let Some(changed) = &mut self.index.changed {
            changed.prioritize(partition);
        }
    }

    /// How many topics of a partition have yet to be written to the disk after a copy was merged
    /// into it. Zero if no merged data waits.
    pub(in crate::values) fn backlog_in(&self, partition: PartitionId) -> usize {
        let changed = self.index.changed.as_ref();
        changed.map_or(0, |it| it.backlog_in(partition))
    }

    /// Takes as many changed values and new idempotency keys as fit into the next disk batch, as
    /// rows.
    pub(in crate::values) fn take_rows(
        &mut self,
        clocks: Clocks,
        now: Time,
    ) -> (BTreeMap<PartitionId, PartitionRows>, Vec<KeyRow>) {
        let Some(mut changed) = self.index.changed.take() else {
            return Default::default();
        };

        let share = if std::mem::take(&mut changed.is_unlimited) {
            usize::MAX
        } else {
            SHARE_BYTES
        };
        let mut batch = Builder {
            partitions: BTreeMap::new(),
            keys: Vec::new(),
            room: share,
            clocks,
            now,
        };
        while batch.room > 0
            && let Some((partition, rest)) = changed.take_acked()
        {
            self.add_rows(&mut batch, &mut changed, partition, rest, None);
        }

        batch.room = share;
        let is_moving = std::mem::take(&mut changed.is_moving) && changed.has_left;
        let mut last = None;
        let weight = if is_moving { MOVING_WEIGHT } else { 1 };
        while batch.room > 0
            && let Some(NextChanges {
                partition,
                rest,
                name,
            }) = changed.take_next()
        {
            let skipped = match (&last, &name) {
                (Some(last), Some(name)) => self.names_between(last, name),
                _ => PAGE_ROWS,
            };
            self.add_rows(&mut batch, &mut changed, partition, rest, name.as_ref());
            batch.spend(skipped * weight * SKIPPED_BYTES);
            last = name;
        }

        changed.has_left = !changed.is_empty();
        self.index.changed = Some(changed);
        (batch.partitions, batch.keys)
    }

    fn names_between(&self, one: &TopicName, next: &TopicName) -> usize {
        self.index
            .names
            .range::<TopicName, _>((Excluded(one), Unbounded))
            .take(PAGE_ROWS)
            .take_while(|(name, _)| *name < next)
            .count()
    }

    /// Adds a partition's changes (`rest`) to a disk batch, or `only` those of one topic. Puts the
    /// remaining changes back into `changed`.
    fn add_rows(
        &mut self,
        batch: &mut Builder,
        changed: &mut Changed,
        partition: PartitionId,
        mut rest: Unwritten,
        only: Option<&TopicName>,
    ) {
        let mut needs_seen = false;
        let may_split = rest.bulk > SHARE_BYTES || !rest.is_awaited();
        while (batch.room > 0 || !may_split)
            && let Some((name, written)) = match only {
                Some(name) => rest.topics.remove_entry(name),
                None => rest.topics.pop_first(),
            }
        {
            let copy = self.copies.get(&partition);
            let topic = copy.and_then(|it| it.topics.get(&name));
            // If not even a tombstone of the topic is left, also write the partition's own row.
            // That row preserves the highest stamp of such removed topics.
            needs_seen |= topic.is_none() && copy.is_some();

            let valid_up_to = match written {
                Written::UpTo(stamp) => Some(stamp),
                Written::Nothing | Written::Outdated => None,
            };
            let mut rows = topic
                .map(|it| topic_rows(it, valid_up_to, batch.clocks, batch.now))
                .unwrap_or_default();
            // If the topic's rows do not all fit, postpone the rest to the next disk batch. Do not
            // split rows that replace all of the topic's rows on the disk, because a crash in
            // between would lose messages.
            if may_split
                && written != Written::Outdated
                && let Some(last) = truncate(&mut rows, batch.room)
            {
                rest.topics.insert(name.clone(), Written::UpTo(last));
            }

            let bytes = rows
                .entries
                .iter()
                .map(|(_, row)| bytes_of(row))
                .sum::<usize>()
                .max(ROW_BYTES);
            batch.spend(bytes);
            rest.bulk = rest.bulk.saturating_sub(bytes);

            let all = batch.rows_of(partition);
            let name = name.to_bytes();
            if written == Written::Nothing {
                all.new_topics.insert(name.clone());
            }
            all.topics.insert(name, rows);
        }

        if needs_seen || rest.topics.is_empty() {
            let seen = self
                .copies
                .get(&partition)
                .map(|it| it.seen_row(batch.clocks, batch.now));
            let all = batch.rows_of(partition);
            all.seen = seen;
            all.keeps_seen = false;
        }

        if !rest.topics.is_empty() {
            return changed.put_back(partition, rest);
        }
        // Write idempotency keys only after all topics. If the disk had a key without its message,
        // a resend would be dropped as a duplicate.
        let keys = self.take_keys(partition, batch.clocks, batch.now);
        batch.spend(SKIPPED_BYTES + keys.len() * KEY_BYTES);
        batch.keys.extend(keys);
    }
}

impl Builder {
    fn spend(&mut self, bytes: usize) {
        self.room = self.room.saturating_sub(bytes);
    }

    fn rows_of(&mut self, partition: PartitionId) -> &mut PartitionRows {
        self.partitions
            .entry(partition)
            .or_insert_with(|| PartitionRows {
                keeps_seen: true,
                ..PartitionRows::default()
            })
    }
}

/// The bytes that a topic's rows count towards a disk batch's size limit.
pub(super) fn row_bytes(topic: &TopicEntries) -> usize {
    topic
        .entries
        .iter()
        .map(|it| ROW_BYTES + it.message.len())
        .sum::<usize>()
        .max(ROW_BYTES)
}

fn bytes_of(row: &EntryRow) -> usize {
    ROW_BYTES + row.message.as_ref().map_or(0, |it| it.len())
}

/// Shortens a topic's rows for a disk batch to the oldest ones, of about `bytes` in size. These
/// form an earlier state of the topic, so the disk stays a valid copy. Returns the stamp of the
/// last remaining row, or `None` if no row was removed.
fn truncate(rows: &mut TopicRows, mut bytes: usize) -> Option<Stamp> {
    let last = rows.entries.windows(2).position(|pair| {
        let (rank, row) = &pair[0];
        let (next, _) = &pair[1];
        bytes = bytes.saturating_sub(bytes_of(row));
        bytes == 0 && rank.stamp < next.stamp && rank.stamp > row.forgotten
    })?;
    rows.entries.truncate(last + 1);
    let (rank, _) = &rows.entries[last];
    Some(rank.stamp)
}
