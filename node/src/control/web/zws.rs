//! Translates between ZMTP and WebSocket messages. Each WebSocket message is a flags byte followed
//! by one frame (ZeroMQ RFC 45).

mod outgoing;

use std::time::Duration;

use bytes::Bytes;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::ReadHalf;
use tokio::sync::watch;

use self::outgoing::Outgoing;
use super::uploads::{Upload, Uploads};
use super::{Session, Web};
use crate::driver::web::Refusal;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::{self, put_command, put_header};
use crate::zmtp::greeting::MAX_READY_BYTES;
use crate::zmtp::local::Writer;
use crate::zmtp::websocket::{BUFFER_BYTES, Incoming, Piece};

/// The flags of a frame.
const LAST: u8 = 0;
const MORE: u8 = 1;
const COMMAND: u8 = 2;

/// How long a client may take to answer a Close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

type Stream = TokioIo<Upgraded>;

/// How a connection begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    /// No handshake: the two sides only exchange their routing ids.
    None,
    Null,
    Plain,
}

/// What a frame of the handshake carries.
#[derive(Clone, Copy, Debug)]
pub(super) enum HandshakeFrame {
    Command,
    RoutingId,
}

/// An open WebSocket.
pub(super) struct Zws {
    pub(super) mechanism: Mechanism,
    receiver: Receiver,
    outgoing: Outgoing,
}

struct Receiver {
    incoming: Incoming<ReadHalf<Stream>>,
    pings: watch::Sender<Bytes>,
    uploads: Uploads,
}

impl Zws {
    pub(super) fn new(upgraded: Upgraded, mechanism: Mechanism, web: &Web) -> Self {
        let (read, write) = tokio::io::split(TokioIo::new(upgraded));
        let (pings, pinged) = watch::channel(Bytes::new());
        Self {
            mechanism,
            receiver: Receiver {
                incoming: Incoming::new(read, web.limits.message_bytes.max(MAX_READY_BYTES)),
                pings,
                uploads: web.uploads.clone(),
            },
            outgoing: Outgoing::new(write, mechanism, pinged),
        }
    }

    /// Sends a command or a routing id of the handshake.
    pub(super) async fn send(
        &mut self,
        kind: HandshakeFrame,
        body: &[u8],
    ) -> Result<(), CloseReason> {
        let flags = match kind {
            HandshakeFrame::Command => COMMAND,
            HandshakeFrame::RoutingId => LAST,
        };
        let sent = self.outgoing.send(flags, body).await;
        sent.map_err(|_| CloseReason::PeerClosed)
    }

    /// Receives a command or a routing id of the handshake.
    pub(super) async fn receive(&mut self, kind: HandshakeFrame) -> Result<Bytes, CloseReason> {
        let (flags, limit) = match kind {
            HandshakeFrame::Command => (COMMAND, MAX_READY_BYTES),
            HandshakeFrame::RoutingId => (LAST, 256),
        };
        let mut whole = Vec::new();
        while whole.len() <= limit {
            let (bytes, left) = match self.receiver.next_data(None).await {
                Err(CloseReason::BadFrame) => break,
                next => next?,
            };
            whole.extend_from_slice(&bytes);
            if left == Some(0) {
                if whole.first() != Some(&flags) || whole.len() > limit {
                    break;
                }
                return Ok(Bytes::from(whole).slice(1..));
            }
        }

        Err(CloseReason::BadHandshake)
    }

    /// Carries messages until one side closes.
    pub(super) async fn carry(mut self, session: Session) {
        let Session { reader, writer, .. } = session;
        // After the node's Close frame or a failed write, the client's last messages still arrive.
        let outgoing = async {
            drop(self.outgoing.carry(reader).await);
            std::future::pending().await
        };
        let incoming = async {
            loop {
                if let Err(reason) = self.receiver.pass_message(&writer).await {
                    break reason;
                }
            }
        };

        let reason = tokio::select! {
            never = outgoing => never,
            reason = incoming => reason,
        };
        writer.close(reason);

        let text = match reason {
            CloseReason::MessageTooLarge => "send less at once, or raise --max-message of the node",
            CloseReason::BadFrame => "a message must be binary, and begin with the flags 0, 1 or 2",
            _ => reason.remedy(),
        };
        let text = text.into();
        self.refuse(Refusal { reason, text }).await;
    }

    /// Closes the connection with a reason.
    pub(super) async fn refuse(mut self, refusal: Refusal) {
        // Discard incoming data. Unread data would reset the connection before the client has the
        // reason.
        let ended = self.outgoing.end(&refusal);
        let rest = self.receiver.incoming.skip_rest();
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, async { tokio::join!(ended, rest) }).await;
    }
}

impl Receiver {
    /// Passes one message on as a ZMTP frame. If the session has ended, the other direction closes
    /// the connection.
    async fn pass_message(&mut self, writer: &Writer) -> Result<(), CloseReason> {
        // Wait for room first, so that a throttled client does not hold upload memory.
        writer.room().await;
        let (bytes, left) = self.next_data(Some(writer)).await?;
        let Some(mut left) = left else {
            let upload = self.collect(&bytes, writer).await?;
            let length = upload.len();
            let mut blocks = upload.into_blocks();
            let start = to_zmtp_start(&blocks.next().unwrap_or_default(), length)?;
            for block in [start].into_iter().chain(blocks) {
                writer.send(block).await;
            }
            return Ok(());
        };

        writer
            .send(to_zmtp_start(&bytes, bytes.len() + left)?)
            .await;
        while left > 0 {
            let (bytes, _) = self.next_data(None).await?;
            left -= bytes.len();
            writer.send(bytes).await;
        }
        Ok(())
    }

    /// Collects a message that arrives in fragments.
    async fn collect(&mut self, start: &[u8], writer: &Writer) -> Result<Upload, CloseReason> {
        let mut upload = self.uploads.begin();
        upload.extend(start).await;
        loop {
            let (bytes, left) = upload.receive(self.next_data(Some(writer))).await??;
            upload.extend(&bytes).await;
            if left == Some(0) {
                return Ok(upload);
            }
        }
    }

    /// The fields of the next [`Piece::Data`]. Any pongs that precede it go to the session.
    async fn next_data(
        &mut self,
        session: Option<&Writer>,
    ) -> Result<(Bytes, Option<usize>), CloseReason> {
        loop {
            match (self.incoming.next().await?, session) {
                (Piece::Data { bytes, left }, _) => return Ok((bytes, left)),
                (Piece::Ping(data), _) => {
                    self.pings.send_replace(data);
                }
                (Piece::Pong(context), Some(writer)) => {
                    let mut command = Vec::new();
                    put_command(&mut command, "PONG", &context);
                    writer.send(command.into()).await;
                }
                (Piece::Pong(_), None) => {}
            }
        }
    }
}

/// Converts the start of a WebSocket message to the start of a ZMTP frame. `length` is the length
/// of the whole message.
fn to_zmtp_start(start: &[u8], length: usize) -> Result<Bytes, CloseReason> {
    let [flags @ (LAST | MORE | COMMAND), body @ ..] = start else {
        return Err(CloseReason::BadFrame);
    };
    let mut frame = Vec::new();
    put_header(&mut frame, *flags == MORE, length - 1);
    if *flags == COMMAND {
        frame[0] |= frames::COMMAND;
    }
    frame.extend_from_slice(body);
    Ok(frame.into())
}
