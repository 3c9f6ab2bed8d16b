//! Translates between ZMTP and WebSocket messages. Each of those is one frame behind a byte of
//! flags (ZeroMQ RFC 45).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::meter::{Meter, Metered};
use super::{Session, Web};
use crate::driver::web::Refusal;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::{command_parts, put_command, put_command_body, put_header};
use crate::zmtp::greeting::MAX_READY_BYTES;
use crate::zmtp::local::{Reader, Received, Writer};

/// The flags of a frame.
const LAST: u8 = 0;
const MORE: u8 = 1;
const COMMAND: u8 = 2;

/// The size of the buffers, and of the fragments of a large frame.
const BUFFER_BYTES: usize = 16 << 10;

/// How long a client may take to answer a Close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The most bytes that the reason in a Close frame can have.
const REASON_BYTES: usize = 123;

type Stream = WebSocketStream<Metered<TokioIo<Upgraded>>>;

/// How a connection begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    /// With the routing ids.
    None,
    Null,
    Plain,
}

/// An open WebSocket.
pub(super) struct Zws {
    pub(super) mechanism: Mechanism,
    incoming: Incoming,
    outgoing: Outgoing,
}

struct Incoming {
    stream: SplitStream<Stream>,
    meter: Meter,
}

struct Outgoing {
    sink: SplitSink<Stream, Message>,
    /// libzmq, which always names a mechanism, cannot read fragments.
    takes_fragments: bool,
}

impl Zws {
    pub(super) async fn new(upgraded: Upgraded, mechanism: Mechanism, web: &Web) -> Self {
        let limit = Some(web.limits.message_bytes.max(MAX_READY_BYTES));
        let config = WebSocketConfig::default()
            .read_buffer_size(BUFFER_BYTES)
            .write_buffer_size(BUFFER_BYTES)
            .max_message_size(limit)
            .max_frame_size(limit);
        let meter = Meter::new(Arc::clone(&web.large));
        let metered = Metered(TokioIo::new(upgraded), Arc::clone(&meter.count));
        let stream = WebSocketStream::from_raw_socket(metered, Role::Server, Some(config));
        let (sink, stream) = stream.await.split();
        Self {
            mechanism,
            incoming: Incoming { stream, meter },
            outgoing: Outgoing {
                sink,
                takes_fragments: mechanism == Mechanism::None,
            },
        }
    }

    /// Sends a command or a routing id of the handshake.
    pub(super) async fn send(&mut self, is_command: bool, body: &[u8]) -> Result<(), CloseReason> {
        let flags = if is_command { COMMAND } else { LAST };
        let sent = self.outgoing.feed(flags, body).await;
        let sent = sent.and(self.outgoing.sink.flush().await);
        sent.map_err(|_| CloseReason::PeerClosed)
    }

    /// Receives one.
    pub(super) async fn receive(&mut self, is_command: bool) -> Result<Bytes, CloseReason> {
        let (flags, limit) = match is_command {
            true => (COMMAND, MAX_READY_BYTES),
            false => (LAST, 256),
        };
        loop {
            return match self.incoming.stream.next().await {
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => continue,
                Some(Ok(Message::Binary(it)))
                    if it.first() == Some(&flags) && it.len() <= limit =>
                {
                    Ok(it.slice(1..))
                }
                Some(Ok(Message::Close(_)) | Err(_)) | None => Err(CloseReason::PeerClosed),
                Some(Ok(_)) => Err(CloseReason::BadHandshake),
            };
        }
    }

    /// Carries messages until one side closes.
    pub(super) async fn carry(mut self, session: Session) {
        let Session { reader, writer, .. } = session;
        // After the node's Close frame, the client's last messages still arrive.
        let outgoing = async {
            self.outgoing.carry(reader).await;
            std::future::pending().await
        };
        let ended = tokio::select! {
            never = outgoing => never,
            ended = self.incoming.carry(&writer) => ended,
        };
        writer.close(
            ended
                .as_ref()
                .map_or_else(|it| it.reason, |()| CloseReason::PeerClosed),
        );
        match ended {
            Err(refusal) => self.refuse(refusal).await,
            // This answers the client's Close frame.
            Ok(()) => drop(tokio::time::timeout(CLOSE_TIMEOUT, self.outgoing.sink.close()).await),
        }
    }

    /// Closes the connection with a reason.
    pub(super) async fn refuse(mut self, refusal: Refusal) {
        // Unread data would reset the connection before the client has the reason.
        let closed = async {
            self.outgoing.close(&refusal).await;
            while let Some(Ok(_)) = self.incoming.stream.next().await {}
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
    }
}

impl Incoming {
    /// Passes frames on until the client closes, or sends something invalid.
    async fn carry(&mut self, writer: &Writer) -> Result<(), Refusal> {
        let refusal = |reason, text: &str| Refusal {
            reason,
            text: text.into(),
        };
        loop {
            // A throttled client takes no permit.
            writer.room().await;
            let next = self.meter.admit(self.stream.next()).await;
            let next = next.ok_or(CloseReason::IncompleteMessage)?;
            let mut head = Vec::new();
            let body = match next {
                Some(Ok(Message::Binary(frame)))
                    if frame.first().is_some_and(|it| *it <= COMMAND) =>
                {
                    translate(self.meter.finish(frame).await, &mut head)
                }
                Some(Ok(Message::Pong(context))) => {
                    self.meter.skip(context.len());
                    put_command(&mut head, "PONG", &context);
                    None
                }
                Some(Ok(Message::Ping(data))) => {
                    self.meter.skip(data.len());
                    continue;
                }
                Some(Err(Error::Capacity(_))) => {
                    let text = "send less at once, or raise --max-message of the node";
                    return Err(refusal(CloseReason::MessageTooLarge, text));
                }
                Some(Ok(Message::Close(_)) | Err(_)) | None => return Ok(()),
                Some(Ok(_)) => {
                    let text = "a message must be binary, and begin with the flags 0, 1 or 2";
                    return Err(refusal(CloseReason::BadFrame, text));
                }
            };
            // If the session has ended, the other direction closes the connection.
            for bytes in [Some(head.into()), body].into_iter().flatten() {
                writer.send(bytes).await;
            }
        }
    }
}

/// Writes a frame as ZMTP. A large body is returned instead of copied.
fn translate(frame: Bytes, out: &mut Vec<u8>) -> Option<Bytes> {
    let body = frame.slice(1..);
    if frame[0] == COMMAND {
        put_command_body(out, &body);
        return None;
    }
    put_header(out, frame[0] == MORE, body.len());
    if body.len() > BUFFER_BYTES {
        return Some(body);
    }
    out.extend_from_slice(&body);
    None
}

impl Outgoing {
    /// Sends everything from the session, and then closes.
    async fn carry(&mut self, mut reader: Reader) {
        let reason = loop {
            let received = match reader.try_receive() {
                Some(received) => Ok(received),
                None if self.sink.flush().await.is_err() => return,
                None => reader.receive().await,
            };
            match received {
                Ok(received) if self.feed_all(&received).await.is_ok() => {}
                Ok(_) => return,
                Err(reason) => break reason,
            }
        };
        self.close(&reason.into()).await;
    }

    async fn feed_all(&mut self, received: &Received) -> Result<(), Error> {
        let frames = match received {
            Received::Message(frames) => frames,
            Received::Command(body) => {
                return match command_parts(body) {
                    Some((b"PING", [_, _, context @ ..])) => {
                        self.sink.feed(Message::Ping(body.slice_ref(context))).await
                    }
                    _ => self.feed(COMMAND, body).await,
                };
            }
        };
        for (index, frame) in frames.iter().enumerate() {
            let flags = if index + 1 < frames.len() { MORE } else { LAST };
            self.feed(flags, frame).await?;
        }
        Ok(())
    }

    /// Buffers a frame. A large one goes in fragments, so that each client needs little memory.
    async fn feed(&mut self, flags: u8, body: &[u8]) -> Result<(), Error> {
        let size = if self.takes_fragments {
            BUFFER_BYTES
        } else {
            usize::MAX
        };
        let (first, mut rest) = body.split_at(size.min(body.len()));
        let (mut data, mut kind) = ([&[flags], first].concat(), Data::Binary);
        loop {
            let frame = Frame::message(data, OpCode::Data(kind), rest.is_empty());
            self.sink.feed(Message::Frame(frame)).await?;
            if rest.is_empty() {
                return Ok(());
            }
            let next;
            (next, rest) = rest.split_at(size.min(rest.len()));
            (data, kind) = (next.into(), Data::Continue);
        }
    }

    async fn close(&mut self, refusal: &Refusal) {
        let code = match refusal.reason {
            CloseReason::Leaving => CloseCode::Away,
            CloseReason::TooManyConnections => CloseCode::Again,
            CloseReason::MessageTooLarge => CloseCode::Size,
            CloseReason::BadFrame | CloseReason::BadHandshake => CloseCode::Protocol,
            _ => CloseCode::Policy,
        };
        let mut reason = format!("{}: {}", refusal.reason.name(), refusal.text);
        while reason.len() > REASON_BYTES {
            reason.pop();
        }
        let reason = reason.into();
        // This fails only if the client has gone.
        let _ = self
            .sink
            .send(Message::Close(Some(CloseFrame { code, reason })))
            .await;
    }
}
