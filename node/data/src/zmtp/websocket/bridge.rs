//! Carries the bytes of an uplink in a WebSocket. A task does the framing and TLS, and the session
//! gets a [`Bridge`] to that task in place of a socket.

use std::io;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{BufMut, Bytes};
use tokio::io::{
    AsyncRead, AsyncWrite, AsyncWriteExt, Interest, ReadBuf, ReadHalf, Ready, WriteHalf,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::PollSender;
use tungstenite::protocol::Role;
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

use super::{End, Incoming, MAX_HEADER_BYTES, Piece, apply_mask};
use crate::zmtp::Io;

/// The subprotocol of such a WebSocket.
pub const SUBPROTOCOL: &str = "zmesh.uplink";

/// The header in which a hub says why it refuses the upgrade. It lets an edge distinguish the hub's
/// answers from those of an ingress.
pub const REFUSAL_HEADER: &str = "zmesh-refusal";

/// The largest WebSocket message. Some proxies buffer whole messages, and refuse large ones.
const MESSAGE_BYTES: usize = 64 << 10;

/// How many received pieces may wait for the session, and how many messages for the socket. Each
/// direction then holds at most 256 KiB.
const WAITING_PIECES: usize = 16;
const WAITING_MESSAGES: usize = 4;

/// How long the last bytes and the Close frames may take after the end of the session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The session's end of a WebSocket. Its methods mirror those of a socket.
#[derive(Debug)]
pub struct Bridge {
    /// Only the session locks this. Like a socket, a bridge works through shared references.
    channels: Box<Mutex<Channels>>,
    role: Role,
    /// Dropping this sender tells the task that the session has ended.
    _in_use: oneshot::Sender<()>,
}

#[derive(Debug)]
struct Channels {
    received: mpsc::Receiver<Bytes>,
    /// The rest of the piece that was last taken from `received`.
    unread: Bytes,
    frames: PollSender<Vec<u8>>,
}

impl Bridge {
    /// Serves an upgraded connection in a task on the current thread.
    pub fn spawn(io: Box<dyn Io>, role: Role) -> Self {
        let (pieces, received) = mpsc::channel(WAITING_PIECES);
        let (frames, unsent) = mpsc::channel(WAITING_MESSAGES);
        let (in_use, dropped) = oneshot::channel();
        tokio::spawn(async move {
            let (read, write) = tokio::io::split(io);
            let (pings, pinged) = watch::channel(Bytes::new());
            let incoming = Incoming::with_role(read, MESSAGE_BYTES, role);
            let end = OnceLock::new();
            let receiving = receive_frames(incoming, pieces, pings, &end);
            let sending = send(write, unsent, pinged, role, &end);
            let abandoned = async {
                let _ = dropped.await;
                tokio::time::sleep(CLOSE_TIMEOUT).await;
            };
            // A direction that fails closes its channel, and so tells the session.
            tokio::select! {
                _ = async { tokio::join!(receiving, sending) } => {}
                () = abandoned => {}
            }
        });
        Self {
            channels: Box::new(Mutex::new(Channels {
                received,
                unread: Bytes::new(),
                frames: PollSender::new(frames),
            })),
            role,
            _in_use: in_use,
        }
    }

    fn channels(&self) -> MutexGuard<'_, Channels> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Polls whether the session can read or write, as far as `interest` asks for them.
    pub(crate) fn poll_ready(&self, interest: Interest, context: &mut Context<'_>) -> Poll<Ready> {
        let mut channels = self.channels();
        let mut ready = Ready::EMPTY;
        if interest.is_readable() {
            ready |= match channels.poll_unread(context) {
                Poll::Ready(true) => Ready::READABLE,
                Poll::Ready(false) => Ready::READ_CLOSED,
                Poll::Pending => Ready::EMPTY,
            };
        }

        if interest.is_writable() && channels.frames.poll_reserve(context).is_ready() {
            ready |= Ready::WRITABLE;
        }
        if ready.is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(ready)
        }
    }

    /// Reads into the spare capacity of a buffer.
    pub(crate) fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        without_waiting(|context| self.poll_read_buf(context, buffer).map(Ok))
    }

    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        without_waiting(|context| self.poll_send(context, bytes))
    }

    /// Half-closes the connection: a Close frame follows the written bytes.
    pub(crate) fn end(&self) {
        let frames = &mut self.channels().frames;
        frames.abort_send();
        frames.close();
    }

    fn poll_read_buf(&self, context: &mut Context<'_>, buffer: &mut impl BufMut) -> Poll<usize> {
        let mut channels = self.channels();
        let room = buffer.chunk_mut().len();
        let mut count = 0;
        let mut has_more = ready!(channels.poll_unread(context));
        while has_more && count < room {
            let part = channels.unread.len().min(room - count);
            buffer.put_slice(&channels.unread.split_to(part));
            count += part;
            has_more = channels.poll_unread(context) == Poll::Ready(true);
        }
        Poll::Ready(count)
    }

    fn poll_send(&self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let frames = &mut self.channels().frames;
        let mut count = 0;
        for part in bytes.chunks(MESSAGE_BYTES) {
            let sent = match frames.poll_reserve(context) {
                Poll::Pending if count == 0 => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(room) => room.and_then(|()| {
                    frames.send_item(encode_frame(OpCode::Data(Data::Binary), part, self.role))
                }),
            };
            sent.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
            count += part.len();
        }
        Poll::Ready(Ok(count))
    }
}

impl Channels {
    /// Waits for unread bytes. Returns `false` at the end of the connection.
    fn poll_unread(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        while self.unread.is_empty() {
            match ready!(self.received.poll_recv(context)) {
                Some(piece) => self.unread = piece,
                None => return Poll::Ready(false),
            }
        }
        Poll::Ready(true)
    }
}

impl AsyncRead for Bridge {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_read_buf(context, buffer).map(|_| Ok(()))
    }
}

impl AsyncWrite for Bridge {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end();
        Poll::Ready(Ok(()))
    }
}

fn without_waiting(
    poll: impl FnOnce(&mut Context<'_>) -> Poll<io::Result<usize>>,
) -> io::Result<usize> {
    match poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// Passes received data to the session. Keeps reading after the session has ended, because unread
/// data would reset the connection before the peer has the session's last bytes.
async fn receive_frames(
    mut incoming: Incoming<ReadHalf<Box<dyn Io>>>,
    pieces: mpsc::Sender<Bytes>,
    pings: watch::Sender<Bytes>,
    end: &OnceLock<End>,
) {
    while end.get().is_none() {
        match incoming.next().await {
            Ok(Piece::Data { bytes, .. }) => {
                let _ = pieces.send(bytes).await;
            }
            Ok(Piece::Ping(data)) => {
                pings.send_replace(data);
            }
            Ok(Piece::Pong(_)) => {}
            Err(reason) => {
                let _ = end.set(reason);
            }
        }
    }
}

/// Writes the session's messages, and ends with a Close frame. It does not half-close TCP, because
/// nginx would then drop both directions.
async fn send(
    mut socket: WriteHalf<Box<dyn Io>>,
    mut frames: mpsc::Receiver<Vec<u8>>,
    mut pings: watch::Receiver<Bytes>,
    role: Role,
    end: &OnceLock<End>,
) -> io::Result<()> {
    let control = |kind, data: &[u8]| encode_frame(OpCode::Control(kind), data, role);
    loop {
        let next = tokio::select! {
            next = frames.recv() => next,
            Ok(()) = pings.changed() => Some(control(Control::Pong, &pings.borrow_and_update())),
        };
        let Some(next) = next else { break };
        socket.write_all(&next).await?;
        socket.flush().await?;
    }

    let code = match end.get() {
        None | Some(End::Closed) => CloseCode::Normal,
        Some(End::Invalid) => CloseCode::Protocol,
        Some(End::TooLarge) => CloseCode::Size,
    };
    let code = u16::from(code).to_be_bytes();
    socket.write_all(&control(Control::Close, &code)).await?;
    socket.flush().await
}

fn encode_frame(opcode: OpCode, data: &[u8], sender: Role) -> Vec<u8> {
    let header = FrameHeader {
        opcode,
        mask: (sender == Role::Client).then(rand::random),
        ..FrameHeader::default()
    };
    let mut frame = Vec::with_capacity(MAX_HEADER_BYTES + data.len());
    let written = header.format(data.len() as u64, &mut frame);
    written.expect("a vector takes all bytes");
    let start = frame.len();
    frame.extend_from_slice(data);
    if let Some(mut mask) = header.mask {
        apply_mask(&mut frame[start..], &mut mask);
    }
    frame
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tungstenite::{Message, WebSocket};

    use super::*;

    /// The peer is the library's own WebSocket, which checks masks and frames as a gateway does.
    #[tokio::test]
    async fn a_bridge_answers_pings_and_closes_behind_its_last_byte() {
        for (own, other) in [(Role::Client, Role::Server), (Role::Server, Role::Client)] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let socket = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await;
            let mut bridge = Bridge::spawn(Box::new(socket.unwrap()), own);
            let peer = tokio::task::spawn_blocking(move || {
                let socket = listener.accept().unwrap().0;
                let read_timeout = Some(Duration::from_secs(60));
                socket.set_read_timeout(read_timeout).unwrap();
                let mut peer = WebSocket::from_raw_socket(socket, other, None);
                peer.send(Message::Ping("there?".into())).unwrap();
                assert_eq!(peer.read().unwrap(), Message::Pong("there?".into()));
                for part in ["a", "", "bc"] {
                    peer.send(Message::binary(part)).unwrap();
                }
                let mut received = Vec::new();
                while let Message::Binary(part) = peer.read().unwrap() {
                    assert!(part.len() <= MESSAGE_BYTES);
                    received.extend(part);
                }
                received
            });
            assert_eq!(bridge.read_u8().await.unwrap(), b'a');
            let sent: Vec<_> = (0..9 * MESSAGE_BYTES + 3)
                .map(|it| (it % 251) as u8)
                .collect();
            bridge.write_all(&sent).await.unwrap();
            bridge.end();
            let mut rest = Vec::new();
            bridge.read_to_end(&mut rest).await.unwrap();
            assert_eq!(rest, b"bc");
            assert!(peer.await.unwrap() == sent);
        }
    }

    #[tokio::test]
    async fn the_close_frame_names_a_violation_of_the_protocol() {
        let too_large = encode_frame(OpCode::Data(Data::Binary), &[0; 1 << 17], Role::Client);
        let text = encode_frame(OpCode::Data(Data::Text), b"text", Role::Client);
        let close = encode_frame(OpCode::Control(Control::Close), &[], Role::Client);
        for (sent, code) in [(text, 1002_u16), (too_large, 1009), (close, 1000)] {
            let (own, mut peer) = tokio::io::duplex(1 << 20);
            let mut bridge = Bridge::spawn(Box::new(own), Role::Server);
            peer.write_all(&sent).await.unwrap();
            bridge.read_to_end(&mut Vec::new()).await.unwrap();
            bridge.end();
            assert_eq!(peer.read_u32().await.unwrap() as u16, code);
        }
    }
}
