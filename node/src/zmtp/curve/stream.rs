//! Encrypts and decrypts between the buffers of a connection and its socket. The caller reads from
//! the socket and writes to it.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, Bytes, BytesMut};

use super::cipher::{Cipher, OVERHEAD_BYTES};
use crate::zmtp::frames::{COMMAND, FrameError, LONG, MAX_COMMAND_BYTES, frame_at};

/// Minimum free space for a read. Smaller reads would need more system calls.
const READ_BYTES: usize = 64 << 10;

/// Maximum memory that is reserved for bytes of a large frame that have not arrived. Otherwise, a
/// peer could occupy memory only by announcing frames.
const GROWTH_BYTES: usize = 1 << 20;

/// Number of bytes that are encrypted for one write. A longer frame is encrypted as a whole.
const WRITE_BYTES: usize = 64 << 10;

/// The encrypted buffers of a connection.
#[derive(Debug)]
pub(crate) struct Encrypted {
    cipher: Cipher,
    /// Maximum length of a received frame, in bytes.
    most: usize,
    /// Received bytes. They may begin with a decrypted frame.
    incoming: BytesMut,
    /// Length of that decrypted frame.
    open: usize,
    /// Whether the last read emptied the socket.
    drained: bool,
    /// An error after valid frames, which the next read returns.
    failed: Option<io::Error>,
    /// Encrypted frames that are being written.
    outgoing: BytesMut,
    /// The unencrypted length of these frames.
    outgoing_plain: usize,
}

impl Encrypted {
    pub(crate) fn new(cipher: Cipher, most: usize) -> Self {
        Self {
            cipher,
            most,
            incoming: BytesMut::new(),
            open: 0,
            drained: true,
            failed: None,
            outgoing: BytesMut::new(),
            outgoing_plain: 0,
        }
    }

    /// Sets the maximum length of the next frames.
    pub(crate) fn set_limit(&mut self, most: usize) {
        self.most = most;
    }

    /// Appends decrypted frames to `buffer`, within its capacity. Calls `read` first, unless a
    /// decrypted frame is waiting. Returns the number of appended bytes, or 0 at the end of the
    /// stream.
    pub(crate) fn read(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        if self.open == 0 {
            let missing = self.need()?.saturating_sub(self.incoming.len());
            let ahead = GROWTH_BYTES.max(self.incoming.len());
            self.incoming.reserve(missing.min(ahead).max(READ_BYTES));
            let room = self.incoming.capacity() - self.incoming.len();
            let count = read(&mut self.incoming);
            self.drained = !matches!(count, Ok(count) if count == room);
            if count? == 0 {
                return Ok(0);
            }
        }
        let before = buffer.len();
        loop {
            let count = self.open.min(buffer.capacity() - buffer.len());
            buffer.extend_from_slice(&self.incoming[..count]);
            self.incoming.advance(count);
            self.open -= count;
            if self.open > 0 {
                break;
            }
            match self.open_next() {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) if buffer.len() > before => {
                    self.failed = Some(error);
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        if self.incoming.is_empty() {
            // Idle connections keep no buffer.
            self.incoming = BytesMut::new();
        }
        match buffer.len() - before {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }

    /// The received bytes that wait, and how many must have arrived before they can be passed on.
    pub(crate) fn incomplete(&self) -> (usize, usize) {
        let need = match self.open {
            0 => self.need().unwrap_or_default(),
            _ => 0,
        };
        (self.incoming.len(), need.max(self.incoming.len()))
    }

    /// Length of the next frame with its header, or 0 if the header is incomplete.
    fn need(&self) -> io::Result<usize> {
        let Some(frame) = frame_at(&self.incoming, 0) else {
            return Ok(0);
        };
        let most = (self.most + OVERHEAD_BYTES).max(MAX_COMMAND_BYTES as usize);
        // Some implementations mark encrypted frames as commands.
        if frame.flags & !(LONG | COMMAND) != 0 {
            return Err(broken(FrameError::BadFlags));
        }
        if frame.length > most as u64 {
            return Err(broken(FrameError::TooLarge));
        }
        Ok(frame.header + frame.length as usize)
    }

    /// Decrypts the next frame if it is complete.
    fn open_next(&mut self) -> io::Result<bool> {
        let need = self.need()?;
        if need == 0 || self.incoming.len() < need {
            return Ok(false);
        }
        let header = frame_at(&self.incoming, 0).map_or(0, |frame| frame.header);
        let start = self.cipher.open(&mut self.incoming[header..need]);
        let start = header + start.map_err(broken)?;
        self.incoming.advance(start);
        self.open = need - start;
        Ok(true)
    }

    /// Whether a decrypted frame or an error waits. The socket does not become readable for it.
    pub(crate) fn has_open(&self) -> bool {
        self.open > 0 || self.failed.is_some()
    }

    /// Whether there is nothing to read until the socket becomes readable.
    pub(crate) fn is_drained(&self) -> bool {
        self.drained && !self.has_open()
    }

    /// Whether encrypted bytes are waiting to be written.
    pub(crate) fn is_writing(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Encrypts whole frames from `out`, and writes once. When all encrypted bytes are written,
    /// returns the unencrypted length of their frames, otherwise 0.
    pub(crate) fn write(
        &mut self,
        out: &mut VecDeque<Bytes>,
        write: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.outgoing.is_empty() {
            self.seal(out);
        }
        let written = write(&self.outgoing)?;
        self.outgoing.advance(written);
        if !self.outgoing.is_empty() {
            return Ok(0);
        }
        self.outgoing = BytesMut::new();
        Ok(std::mem::take(&mut self.outgoing_plain))
    }

    fn seal(&mut self, out: &mut VecDeque<Bytes>) {
        let waits: usize = out.iter().map(Bytes::len).sum();
        let first = out.front().and_then(|first| frame_at(first, 0));
        let first = first.map_or(0, |frame| frame.length as usize);
        self.outgoing
            .reserve((waits + waits / 2).min(WRITE_BYTES).max(first) + 2 * OVERHEAD_BYTES);
        while self.outgoing.len() < WRITE_BYTES
            && let Some(first) = out.front_mut()
        {
            // A header is always in one slice. A body can span several slices.
            let Some(frame) = frame_at(first, 0) else {
                debug_assert!(first.is_empty(), "a header in two slices");
                out.pop_front();
                continue;
            };
            first.advance(frame.header);
            let length = frame.length as usize;
            self.outgoing_plain += frame.header + length;
            let outgoing = &mut self.outgoing;
            self.cipher.seal(frame.flags, length, outgoing, |buffer| {
                let mut left = length;
                while let Some(slice) = out.front_mut() {
                    let count = left.min(slice.len());
                    buffer.extend_from_slice(&slice[..count]);
                    slice.advance(count);
                    left -= count;
                    if !slice.is_empty() {
                        break;
                    }
                    out.pop_front();
                    if left == 0 {
                        break;
                    }
                }
                debug_assert_eq!(left, 0, "an incomplete frame");
            });
        }
    }
}

/// An error that ends the connection.
fn broken(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::keys::KeyPair;
    use crate::zmtp::curve::{client, server};
    use crate::zmtp::frames::put_header;

    const MOST: usize = 1 << 20;

    /// Both ends of a connection after the handshake.
    fn pair() -> (Encrypted, Encrypted) {
        let (mesh, own) = (KeyPair::generate(), KeyPair::generate());
        let (greeted, hello) = client::hello(own.clone(), mesh.public).unwrap();
        let (welcomed, welcome) = server::welcome(&[mesh], &hello).unwrap();
        let (mut client, initiate) = greeted.initiate(&welcome, b"metadata").unwrap();
        let mut known = welcomed.initiate(&initiate).unwrap();
        assert_eq!(
            (known.client, &known.metadata[..]),
            (own.public, &b"metadata"[..])
        );
        let ready = server::ready(&mut known.cipher, b"answer");
        assert_eq!(client::ready(&mut client, &ready).unwrap(), b"answer");
        (
            Encrypted::new(client, MOST),
            Encrypted::new(known.cipher, MOST),
        )
    }

    /// The bytes that `from` writes for these slices.
    fn sealed(from: &mut Encrypted, slices: Vec<Bytes>) -> Vec<u8> {
        let (mut out, mut wire) = (VecDeque::from(slices), Vec::new());
        while !out.is_empty() || from.is_writing() {
            let write = |bytes: &[u8]| {
                let count = bytes.len().min(5000);
                wire.extend_from_slice(&bytes[..count]);
                Ok(count)
            };
            from.write(&mut out, write).unwrap();
        }
        wire
    }

    fn frame(more: bool, body: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        put_header(&mut frame, more, body.len());
        frame.extend_from_slice(body);
        frame
    }

    #[test]
    fn a_modified_or_replayed_frame_ends_the_connection() {
        let (mut client, mut server) = pair();
        let wire = sealed(&mut client, vec![frame(false, b"once").into()]);
        let mut read = |wire: &[u8]| {
            server.read(&mut BytesMut::with_capacity(100), |buffer| {
                buffer.extend_from_slice(wire);
                Ok(wire.len())
            })
        };
        let mut changed = wire.clone();
        *changed.last_mut().unwrap() ^= 1;
        let error = read(&changed).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        let (mut client, mut server) = pair();
        let wire = sealed(&mut client, vec![frame(false, b"once").into()]);
        let twice = [&wire[..], &wire].concat();
        check_last_is_refused(&mut server, &twice);
    }

    /// Reads a valid frame and an invalid one. The valid one is not lost.
    fn check_last_is_refused(server: &mut Encrypted, wire: &[u8]) {
        let mut buffer = BytesMut::with_capacity(100);
        let read = server.read(&mut buffer, |incoming| {
            incoming.extend_from_slice(wire);
            Ok(wire.len())
        });
        assert_eq!(read.unwrap(), buffer.len());
        assert_eq!(buffer, frame(false, b"once"));
        assert!(server.has_open() && !server.is_drained());
        let error = server.read(&mut buffer, |_| panic!("nothing more is read"));
        assert_eq!(error.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn messages_before_a_frame_over_the_limit_are_not_lost() {
        let (mut client, mut server) = pair();
        let mut wire = sealed(&mut client, vec![frame(false, b"once").into()]);
        wire.push(LONG);
        wire.extend_from_slice(&(1u64 << 40).to_be_bytes());
        check_last_is_refused(&mut server, &wire);
    }

    #[test]
    fn a_frame_over_the_limit_is_refused_before_it_arrives() {
        let (_, mut server) = pair();
        let mut header = vec![LONG];
        header.extend_from_slice(&(1u64 << 40).to_be_bytes());
        let error = server.read(&mut BytesMut::with_capacity(100), |buffer| {
            buffer.extend_from_slice(&header);
            Ok(header.len())
        });
        assert_eq!(error.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    /// Lengths of frames. Most are short.
    fn length() -> impl Strategy<Value = usize> {
        prop_oneof![0usize..600, 60_000usize..90_000]
    }

    proptest! {
        #[test]
        fn frames_arrive_unchanged_in_any_pieces(
            lengths in prop::collection::vec((any::<bool>(), length()), 1..8),
            cuts in prop::collection::vec(1usize..40_000, 1..20),
            room in 10usize..70_000,
        ) {
            let frames = lengths.iter().map(|(more, length)| frame(*more, &vec![7; *length]));
            let frames: Vec<Vec<u8>> = frames.collect();
            // The body of every second frame lies in slices of its own.
            let slices = frames.iter().enumerate().flat_map(|(index, frame)| {
                let cut = if index % 2 == 0 { frame.len() } else { 9.min(frame.len()) };
                [frame[..cut].to_vec().into(), frame[cut..].to_vec().into()]
            });
            let slices: Vec<Bytes> = slices.filter(|slice: &Bytes| !slice.is_empty()).collect();
            let (mut client, mut server) = pair();
            let wire = sealed(&mut client, slices);
            let (mut rest, mut got, mut cuts) = (&wire[..], Vec::new(), cuts.into_iter().cycle());
            while !rest.is_empty() || server.has_open() {
                let mut buffer = BytesMut::with_capacity(room);
                let read = server.read(&mut buffer, |incoming| {
                    let room = incoming.capacity() - incoming.len();
                    let count = cuts.next().unwrap_or(1).min(rest.len()).min(room);
                    incoming.extend_from_slice(&rest[..count]);
                    rest = &rest[count..];
                    Ok(count)
                });
                prop_assert!(read.is_ok_and(|count| count == buffer.len()) || buffer.is_empty());
                got.extend_from_slice(&buffer);
            }
            prop_assert_eq!(got, frames.concat());
        }
    }
}
