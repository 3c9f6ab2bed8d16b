//! Reassembles the frames of an uplink session from the received pieces of its byte stream.

use std::collections::VecDeque;

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use super::Broken;
use crate::invariants::invariant;
use crate::wire::edges::Frame;

/// The size of the length prefix in front of each frame.
const HEADER_BYTES: usize = 4;

/// The estimated memory overhead of a buffered frame, in addition to its content.
const FRAME_BYTES: usize = 64;

/// A large frame with many messages is processed in parts of about this size. That is about as much
/// as one read from an ordinary client's socket.
const READ_BYTES: usize = 512 << 10;

/// The received frames of an uplink session that have not been processed yet.
///
/// Invariant: each frame has a buffer of its own, so a message that lives long pins no other frames
/// in memory. An empty inbox allocates nothing, because most sessions are idle.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The remaining messages of a large frame of which `take_part` has returned only the
    /// beginning.
    rest: Bytes,
    whole: VecDeque<Bytes>,
    whole_bytes: usize,
    partial: Vec<u8>,
}

impl Inbox {
    pub(super) fn has_frame(&self) -> bool {
        !self.whole.is_empty() || !self.rest.is_empty()
    }

    /// How many received bytes stay unacked because their frames have not been read. An incomplete
    /// frame alone does not count, or a frame larger than the send window could never arrive.
    pub(super) fn waiting(&self) -> usize {
        if self.has_frame() {
            self.rest.len() + self.whole_bytes + self.partial.len()
        } else {
            0
        }
    }

    pub(super) fn memory(&self) -> usize {
        let whole = self.whole_bytes + FRAME_BYTES * self.whole.len();
        self.rest.len() + whole + self.partial.capacity()
    }

    /// The full length of the frame that is being received, or `None` until its length prefix has
    /// arrived.
    pub(super) fn next_length(&self) -> Option<usize> {
        let length = self.partial.first_chunk().copied().map(u32::from_le_bytes);
        length.map(|it| HEADER_BYTES.saturating_add(it as usize))
    }

    /// Appends received bytes, and splits them into frames. A piece can end anywhere within a
    /// frame.
    pub(super) fn add(&mut self, mut piece: &[u8]) {
        while !piece.is_empty() {
            let missing = self.next_length().unwrap_or(HEADER_BYTES) - self.partial.len();
            let (part, rest) = piece.split_at(missing.min(piece.len()));
            if self.partial.spare_capacity_mut().len() < part.len() {
                self.partial
                    .reserve_exact(missing.min(READ_BYTES.max(self.partial.len())));
            }
            self.partial.extend_from_slice(part);
            if self.next_length() == Some(self.partial.len()) {
                self.whole_bytes += self.partial.len();
                self.whole
                    .push_back(std::mem::take(&mut self.partial).into());
            }
            piece = rest;
        }
    }

    /// Takes the next complete frame, or the rest of one that was partly taken. Fails if the frame
    /// cannot be decoded.
    pub(super) fn take(&mut self) -> Result<Option<Frame>, Broken> {
        if !self.rest.is_empty() {
            return Ok(Some(Frame::Messages(std::mem::take(&mut self.rest))));
        }
        let Some(encoded) = self.whole.pop_front() else {
            return Ok(None);
        };
        self.whole_bytes -= encoded.len();
        if self.whole.is_empty() {
            invariant("an empty inbox counts no bytes", || self.whole_bytes == 0);
            self.whole = VecDeque::new();
        }
        let frame = Frame::decode(&encoded.slice(HEADER_BYTES..));
        frame.map(Some).map_err(|_| Broken)
    }

    /// Like [`Self::take`], but returns a large frame of messages in several parts. So the caller
    /// can apply back-pressure between the parts, as for an ordinary client.
    pub(super) fn take_part(&mut self) -> Result<Option<Frame>, Broken> {
        let mut frame = self.take()?;
        if let Some(Frame::Messages(chunk)) = &mut frame
            && chunk.len() > READ_BYTES
        {
            let mut end = 0;
            while end < READ_BYTES {
                let Ok(Item::Message(span)) = item_at(chunk, end, WIDEST) else {
                    return Err(Broken);
                };
                end = span.end as usize;
            }
            self.rest = chunk.split_off(end);
        }
        Ok(frame)
    }
}
