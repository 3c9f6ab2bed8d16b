//! Reads data from a connection into large buffers, and finds the messages in place, without
//! copying. It uses no socket itself: the caller reads.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};

use crate::excess::{Excess, Passing};
use crate::frames::{FrameError, FrameLimits, Item, Span, item_at};

/// The size of the buffers that connections read into. A slice keeps a buffer alive as long as it
/// has messages; an idle connection keeps none.
pub const ARENA_BYTES: usize = 256 << 10;

/// How many buffers of a thread wait to be reused: 4 MiB. Messages that are still in them are not
/// included.
const BUFFERS_KEPT: usize = 16;

/// How many of the oldest buffers are checked before a new one is allocated.
const BUFFERS_TRIED: usize = 4;

/// The minimum free space for a read. A smaller one would waste the system call.
const READ_BYTES: usize = 64 << 10;

/// The start of an incomplete message is only copied back into the arena if it is shorter than
/// this.
const SMALL_BYTES: usize = 16 << 10;

/// How far the buffer of a large message may grow ahead of the received data, so that a message
/// that is announced but never sent takes no memory.
const GROWTH_BYTES: usize = 1 << 20;

/// Buffers that all connections of a thread read into.
#[derive(Debug, Default)]
pub struct Arena {
    spare: BytesMut,
    /// Handles of buffers that still contain messages, oldest first. They are reused when the
    /// messages are gone, because a new buffer would cost a page fault every 4 KiB.
    used: VecDeque<BytesMut>,
}

/// How many commands may be between the frames of one message, apart from one for each 64 KiB that
/// have arrived: a large message on a slow line takes long, and the client sends PINGs meanwhile.
pub const MOST_INNER: usize = 16;

/// The result of one read.
#[derive(Debug)]
pub enum Read {
    /// Bytes, beginning with a message or command.
    Data(BytesMut),
    /// Something arrived, but not enough.
    More,
    /// No data is available now.
    Blocked,
    /// The peer has closed the connection.
    Closed,
}

/// The messages in a buffer. Commands go to a callback instead.
#[derive(Debug, Default)]
pub struct Scanned {
    /// Messages in the chunk.
    pub spans: Vec<Span>,
    /// The buffer that contains them.
    pub chunk: Bytes,
    /// Messages over the limits that began in it.
    pub excess: Vec<Excess>,
}

/// The reading half of a connection, without its socket.
#[derive(Debug, Default)]
pub struct Intake {
    /// The start of an incomplete message.
    partial: BytesMut,
    /// How many bytes `partial` needs before the next scan.
    need: usize,
    /// The last read took all available data, so another one would find nothing.
    drained: bool,
    /// The last read used this connection's own buffer.
    own: bool,
    /// Number of commands between the frames of the incomplete message.
    inner: usize,
    /// Whether messages over the limits are skipped instead of causing an error.
    lenient: bool,
    /// The position within a skipped message, if there is one.
    passing: Option<Passing>,
}

impl Arena {
    fn room_for(&mut self, bytes: usize) -> &mut BytesMut {
        if self.spare.capacity() < bytes {
            let free = self.used.iter_mut().take(BUFFERS_TRIED);
            let free = free
                .map(|used| used.try_reclaim(ARENA_BYTES))
                .position(|free| free);
            let next = match free.and_then(|index| self.used.remove(index)) {
                Some(buffer) => buffer,
                None => BytesMut::with_capacity(ARENA_BYTES),
            };
            self.used
                .push_back(std::mem::replace(&mut self.spare, next));
            if self.used.len() > BUFFERS_KEPT {
                self.used.pop_front();
            }
        }
        &mut self.spare
    }
}

impl Intake {
    /// Creates an intake that skips messages over the limits, and [reports](Scanned::excess) them.
    pub fn lenient() -> Self {
        Self {
            lenient: true,
            ..Self::default()
        }
    }

    /// Reads once. `read` appends available data to a buffer, within its spare capacity, and
    /// returns the number of bytes: 0 at the end of the stream.
    pub fn read(
        &mut self,
        arena: &mut Arena,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<Read> {
        self.own = self.partial.len() > SMALL_BYTES || self.need > READ_BYTES;
        let read = if self.own {
            self.read_large(read)
        } else {
            self.read_into(arena, read)
        };
        Self::outcome(read)
    }

    /// Like [`Intake::read`], into a buffer of its own with room for so many bytes.
    pub fn read_wide(
        &mut self,
        bytes: usize,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<Read> {
        self.own = true;
        self.partial.reserve(bytes);
        Self::outcome(self.read_large(read))
    }

    fn outcome(read: io::Result<Option<BytesMut>>) -> io::Result<Read> {
        match read {
            Ok(None) => Ok(Read::More),
            Ok(Some(data)) if data.is_empty() => Ok(Read::Closed),
            Ok(Some(data)) => Ok(Read::Data(data)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Read::Blocked),
            Err(error) => Err(error),
        }
    }

    /// Whether the last read did not fill its buffer, so that no more data is available.
    pub fn is_drained(&self) -> bool {
        self.drained
    }

    /// Bytes of an incomplete message that are kept.
    pub fn kept(&self) -> usize {
        self.partial.len()
    }

    /// Bytes that the incomplete message has at least.
    pub fn need(&self) -> usize {
        self.need
    }

    fn read_into(
        &mut self,
        arena: &mut Arena,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<Option<BytesMut>> {
        let spare = arena.room_for(self.partial.len() + READ_BYTES);
        spare.extend_from_slice(&self.partial);
        let room = spare.capacity() - spare.len();
        let read = read(spare);
        self.drained = matches!(read, Ok(count) if count < room);
        match read {
            Ok(0) | Err(_) => {
                spare.clear();
                read.map(|_| Some(BytesMut::new()))
            }
            Ok(_) => {
                self.partial = BytesMut::new();
                Ok(Some(spare.split()))
            }
        }
    }

    fn read_large(
        &mut self,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<Option<BytesMut>> {
        let missing = self.need.saturating_sub(self.partial.len());
        let ahead = GROWTH_BYTES.max(self.partial.len());
        if self.partial.capacity() == self.partial.len() {
            self.partial.reserve(missing.min(ahead).max(READ_BYTES));
        }
        let room = self.partial.capacity() - self.partial.len();
        let count = read(&mut self.partial)?;
        self.drained = count < room;
        if count == 0 {
            return Ok(Some(BytesMut::new()));
        }
        let enough = self.partial.len() >= self.need;
        Ok(enough.then(|| std::mem::take(&mut self.partial)))
    }

    /// The item at a position, after any skipped message.
    #[inline]
    fn next(
        &mut self,
        data: &[u8],
        at: &mut usize,
        limits: FrameLimits,
        excess: &mut Vec<Excess>,
    ) -> Result<Item, FrameError> {
        loop {
            if let Some(passing) = &mut self.passing {
                if let Some(item) = passing.next(data, at)? {
                    return Ok(item);
                }
                self.passing = None;
                self.inner = 0;
            }
            match item_at(data, *at, limits) {
                Err(limit) if self.lenient && limit != FrameError::BadFlags => {
                    excess.push(Excess::of(data, *at, limit, limits));
                    self.passing = Some(Passing::new());
                }
                item => return item,
            }
        }
    }

    /// Finds the complete messages in `data`, and keeps the rest for the next read. `command` is
    /// called with the body of each command, in order with the messages, and may stop the scan.
    pub fn scan<E: From<FrameError>>(
        &mut self,
        mut data: BytesMut,
        limits: FrameLimits,
        scanned: &mut Scanned,
        mut command: impl FnMut(&[u8]) -> ControlFlow<E>,
    ) -> Result<(), E> {
        scanned.spans.clear();
        scanned.excess.clear();
        let mut at = 0;
        let need = loop {
            match self.next(&data, &mut at, limits, &mut scanned.excess)? {
                Item::Message(span) => {
                    self.inner = 0;
                    at = span.end as usize;
                    scanned.spans.push(span);
                }
                Item::Command { body, end } => {
                    if let ControlFlow::Break(error) = command(&data[body]) {
                        return Err(error);
                    }
                    at = end;
                }
                Item::Inner { frame, .. }
                    if self.inner >= MOST_INNER + ((frame.start - at) >> 16) =>
                {
                    return Err(FrameError::BadFlags.into());
                }
                Item::Inner { frame, body } => {
                    self.inner += 1;
                    if let ControlFlow::Break(error) = command(&data[body]) {
                        return Err(error);
                    }
                    // Removes the command by moving what is shorter: the start of the message, or
                    // everything after the command.
                    if frame.start - at <= data.len() - frame.end {
                        data.copy_within(at..frame.start, at + frame.len());
                        at += frame.len();
                    } else {
                        data.copy_within(frame.end.., frame.start);
                        data.truncate(data.len() - frame.len());
                    }
                }
                Item::Incomplete { need } => break need,
            }
        };
        self.need = need;
        if at == 0 && self.own {
            // A large message that is still incomplete stays in its buffer.
            scanned.chunk = Bytes::new();
            self.partial = data;
            return Ok(());
        }
        let rest = &data[at..];
        if !rest.is_empty() {
            self.partial = BytesMut::with_capacity(rest.len().max(need.min(READ_BYTES)));
            self.partial.extend_from_slice(rest);
        }
        data.truncate(at);
        scanned.chunk = freeze_tight(data);
        Ok(())
    }
}

/// Freezes a buffer that has grown by doubling. A large one first returns its spare capacity, which
/// no budget would count.
#[inline]
pub fn freeze_tight(buffer: BytesMut) -> Bytes {
    let is_small = buffer.len() <= ARENA_BYTES && buffer.capacity() <= 2 * ARENA_BYTES;
    if is_small || buffer.capacity() - buffer.len() <= buffer.len() / 8 {
        return buffer.freeze();
    }
    Vec::from(buffer).into_boxed_slice().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::{put_command, put_header};
    use proptest::prelude::*;

    const LIMITS: FrameLimits = FrameLimits {
        message_bytes: 1 << 20,
        frames: 64,
    };

    /// A frame of a message with its header; some are long.
    fn frame() -> impl Strategy<Value = Vec<u8>> {
        let lengths = prop_oneof![0usize..40, 250usize..300, 60_000usize..70_000];
        (lengths, any::<u8>()).prop_map(|(length, byte)| vec![byte; length])
    }

    /// Messages of frames, each frame with whether a command goes before it.
    fn messages() -> impl Strategy<Value = Vec<Vec<(bool, Vec<u8>)>>> {
        let frames = prop::collection::vec((prop::bool::weighted(0.3), frame()), 1..5);
        prop::collection::vec(frames, 1..8)
    }

    #[test]
    fn commands_without_end_between_frames_are_refused() {
        let mut stream = vec![1, 1, b'a'];
        for _ in 0..=MOST_INNER {
            put_command(&mut stream, "PONG", b"");
        }
        let (mut intake, mut arena) = (Intake::default(), Arena::default());
        // Also where each comes with a read of its own.
        let mut refused = false;
        for piece in stream.chunks(7) {
            let read = intake.read(&mut arena, |buffer| {
                buffer.extend_from_slice(piece);
                Ok(piece.len())
            });
            let Ok(Read::Data(data)) = read else { continue };
            let scanned = intake.scan::<FrameError>(data, LIMITS, &mut Scanned::default(), |_| {
                ControlFlow::Continue(())
            });
            refused |= scanned == Err(FrameError::BadFlags);
        }
        assert!(refused);
    }

    #[test]
    fn a_large_buffer_returns_its_spare_capacity() {
        let mut buffer = BytesMut::with_capacity(4 << 20);
        buffer.resize((2 << 20) + 1, 7);
        let buffer = freeze_tight(buffer).try_into_mut().unwrap();
        assert_eq!(buffer.capacity(), (2 << 20) + 1);
    }

    #[test]
    fn a_large_message_may_take_as_long_as_many_pings() {
        const PIECE: usize = 64 << 10;
        let limits = FrameLimits {
            message_bytes: 64 * PIECE,
            ..LIMITS
        };
        let (mut intake, mut arena) = (Intake::default(), Arena::default());
        let (mut scanned, mut pings, mut whole) = (Scanned::default(), 0, 0);
        for number in 0..40 {
            let mut arrived = Vec::new();
            put_command(&mut arrived, "PING", &[0, 0]);
            let command = arrived.len();
            put_header(&mut arrived, number < 39, PIECE);
            arrived.resize(arrived.len() + PIECE, number);
            whole += arrived.len() - command;
            let mut rest = &arrived[..];
            while !rest.is_empty() {
                let read = intake.read(&mut arena, |buffer| {
                    let room = buffer.capacity() - buffer.len();
                    let (taken, left) = rest.split_at(room.min(rest.len()));
                    buffer.extend_from_slice(taken);
                    rest = left;
                    Ok(taken.len())
                });
                let Read::Data(data) = read.unwrap() else {
                    continue;
                };
                let count = |_: &[u8]| {
                    pings += 1;
                    ControlFlow::Continue(())
                };
                intake
                    .scan::<FrameError>(data, limits, &mut scanned, count)
                    .unwrap();
            }
        }
        assert_eq!((pings, scanned.spans.len()), (40, 1));
        assert_eq!(scanned.spans[0].range().len(), whole);
    }

    proptest! {
        #[test]
        fn commands_between_frames_leave_every_message_as_it_was(
            messages in messages(),
            reads in prop::collection::vec(1usize..80_000, 1..200),
        ) {
            let (mut stream, mut expected, mut commands) = (Vec::new(), Vec::new(), 0u8);
            for message in &messages {
                let mut whole = Vec::new();
                for (index, (command, body)) in message.iter().enumerate() {
                    if *command {
                        put_command(&mut stream, "PONG", &[commands]);
                        commands += 1;
                    }
                    let mut frame = Vec::new();
                    put_header(&mut frame, index + 1 < message.len(), body.len());
                    frame.extend_from_slice(body);
                    stream.extend_from_slice(&frame);
                    whole.extend_from_slice(&frame);
                }
                expected.push(whole);
            }
            let (mut intake, mut arena) = (Intake::default(), Arena::default());
            let (mut scanned, mut rest) = (Scanned::default(), &stream[..]);
            let (mut got, mut heard) = (Vec::new(), Vec::new());
            let mut reads = reads.into_iter().cycle();
            while !rest.is_empty() {
                let read = intake.read(&mut arena, |buffer| {
                    let room = buffer.capacity() - buffer.len();
                    let count = reads.next().unwrap_or(1).min(room).min(rest.len());
                    buffer.extend_from_slice(&rest[..count]);
                    rest = &rest[count..];
                    Ok(count)
                });
                let Read::Data(data) = read.unwrap() else { continue };
                intake.scan::<FrameError>(data, LIMITS, &mut scanned, |body| {
                    heard.extend_from_slice(&body[5..]);
                    ControlFlow::Continue(())
                }).unwrap();
                got.extend(scanned.spans.iter().map(|it| scanned.chunk[it.range()].to_vec()));
            }
            prop_assert_eq!(got, expected);
            prop_assert_eq!(heard, (0..commands).collect::<Vec<_>>());
        }
    }
}
