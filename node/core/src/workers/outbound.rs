//! The messages that wait for a client with a REQ, DEALER, REP or PULL socket.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use zmesh_zmtp::frames::put_header;

use crate::invariants::invariant;
use crate::stats::Amount;

/// Bodies up to this size are copied, so that one slice contains many messages.
const COPIED_BYTES: usize = 4 << 10;

/// The size from which a slice of copied messages is finished.
const SLICE_BYTES: usize = 32 << 10;

/// The empty frame that replaces an empty body.
const NO_FRAMES: &[u8] = &[0, 0];

/// A queue of messages, as slices that are ready to be written.
#[derive(Debug, Default)]
pub(crate) struct Outbound {
    /// Slices, each with the number of messages that end in it.
    out: VecDeque<(Bytes, u64)>,
    tail: BytesMut,
    /// The number of messages in `tail`, the slice that is still being filled.
    tail_messages: u64,
    /// The bytes of all waiting messages.
    bytes: usize,
    /// The number of messages that were taken out to be written.
    popped: u64,
}

/// Counts of the messages that a client was given, and of those that wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutboundStats {
    /// Messages that the client was given.
    pub messages: u64,
    /// Messages that wait for the client.
    pub waiting: Amount,
}

impl Outbound {
    /// Adds a message: these frames and then a body. Returns whether the queue was empty.
    pub(crate) fn push<F: AsRef<[u8]>>(&mut self, frames: &[F], body: &Bytes) -> bool {
        let was_empty = self.bytes == 0;
        let body = match body.is_empty() {
            true => &Bytes::from_static(NO_FRAMES),
            false => body,
        };
        let mut head = Vec::with_capacity(64);
        for frame in frames.iter().map(AsRef::as_ref) {
            put_header(&mut head, true, frame.len());
            head.extend_from_slice(frame);
        }
        self.tail.extend_from_slice(&head);
        self.bytes += head.len() + body.len();
        if body.len() <= COPIED_BYTES {
            self.tail.extend_from_slice(body);
            self.tail_messages += 1;
        } else {
            self.close_slice();
            self.out.push_back((body.clone(), 1));
        }
        if self.tail.len() >= SLICE_BYTES {
            self.close_slice();
        }
        was_empty
    }

    /// Adds a message of short frames. Returns whether the queue was empty.
    pub(crate) fn push_frames<'a>(&mut self, frames: impl Iterator<Item = &'a [u8]>) -> bool {
        let (was_empty, mut frames) = (self.bytes == 0, frames.peekable());
        let mut message = Vec::with_capacity(64);
        while let Some(frame) = frames.next() {
            put_header(&mut message, frames.peek().is_some(), frame.len());
            message.extend_from_slice(frame);
        }
        self.tail.extend_from_slice(&message);
        self.bytes += message.len();
        self.tail_messages += 1;
        if self.tail.len() >= SLICE_BYTES {
            self.close_slice();
        }
        was_empty
    }

    /// Removes the next slice to write. A large body is a slice of its own, after the slice with
    /// its first frames.
    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        if self.out.is_empty() {
            self.close_slice();
        }
        let (slice, messages) = self.out.pop_front()?;
        self.bytes -= slice.len();
        self.popped += messages;
        invariant(
            "only waiting messages take room in a client's queue",
            || (self.bytes == 0) == (self.out.is_empty() && self.tail.is_empty()),
        );
        Some(slice)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts of the messages that were taken out, and of those that wait.
    pub(crate) fn stats(&self) -> OutboundStats {
        let slices = self.out.iter().map(|(_, messages)| messages);
        OutboundStats {
            messages: self.popped,
            waiting: Amount {
                messages: slices.sum::<u64>() + self.tail_messages,
                bytes: self.bytes as u64,
            },
        }
    }

    fn close_slice(&mut self) {
        if !self.tail.is_empty() {
            let messages = std::mem::take(&mut self.tail_messages);
            self.out.push_back((self.tail.split().freeze(), messages));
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
        // The first frames of the second message are in the first slice.
        assert_eq!(counts.collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(out.stats().waiting, Amount::default());
    }
}
