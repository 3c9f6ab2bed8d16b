//! Reads data from a connection into large buffers, and finds the messages in place, without
//! copying. It uses no socket itself: the caller reads.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};

use crate::excess::{Excess, Skipping};
use crate::frames::{FrameError, FrameLimits, Item, Span, item_at};
use crate::pool::{Filling, Pool};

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
    /// For messages that need a buffer of their own.
    large: Pool,
}

/// How many commands may be between the frames of one message. Each 64 KiB of the message allow one
/// more, because a large message takes long on a slow line, and the client sends PINGs meanwhile.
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
    /// Set if the buffer of `partial` is from a pool.
    filling: Option<Filling>,
    /// How many bytes `partial` needs before the next scan.
    need: usize,
    /// The last read took all available data, so another one would find nothing.
    drained: bool,
    /// The last read used this connection's own buffer.
    uses_own_buffer: bool,
    /// Number of commands between the frames of the incomplete message.
    inner: usize,
    /// Whether messages over the limits are skipped instead of causing an error.
    lenient: bool,
    /// The position within a skipped message, if there is one.
    skipping: Option<Skipping>,
}

impl Arena {
    /// Creates an arena that also reuses the buffers of large messages.
    pub fn with_pool(large: Pool) -> Self {
        Self {
            large,
            ..Self::default()
        }
    }

    /// The buffers of large messages.
    pub fn pool(&mut self) -> &mut Pool {
        &mut self.large
    }

    fn room_for(&mut self, bytes: usize) -> &mut BytesMut {
        if self.spare.capacity() < bytes {
            let mut oldest = self.used.iter_mut().take(BUFFERS_TRIED);
            let free = oldest.position(|used| used.try_reclaim(ARENA_BYTES));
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
        self.uses_own_buffer = self.partial.len() > SMALL_BYTES || self.need > READ_BYTES;
        let read = if self.uses_own_buffer {
            self.move_to_pool(&mut arena.large);
            self.read_large(read)
        } else {
            self.read_into(arena, read)
        };
        Self::classify_read(read)
    }

    /// Like [`Intake::read`], but into this connection's own buffer, with room for `bytes` more.
    pub fn read_wide(
        &mut self,
        bytes: usize,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<Read> {
        self.uses_own_buffer = true;
        self.partial.reserve(bytes);
        Self::classify_read(self.read_large(read))
    }

    fn classify_read(read: io::Result<Option<BytesMut>>) -> io::Result<Read> {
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

    /// The minimum size of the incomplete message.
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

    /// Moves the start of a message to a pooled buffer that has room for the announced bytes. For
    /// further frames, the buffer grows as usual, because a copy for each would take too long.
    fn move_to_pool(&mut self, pool: &mut Pool) {
        let start = self.partial.len();
        let need = self.need;
        if need <= self.partial.capacity() || start > ARENA_BYTES {
            return;
        }
        if let Some((mut buffer, filling)) = pool.take(need) {
            buffer.extend_from_slice(&self.partial);
            self.partial = buffer;
            self.filling = Some(filling);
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
        if self.partial.len() < self.need {
            return Ok(None);
        }
        Ok(Some(std::mem::take(&mut self.partial)))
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
            if let Some(skipping) = &mut self.skipping {
                if let Some(item) = skipping.next(data, at)? {
                    return Ok(item);
                }
                self.skipping = None;
                self.inner = 0;
            }
            match item_at(data, *at, limits) {
                Err(limit) if self.lenient && limit != FrameError::BadFlags => {
                    excess.push(Excess::from_message(data, *at, limit, limits));
                    self.skipping = Some(Skipping::new());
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
        if at == 0 && self.uses_own_buffer {
            // A large message that is still incomplete stays in its buffer.
            scanned.chunk = Bytes::new();
            self.partial = data;
            return Ok(());
        }

        self.filling = None;
        let rest = &data[at..];
        if !rest.is_empty() {
            // A larger message moves to a buffer of its own before the next read.
            let room = if need > READ_BYTES { 0 } else { need };
            self.partial = BytesMut::with_capacity(rest.len().max(room));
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
mod tests;
