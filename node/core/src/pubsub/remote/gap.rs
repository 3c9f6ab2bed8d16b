//! Counts the messages that were dropped for the subscribers behind a slow link.

use std::ops::Bound;

use zmesh_zmtp::frames::WIDEST;

use super::Prefixes;
use crate::pubsub::publish::owner::for_each_message;
use crate::pubsub::system::subject;
use crate::wire::pubsub::Gap;
use crate::wire::{StreamId, StreamKind};

/// The memory that one counter of dropped messages takes, in addition to the bytes of its topic
/// prefix.
const COUNT_BYTES: usize = 64;

impl Gap {
    /// The bytes of memory that this report of dropped messages takes.
    pub(crate) fn cost(&self) -> usize {
        self.counts.keys().map(|it| it.len() + COUNT_BYTES).sum()
    }

    /// Counts each of the dropped `messages` under the longest of the peer's `subscriptions` that
    /// matches it. `rule` is the topic prefix of the queue rule that dropped them, and is used
    /// instead if it is longer.
    pub(crate) fn add(&mut self, rule: &[u8], subscriptions: &Prefixes, messages: &[u8]) {
        let read = for_each_message(messages, 0..messages.len(), WIDEST, |span| {
            let topic = subject(span.topic(messages));
            if let Some(length) = longest_match(subscriptions, topic) {
                let prefix = &topic[..length.max(rule.len())];
                match self.counts.get_mut(prefix) {
                    Some(count) => *count += 1,
                    None => {
                        self.counts.insert(prefix.to_vec(), 1);
                    }
                }
            }
        });
        assert!(read.is_ok(), "messages are matched before");
    }

    /// Notes the partition of dropped messages, if their stream carries last values.
    pub(crate) fn note_stream(&mut self, stream: StreamId) {
        if let StreamKind::Values(partition) = stream.kind() {
            self.values_in.insert(partition);
        }
    }

    pub(crate) fn unite(&mut self, other: Self) {
        for (prefix, count) in other.counts {
            *self.counts.entry(prefix).or_default() += count;
        }
        self.values_in.extend(other.values_in);
    }
}

/// The length of the longest prefix that matches a topic.
fn longest_match(prefixes: &Prefixes, mut topic: &[u8]) -> Option<usize> {
    loop {
        let nearest = prefixes
            .range::<[u8], _>((Bound::Unbounded, Bound::Included(topic)))
            .next_back()?;
        let common = nearest
            .iter()
            .zip(topic)
            .take_while(|(a, b)| a == b)
            .count();
        if common == nearest.len() {
            return Some(common);
        }
        topic = &topic[..common];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_matching_prefix_is_found_between_others() {
        let prefixes = ["A", "A.B", "A.BA", "A.C", "B."].map(|it| it.as_bytes().into());
        let prefixes = Prefixes::from(prefixes);
        for (topic, length) in [("A.BB", Some(3)), ("A.D", Some(1)), ("B", None), ("", None)] {
            assert_eq!(
                longest_match(&prefixes, topic.as_bytes()),
                length,
                "{topic}"
            );
        }
    }
}
