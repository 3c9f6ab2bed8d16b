//! Finds message and command boundaries in ZMTP traffic, in place (RFC 23, section "Traffic").
//!
//! A frame is a flags byte, a length of one byte (or eight, if the LONG bit is set) and a body.
//! Nothing is copied and nothing is decoded: the caller gets offsets into its own buffer.

use std::ops::Range;

use bytes::{BufMut, Bytes};

/// The flag of a frame that is not the last of its message.
pub const MORE: u8 = 0b001;
/// The flag of a frame whose length has eight bytes.
pub const LONG: u8 = 0b010;
/// The flag of a command.
pub const COMMAND: u8 = 0b100;

/// The maximum length of a command. Subscriptions are the longest ones.
pub const MAX_COMMAND_BYTES: u64 = 64 << 10;

/// The position of a message in a buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// Offset of the flags byte of the first frame.
    pub start: u32,
    /// Offset after the last frame.
    pub end: u32,
    /// Offset of the first frame's body: the topic.
    pub topic_start: u32,
    /// Offset after the first frame's body.
    pub topic_end: u32,
    /// Number of frames.
    pub frames: u32,
}

impl Span {
    /// All frames with their headers.
    #[inline]
    pub fn range(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }

    /// The body of the first frame.
    #[inline]
    pub fn topic<'a>(&self, buffer: &'a [u8]) -> &'a [u8] {
        &buffer[self.topic_start as usize..self.topic_end as usize]
    }
}

/// The message or command at a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A whole message.
    Message(Span),
    /// A whole command; the range is its body (name length, name, data).
    Command {
        /// The position of the body.
        body: Range<usize>,
        /// Offset after the command.
        end: usize,
    },
    /// A whole command between two frames of the message at the requested position. RFC 23 does not
    /// allow this, but libzmq answers a PING anywhere.
    Inner {
        /// The position of the command, with its header.
        frame: Range<usize>,
        /// The position of its body.
        body: Range<usize>,
    },
    /// The item is not complete. The caller should not try again before the buffer has this many
    /// bytes, counted from the requested position.
    Incomplete {
        /// A lower bound of the item's length.
        need: usize,
    },
}

/// Why the data is not valid ZMTP, or is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// A reserved flag is set, a command has MORE, or too many commands stand inside a message.
    #[error("not a ZMTP frame")]
    BadFlags,
    /// The message is, or announces to be, larger than the limit.
    #[error("message larger than max-message")]
    TooLarge,
    /// The message has more frames than the limit.
    #[error("message with more frames than max-frames")]
    TooManyFrames,
}

/// Limits for one message.
#[derive(Clone, Copy, Debug)]
pub struct FrameLimits {
    /// All frames with their headers, in bytes; at most 1 GiB.
    pub message_bytes: usize,
    /// Frames.
    pub frames: usize,
}

/// The highest limits that a node can have. Links use them, because another node may have accepted
/// a message that is over this node's own limits.
pub const WIDEST: FrameLimits = FrameLimits {
    message_bytes: 1 << 30,
    frames: 1 << 20,
};

/// The header of a frame.
pub struct Frame {
    /// Its flags.
    pub flags: u8,
    /// The size of the header in bytes.
    pub header: usize,
    /// The size of the body in bytes.
    pub length: u64,
}

impl Frame {
    pub(crate) fn has_more(&self) -> bool {
        self.flags & MORE != 0
    }

    pub(crate) fn is_command(&self) -> bool {
        self.flags & COMMAND != 0
    }
}

/// Reads a frame's header; `None` if it is incomplete.
#[inline]
pub fn frame_at(buffer: &[u8], at: usize) -> Option<Frame> {
    let flags = *buffer.get(at)?;
    if flags & LONG == 0 {
        return Some(Frame {
            flags,
            header: 2,
            length: u64::from(*buffer.get(at + 1)?),
        });
    }
    let bytes = buffer.get(at + 1..at + 9)?;
    let length = u64::from_be_bytes(bytes.try_into().ok()?);
    Some(Frame {
        flags,
        header: 9,
        length,
    })
}

/// Finds the message or command at a position.
#[inline]
pub fn item_at(buffer: &[u8], at: usize, limits: FrameLimits) -> Result<Item, FrameError> {
    match short_message(buffer, at, limits) {
        Some(span) => Ok(Item::Message(span)),
        None => any_item(buffer, at, limits),
    }
}

/// Finds a whole message of one or two short frames. Most messages are like this, and this check is
/// much faster.
#[inline]
fn short_message(buffer: &[u8], at: usize, limits: FrameLimits) -> Option<Span> {
    let [flags, length] = *buffer.get(at..)?.first_chunk()?;
    let topic_end = at + 2 + usize::from(length);
    let (end, frames) = match flags {
        0 => (topic_end, 1),
        MORE => match *buffer.get(topic_end..)?.first_chunk()? {
            [0, length] => (topic_end + 2 + usize::from(length), 2),
            _ => return None,
        },
        _ => return None,
    };

    let is_allowed = end - at <= limits.message_bytes && frames <= limits.frames;
    (is_allowed && end <= buffer.len()).then_some(Span {
        start: at as u32,
        end: end as u32,
        topic_start: at as u32 + 2,
        topic_end: topic_end as u32,
        frames: frames as u32,
    })
}

/// Parses the message or command at `at` frame by frame, and enforces the limits.
fn any_item(buffer: &[u8], at: usize, limits: FrameLimits) -> Result<Item, FrameError> {
    let mut position = at;
    let mut topic = 0..0;
    let mut frames = 0usize;
    loop {
        let Some(frame) = frame_at(buffer, position) else {
            return check_flags(buffer, position).map(|()| Item::Incomplete {
                need: buffer.len() - at + 1,
            });
        };

        check_flags(buffer, position)?;
        let body = position + frame.header;
        // A command is not part of a message.
        let max_length = match frame.flags & COMMAND {
            0 => (limits.message_bytes as u64).saturating_sub((body - at) as u64),
            _ => MAX_COMMAND_BYTES,
        };
        if frame.length > max_length {
            return Err(FrameError::TooLarge);
        }
        let end = body + frame.length as usize;
        if frame.flags & COMMAND != 0 {
            let command = match frames {
                0 => Item::Command {
                    body: body..end,
                    end,
                },
                _ => Item::Inner {
                    frame: position..end,
                    body: body..end,
                },
            };
            return Ok(whole(buffer, at, end, command));
        }

        if frames == 0 {
            topic = body..end;
        }
        frames += 1;
        if frames > limits.frames {
            return Err(FrameError::TooManyFrames);
        }
        if frame.flags & MORE == 0 {
            let span = Span {
                start: at as u32,
                end: end as u32,
                topic_start: topic.start as u32,
                topic_end: topic.end as u32,
                frames: frames as u32,
            };
            return Ok(whole(buffer, at, end, Item::Message(span)));
        }

        position = end;
        if position > buffer.len() {
            return Ok(Item::Incomplete { need: end - at + 2 });
        }
    }
}

/// Only MORE, LONG and COMMAND are defined; a command has no MORE.
pub(crate) fn check_flags(buffer: &[u8], at: usize) -> Result<(), FrameError> {
    let flags = buffer.get(at).copied().unwrap_or(0);
    let has_unknown_flag = flags & !(MORE | LONG | COMMAND) != 0;
    let is_command_with_more = flags & COMMAND != 0 && flags & MORE != 0;
    if has_unknown_flag || is_command_with_more {
        Err(FrameError::BadFlags)
    } else {
        Ok(())
    }
}

fn whole(buffer: &[u8], at: usize, end: usize, item: Item) -> Item {
    if end <= buffer.len() {
        item
    } else {
        Item::Incomplete { need: end - at }
    }
}

/// A message of these frames.
pub fn message(frames: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut out = Vec::new();
    for (number, frame) in frames.iter().enumerate() {
        let frame = frame.as_ref();
        put_header(&mut out, number + 1 < frames.len(), frame.len());
        out.extend_from_slice(frame);
    }
    out
}

/// The last frame of a message, with its header.
pub fn last_frame(body: &[u8]) -> Bytes {
    let mut frame = Vec::with_capacity(9 + body.len());
    put_header(&mut frame, false, body.len());
    frame.extend_from_slice(body);
    frame.into()
}

/// Appends a frame's header to `out`.
#[inline]
pub fn put_header(out: &mut impl BufMut, more: bool, length: usize) {
    let flags = if more { MORE } else { 0 };
    if length <= 255 {
        out.put_slice(&[flags, length as u8]);
    } else {
        out.put_u8(flags | LONG);
        out.put_u64(length as u64);
    }
}

/// Length of the header of a frame with a body of this length.
#[inline]
pub fn header_bytes(length: usize) -> usize {
    if length <= 255 { 2 } else { 9 }
}

/// Appends a command frame to `out`.
pub fn put_command(out: &mut Vec<u8>, name: &str, data: &[u8]) {
    put_command_header(out, 1 + name.len() + data.len());
    out.push(name.len() as u8);
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(data);
}

/// Appends a command frame whose body begins with the length of its name.
pub fn put_command_body(out: &mut Vec<u8>, body: &[u8]) {
    put_command_header(out, body.len());
    out.extend_from_slice(body);
}

fn put_command_header(out: &mut Vec<u8>, length: usize) {
    let flags = out.len();
    put_header(out, false, length);
    out[flags] |= COMMAND;
}

/// The frames of a whole message: the start of each, and the position of its body.
#[inline]
pub fn frames(
    buffer: &[u8],
    range: Range<usize>,
) -> impl Iterator<Item = (usize, Range<usize>)> + '_ {
    let mut at = range.start;
    std::iter::from_fn(move || {
        if at >= range.end {
            return None;
        }
        let frame = frame_at(buffer, at)?;
        let start = at;
        let body = at + frame.header;
        at = body + frame.length as usize;
        Some((start, body..at))
    })
}

/// The body of the first frame of a message.
pub fn first_frame(message: &[u8]) -> &[u8] {
    frames(message, 0..message.len())
        .next()
        .and_then(|(_, body)| message.get(body))
        .unwrap_or_default()
}

/// Splits a command's body into its name and data.
pub fn command_parts(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&length, rest) = body.split_first()?;
    rest.split_at_checked(usize::from(length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LIMITS: FrameLimits = FrameLimits {
        message_bytes: 1 << 20,
        frames: 64,
    };

    #[test]
    fn a_frame_that_announces_more_than_the_limit_is_refused_before_it_arrives() {
        let mut bytes = vec![LONG];
        bytes.extend_from_slice(&(1u64 << 63).to_be_bytes());
        assert_eq!(item_at(&bytes, 0, LIMITS), Err(FrameError::TooLarge));
    }

    #[test]
    fn a_message_of_endless_frames_is_refused() {
        let bytes = [MORE, 0].repeat(65);
        assert_eq!(item_at(&bytes, 0, LIMITS), Err(FrameError::TooManyFrames));
    }

    #[test]
    fn limits_hold_for_short_messages_too() {
        let bytes = message(&[vec![1; 3], vec![2; 4]]);
        let allowed = |message_bytes, frames| {
            let limits = FrameLimits {
                message_bytes,
                frames,
            };
            item_at(&bytes, 0, limits).map(|_| ())
        };
        assert_eq!(allowed(11, 2), Ok(()));
        assert_eq!(allowed(10, 2), Err(FrameError::TooLarge));
        assert_eq!(allowed(11, 1), Err(FrameError::TooManyFrames));
    }

    #[test]
    fn a_command_inside_a_message_is_found_and_one_with_more_is_refused() {
        let inner = Item::Inner {
            frame: 2..5,
            body: 4..5,
        };
        assert_eq!(item_at(&[MORE, 0, COMMAND, 1, 0], 0, LIMITS), Ok(inner));
        for bad in [0x80, COMMAND | MORE] {
            assert_eq!(item_at(&[bad, 0], 0, LIMITS), Err(FrameError::BadFlags));
        }
    }

    proptest! {
        #[test]
        fn every_message_is_found_whole(
            messages in prop::collection::vec(
                prop::collection::vec(prop::collection::vec(any::<u8>(), 0..400), 1..20), 1..5),
        ) {
            let bytes: Vec<u8> = messages.iter().flat_map(|m| message(m)).collect();
            let mut at = 0;
            for frames in &messages {
                let Item::Message(span) = item_at(&bytes, at, LIMITS).unwrap() else {
                    panic!("no message at {at}")
                };
                prop_assert_eq!(&bytes[span.range()], &message(frames)[..]);
                prop_assert_eq!(span.topic(&bytes), &frames[0][..]);
                prop_assert_eq!(span.frames as usize, frames.len());
                at = span.end as usize;
            }
            prop_assert_eq!(at, bytes.len());
        }

        #[test]
        fn a_cut_message_asks_for_more_and_never_for_more_than_it_is(
            frames in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..400), 1..20),
            cut in any::<prop::sample::Index>(),
        ) {
            let bytes = message(&frames);
            let cut = cut.index(bytes.len());
            match item_at(&bytes[..cut], 0, LIMITS).unwrap() {
                Item::Incomplete { need } => prop_assert!(need > cut && need <= bytes.len()),
                other => prop_assert!(false, "{other:?}"),
            }
        }

        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..300), at in 0usize..300) {
            let _ = item_at(&bytes, at.min(bytes.len()), LIMITS);
            let _ = command_parts(&bytes);
        }
    }
}
