//! Skips messages over the limits as they arrive. Only their first frames are kept.

use bytes::Bytes;

use crate::frames::{
    FrameError, FrameLimits, Item, MAX_COMMAND_BYTES, Span, check_flags, frame_at, frames,
    put_header,
};

/// How many frames of such a message are kept at most: enough for a command and the addresses of
/// some proxies before it.
const HEAD_FRAMES: usize = 16;

/// Longer frames are not kept.
const HEAD_FRAME_BYTES: usize = 1 << 10;

/// The kept part of a message over the limits.
#[derive(Debug)]
pub struct Excess {
    /// The exceeded limit.
    pub limit: FrameError,
    /// A message with the first frames, as far as they are short and within the limits, and an
    /// empty frame in place of the others.
    pub head: Bytes,
    /// The position of that message.
    pub span: Span,
}

impl Excess {
    /// Keeps the first frames of the message at `at`.
    pub(crate) fn from_message(
        buffer: &[u8],
        at: usize,
        limit: FrameError,
        limits: FrameLimits,
    ) -> Self {
        let mut head = Vec::new();
        let mut count = 1;
        let mut position = at;
        for _ in 0..HEAD_FRAMES.min(limits.frames) {
            let Some(frame) = frame_at(buffer, position) else {
                break;
            };
            let end = (position + frame.header).checked_add(frame.length as usize);
            let whole = end.and_then(|end| buffer.get(position..end));
            let Some(whole) = whole.filter(|it| frame.has_more() && it.len() <= HEAD_FRAME_BYTES)
            else {
                break;
            };
            head.extend_from_slice(whole);
            position += whole.len();
            count += 1;
        }

        put_header(&mut head, false, 0);
        let first = frames(&head, 0..head.len()).next();
        let topic = first.map_or(0..0, |(_, body)| body);
        let span = Span {
            start: 0,
            end: head.len() as u32,
            topic_start: topic.start as u32,
            topic_end: topic.end as u32,
            frames: count,
        };
        Self {
            limit,
            head: head.into(),
            span,
        }
    }
}

/// The position within a skipped message.
#[derive(Debug)]
pub(crate) struct Skipping {
    /// Bytes of the current frame that have not arrived.
    left: u64,
    /// Whether another frame follows.
    more: bool,
}

impl Skipping {
    /// Begins at the first frame.
    pub(crate) fn new() -> Self {
        Self {
            left: 0,
            more: true,
        }
    }

    /// Skips bytes from `at` on, and advances `at`. Stops at the next command, at the end of the
    /// buffer, or at the end of the message. Returns `None` at the end of the message.
    pub(crate) fn next(
        &mut self,
        buffer: &[u8],
        at: &mut usize,
    ) -> Result<Option<Item>, FrameError> {
        loop {
            let skipped = self.left.min((buffer.len() - *at) as u64);
            *at += skipped as usize;
            self.left -= skipped;
            if self.left > 0 {
                return Ok(Some(Item::Incomplete { need: 1 }));
            }
            if !self.more {
                return Ok(None);
            }

            check_flags(buffer, *at)?;
            let Some(frame) = frame_at(buffer, *at) else {
                let need = buffer.len() - *at + 1;
                return Ok(Some(Item::Incomplete { need }));
            };
            let body = *at + frame.header;
            if !frame.is_command() {
                *at = body;
                self.left = frame.length;
                self.more = frame.has_more();
                continue;
            }
            if frame.length > MAX_COMMAND_BYTES {
                return Err(FrameError::TooLarge);
            }

            let end = body + frame.length as usize;
            return Ok(Some(if end <= buffer.len() {
                Item::Command {
                    body: body..end,
                    end,
                }
            } else {
                Item::Incomplete { need: end - *at }
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::message;

    const LIMITS: FrameLimits = FrameLimits {
        message_bytes: 5000,
        frames: 9,
    };

    /// The kept frames of a message of these frames, and the number of frames in its span.
    fn head(bodies: &[&[u8]]) -> (Vec<Vec<u8>>, u32) {
        let message = message(bodies);
        let Excess { head, span, .. } =
            Excess::from_message(&message, 0, FrameError::TooLarge, LIMITS);
        assert_eq!(span.range(), 0..head.len());
        let bodies: Vec<Vec<u8>> = frames(&head, span.range())
            .map(|(_, body)| head[body].to_vec())
            .collect();
        assert_eq!(span.topic(&head), bodies[0]);
        (bodies, span.frames)
    }

    #[test]
    fn the_first_short_frames_are_kept_and_an_empty_one_stands_for_the_others() {
        let large = [b'x'; 6000];
        let none: Vec<Vec<u8>> = vec![vec![]];
        assert_eq!(head(&[&large]), (none, 1));
        let two = vec![b"".to_vec(), b"service".to_vec(), vec![]];
        assert_eq!(head(&[b"", b"service", &large, b"y"]), (two, 3));
        let many: [&[u8]; 20] = [b"z"; 20];
        let (kept, count) = head(&many);
        let most = HEAD_FRAMES.min(LIMITS.frames) + 1;
        assert_eq!((kept.len(), count as usize), (most, most));
    }
}
