//! A connection within the process. It joins the session of a web client on the data thread with
//! the task that translates its HTTP or WebSocket, and carries ZMTP frames without a handshake.

pub mod unread;

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::{Buf, BufMut, Bytes};
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use self::unread::{Account, SMALL_BYTES};
use super::CloseReason;
use super::frames::{COMMAND, MORE, frame_at};

/// A direction is full once it holds this many bytes. The last chunk may exceed that by any amount.
pub(super) const ROOM: usize = 32 << 10;

/// The session's end of the connection. Its methods mirror those of a socket.
#[derive(Debug)]
pub struct Local {
    shared: Arc<Shared>,
    socket: Weak<TcpStream>,
    account: Arc<Account>,
}

/// Tells the other end that the session is over, at the latest when it is dropped.
#[derive(Debug)]
pub(crate) struct Closer(Arc<Shared>);

/// Sends to the session. Dropping it is like closing a socket.
#[derive(Debug)]
pub struct Writer(Arc<Shared>);

/// Receives from the session. Its owner drops it once everything is written to the client's socket.
#[derive(Debug)]
pub struct Reader {
    shared: Arc<Shared>,
    chunk: Bytes,
    frames: Vec<Bytes>,
}

/// What a session sends.
#[derive(Debug, PartialEq, Eq)]
pub enum Received {
    /// The frames of a message.
    Message(Vec<Bytes>),
    /// The body of a command.
    Command(Bytes),
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    session: Notify,
    reader: Notify,
    writer: Notify,
    closed: Notify,
}

#[derive(Debug, Default)]
struct State {
    inbound: Direction,
    outbound: Direction,
    reason: Option<CloseReason>,
    is_flushed: bool,
}

#[derive(Debug, Default)]
struct Direction {
    chunks: VecDeque<Bytes>,
    bytes: usize,
    is_ended: bool,
}

/// A new connection for the client on this socket.
pub fn connect(socket: Weak<TcpStream>, account: Arc<Account>) -> (Local, Reader, Writer) {
    let shared = Arc::new(Shared::default());
    let reader = Reader {
        shared: Arc::clone(&shared),
        chunk: Bytes::new(),
        frames: Vec::new(),
    };
    let writer = Writer(Arc::clone(&shared));
    let local = Local {
        shared,
        socket,
        account,
    };
    (local, reader, writer)
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until `check` returns a value. Only one task may wait on each `notify`.
    async fn wait_until<T>(
        &self,
        notify: &Notify,
        mut check: impl FnMut(&mut State) -> Option<T>,
    ) -> T {
        loop {
            if let Some(found) = check(&mut self.state()) {
                return found;
            }
            notify.notified().await;
        }
    }
}

impl Direction {
    fn push(&mut self, chunk: Bytes) {
        self.bytes += chunk.len();
        self.chunks.push_back(chunk);
    }
}

impl Local {
    pub(crate) fn closer(&self) -> Closer {
        Closer(Arc::clone(&self.shared))
    }

    /// The client's socket, while it is open.
    pub(super) fn socket(&self) -> Option<Arc<TcpStream>> {
        self.socket.upgrade()
    }

    /// Waits until reading or writing can make progress, as far as `interest` asks for them.
    pub(super) async fn ready(&self, interest: Interest) -> Ready {
        let check = |state: &mut State| {
            let mut ready = Ready::EMPTY;
            if interest.is_readable() && state.inbound.bytes > 0 {
                ready |= Ready::READABLE;
            }
            if interest.is_readable() && state.inbound.is_ended {
                ready |= Ready::READ_CLOSED;
            }
            if interest.is_writable() && state.has_room() {
                ready |= Ready::WRITABLE;
            }
            if ready.is_empty() { None } else { Some(ready) }
        };
        self.shared.wait_until(&self.shared.session, check).await
    }

    /// Reads into the spare capacity of a buffer.
    pub(super) fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let inbound = &mut self.shared.state().inbound;
        if inbound.bytes == 0 && !inbound.is_ended {
            return Err(io::ErrorKind::WouldBlock.into());
        }

        let count = inbound.bytes.min(buffer.chunk_mut().len());
        let mut left = count;
        while left > 0
            && let Some(chunk) = inbound.chunks.front_mut()
        {
            let part = left.min(chunk.len());
            buffer.put_slice(&chunk[..part]);
            chunk.advance(part);
            left -= part;
            if chunk.is_empty() {
                inbound.chunks.pop_front();
            }
        }

        inbound.bytes -= count;
        self.shared.writer.notify_one();
        Ok(count)
    }

    /// Charges a slice that has left the core's budgets to this connection's account. A short slice
    /// is copied instead, because it would keep a whole read buffer in memory.
    pub(super) fn adopt(&self, slice: Bytes) -> Bytes {
        match slice.len() {
            ..=SMALL_BYTES => Bytes::copy_from_slice(&slice),
            _ => self.account.track(slice),
        }
    }

    /// Takes as many whole slices as fit. Returns their total length.
    pub(super) fn write(&self, slices: &mut VecDeque<Bytes>) -> usize {
        let mut state = self.shared.state();
        let mut written = 0;
        while state.has_room()
            && let Some(slice) = slices.pop_front()
        {
            written += slice.len();
            state.outbound.push(slice);
        }
        drop(state);
        if written > 0 {
            self.shared.reader.notify_one();
        }
        written
    }

    /// Half-closes the connection.
    pub(super) fn end(&self) {
        self.shared.state().outbound.is_ended = true;
        self.shared.reader.notify_one();
    }

    /// Whether everything has been written to the client's socket.
    pub(super) fn is_flushed(&self) -> bool {
        self.shared.state().is_flushed
    }

    /// Bytes that wait to be read.
    pub(super) fn arrived(&self) -> usize {
        self.shared.state().inbound.bytes
    }
}

impl State {
    /// There is no room once the client has gone, because a task that is written counts as done.
    fn has_room(&self) -> bool {
        self.outbound.bytes < ROOM && !self.outbound.is_ended && !self.inbound.is_ended
    }
}

impl Closer {
    /// Ends both directions, and returns the first reason that was given. The client still gets the
    /// data that was written, because that data counts as delivered.
    pub(crate) fn close(&self, reason: CloseReason) -> CloseReason {
        let mut state = self.0.state();
        let reason = *state.reason.get_or_insert(reason);
        state.inbound = Direction::default();
        state.inbound.is_ended = true;
        state.outbound.is_ended = true;
        let shared = &self.0;
        for notify in [
            &shared.session,
            &shared.reader,
            &shared.writer,
            &shared.closed,
        ] {
            notify.notify_one();
        }
        reason
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        self.close(CloseReason::Leaving);
    }
}

impl Writer {
    /// Sends whole frames or a part of a frame, as soon as there is room. Returns whether the
    /// session is still open.
    pub async fn send(&self, bytes: Bytes) -> bool {
        let check = |state: &mut State| match &mut state.inbound {
            inbound if inbound.is_ended => Some(false),
            inbound if inbound.bytes < ROOM => {
                inbound.push(bytes.clone());
                Some(true)
            }
            _ => None,
        };
        let is_sent = self.0.wait_until(&self.0.writer, check).await;
        self.0.session.notify_one();
        is_sent
    }

    /// Waits until [`Writer::send`] would not wait.
    pub async fn room(&self) {
        let check = |state: &mut State| (state.inbound.bytes < ROOM).then_some(());
        self.0.wait_until(&self.0.writer, check).await;
    }

    /// Closes the connection with a reason. The session still reads what was sent.
    pub fn close(self, reason: CloseReason) {
        self.0.state().reason.get_or_insert(reason);
    }

    /// Completes when the session is over.
    pub fn closed(&self) -> impl Future<Output = CloseReason> + use<> {
        let shared = Arc::clone(&self.0);
        async move {
            shared
                .wait_until(&shared.closed, |state| state.reason)
                .await
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.state().inbound.is_ended = true;
        self.0.session.notify_one();
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.shared.state().is_flushed = true;
    }
}

impl Reader {
    /// The next message or command, or why there are no more.
    pub async fn receive(&mut self) -> Result<Received, CloseReason> {
        loop {
            if let Some(received) = self.try_receive() {
                return Ok(received);
            }
            let check = |state: &mut State| match &state.outbound {
                outbound if outbound.bytes > 0 => Some(Ok(())),
                // A half-close without a reason can only come from a stopping node.
                outbound if outbound.is_ended => {
                    Some(Err(state.reason.unwrap_or(CloseReason::Leaving)))
                }
                _ => None,
            };
            self.shared.wait_until(&self.shared.reader, check).await?;
        }
    }

    /// The next message or command, if it has arrived.
    pub fn try_receive(&mut self) -> Option<Received> {
        loop {
            let frame = frame_at(&self.chunk, 0);
            let whole = frame.filter(|it| it.header + it.length as usize <= self.chunk.len());
            let Some(frame) = whole else {
                let next = self.next_chunk()?;
                self.chunk = if self.chunk.is_empty() {
                    next
                } else {
                    [&self.chunk[..], &next].concat().into()
                };
                continue;
            };

            self.chunk.advance(frame.header);
            let body = self.chunk.split_to(frame.length as usize);
            if self.chunk.is_empty() {
                // Even an empty slice can keep its message in memory.
                self.chunk = Bytes::new();
            }

            if frame.flags & COMMAND != 0 {
                return Some(Received::Command(body));
            }
            self.frames.push(body);
            if frame.flags & MORE == 0 {
                return Some(Received::Message(std::mem::take(&mut self.frames)));
            }
        }
    }

    fn next_chunk(&self) -> Option<Bytes> {
        let outbound = &mut self.shared.state().outbound;
        let chunk = outbound.chunks.pop_front()?;
        if outbound.bytes >= ROOM {
            self.shared.session.notify_one();
        }
        outbound.bytes -= chunk.len();
        Some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::zmtp::frames::message;

    fn pair() -> (Local, Reader, Writer) {
        connect(Weak::new(), unread::Unread::new(0).open(|| {}))
    }

    proptest! {
        #[test]
        fn messages_arrive_whole_however_they_are_cut(
            messages in prop::collection::vec(
                prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 1..4),
                1..6,
            ),
            size in 1..400usize,
        ) {
            let (local, mut reader, _writer) = pair();
            let bytes = messages.iter().flat_map(|it| message(it)).collect::<Vec<u8>>();
            local.write(&mut bytes.chunks(size).map(Bytes::copy_from_slice).collect());
            for frames in messages {
                let frames = frames.into_iter().map(Bytes::from).collect();
                prop_assert_eq!(reader.try_receive(), Some(Received::Message(frames)));
            }
            prop_assert_eq!(reader.try_receive(), None);
        }
    }

    #[test]
    fn a_client_that_has_gone_takes_nothing() {
        let (local, _reader, writer) = pair();
        drop(writer);
        assert_eq!(local.write(&mut [message(&["task"]).into()].into()), 0);
    }

    #[test]
    fn a_written_task_outlasts_its_session() {
        let (local, mut reader, _writer) = pair();
        local.write(&mut [message(&["task"]).into()].into());
        local.closer().close(CloseReason::Denied);
        assert_eq!(
            reader.try_receive(),
            Some(Received::Message(vec!["task".into()]))
        );
    }
}
