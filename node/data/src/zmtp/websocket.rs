//! Reads WebSocket messages (RFC 6455) in pieces, so that a large message needs no large buffer.

pub mod bridge;

use std::io::Cursor;

use bytes::Bytes;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tungstenite::protocol::Role;
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{Control, Data, OpCode};

use super::CloseReason;

/// The size of each buffer of a WebSocket.
pub const BUFFER_BYTES: usize = 16 << 10;

const MAX_HEADER_BYTES: usize = 14;
const MAX_CONTROL_BYTES: u64 = 125;

/// What the peer has sent.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece {
    /// A part of a binary message.
    Data {
        /// The data, which is empty only if the whole frame is empty.
        bytes: Bytes,
        /// How many more bytes follow in this message. This is only known in the last fragment.
        left: Option<usize>,
    },
    /// A Ping frame with its data.
    Ping(Bytes),
    /// A Pong frame with its data.
    Pong(Bytes),
}

/// Why no more pieces come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// A Close frame, or the end of the connection.
    Closed,
    /// Text, or a violation of the protocol.
    Invalid,
    /// A message over the limit.
    TooLarge,
}

/// The receiving half of a WebSocket.
///
/// Invariant: the pieces of one message have at most `limit` bytes together.
pub struct Incoming<R> {
    stream: BufReader<R>,
    limit: usize,
    /// The role of this side. Only a server receives masked frames.
    role: Role,
    /// The size so far of a fragmented message, until its last fragment begins.
    fragmented: Option<usize>,
    /// How many bytes of the current frame are unread, and the mask, rotated for the next byte.
    left: usize,
    mask: [u8; 4],
}

impl<R: AsyncRead + Unpin> Incoming<R> {
    /// Reads a client's messages of up to `limit` bytes.
    pub fn new(stream: R, limit: usize) -> Self {
        Self::with_role(stream, limit, Role::Server)
    }

    fn with_role(stream: R, limit: usize, role: Role) -> Self {
        Self {
            stream: BufReader::with_capacity(BUFFER_BYTES, stream),
            limit,
            role,
            fragmented: None,
            left: 0,
            mask: [0; 4],
        }
    }

    /// Reads the next piece. After an error, or if the future is cancelled, the connection must
    /// end.
    pub async fn next(&mut self) -> Result<Piece, End> {
        if self.left == 0 {
            let (header, length) = self.read_header().await?;
            match (header.opcode, self.fragmented) {
                (OpCode::Control(kind), _) if header.is_final && length <= MAX_CONTROL_BYTES => {
                    return self.read_control(kind, length as usize).await;
                }
                (OpCode::Data(Data::Binary), None) | (OpCode::Data(Data::Continue), Some(_)) => {}
                _ => return Err(End::Invalid),
            }
            let before = self.fragmented.unwrap_or(0);
            if length > (self.limit - before) as u64 {
                return Err(End::TooLarge);
            }
            self.left = length as usize;
            self.fragmented = if header.is_final {
                None
            } else {
                Some(before + self.left)
            };
        }

        let bytes = self.read_data().await?;
        let left = match self.fragmented {
            Some(_) => None,
            None => Some(self.left),
        };
        Ok(Piece::Data { bytes, left })
    }

    /// Reads until the connection ends.
    pub async fn skip_rest(&mut self) {
        // An error also means that the connection has ended.
        let _ = tokio::io::copy_buf(&mut self.stream, &mut tokio::io::sink()).await;
    }

    async fn read_header(&mut self) -> Result<(FrameHeader, u64), End> {
        let mut bytes = [0; MAX_HEADER_BYTES];
        let mut known = 0;
        loop {
            let arrived = self.arrived(MAX_HEADER_BYTES - known).await?;
            let count = arrived.len();
            bytes[known..][..count].copy_from_slice(arrived);

            let mut cursor = Cursor::new(&bytes[..known + count]);
            let parsed = FrameHeader::parse(&mut cursor).map_err(|_| End::Invalid)?;
            if let Some((header, length)) = parsed {
                self.stream.consume(cursor.position() as usize - known);
                let has_extension = header.rsv1 || header.rsv2 || header.rsv3;
                let must_be_masked = self.role == Role::Server;
                if has_extension || header.mask.is_some() != must_be_masked {
                    return Err(End::Invalid);
                }
                self.mask = header.mask.unwrap_or_default();
                return Ok((header, length));
            }

            self.stream.consume(count);
            known += count;
        }
    }

    async fn read_control(&mut self, kind: Control, length: usize) -> Result<Piece, End> {
        let mut data = vec![0; length];
        let read = self.stream.read_exact(&mut data).await;
        read.map_err(|_| End::Closed)?;
        match kind {
            Control::Ping => Ok(Piece::Ping(self.unmask(data))),
            Control::Pong => Ok(Piece::Pong(self.unmask(data))),
            Control::Close => Err(End::Closed),
            Control::Reserved(_) => Err(End::Invalid),
        }
    }

    async fn read_data(&mut self) -> Result<Bytes, End> {
        if self.left == 0 {
            return Ok(Bytes::new());
        }
        let data = self.arrived(self.left).await?.to_vec();
        self.stream.consume(data.len());
        self.left -= data.len();
        Ok(self.unmask(data))
    }

    /// Waits for at least one byte, and returns up to `max_bytes`.
    async fn arrived(&mut self, max_bytes: usize) -> Result<&[u8], End> {
        match self.stream.fill_buf().await {
            Ok([]) | Err(_) => Err(End::Closed),
            Ok(bytes) => Ok(&bytes[..max_bytes.min(bytes.len())]),
        }
    }

    fn unmask(&mut self, mut data: Vec<u8>) -> Bytes {
        if self.role == Role::Server {
            apply_mask(&mut data, &mut self.mask);
        }
        data.into()
    }
}

/// Masks or unmasks bytes, and rotates the mask for the bytes that follow them.
fn apply_mask(data: &mut [u8], mask: &mut [u8; 4]) {
    let (words, rest) = data.as_chunks_mut();
    let whole = u32::from_ne_bytes(*mask);
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ whole).to_ne_bytes();
    }
    for byte in rest {
        *byte ^= mask[0];
        mask.rotate_left(1);
    }
}

impl From<End> for CloseReason {
    fn from(end: End) -> Self {
        match end {
            End::Closed => Self::PeerClosed,
            End::Invalid => Self::BadFrame,
            End::TooLarge => Self::MessageTooLarge,
        }
    }
}
