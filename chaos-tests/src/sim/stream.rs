//! One end of a connection that carries ZMTP frames. The node's own code parses them.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};
use zmesh_node::zmtp::frames::{FrameError, FrameLimits, Item, Span, item_at};

use super::network::End;
use super::outside::Outside;

/// Maximum number of unwritten bytes before [`Stream::has_room`] is false, as in the node.
const ROOM_BYTES: usize = 256 << 10;

/// A complete message or command.
#[derive(Debug)]
pub enum Incoming {
    /// A buffer, and the position of the message in it.
    Message(Bytes, Span),
    /// The body of a command.
    Command(Bytes),
}

/// One end of a connection, with its partial input and its unwritten output.
#[derive(Debug)]
pub struct Stream {
    /// The connection.
    pub end: End,
    limits: FrameLimits,
    partial: BytesMut,
    out: VecDeque<Bytes>,
    out_bytes: usize,
    /// Number of received bytes.
    pub taken: usize,
}

impl Stream {
    /// A connection with these limits for messages.
    pub fn new(end: End, limits: FrameLimits) -> Self {
        Self {
            end,
            limits,
            partial: BytesMut::new(),
            out: VecDeque::new(),
            out_bytes: 0,
            taken: 0,
        }
    }

    /// Returns all messages and commands that are complete since the last call.
    pub fn read(&mut self, outside: &mut Outside<'_>) -> Result<Vec<Incoming>, FrameError> {
        let mut found = Vec::new();
        while let Some(bytes) = outside.read(self.end) {
            self.taken += bytes.len();
            let chunk = if self.partial.is_empty() {
                bytes
            } else {
                self.partial.extend_from_slice(&bytes);
                if let Item::Incomplete { .. } = item_at(&self.partial, 0, self.limits)? {
                    continue;
                }
                std::mem::take(&mut self.partial).freeze()
            };
            let rest = scan(&chunk, self.limits, &mut found)?;
            self.partial.extend_from_slice(&chunk[rest..]);
        }
        Ok(found)
    }

    /// Adds bytes to the output.
    pub fn queue(&mut self, bytes: impl Into<Bytes>) {
        let bytes = bytes.into();
        self.out_bytes += bytes.len();
        self.out.push_back(bytes);
    }

    /// Whether the output has room for more.
    pub fn has_room(&self) -> bool {
        self.out_bytes < ROOM_BYTES
    }

    /// Number of unwritten bytes.
    pub fn unwritten(&self) -> usize {
        self.out_bytes
    }

    /// Writes as much as the connection accepts. Returns the number of written bytes.
    pub fn flush(&mut self, outside: &mut Outside<'_>) -> usize {
        let before = self.out_bytes;
        while let Some(first) = self.out.front_mut() {
            let written = outside.write(self.end, first);
            self.out_bytes -= written;
            first.advance(written);
            if !first.is_empty() {
                break;
            }
            self.out.pop_front();
        }
        before - self.out_bytes
    }
}

/// Finds the complete items of a buffer. Returns the position of the rest.
fn scan(
    chunk: &Bytes,
    limits: FrameLimits,
    found: &mut Vec<Incoming>,
) -> Result<usize, FrameError> {
    let mut at = 0;
    while at < chunk.len() {
        match item_at(chunk, at, limits)? {
            Item::Message(span) => {
                found.push(Incoming::Message(chunk.clone(), span));
                at = span.end as usize;
            }
            Item::Command { body, end } => {
                found.push(Incoming::Command(chunk.slice(body)));
                at = end;
            }
            // Simulated peers send no commands within a message.
            Item::Inner { .. } => return Err(FrameError::BadFlags),
            Item::Incomplete { .. } => break,
        }
    }
    Ok(at)
}
