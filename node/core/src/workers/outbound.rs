//! The queue of messages that wait to be written to a client with a REQ, DEALER, REP or PULL
//! socket.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use zmesh_zmtp::frames::put_header;

use crate::invariants::invariant;
use crate::stats::Amount;

/// Message bodies up to this size are copied into a common buffer, so that many small messages can
/// be written to the socket as one slice. Larger bodies are queued without copying.
pub(super) const COPIED_BYTES: usize = 4 << 10;

/// When the buffer that collects small messages reaches this size, it is queued for writing, and a
/// new buffer begins.
const SLICE_BYTES: usize = 32 << 10;

/// An encoded empty ZMTP frame. It is sent in place of a body without frames, because each message
/// must end with a final frame.
const NO_FRAMES: &[u8] = &[0, 0];

/// The outgoing messages for one client, encoded as byte slices that are ready to be written to its
/// socket.
#[derive(Debug, Default)]
pub(crate) struct Outbound {
    /// The byte slices that are ready for the client's socket, oldest first.
    out: VecDeque<Slice>,
    tail: BytesMut,
    /// The number of messages in `tail`, the slice that is still being filled.
    tail_messages: u64,
    /// The total size in bytes of the messages in this queue.
    bytes: usize,
    /// The part of `bytes` in large bodies, which were not copied.
    body_bytes: usize,
    /// How many messages have been taken from this queue so far, to be written to the client's
    /// socket.
    popped: u64,
}

#[derive(Debug)]
struct Slice {
    bytes: Bytes,
    /// The number of messages whose last byte it contains.
    messages: u64,
    is_body: bool,
}

/// Counts the messages that have left a client's outgoing queue for its socket, and those that are
/// still queued.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutboundStats {
    /// How many messages have been taken from the client's queue so far, to be written to its
    /// socket.
    pub messages: u64,
    /// The number and size of the messages that are still queued for the client.
    pub waiting: Amount,
}

impl Outbound {
    /// Queues one message for the client: `frames`, followed by the already encoded frames in
    /// `body`. Returns whether the queue was empty before.
    pub(crate) fn push<F: AsRef<[u8]>>(&mut self, frames: &[F], body: &Bytes) -> bool {
        let was_empty = self.bytes == 0;
        let body = if body.is_empty() {
            &Bytes::from_static(NO_FRAMES)
        } else {
            body
        };
        for frame in frames {
            self.put_frame(frame.as_ref(), true);
        }
        self.bytes += body.len();

        if body.len() <= COPIED_BYTES {
            self.tail.extend_from_slice(body);
            self.tail_messages += 1;
        } else {
            self.close_slice();
            self.body_bytes += body.len();
            self.out.push_back(Slice {
                bytes: body.clone(),
                messages: 1,
                is_body: true,
            });
        }

        if self.tail.len() >= SLICE_BYTES {
            self.close_slice();
        }
        was_empty
    }

    /// Queues one message that consists of `frames`. They are copied, so they should be short.
    /// Returns whether the queue was empty before.
    pub(crate) fn push_frames<'a>(&mut self, frames: impl Iterator<Item = &'a [u8]>) -> bool {
        let was_empty = self.bytes == 0;
        let mut frames = frames.peekable();
        while let Some(frame) = frames.next() {
            self.put_frame(frame, frames.peek().is_some());
        }
        self.tail_messages += 1;
        if self.tail.len() >= SLICE_BYTES {
            self.close_slice();
        }
        was_empty
    }

    /// Removes and returns the next bytes to write to the client's socket. A message with a large
    /// body takes two calls: the first returns the frames before the body, and the second the body.
    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        if self.out.is_empty() {
            self.close_slice();
        }
        let slice = self.out.pop_front()?;
        self.bytes -= slice.bytes.len();
        if slice.is_body {
            self.body_bytes -= slice.bytes.len();
        }
        self.popped += slice.messages;
        invariant(
            "only waiting messages take room in a client's queue",
            || (self.bytes == 0) == (self.out.is_empty() && self.tail.is_empty()),
        );
        Some(slice.bytes)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part of [`Self::bytes`] that this queue has copied into its own buffers.
    pub(super) fn copied_bytes(&self) -> usize {
        self.bytes - self.body_bytes
    }

    /// Counts the messages that have left this queue for the client's socket, and those that are
    /// still queued.
    pub(crate) fn stats(&self) -> OutboundStats {
        let slices = self.out.iter().map(|it| it.messages);
        OutboundStats {
            messages: self.popped,
            waiting: Amount {
                messages: slices.sum::<u64>() + self.tail_messages,
                bytes: self.bytes as u64,
            },
        }
    }

    fn put_frame(&mut self, frame: &[u8], has_more: bool) {
        let start = self.tail.len();
        put_header(&mut self.tail, has_more, frame.len());
        self.tail.extend_from_slice(frame);
        self.bytes += self.tail.len() - start;
    }

    fn close_slice(&mut self) {
        if !self.tail.is_empty() {
            self.out.push_back(Slice {
                bytes: self.tail.split().freeze(),
                messages: std::mem::take(&mut self.tail_messages),
                is_body: false,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_where_they_end_however_they_are_cut() {
        let mut out = Outbound::default();
        let (short, long) = (Bytes::from_static(b"\0\x01x"), vec![0; 2 * COPIED_BYTES]);
        out.push(&[b"1"], &short);
        out.push(&[b"2"], &long.into());
        out.push::<&[u8]>(&[], &short);
        let stats = out.stats();
        assert_eq!((stats.messages, stats.waiting.messages), (0, 3));
        assert_eq!(stats.waiting.bytes, out.bytes() as u64);
        let counts = std::iter::from_fn(|| out.pop().map(|_| out.stats().messages));
        // Each of the three slices must count as one message. The first slice also has the start of
        // the second message, but a message counts only in the slice in which it ends.
        assert_eq!(counts.collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(out.stats().waiting, Amount::default());
    }
}
