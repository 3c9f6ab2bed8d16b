//! Converts between the copies of partitions and their rows on a disk.

use std::collections::BTreeMap;

use super::merging::split_hidden;
use super::{PartitionCopy, Precedence, Store, clock};
use crate::disk::{
    Clocks, EntryRow, FinishedRow, KeyRow, PartitionRows, Rank, SeenRow, TopicRows, millis,
};
use crate::mesh::{Instance, Time};
use crate::values::topic::{self, Topic};
use crate::wire::values::{Appended, Contents, FinishedIds, Key, StoredEntry, TopicEntries};
use crate::wire::{MessageSeq, PartitionId, Stamp};

impl Store {
    /// Returns the partitions in which tombstones of topics were dropped since the last call, each
    /// with the time since the last write to such a topic. A disk from before that write could
    /// bring an outdated value back.
    pub(in crate::values) fn take_forgotten(&mut self, now: Time) -> BTreeMap<PartitionId, Time> {
        std::mem::take(&mut self.forgotten_at)
            .into_iter()
            .map(|(partition, at)| (partition, clock(now).saturating_sub(at)))
            .collect()
    }

    /// Takes a partition's idempotency keys that are not yet written to the disk.
    pub(super) fn take_keys(
        &mut self,
        partition: PartitionId,
        clocks: Clocks,
        now: Time,
    ) -> Vec<KeyRow> {
        let Some(new) = &mut self.keys.new else {
            return Vec::new();
        };

        let taken: Vec<_> = new
            .range((partition, 0)..=(partition, u128::MAX))
            .copied()
            .collect();
        for key in &taken {
            new.remove(key);
        }
        let keys = taken.into_iter().filter_map(|(_, key)| {
            let attempt = self.keys.get(partition, key)?;
            let (origin, number) = attempt.id;
            Some(KeyRow {
                partition,
                key,
                rank: Rank {
                    stamp: attempt.stamp,
                    origin: origin.0,
                    number,
                },
                at: before(clocks.elapsed, attempt.at, now),
                follows: attempt.displaced,
            })
        });
        keys.collect()
    }

    /// Merges a partition's values and idempotency keys, as read from this node's disk, into the
    /// copy in memory.
    pub(in crate::values) fn restore(
        &mut self,
        partition: PartitionId,
        rows: PartitionRows,
        keys: Vec<KeyRow>,
        clocks: Clocks,
        now: Time,
    ) {
        // If the partition is already in memory, set that copy aside, load the disk's rows, and
        // merge the copy back in. In this order, only what the disk lacks counts as changed and is
        // written to it.
        let has_arrived = self.copies.contains_key(&partition);
        let arrived = has_arrived.then(|| self.export(partition, now));
        let latest = self.latest_stamp(partition);
        self.forget(partition);

        let changed = self.index.changed.take();
        let new_keys = self.keys.new.take();
        let key = |row: KeyRow| Key {
            key: row.key,
            origin: Instance(row.rank.origin),
            number: row.rank.number,
            stamp: row.rank.stamp,
            age_ms: clocks.elapsed.saturating_sub(row.at),
            follows: row.follows,
        };

        // Suspend the expiry of idempotency keys, as after a network partition. Absent nodes may
        // store resends of the same messages, which only the loaded keys can reveal.
        if !keys.is_empty() {
            self.note_split(now);
        }

        let keys = keys.into_iter().map(key).collect();
        self.merge_copy(
            partition,
            Contents {
                keys,
                ..contents(rows, clocks)
            },
            Precedence::Own,
            now,
        );
        self.index.changed = changed;
        self.keys.new = new_keys;
        if let Some(arrived) = arrived {
            self.merge_with(partition, arrived, Precedence::Remote(None), now);
            let copy = self.copies.get_or_default(partition);
            copy.latest = copy.latest.max(latest);
        }
        self.accept_size();
    }

    /// The rows of a topic for a backup, if it has messages.
    pub(in crate::values) fn backup_rows(
        &self,
        name: &[u8],
        clocks: Clocks,
        now: Time,
    ) -> Option<TopicRows> {
        let topic = self.topic(name).filter(|it| it.messages() > 0)?;
        let mut rows = topic_rows(topic, None, clocks, now);
        rows.remove_hidden();
        Some(rows)
    }
}

/// Converts the past time `at` from the store's clock to a clock that rows on the disk use.
/// `stored` is the current reading of the latter clock, in milliseconds.
fn before(stored: u64, at: Time, now: Time) -> u64 {
    stored.saturating_sub(millis(clock(now).saturating_sub(at)))
}

impl PartitionCopy {
    pub(super) fn seen_row(&self, clocks: Clocks, now: Time) -> SeenRow {
        let ids = self.highest(now).into_iter().map(|highest| FinishedRow {
            origin: highest.origin.0,
            used_at: clocks.running.saturating_sub(highest.age_ms),
            ranges: vec![(highest.first.get(), highest.last.get())],
        });
        SeenRow {
            ids: ids.collect(),
            forgotten: self.forgotten,
            converted: Stamp::ZERO,
            ancestry: self.ancestry.clone(),
        }
    }
}

/// Builds the disk rows for a topic's entries. If `written` is set, the disk already has the
/// entries up to that stamp, and they are left out.
pub(super) fn topic_rows(
    topic: &Topic,
    written: Option<Stamp>,
    clocks: Clocks,
    now: Time,
) -> TopicRows {
    let row = |message| EntryRow {
        forgotten: topic.forgotten,
        touched_at: (
            before(clocks.running, topic.touched(), now),
            before(clocks.elapsed, topic.touched(), now),
        ),
        message,
        shown: (topic.hidden() > 0).then(|| topic.entries().len()),
        fingerprint: topic.fingerprint,
    };

    let rank = |entry: &topic::Entry| Rank {
        stamp: entry.stamp,
        origin: entry.origin.0,
        number: entry.number,
    };
    let Some(first) = topic.all().next() else {
        let stay_from = None;
        let lowest = Rank {
            stamp: Stamp::ZERO,
            origin: 0,
            number: MessageSeq::ZERO,
        };
        let entries = vec![(lowest, row(None))];
        return TopicRows { stay_from, entries };
    };

    let new = topic.all().rev().take_while(|it| Some(it.stamp) > written);
    // Give each row the fingerprint up to its own message, because a batch can end after any row.
    let mut rest = topic.fingerprint;
    let mut entries: Vec<_> = new
        .map(|entry| {
            let mut row = row(Some(entry.message.to_bytes()));
            row.fingerprint = rest;
            rest = rest.without(entry.id());
            (rank(entry), row)
        })
        .collect();
    entries.reverse();
    let stay_from = written.map(|_| rank(first));
    TopicRows { stay_from, entries }
}

/// Converts a topic's rows from a disk or a backup into the form that a merge takes.
pub(in crate::values) fn topic_entries(
    name: &[u8],
    rows: TopicRows,
    clocks: Clocks,
) -> TopicEntries {
    let last = rows.entries.last().map(|(_, row)| row);
    let last_message = last.and_then(|row| row.message.as_ref());
    let is_live = last_message.is_some_and(|it| !topic::is_deletion(it));
    let (forgotten, (touched_running, touched_elapsed)) =
        last.map_or((Stamp::ZERO, (0, 0)), |it| (it.forgotten, it.touched_at));
    let fingerprint = Appended(last.map(|it| it.fingerprint).unwrap_or_default());
    let entries = rows.entries.into_iter().filter_map(|(rank, row)| {
        Some(StoredEntry {
            origin: Instance(rank.origin),
            number: rank.number,
            stamp: rank.stamp,
            message: row.message?.into(),
        })
    });

    let mut topic = TopicEntries {
        name: name.to_vec(),
        silent_ms: if is_live {
            clocks.elapsed.saturating_sub(touched_elapsed)
        } else {
            clocks.running.saturating_sub(touched_running)
        },
        forgotten,
        entries: entries.collect(),
        fingerprint,
    };
    topic::detach(&mut topic);
    topic
}

fn contents(rows: PartitionRows, clocks: Clocks) -> Contents {
    let topics = rows.topics.into_iter().flat_map(|(name, rows)| {
        let hidden = rows.hidden();
        split_hidden(topic_entries(&name, rows, clocks), hidden)
    });
    let seen = rows.seen.unwrap_or_default();
    let highest = seen.ids.iter().filter_map(|row| {
        let age_ms = clocks.running.saturating_sub(row.used_at);
        let &(_, last) = row.ranges.last()?;
        Some(FinishedIds::highest(
            Instance(row.origin),
            MessageSeq::new(last),
            age_ms,
        ))
    });
    Contents {
        topics: topics.collect(),
        finished: highest.collect(),
        keys: Vec::new(),
        forgotten: seen.forgotten,
        converted: seen.converted,
        ancestry: Appended(seen.ancestry),
    }
}
