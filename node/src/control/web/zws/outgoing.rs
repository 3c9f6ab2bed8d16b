//! Writes WebSocket messages. Large frames are not copied, because many clients may receive the
//! same frame.

use std::io;

use bytes::Bytes;
use tokio::io::{AsyncWriteExt, BufWriter, WriteHalf};
use tokio::sync::watch;
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

use super::{BUFFER_BYTES, COMMAND, LAST, MORE, Mechanism, Stream};
use crate::driver::web::Refusal;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::command_parts;
use crate::zmtp::local::{Reader, Received};

/// A large frame is sent in fragments of this size, so that a Pong can be sent in between.
const FRAGMENT_BYTES: usize = 128 << 10;

/// The maximum length of the reason in a Close frame.
const REASON_BYTES: usize = 123;

/// The node's side of a WebSocket.
pub(super) struct Outgoing {
    stream: BufWriter<WriteHalf<Stream>>,
    fragment_bytes: usize,
    /// The data of the client's last Ping.
    pings: watch::Receiver<Bytes>,
    /// Whether more may be written. Nothing may follow a Close frame, or a frame whose write was
    /// cancelled.
    is_open: bool,
}

impl Outgoing {
    pub(super) fn new(
        stream: WriteHalf<Stream>,
        mechanism: Mechanism,
        pings: watch::Receiver<Bytes>,
    ) -> Self {
        Self {
            stream: BufWriter::with_capacity(BUFFER_BYTES, stream),
            // libzmq, which always names a mechanism, cannot read fragments.
            fragment_bytes: match mechanism {
                Mechanism::None => FRAGMENT_BYTES,
                Mechanism::Null | Mechanism::Plain => usize::MAX,
            },
            pings,
            is_open: true,
        }
    }

    /// Sends one frame of the handshake.
    pub(super) async fn send(&mut self, flags: u8, body: &[u8]) -> io::Result<()> {
        self.write_message(flags, body).await?;
        self.stream.flush().await
    }

    /// Sends everything from the session, and then a Close frame.
    pub(super) async fn carry(&mut self, mut reader: Reader) -> io::Result<()> {
        loop {
            while let Some(received) = reader.try_receive() {
                self.write_received(received).await?;
            }
            self.stream.flush().await?;
            tokio::select! {
                received = reader.receive() => match received {
                    Ok(received) => self.write_received(received).await?,
                    Err(reason) => return self.close(&reason.into()).await,
                },
                Ok(()) = self.pings.changed() => self.write_pong().await?,
            }
        }
    }

    /// Sends a Close frame if that is still possible, and half-closes the connection.
    pub(super) async fn end(&mut self, refusal: &Refusal) -> io::Result<()> {
        if self.is_open {
            self.close(refusal).await?;
        }
        self.stream.shutdown().await
    }

    async fn write_received(&mut self, received: Received) -> io::Result<()> {
        let frames = match received {
            Received::Message(frames) => frames,
            Received::Command(body) => {
                return match command_parts(&body) {
                    Some((b"PING", [_, _, context @ ..])) => {
                        self.write_control(Control::Ping, context).await
                    }
                    _ => self.write_message(COMMAND, &body).await,
                };
            }
        };
        for (index, frame) in frames.iter().enumerate() {
            let flags = if index + 1 < frames.len() { MORE } else { LAST };
            self.write_message(flags, frame).await?;
        }
        Ok(())
    }

    async fn write_message(&mut self, flags: u8, mut body: &[u8]) -> io::Result<()> {
        let mut start = &[flags][..];
        let mut kind = Data::Binary;
        loop {
            let fragment;
            (fragment, body) = body.split_at(self.fragment_bytes.min(body.len()));
            self.write_frame(OpCode::Data(kind), body.is_empty(), [start, fragment])
                .await?;
            if self.pings.has_changed().unwrap_or(false) {
                self.write_pong().await?;
            }
            if body.is_empty() {
                return Ok(());
            }
            start = &[];
            kind = Data::Continue;
        }
    }

    async fn write_pong(&mut self) -> io::Result<()> {
        let data = self.pings.borrow_and_update().clone();
        self.write_control(Control::Pong, &data).await
    }

    async fn write_control(&mut self, kind: Control, data: &[u8]) -> io::Result<()> {
        let opcode = OpCode::Control(kind);
        self.write_frame(opcode, true, [&[], data]).await
    }

    async fn write_frame(
        &mut self,
        opcode: OpCode,
        is_final: bool,
        [start, data]: [&[u8]; 2],
    ) -> io::Result<()> {
        let header = FrameHeader {
            opcode,
            is_final,
            ..FrameHeader::default()
        };
        let mut head = Vec::new();
        let length = (start.len() + data.len()) as u64;
        header.format(length, &mut head).map_err(io::Error::other)?;
        head.extend_from_slice(start);
        self.is_open = false;
        self.stream.write_all(&head).await?;
        self.stream.write_all(data).await?;
        self.is_open = opcode != OpCode::Control(Control::Close);
        Ok(())
    }

    async fn close(&mut self, refusal: &Refusal) -> io::Result<()> {
        let code = match refusal.reason {
            CloseReason::PeerClosed => CloseCode::Normal,
            CloseReason::Leaving => CloseCode::Away,
            CloseReason::TooManyConnections => CloseCode::Again,
            CloseReason::MessageTooLarge => CloseCode::Size,
            CloseReason::BadFrame | CloseReason::BadHandshake => CloseCode::Protocol,
            _ => CloseCode::Policy,
        };

        let mut reason = match code {
            CloseCode::Normal => String::new(),
            _ => format!("{}: {}", refusal.reason.name(), refusal.text),
        };
        while reason.len() > REASON_BYTES {
            reason.pop();
        }

        let data = [&u16::from(code).to_be_bytes(), reason.as_bytes()].concat();
        self.write_control(Control::Close, &data).await?;
        self.stream.flush().await
    }
}
