//! Counts acked messages by topic, in case this node later learns of a group that has missed them.

use std::collections::BTreeMap;

use crate::names::Prefixes;
use crate::stats::Amount;

/// The most topics whose messages are counted separately. Beyond that, topics are truncated to
/// shared prefixes. A topic's count can then be too high, but not too low.
const MAX_TOPICS: usize = 1024;
const MAX_TOPIC_BYTES: usize = 64;

/// The counted topics are reduced to at most this many prefixes for the disk, so that the stored
/// list soon stops changing.
const MAX_STORED: usize = 32;

/// Counts messages and their bytes by topic. Topics are truncated to limit the memory.
///
/// Invariant: an entry of the maximum length stands for all topics that begin with it.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopicCounts {
    topics: BTreeMap<Vec<u8>, Amount>,
    shortened_by: usize,
    /// The prefixes of the topics that this node had counted before its restart. The disk stores no
    /// counts, so each prefix counts as one message.
    earlier: Prefixes,
}

impl TopicCounts {
    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.earlier.is_empty()
    }

    pub(crate) fn to_stored(&self) -> Prefixes {
        let topics = Prefixes::from_iter(self.topics.keys().map(|it| it.clone().into()));
        topics.or(&self.earlier).limited(MAX_STORED)
    }

    pub(crate) fn restore(&mut self, stored: Prefixes) {
        self.earlier = stored;
    }

    pub(super) fn note(&mut self, topic: &[u8], bytes: usize) {
        self.add(topic, 1, bytes);
        self.shorten(self.shortened_by);
    }

    /// Counts one message less. Its topic stays listed.
    pub(super) fn subtract(&mut self, topic: &[u8], bytes: usize) {
        let key = &topic[..topic.len().min(self.longest())];
        if let Some(amount) = self.topics.get_mut(key) {
            amount.messages = amount.messages.saturating_sub(1);
            amount.bytes = amount.bytes.saturating_sub(bytes as u64);
        }
    }

    pub(super) fn absorb(&mut self, other: &Self) {
        for (topic, amount) in &other.topics {
            self.add(topic, amount.messages, amount.bytes as usize);
        }
        self.shorten(other.shortened_by);
    }

    /// Truncates the topics and merges the counts of those that become equal, until at most
    /// `MAX_TOPICS` are left. The length limit ends up `at_least` bytes or more below
    /// `MAX_TOPIC_BYTES`.
    fn shorten(&mut self, at_least: usize) {
        while self.topics.len() > MAX_TOPICS || self.shortened_by < at_least {
            self.shortened_by = at_least.max(self.shortened_by + 1);
            for (topic, amount) in std::mem::take(&mut self.topics) {
                self.add(&topic, amount.messages, amount.bytes as usize);
            }
        }
    }

    /// Removes the counts of the topics that begin with one of `prefixes`, and returns their sum.
    /// Also includes each truncated topic whose full name could have begun with a prefix in `new`.
    pub(crate) fn take(&mut self, prefixes: &Prefixes, new: &Prefixes) -> Amount {
        let mut sum = Amount::default();
        let longest = self.longest();
        self.topics.retain(|topic, amount| {
            let may_be_truncated = topic.len() == longest;
            let matches = prefixes.covers(topic) || (may_be_truncated && new.overlaps(topic));
            if matches {
                sum.add(amount.messages, amount.bytes as usize);
            }
            !matches
        });

        let (missed, rest): (Vec<_>, Vec<_>) = self
            .earlier
            .iter()
            .cloned()
            .partition(|it| prefixes.covers(it) || new.overlaps(it));
        self.earlier = rest.into_iter().collect();
        sum.add(missed.len() as u64, 0);
        sum
    }

    fn add(&mut self, topic: &[u8], messages: u64, bytes: usize) {
        let key = &topic[..topic.len().min(self.longest())];
        match self.topics.get_mut(key) {
            Some(amount) => amount.add(messages, bytes),
            None => self
                .topics
                .entry(key.into())
                .or_default()
                .add(messages, bytes),
        }
    }

    fn longest(&self) -> usize {
        MAX_TOPIC_BYTES - self.shortened_by
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_topics_take_little_room_and_none_is_forgotten() {
        let mut counts = TopicCounts::default();
        (10_000..15_000).for_each(|it| counts.note(format!("sale.{it}").as_bytes(), 1));
        counts.note(b"sale", 1);
        assert!(counts.topics.len() <= MAX_TOPICS);
        let mut take = |prefix: &str| {
            let prefixes = Prefixes::of(&[prefix.into()]);
            counts.take(&prefixes, &prefixes).messages
        };
        assert_eq!([take("sale.12345"), take("sale."), take("")], [10, 4990, 1]);
    }
}
