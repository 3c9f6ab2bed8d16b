//! Cursors, and the messages with which a follower's node reads from a topic's owner.

use bincode::{Decode, Encode};

use super::{Epoch, Fingerprint};
use crate::mesh::mix;
use crate::wire::{Body, Frame};

/// The length of a cursor's text.
pub(crate) const CURSOR_BYTES: usize = 40;

/// Tells the cursor of a gap from that of its place. Programs save both.
const GAP_MARK: u64 = 0x6761_7020_6375_7273;

/// A place in the history of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Cursor {
    /// The epoch of the topic's partition.
    pub epoch: Epoch,
    /// The fingerprint of all messages before this place.
    pub seen: Fingerprint,
}

impl Cursor {
    /// The cursor of a gap that is reported while this place is the topic's end. It means "from the
    /// oldest stored message", for as long as no later message is lost. A plain cursor before the
    /// oldest message would be void as soon as the next message pushes that out.
    ///
    /// To older nodes, it is just an unknown place, so they answer with another gap.
    pub(crate) fn after_gap(self) -> Self {
        let seen = Fingerprint(self.seen.0 ^ GAP_MARK);
        Self { seen, ..self }
    }
}

/// Where a read begins in the history of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Start {
    /// At the oldest stored message.
    Oldest,
    /// Behind the newest message.
    End,
    /// At a cursor from an earlier read.
    At(Cursor),
}

/// A request to a topic's owner for the messages after a cursor.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Read {
    /// The number of this request, which the answer repeats.
    pub id: u64,
    /// The topic's name.
    pub topic: Vec<u8>,
    /// The place of the first wanted message.
    pub start: Start,
    /// How long the owner may hold the request back while it has no new message.
    pub wait_ms: u32,
    /// Whether the follower's node has reserved memory for a whole page. Otherwise, the owner
    /// sends only a short answer, or [`Found::Large`].
    pub has_room: bool,
}

/// An owner's answer to a [`Read`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Found {
    /// The frames for the follower, from `ok` or `gap` on.
    Page(Body),
    /// The new messages do not fit into a short answer. Ask again with room for a page.
    Large,
    /// The answering node cannot serve the topic now, usually because it is not the owner.
    Elsewhere,
    /// Messages may be missing, because nodes with their last copies are absent.
    Missing,
}

/// Whether a read of `topic` accepts this text: an undamaged cursor of that topic, `now`, or none.
pub fn is_start_of(topic: &[u8], text: &[u8]) -> bool {
    CursorText::of(topic).parse(text).is_some()
}

/// Converts the cursors of one topic to and from text: the epoch, the fingerprint and a checksum,
/// in hexadecimal. The checksum includes the topic's name.
pub(crate) struct CursorText(u64);

impl CursorText {
    pub(crate) fn of(topic: &[u8]) -> Self {
        Self(
            topic
                .iter()
                .fold(1, |hash, byte| mix(hash) ^ u64::from(*byte)),
        )
    }

    pub(crate) fn write(&self, cursor: Cursor) -> [u8; CURSOR_BYTES] {
        let epoch = cursor.epoch.0;
        let seen = cursor.seen.0;
        let words = [epoch, seen, mix(mix(mix(self.0) ^ epoch) ^ seen)];
        let mut text = [0; CURSOR_BYTES];
        let bytes = words.map(u64::to_be_bytes);
        let (pairs, _) = text.as_chunks_mut::<2>();
        for (pair, byte) in pairs.iter_mut().zip(bytes.as_flattened()) {
            let digit = |it: u8| b"0123456789abcdef"[usize::from(it)];
            pair.copy_from_slice(&[digit(byte >> 4), digit(byte & 15)]);
        }
        text
    }

    /// Returns `None` if `text` is damaged, or belongs to another topic. White space around a
    /// cursor is ignored, because one from a file ends with a line feed.
    pub(crate) fn parse(&self, text: &[u8]) -> Option<Start> {
        let text = text.trim_ascii();
        let word = |at| u64::from_str_radix(str::from_utf8(text.get(at..at + 16)?).ok()?, 16).ok();
        match text {
            b"" => Some(Start::Oldest),
            b"now" => Some(Start::End),
            _ => {
                let epoch = Epoch(word(0)?);
                let seen = Fingerprint(word(16)?);
                let cursor = Cursor { epoch, seen };
                (self.write(cursor) == text).then_some(Start::At(cursor))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn saved_cursors_stay_valid() {
        let id = (crate::mesh::Instance(7), crate::wire::MessageSeq::new(3));
        let (epoch, seen) = (Epoch(0x1234), Fingerprint::EMPTY.with(id, 2));
        let text = CursorText::of(b"orders").write(Cursor { epoch, seen });
        assert_eq!(
            str::from_utf8(&text),
            Ok("0000000000001234d73840f3f9c236b25c6990bd")
        );

        let cursor = Cursor { epoch, seen };
        assert_eq!(cursor.after_gap().seen.0, 0xb059_30d3_9ab7_44c1);
    }

    proptest! {
        #[test]
        fn only_the_whole_cursor_of_the_same_topic_is_valid(
            epoch: u64, seen: u64, at in 1..CURSOR_BYTES, flip in 1..=u8::MAX,
        ) {
            let cursor = Cursor { epoch: Epoch(epoch), seen: Fingerprint(seen) };
            let (topic, other) = (CursorText::of(b"a"), CursorText::of(b"b"));
            let mut text = topic.write(cursor);
            prop_assert_eq!(topic.parse(&text), Some(Start::At(cursor)));
            prop_assert_eq!(topic.parse(&[&text[..], b"\r\n"].concat()), Some(Start::At(cursor)));
            prop_assert_eq!((other.parse(&text), topic.parse(&text[..at])), (None, None));
            text[at] ^= flip;
            prop_assert_eq!(topic.parse(&text), None);
        }
    }
}
