//! Encrypts the frames that a connection sends.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

use super::cipher::{Cipher, OVERHEAD_BYTES};
use crate::zmtp::frames::frame_at;

/// Number of bytes that are encrypted for one write. A longer frame is encrypted as a whole.
const WRITE_BYTES: usize = 128 << 10;

#[derive(Debug)]
pub(super) struct Sealer {
    cipher: Cipher,
    /// Whole frames that are not encrypted yet.
    pub(super) plain: VecDeque<Bytes>,
    /// Encrypted frames that are being written.
    pub(super) outgoing: BytesMut,
    /// The unencrypted length of these frames.
    pub(super) outgoing_plain: usize,
}

impl Sealer {
    pub(super) fn new(cipher: Cipher) -> Self {
        Self {
            cipher,
            plain: VecDeque::new(),
            outgoing: BytesMut::new(),
            outgoing_plain: 0,
        }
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
            let put = |buffer: &mut BytesMut| {
                let moved = crate::zmtp::slices::move_front(plain, length, buffer);
                debug_assert_eq!(moved, length, "an incomplete frame");
            };
            self.cipher
                .seal(frame.flags, length, &mut self.outgoing, put);
        }
    }
}
