//! The kept messages of one topic.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::forward::{Instance, Time};
use crate::zmtp::frames::{Item, Span, WIDEST, item_at};

/// Estimated memory of a kept message and of a topic, without their bytes.
const MESSAGE_BYTES: usize = 64;
const TOPIC_BYTES: usize = 256;

/// A message of a topic, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The node that received it from the publisher.
    pub(crate) origin: Instance,
    /// Its sequence number in the origin's stream for the partition.
    pub(crate) number: u64,
    /// Orders the entries of a topic.
    pub(crate) stamp: u64,
    pub(crate) message: Bytes,
}

impl Entry {
    /// Whether it deletes the value.
    pub(crate) fn is_deletion(&self) -> bool {
        let item = item_at(&self.message, 0, WIDEST);
        matches!(item, Ok(Item::Message(span)) if deletes(&span, &self.message))
    }
}

/// The last messages of a topic, oldest first.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) messages: VecDeque<Entry>,
    /// When the last one arrived.
    pub(super) touched: Time,
    /// An earlier value of `touched`, by which it is found when memory is needed.
    pub(super) listed: Time,
}

impl Topic {
    /// A topic without messages.
    pub(super) fn new(touched: Time) -> Self {
        Self {
            messages: VecDeque::new(),
            touched,
            listed: touched,
        }
    }

    /// Memory that it takes.
    pub(super) fn cost(&self, name: &[u8]) -> usize {
        let messages = self
            .messages
            .iter()
            .map(|it| it.message.len() + MESSAGE_BYTES);
        messages.sum::<usize>() + TOPIC_BYTES + 2 * name.len()
    }
}

/// The name that a message's value belongs to: its whole first frame, or in a message with one
/// frame the part before the first space.
pub(super) fn name_of<'a>(message: &Span, buffer: &'a [u8]) -> &'a [u8] {
    let topic = message.topic(buffer);
    match message.frames {
        1 => stem(topic),
        _ => topic,
    }
}

/// The part before the first space.
pub(crate) fn stem(topic: &[u8]) -> &[u8] {
    let space = topic.iter().position(|byte| *byte == b' ');
    &topic[..space.unwrap_or(topic.len())]
}

/// Whether a message has nothing after its topic, and so deletes the value.
pub(super) fn deletes(message: &Span, buffer: &[u8]) -> bool {
    if message.frames == 1 {
        let topic = message.topic(buffer);
        return topic.len() <= stem(topic).len() + 1;
    }
    // An empty frame consists of its header.
    let rest = &buffer[message.topic_end as usize..message.end as usize];
    rest.len() == 2 * (message.frames as usize - 1)
}

/// Whether a subscription to a prefix matches a message.
pub(super) fn matches(message: &[u8], prefix: &[u8]) -> bool {
    match item_at(message, 0, WIDEST) {
        Ok(Item::Message(span)) => span.topic(message).starts_with(prefix),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zmtp::frames::message;

    /// Frames, the name that their value belongs to, and whether they delete it.
    type Case = (&'static [&'static [u8]], &'static [u8], bool);

    #[test]
    fn a_value_belongs_to_the_first_frame_or_to_the_part_before_the_first_space() {
        let cases: [Case; 8] = [
            (&[b"price 12"], b"price", false),
            (&[b"price"], b"price", true),
            (&[b"price "], b"price", true),
            (&[b"price  "], b"price", false),
            (&[b"a b", b"1"], b"a b", false),
            (&[b"a b", b""], b"a b", true),
            (&[b"a", b"", b"1"], b"a", false),
            (&[b"a", b"", b""], b"a", true),
        ];
        for (frames, name, is_deletion) in cases {
            let message = Bytes::from(message(frames));
            let Ok(Item::Message(span)) = item_at(&message, 0, WIDEST) else {
                panic!("a whole message")
            };
            assert_eq!(name_of(&span, &message), name);
            assert_eq!(deletes(&span, &message), is_deletion, "{frames:?}");
        }
    }
}
