//! Encrypts and decrypts between the buffers of a connection and its socket. The caller reads from
//! the socket and writes to it.

use std::collections::VecDeque;
use std::io;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::Ready;

use super::budget::SealedBudget;
use super::cipher::Cipher;
use super::opener::Opener;
use super::sealer::Sealer;
use crate::offload::{Lendable, WORTHWHILE_BYTES};
use crate::zmtp::pipe::Partial;

/// Minimum free space for a read. Smaller reads would need more system calls.
const READ_BYTES: usize = 64 << 10;

/// Maximum memory that is reserved for bytes of a large frame that have not arrived. Without a
/// limit, a peer could occupy memory just by announcing frames.
const GROWTH_BYTES: usize = 1 << 20;

/// The encrypted buffers of a connection.
#[derive(Debug)]
pub(crate) struct Encrypted {
    opener: Lendable<Opener>,
    sealer: Lendable<Sealer>,
    /// A batch of at least this many bytes is handled by another thread.
    offloads_from: usize,
    /// Maximum length of a received frame, in bytes.
    max_frame_bytes: usize,
    /// The length of the opener's first frame when the opener was last lent to another thread.
    lent_bytes: usize,
    /// Whether the last read emptied the socket.
    drained: bool,
}

impl Encrypted {
    /// Creates buffers that encrypt and decrypt on the calling thread.
    pub(crate) fn new(cipher: Cipher, max_frame_bytes: usize) -> Self {
        let (sealing, opening) = cipher.split();
        Self {
            opener: Lendable::new(Opener::new(opening)),
            sealer: Lendable::new(Sealer::new(sealing)),
            offloads_from: usize::MAX,
            max_frame_bytes,
            lent_bytes: 0,
            drained: true,
        }
    }

    /// Creates buffers that leave large batches to other threads. The caller must wait for those
    /// batches with [`Encrypted::poll_offloaded`].
    pub(crate) fn offloading(cipher: Cipher, max_frame_bytes: usize) -> Self {
        Self {
            offloads_from: WORTHWHILE_BYTES,
            ..Self::new(cipher, max_frame_bytes)
        }
    }

    /// Counts the encrypted copies of large frames in a budget. Call it before the first write.
    pub(crate) fn set_budget(&mut self, budget: &SealedBudget) {
        if let Some(sealer) = self.sealer.get() {
            sealer.budget = Some(budget.clone());
        }
    }

    /// Frees most of the encrypted copy of a large frame.
    pub(crate) fn trim(&mut self) {
        if let Some(sealer) = self.sealer.get() {
            sealer.trim();
        }
    }

    /// Sets the maximum length of the next frames.
    pub(crate) fn set_limit(&mut self, max_frame_bytes: usize) {
        self.max_frame_bytes = max_frame_bytes;
    }

    /// Appends decrypted frames to `buffer`, within its capacity. Calls `read` if no decrypted
    /// frame is left. Returns the number of appended bytes, or 0 at the end of the stream.
    pub(crate) fn read(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let before = buffer.len();
        self.drained = false;
        let opener = self.opener.get().ok_or(io::ErrorKind::WouldBlock)?;
        opener.take(buffer);
        let mut has_ended = false;
        if !opener.has_open() {
            has_ended = self.receive(read);
        }

        let mut opener = self.opener.get();
        if let Some(opener) = &mut opener {
            opener.take(buffer);
        }
        if buffer.len() > before || has_ended {
            return Ok(buffer.len() - before);
        }
        let failed = opener.and_then(|it| it.failed.take());
        Err(failed.unwrap_or(io::ErrorKind::WouldBlock.into()))
    }

    /// Reads once, and begins to decrypt. Returns whether the stream has ended.
    fn receive(&mut self, read: impl FnOnce(&mut BytesMut) -> io::Result<usize>) -> bool {
        let max_frame_bytes = self.max_frame_bytes;
        let opener = self.opener.get().expect("it is here");
        let need = opener.need(0, max_frame_bytes).unwrap_or_default();
        let incoming = &mut opener.incoming;
        let missing = need.saturating_sub(incoming.len());
        let ahead = GROWTH_BYTES.max(incoming.len());
        incoming.reserve(missing.min(ahead).max(READ_BYTES));

        let room = incoming.capacity() - incoming.len();
        match read(incoming) {
            Ok(0) => return true,
            Ok(count) => self.drained = count < room,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.drained = true,
            Err(error) => opener.failed = Some(error),
        }

        let need = opener.need(0, max_frame_bytes).ok();
        let arrived = opener.incoming.len();
        let can_decrypt = match need {
            // The header is incomplete.
            Some(0) => false,
            Some(need) => need <= arrived,
            // The header is invalid, and `open_all` reports that.
            None => true,
        };
        if can_decrypt {
            self.lent_bytes = need.unwrap_or_default();
            let offloads = arrived >= self.offloads_from;
            self.opener
                .run(offloads, move |it| it.open_all(max_frame_bytes));
        }
        false
    }

    /// How many received bytes are waiting, and how many are needed before they can be passed on.
    pub(crate) fn incomplete(&self) -> Partial {
        let Some(opener) = self.opener.peek() else {
            return Partial {
                bytes: self.lent_bytes,
                need: self.lent_bytes,
            };
        };
        let need = match opener.open.len() {
            0 => opener.need(0, self.max_frame_bytes).unwrap_or_default(),
            _ => 0,
        };
        let waiting = opener.open.len() + opener.incoming.len();
        Partial {
            bytes: waiting,
            need: need.max(waiting),
        }
    }

    /// Whether a decrypted frame or an error is waiting. The socket does not signal these as
    /// readable.
    pub(crate) fn has_open(&self) -> bool {
        self.opener.peek().is_some_and(Opener::has_open)
    }

    /// Whether there is nothing to read until the socket becomes readable.
    pub(crate) fn is_drained(&self) -> bool {
        self.drained && self.opener.peek().is_some_and(|it| !it.has_open())
    }

    /// Whether frames are being encrypted or written.
    pub(crate) fn is_writing(&self) -> bool {
        self.sealer.peek().is_none_or(Sealer::is_writing)
    }

    /// The directions that wait for another thread instead of the socket.
    pub(crate) fn offloaded(&self) -> Ready {
        let mut directions = Ready::EMPTY;
        if self.opener.peek().is_none() {
            directions |= Ready::READABLE;
        }
        if self.sealer.peek().is_none() {
            directions |= Ready::WRITABLE;
        }
        directions
    }

    /// Ready when an offloaded direction can continue. Reading counts only if `read` is set.
    pub(crate) fn poll_offloaded(&mut self, read: bool, context: &mut Context<'_>) -> Poll<Ready> {
        if read && self.opener.poll_return(context).is_ready() {
            return Poll::Ready(Ready::READABLE);
        }
        self.sealer.poll_return(context).map(|()| Ready::WRITABLE)
    }

    /// Encrypts whole frames from `out`, and writes once. When all encrypted bytes are written,
    /// returns the unencrypted length of their frames, otherwise 0.
    pub(crate) fn write(
        &mut self,
        out: &mut VecDeque<Bytes>,
        write: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        match self.sealer.get().filter(|it| it.outgoing.is_empty()) {
            Some(sealer) if sealer.is_writing() => {
                let offloads = self.offloads_from < usize::MAX;
                self.sealer.run(offloads, Sealer::seal_rest);
            }
            Some(sealer) => {
                let waiting_bytes = out.iter().map(Bytes::len).sum();
                std::mem::swap(&mut sealer.plain, out);
                let offloads = waiting_bytes >= self.offloads_from;
                self.sealer.run(offloads, move |it| it.seal(waiting_bytes));
            }
            None => {}
        }

        let sealer = self.sealer.get().ok_or(io::ErrorKind::WouldBlock)?;
        while let Some(left) = sealer.plain.pop_back() {
            out.push_front(left);
        }

        let written = write(&sealer.outgoing)?;
        sealer.outgoing.advance(written);
        if sealer.is_writing() {
            Ok(0)
        } else {
            Ok(sealer.finish())
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::keys::KeyPair;
    use crate::zmtp::curve::{client, server};
    use crate::zmtp::frames::{LONG, put_header};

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
            if let Err(error) = from.write(&mut out, write) {
                assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
            }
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

    /// Decrypts all frames in `wire`.
    fn opened(to: &mut Encrypted, mut wire: &[u8]) -> Vec<u8> {
        let mut frames = Vec::new();
        while !wire.is_empty() || to.has_open() {
            let mut buffer = BytesMut::with_capacity(MOST);
            let read = to.read(&mut buffer, |incoming| {
                let count = wire.len().min(incoming.capacity() - incoming.len());
                incoming.extend_from_slice(&wire[..count]);
                wire = &wire[count..];
                Ok(count)
            });
            assert!(
                read.err()
                    .is_none_or(|it| it.kind() == io::ErrorKind::WouldBlock)
            );
            frames.extend_from_slice(&buffer);
        }
        frames
    }

    #[test]
    fn large_frames_stay_within_their_budget_and_arrive_unchanged() {
        const LARGE: usize = 700_000;
        let body: Vec<_> = (0..LARGE).map(|it| (it % 251) as u8).collect();
        let frames = [
            frame(true, b"topic"),
            frame(true, &body),
            frame(false, &body),
        ];
        let frames = Bytes::from(frames.concat());
        let budget = SealedBudget::new(2 * LARGE);
        let mut stalled = Vec::new();
        for _ in 0..4 {
            let (client, mut server) = pair();
            server.set_budget(&budget);
            let mut out = VecDeque::from([frames.clone()]);
            assert_eq!(server.write(&mut out, |_| Ok(0)).unwrap(), 0);
            stalled.push((client, server, out));
        }
        let is_whole = |it: &Encrypted| it.sealer.peek().unwrap().outgoing.len() > LARGE;
        let wholes: Vec<_> = stalled.iter().map(|it| is_whole(&it.1)).collect();
        assert_eq!(wholes, [true, true, false, false]);

        // The last connection finds no room in the budget at all. The others find some later.
        for index in [3, 0, 0, 0] {
            let (mut client, mut server, out) = stalled.remove(index);
            server.trim();
            assert!(!is_whole(&server));
            let wire = sealed(&mut server, out.into());
            assert!(opened(&mut client, &wire) == frames);
        }
        assert_eq!(budget.usage().bytes, 0);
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
            offloads_from in prop_oneof![Just(usize::MAX), 0usize..10_000],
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
            (client.offloads_from, server.offloads_from) = (offloads_from, offloads_from);
            let wire = sealed(&mut client, slices);
            let (mut rest, mut got, mut cuts) = (&wire[..], Vec::new(), cuts.into_iter().cycle());
            while !rest.is_empty() || server.has_open() || !server.offloaded().is_empty() {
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
