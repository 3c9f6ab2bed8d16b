//! Encrypts the frames that a connection sends.
//!
//! A frame can only be encrypted as a whole, and each connection needs its own encrypted copy. If
//! the budget has no room for the copy of a large frame, the connection keeps only the next part of
//! the copy, and encrypts the frame again for each further part. That costs time, but no client
//! waits for another.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

use super::budget::{Charge, SealedBudget};
use super::cipher::{Cipher, OVERHEAD_BYTES};
use crate::zmtp::frames::frame_at;
use crate::zmtp::slices::{move_front, split_front};

/// How many bytes are encrypted for one write. A longer frame counts as large.
const WRITE_BYTES: usize = 128 << 10;

#[derive(Debug)]
pub(super) struct Sealer {
    cipher: Cipher,
    /// Whole frames that are not encrypted yet.
    pub(super) plain: VecDeque<Bytes>,
    /// Encrypted frames that are being written.
    pub(super) outgoing: BytesMut,
    /// The unencrypted length of these frames.
    outgoing_plain: usize,
    /// The last of these frames, if it is large and there is a budget.
    large: Option<LargeFrame>,
    pub(super) budget: Option<SealedBudget>,
}

#[derive(Debug)]
struct LargeFrame {
    flags: u8,
    length: usize,
    body: Vec<Bytes>,
    /// How many bytes at the end of the encrypted frame were dropped, and must be encrypted again.
    missing: usize,
    charge: Option<Charge>,
}

impl Sealer {
    pub(super) fn new(cipher: Cipher) -> Self {
        Self {
            cipher,
            plain: VecDeque::new(),
            outgoing: BytesMut::new(),
            outgoing_plain: 0,
            large: None,
            budget: None,
        }
    }

    /// Whether some bytes of the encrypted frames are not written yet.
    pub(super) fn is_writing(&self) -> bool {
        !self.outgoing.is_empty() || self.large.as_ref().is_some_and(|it| it.missing > 0)
    }

    /// Frees the buffers of the written frames, and returns their unencrypted length.
    pub(super) fn finish(&mut self) -> usize {
        self.outgoing = BytesMut::new();
        self.large = None;
        std::mem::take(&mut self.outgoing_plain)
    }

    /// Encrypts enough frames for one write. `waiting_bytes` is the size of all waiting frames.
    pub(super) fn seal(&mut self, waiting_bytes: usize) {
        let plain = &mut self.plain;
        let first = plain
            .front()
            .and_then(|first| frame_at(first, 0))
            .map_or(0, |frame| frame.length as usize);
        // Reserve generously, so that the buffer rarely grows: encryption adds a fixed overhead to
        // each frame, and the last frame of a write can exceed its limit.
        let expected = (2 * waiting_bytes).min(WRITE_BYTES + WRITE_BYTES / 8);
        self.outgoing
            .reserve(expected.max(first) + 2 * OVERHEAD_BYTES);

        while self.outgoing.len() < WRITE_BYTES
            && let Some(first) = plain.front_mut()
        {
            // A header is always in one slice. A body can span several slices.
            let Some(frame) = frame_at(first, 0) else {
                debug_assert!(first.is_empty(), "a header in two slices");
                plain.pop_front();
                continue;
            };

            first.advance(frame.header);
            let length = frame.length as usize;
            self.outgoing_plain += frame.header + length;
            if length > WRITE_BYTES && self.budget.is_some() {
                return self.seal_large(frame.flags, length);
            }

            let put = |buffer: &mut BytesMut| {
                let moved = move_front(plain, length, buffer);
                debug_assert_eq!(moved, length, "an incomplete frame");
            };
            self.cipher
                .seal(frame.flags, length, &mut self.outgoing, put);
        }
    }

    fn seal_large(&mut self, flags: u8, length: usize) {
        let large = LargeFrame {
            flags,
            length,
            body: split_front(&mut self.plain, length),
            missing: 0,
            charge: None,
        };
        self.outgoing.reserve(length + 2 * OVERHEAD_BYTES);
        self.cipher
            .seal(flags, length, &mut self.outgoing, |it| large.put(it));
        self.large = Some(large);
        self.charge_or_trim();
    }

    /// Encrypts the large frame again, once the part that was kept has been written.
    pub(super) fn seal_rest(&mut self) {
        let Some(large) = &mut self.large else {
            return;
        };
        self.outgoing = BytesMut::with_capacity(large.length + 2 * OVERHEAD_BYTES);
        self.cipher
            .seal_again(large.flags, large.length, &mut self.outgoing, |buffer| {
                large.put(buffer)
            });
        let written = self.outgoing.len() - std::mem::take(&mut large.missing);
        self.outgoing.advance(written);
        self.charge_or_trim();
    }

    fn charge_or_trim(&mut self) {
        if let (Some(large), Some(budget)) = (&mut self.large, &self.budget) {
            large.charge = budget.charge(large.length);
            if large.charge.is_none() {
                self.keep_one_write();
            }
        }
    }

    /// Gives up this connection's part of the budget, because its peer is not reading.
    pub(super) fn trim(&mut self) {
        if let Some(large) = &mut self.large
            && large.charge.is_some()
        {
            large.charge = None;
            self.keep_one_write();
        }
    }

    /// Drops the encrypted copy of the large frame, except for the bytes of the next write. The
    /// frames before it fill less than one write, so all dropped bytes belong to the large frame.
    fn keep_one_write(&mut self) {
        if let Some(large) = &mut self.large {
            let kept = self.outgoing.len().min(WRITE_BYTES);
            large.missing += self.outgoing.len() - kept;
            self.outgoing = BytesMut::from(&self.outgoing[..kept]);
        }
    }
}

impl LargeFrame {
    fn put(&self, buffer: &mut BytesMut) {
        for slice in &self.body {
            buffer.extend_from_slice(slice);
        }
    }
}
