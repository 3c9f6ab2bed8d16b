//! Decrypts the received frames of a connection, in place.

use std::io;
use std::ops::Range;

use bytes::{Buf, BytesMut};
use zmesh_zmtp::frames::{COMMAND, FrameError, LONG, MAX_COMMAND_BYTES, frame_at};

use super::cipher::{Cipher, OVERHEAD_BYTES};

/// The receiving half of an encrypted connection.
#[derive(Debug)]
pub struct Opener {
    cipher: Cipher,
    /// Received bytes that are still encrypted.
    pub incoming: BytesMut,
    /// Decrypted frames, which precede the bytes in `incoming`.
    pub open: BytesMut,
    /// An error that follows the frames in `open`.
    pub failed: Option<io::Error>,
}

impl Opener {
    /// Decrypts with this cipher, which must not be used to seal.
    pub fn new(cipher: Cipher) -> Self {
        Self {
            cipher,
            incoming: BytesMut::new(),
            open: BytesMut::new(),
            failed: None,
        }
    }

    /// Moves decrypted bytes to a buffer, within its capacity.
    pub fn take(&mut self, buffer: &mut BytesMut) {
        let count = self.open.len().min(buffer.capacity() - buffer.len());
        buffer.extend_from_slice(&self.open[..count]);
        self.open.advance(count);
        // Idle connections keep no buffer.
        for bytes in [&mut self.open, &mut self.incoming] {
            if bytes.is_empty() {
                *bytes = BytesMut::new();
            }
        }
    }

    /// Whether decrypted bytes or an error wait.
    pub fn has_open(&self) -> bool {
        !self.open.is_empty() || self.failed.is_some()
    }

    /// The length of the frame at a position, including its header, or 0 if the header is
    /// incomplete. Fails if the frame's content is longer than `max_bytes`.
    pub fn need(&self, at: usize, max_bytes: usize) -> io::Result<usize> {
        let Some(frame) = frame_at(&self.incoming, at) else {
            return Ok(0);
        };
        let max_bytes = (max_bytes + OVERHEAD_BYTES).max(MAX_COMMAND_BYTES as usize);
        // Some implementations mark encrypted frames as commands.
        if frame.flags & !(LONG | COMMAND) != 0 {
            return Err(invalid_data(FrameError::BadFlags));
        }
        if frame.length > max_bytes as u64 {
            return Err(invalid_data(FrameError::TooLarge));
        }
        Ok(frame.header + frame.length as usize)
    }

    /// Decrypts all complete frames. The caller must have taken all frames from `open`.
    pub fn open_all(&mut self, max_bytes: usize) {
        let mut at = 0;
        let mut open = 0..0;
        loop {
            let frame = match self.open_at(at, max_bytes) {
                Ok(Some(frame)) => frame,
                result => {
                    self.failed = result.err();
                    break;
                }
            };
            at = frame.end;
            if open.is_empty() {
                open = frame;
            } else {
                self.incoming.copy_within(frame.clone(), open.end);
                open.end += frame.len();
            }
        }

        if at > 0 {
            self.open = self.incoming.split_to(at);
            self.open.truncate(open.end);
            self.open.advance(open.start);
        }
    }

    /// Decrypts the frame at a position if it is complete. Returns where its content is.
    fn open_at(&mut self, at: usize, max_bytes: usize) -> io::Result<Option<Range<usize>>> {
        let end = at + self.need(at, max_bytes)?;
        let body = match frame_at(&self.incoming, at) {
            Some(frame) if end <= self.incoming.len() => at + frame.header,
            _ => return Ok(None),
        };
        let start = self.cipher.open(&mut self.incoming[body..end]);
        Ok(Some(body + start.map_err(invalid_data)?..end))
    }
}

/// An error that ends the connection.
fn invalid_data(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
