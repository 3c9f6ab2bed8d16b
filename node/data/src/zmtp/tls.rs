//! Passes the bytes of a link through TLS, after its handshake. The caller reads from the socket.
//!
//! rustls would copy each received byte three times, which takes longer than the cipher. So rustls
//! only does the handshake and derives the keys, and records are decrypted where they arrive.

pub(crate) mod handshake;
mod keys;
mod record;

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, Bytes, BytesMut};

use self::keys::Keys;
use self::record::{MAX_CONTENT_BYTES, MAX_RECORD_BYTES, invalid, record_bytes};
use super::slices::move_front;

/// How much is encrypted for one write. It fits into a processor's cache.
const WRITE_BYTES: usize = 256 << 10;

/// The TLS state of a connection.
///
/// Invariant: the caller's buffer keeps only authenticated bytes, and gets none after an error.
#[derive(Debug)]
pub(crate) struct Records {
    keys: Keys,
    /// The start of a record whose end has not arrived.
    partial: Vec<u8>,
    /// Decrypted bytes that did not fit into the caller's buffer.
    open: BytesMut,
    /// Whether the last read emptied the socket.
    drained: bool,
    /// Whether a received record was refused.
    has_failed: bool,
    /// Records that the socket has not taken yet.
    outgoing: BytesMut,
    /// The unencrypted length of the records that are being written.
    outgoing_plain: usize,
}

impl Records {
    fn new(keys: Keys) -> Self {
        Self {
            keys,
            partial: Vec::new(),
            open: BytesMut::new(),
            drained: false,
            has_failed: false,
            outgoing: BytesMut::new(),
            outgoing_plain: 0,
        }
    }

    /// Appends decrypted bytes to `buffer`, within its capacity. Calls `read` unless decrypted
    /// bytes wait. Returns the number of appended bytes, or 0 at the end of the stream.
    pub(crate) fn read(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let room = buffer.capacity() - buffer.len();
        self.drained = false;
        if self.open.is_empty() {
            if room >= MAX_RECORD_BYTES {
                return self.read_in_place(buffer, read);
            }
            let mut open = BytesMut::with_capacity(room + MAX_RECORD_BYTES);
            self.read_in_place(&mut open, read)?;
            self.open = open;
        }
        let count = room.min(self.open.len());
        buffer.extend_from_slice(&self.open[..count]);
        self.open.advance(count);
        Ok(count)
    }

    /// Like [`Self::read`], for a buffer with room for a whole record.
    fn read_in_place(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.has_failed {
            return Err(invalid("an earlier TLS record was refused"));
        }
        let start = buffer.len();
        buffer.extend_from_slice(&self.partial);
        let appended = read(buffer).and_then(|count| {
            self.drained = buffer.len() < buffer.capacity();
            let decrypted = self.decrypt(&mut buffer[start..]);
            self.has_failed = decrypted.is_err();
            match decrypted? {
                0 if count > 0 => Err(io::ErrorKind::WouldBlock.into()),
                appended => Ok(appended),
            }
        });
        buffer.truncate(start + appended.as_ref().unwrap_or(&0));
        appended
    }

    /// Decrypts the whole records to the start of `bytes`, and returns the length of their data.
    /// Saves an incomplete last record.
    fn decrypt(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let (mut data_end, mut next) = (0, 0);
        while let Some(header) = bytes[next..].first_chunk() {
            let end = next + record_bytes(header)?;
            let Some(place) = bytes.get_mut(data_end..end) else {
                break;
            };
            data_end += self.keys.open(place, next - data_end)?;
            next = end;
        }
        bytes[next..].clone_into(&mut self.partial);
        Ok(data_end)
    }

    /// Whether received bytes wait. The socket does not become readable for them.
    pub(super) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether there is nothing to read until the socket becomes readable.
    pub(super) fn is_drained(&self) -> bool {
        self.drained && !self.has_open()
    }

    /// Whether encrypted bytes are waiting to be written.
    pub(super) fn is_writing(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Encrypts bytes from `out`, and writes once. When all encrypted bytes are written, returns
    /// their unencrypted length, otherwise 0.
    pub(crate) fn write(
        &mut self,
        out: &mut VecDeque<Bytes>,
        write: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if !self.is_writing() {
            self.encrypt(out)?;
        }
        let written = write(&self.outgoing)?;
        self.outgoing.advance(written);
        match self.is_writing() {
            true => Ok(0),
            false => Ok(std::mem::take(&mut self.outgoing_plain)),
        }
    }

    fn encrypt(&mut self, out: &mut VecDeque<Bytes>) -> io::Result<()> {
        let bytes = WRITE_BYTES.min(out.iter().map(Bytes::len).sum());
        let records = bytes.div_ceil(MAX_CONTENT_BYTES);
        self.outgoing.reserve(records * MAX_RECORD_BYTES);
        for _ in 0..records {
            self.keys.seal(&mut self.outgoing, |content| {
                self.outgoing_plain += move_front(out, MAX_CONTENT_BYTES, content);
            })?;
        }
        Ok(())
    }
}
