//! The values that acked messages have overwritten while nodes were apart.
//!
//! An owner cannot recognize a resend whose first attempt is on the other side. The merge does, and
//! needs the overwritten value to undo it.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;

use crate::values::topic::{Entry, MESSAGE_BYTES, TOPIC_BYTES, Topic};
use crate::wire::values::TopicEntries;

/// This many successive resends on a topic can be undone.
const MOST_ENTRIES: usize = 16;

/// The memory of all values. Beyond it, the older half is forgotten.
const MOST_BYTES: usize = 4 << 20;

/// The entries of one partition fit into a small message.
const MOST_SENT: usize = 256 << 10;

/// Invariant: it is empty unless it is recording, and each topic has entries, sorted by stamp.
#[derive(Debug, Default)]
pub(super) struct Overwritten {
    partitions: HashMap<u16, BTreeMap<Bytes, Vec<Entry>>, FixedState>,
    bytes: usize,
    is_recording: bool,
}

impl Overwritten {
    pub(super) fn set_recording(&mut self, is_recording: bool) {
        if !is_recording {
            *self = Self::default();
        }
        self.is_recording = is_recording;
    }

    pub(super) fn note(&mut self, partition: u16, name: &Bytes, entry: &Entry) {
        if !self.is_recording || cost(name, entry) > MOST_SENT {
            return;
        }
        let topics = self.partitions.entry(partition).or_default();
        let entries = topics.entry(name.clone()).or_default();
        if let Err(at) = entries.binary_search_by_key(&entry.stamp, |it| it.stamp) {
            entries.insert(at, entry.clone());
            self.bytes += cost(name, entry);
        }
        if entries.len() > MOST_ENTRIES {
            self.bytes -= cost(name, &entries.remove(0));
        }
        while self.bytes > MOST_BYTES {
            self.forget_older_half();
        }
    }

    /// Notes the entries that a message with this stamp may displace, now or as the topic fills.
    pub(super) fn note_before(&mut self, partition: u16, topic: &Topic, stamp: u64) {
        if self.is_recording {
            let before = topic.entries().iter().rev().filter(|it| it.stamp < stamp);
            for entry in before.take(MOST_ENTRIES) {
                self.note(partition, &topic.name, entry);
            }
        }
    }

    /// The entries of a topic.
    pub(super) fn of(&self, partition: u16, name: &[u8]) -> &[Entry] {
        let entries = self.partitions.get(&partition).and_then(|it| it.get(name));
        entries.map_or(&[], Vec::as_slice)
    }

    /// The message of a topic that had this stamp.
    pub(super) fn get(&self, partition: u16, name: &[u8], stamp: u64) -> Option<&Bytes> {
        let mut entries = self.of(partition, name).iter();
        entries.find(|it| it.stamp == stamp).map(|it| &it.message)
    }

    /// The latest entries of a partition, for another node.
    pub(super) fn export(&self, partition: u16) -> Vec<TopicEntries> {
        let topics = self.partitions.get(&partition).into_iter().flatten();
        let all = topics.flat_map(|(name, entries)| entries.iter().map(move |it| (name, it)));
        let (mut all, mut bytes) = (Vec::from_iter(all), 0);
        all.sort_by_key(|it| it.1.stamp);
        let latest = all.into_iter().rev().take_while(|(name, entry)| {
            bytes += cost(name, entry);
            bytes <= MOST_SENT
        });
        Vec::from_iter(latest.map(|(name, entry)| TopicEntries {
            name: name.to_vec(),
            silent_ms: 0,
            forgotten: 0,
            entries: vec![entry.clone().into()],
        }))
    }

    fn forget_older_half(&mut self) {
        let entries = self
            .partitions
            .values()
            .flat_map(BTreeMap::values)
            .flatten();
        let mut stamps = Vec::from_iter(entries.map(|it| it.stamp));
        let middle = stamps.len() / 2;
        let median = *stamps.select_nth_unstable(middle).1;
        self.partitions.retain(|_, topics| {
            topics.retain(|name, entries| {
                let old = entries.extract_if(.., |it| it.stamp <= median);
                self.bytes -= old.map(|it| cost(name, &it)).sum::<usize>();
                !entries.is_empty()
            });
            !topics.is_empty()
        });
    }
}

fn cost(name: &[u8], entry: &Entry) -> usize {
    TOPIC_BYTES + name.len() + MESSAGE_BYTES + entry.message.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_values_stay_within_the_limits_until_the_recording_ends() {
        let (mut all, message) = (Overwritten::default(), Bytes::from(vec![0; 10_000]));
        all.set_recording(true);
        for stamp in 1..3000_u64 {
            let name = Bytes::from((stamp / 20).to_string());
            all.note(7, &name, &Entry::stand_in(stamp, message.clone(), false));
            assert!(all.bytes <= MOST_BYTES && all.get(7, &name, stamp).is_some());
        }
        assert_eq!(all.export(7).len(), 25);
        all.set_recording(false);
        assert!(all.export(7).is_empty());
    }
}
