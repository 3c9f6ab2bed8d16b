//! Encrypts and decrypts the frames after the handshake, each as one MESSAGE command.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use salsabox::BoxKey;
use zmesh_zmtp::frames::{COMMAND, LONG, MORE, header_bytes, put_header};

use super::{CurveError, Prefix, TAG_BYTES, counter_nonce};

const NAME: &[u8; 8] = b"\x07MESSAGE";
const FROM_CLIENT: &Prefix = b"CurveZMQMESSAGEC";
const FROM_SERVER: &Prefix = b"CurveZMQMESSAGES";

/// Bytes before the body of a frame: the name, the counter of the nonce, the tag and the flags.
pub const OVERHEAD_BYTES: usize = 8 + 8 + TAG_BYTES + 1;

/// The flags in a box have other values than those in the header of a frame.
const BOXED_MORE: u8 = 1;
const BOXED_COMMAND: u8 = 2;

/// The keys and counters of one connection.
#[derive(Debug)]
pub struct Cipher {
    key: Arc<BoxKey>,
    sends: &'static Prefix,
    receives: &'static Prefix,
    /// The counter of the last sent nonce. A nonce must never be used twice.
    sent: u64,
    /// The counter of the last received nonce. It must increase, so that frames cannot be replayed.
    received: u64,
    /// The tag of the last sent frame.
    last_tag: [u8; TAG_BYTES],
}

impl Cipher {
    pub(super) fn of_server(key: BoxKey, received: u64) -> Self {
        Self {
            key: Arc::new(key),
            sends: FROM_SERVER,
            receives: FROM_CLIENT,
            sent: 0,
            received,
            last_tag: [0; TAG_BYTES],
        }
    }

    pub(super) fn of_client(key: BoxKey, sent: u64) -> Self {
        Self {
            key: Arc::new(key),
            sends: FROM_CLIENT,
            receives: FROM_SERVER,
            sent,
            received: 0,
            last_tag: [0; TAG_BYTES],
        }
    }

    /// Returns one cipher for sealing and one for opening, which can work at the same time. Each
    /// must be used for its direction only, or nonces would repeat.
    pub fn split(self) -> (Self, Self) {
        let key = Arc::clone(&self.key);
        (Self { key, ..self }, self)
    }

    pub(super) fn key(&self) -> &BoxKey {
        &self.key
    }

    pub(super) fn next_count(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    /// Checks that the counter of a received nonce is greater than the last one.
    pub(super) fn note_count(&mut self, count: u64) -> Result<(), CurveError> {
        if count <= self.received {
            return Err(CurveError::Frame);
        }
        self.received = count;
        Ok(())
    }

    /// Encrypts a frame, and appends it to `out`. `put` appends its body, which has this length.
    /// `flags` are those of an unencrypted frame header.
    pub fn seal(
        &mut self,
        flags: u8,
        length: usize,
        out: &mut BytesMut,
        put: impl FnOnce(&mut BytesMut),
    ) {
        self.next_count();
        self.last_tag = self.encrypt(flags, length, out, put);
    }

    /// Appends the same bytes as the last call of [`Self::seal`], for a caller that has not kept
    /// them.
    ///
    /// # Panics
    ///
    /// If the frame differs, because its nonce would then be used for two frames.
    pub fn seal_again(
        &self,
        flags: u8,
        length: usize,
        out: &mut BytesMut,
        put: impl FnOnce(&mut BytesMut),
    ) {
        let tag = self.encrypt(flags, length, out, put);
        assert!(
            tag == self.last_tag,
            "a frame has changed since it was sealed"
        );
    }

    /// Encrypts a frame with the last nonce, and returns its tag.
    fn encrypt(
        &self,
        flags: u8,
        length: usize,
        out: &mut BytesMut,
        put: impl FnOnce(&mut BytesMut),
    ) -> [u8; TAG_BYTES] {
        let count = self.sent;
        put_header(out, false, OVERHEAD_BYTES + length);
        out.put_slice(NAME);
        out.put_u64(count);

        let tag = out.len();
        out.put_bytes(0, TAG_BYTES);
        let more = if flags & MORE != 0 { BOXED_MORE } else { 0 };
        let command = if flags & COMMAND != 0 {
            BOXED_COMMAND
        } else {
            0
        };
        out.put_u8(more | command);
        put(out);

        let (place, content) = out[tag..].split_at_mut(TAG_BYTES);
        let tag = self
            .key
            .encrypt_detached(&counter_nonce(self.sends, count), content);
        place.copy_from_slice(&tag);
        tag
    }

    /// Decrypts a frame in place, and writes an unencrypted frame header before its body. Returns
    /// the index of that header.
    pub fn open(&mut self, frame: &mut [u8]) -> Result<usize, CurveError> {
        if frame.len() < OVERHEAD_BYTES || !frame.starts_with(NAME) {
            return Err(CurveError::Malformed);
        }

        let (head, content) = frame.split_at_mut(NAME.len() + 8 + TAG_BYTES);
        let mut rest = &head[NAME.len()..];
        let count = super::take_count(&mut rest)?;
        let tag: &[u8; TAG_BYTES] = super::take(&mut rest)?;
        let nonce = counter_nonce(self.receives, count);
        let opened = self.key.decrypt_detached(&nonce, content, tag);
        opened.map_err(|_| CurveError::Frame)?;
        self.note_count(count)?;

        let mut flags = 0;
        if content[0] & BOXED_MORE != 0 {
            flags |= MORE;
        }
        if content[0] & BOXED_COMMAND != 0 {
            flags |= COMMAND;
        }
        let length = frame.len() - OVERHEAD_BYTES;
        let start = OVERHEAD_BYTES - header_bytes(length);
        match u8::try_from(length) {
            Ok(length) => frame[start..OVERHEAD_BYTES].copy_from_slice(&[flags, length]),
            Err(_) => {
                frame[start] = flags | LONG;
                let length = (length as u64).to_be_bytes();
                frame[start + 1..OVERHEAD_BYTES].copy_from_slice(&length);
            }
        }

        Ok(start)
    }
}
