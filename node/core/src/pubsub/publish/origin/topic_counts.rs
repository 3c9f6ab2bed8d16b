//! Counts the acked messages that an offline edge has not stored, by topic. Back online, the edge
//! may learn of a group that should have got them.

use std::collections::BTreeMap;

use crate::names::Prefixes;
use crate::stats::Amount;

/// Beyond these limits, topics are cut to prefixes. A count can then be too high, but not too low.
const MAX_TOPICS: usize = 1024;
const MAX_TOPIC_BYTES: usize = 64;

/// A disk stores so few prefixes that they soon stop changing.
const MAX_STORED: usize = 32;

/// Invariant: a key of the greatest length stands for all topics that begin with it.
#[derive(Debug, Default)]
pub(crate) struct Unstored {
    topics: BTreeMap<Vec<u8>, Amount>,
    shortened_by: usize,
    /// The prefixes from the disk. Each counts as one message.
    earlier: Prefixes,
}

impl Unstored {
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
        self.entry(topic).add(1, bytes);
        while self.topics.len() > MAX_TOPICS {
            self.shortened_by += 1;
            for (topic, amount) in std::mem::take(&mut self.topics) {
                self.entry(&topic)
                    .add(amount.messages, amount.bytes as usize);
            }
        }
    }

    /// Removes and adds up the messages with these prefixes.
    pub(crate) fn take(&mut self, prefixes: &Prefixes) -> Amount {
        let (mut sum, longest) = (Amount::default(), self.longest());
        self.topics.retain(|topic, amount| {
            let matches =
                prefixes.covers(topic) || topic.len() == longest && prefixes.overlaps(topic);
            if matches {
                sum.add(amount.messages, amount.bytes as usize);
            }
            !matches
        });
        let (missed, rest): (Vec<_>, Vec<_>) = self
            .earlier
            .iter()
            .cloned()
            .partition(|it| prefixes.overlaps(it));
        self.earlier = rest.into_iter().collect();
        sum.add(missed.len() as u64, 0);
        sum
    }

    fn entry(&mut self, topic: &[u8]) -> &mut Amount {
        let key = &topic[..topic.len().min(self.longest())];
        self.topics.entry(key.into()).or_default()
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
        let mut unstored = Unstored::default();
        (10_000..15_000).for_each(|it| unstored.note(format!("sale.{it}").as_bytes(), 1));
        unstored.note(b"sale", 1);
        assert!(unstored.topics.len() <= MAX_TOPICS);
        let mut take = |prefix: &str| unstored.take(&Prefixes::of(&[prefix.into()])).messages;
        assert_eq!([take("sale.12345"), take("sale."), take("")], [10, 4990, 1]);
    }
}
