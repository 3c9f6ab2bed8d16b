//! Encrypts the frames that a connection sends.
//!
//! A frame can only be encrypted as a whole, and each connection needs its own copy. If there is no
//! room for the copy of a large frame, the connection keeps a part of it, and encrypts the frame
//! again for the next part. That costs time, but no client waits for another.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

use super::budget::{Charge, SealedBudget};
use super::cipher::{Cipher, OVERHEAD_BYTES};
use crate::zmtp::frames::frame_at;
use crate::zmtp::slices::{move_front, split_front};

/// Number of bytes that are encrypted for one write. A longer frame is large.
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
    /// How many of its last encrypted bytes are neither written nor in `outgoing`.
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

    /// Encrypts the frames for one write, of those that wait with so many bytes.
    pub(super) fn seal(&mut self, waits: usize) {
        let plain = &mut self.plain;
        let first = plain.front().and_then(|first| frame_at(first, 0));
        let first = first.map_or(0, |frame| frame.length as usize);
        let expected = (2 * waits).min(WRITE_BYTES + WRITE_BYTES / 8);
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

    /// Encrypts the large frame again, after the part that was kept is written.
    pub(super) fn seal_rest(&mut self) {
        let Some(large) = &mut self.large else {
            return;
        };
        self.outgoing = BytesMut::with_capacity(large.length + 2 * OVERHEAD_BYTES);
        self.cipher
            .seal_again(large.flags, large.length, &mut self.outgoing, |it| {
                large.put(it)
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

    /// Leaves the budget to other connections, because this one does not read.
    pub(super) fn trim(&mut self) {
        if self
            .large
            .as_mut()
            .and_then(|it| it.charge.take())
            .is_some()
        {
            self.keep_one_write();
        }
    }

    /// Drops the copy of the large frame, except for its next bytes. Less than one write precedes
    /// that frame, so all dropped bytes belong to it.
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
