//! Subscriptions and PINGs of clients, as ZMTP 3.1 commands or 3.0 messages.

use crate::zmtp::frames::{Span, command_parts, frames};

/// A client's request to the node itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Subscribes to a prefix.
    Subscribe(Vec<u8>),
    /// Unsubscribes from a prefix.
    Cancel(Vec<u8>),
    /// Asks for a PONG with these data.
    Ping(Vec<u8>),
}

impl Request {
    /// Parses the body of a ZMTP command; `None` if the node does not handle it.
    pub fn of_command(body: &[u8]) -> Option<Self> {
        let (name, data) = command_parts(body)?;
        match name {
            b"SUBSCRIBE" => Some(Self::Subscribe(data.to_vec())),
            b"CANCEL" => Some(Self::Cancel(data.to_vec())),
            b"PING" => Some(Self::Ping(data.to_vec())),
            _ => None,
        }
    }

    /// Parses a subscriber's message. As in libzmq's XPUB, each frame is the byte 1 (subscribe) or
    /// 0 (cancel), followed by the prefix. Other messages from XSUB sockets are ignored.
    pub fn of_message(chunk: &[u8], span: &Span) -> impl Iterator<Item = Self> {
        frames(chunk, span.range()).filter_map(|(_, body)| match &chunk[body] {
            [1, prefix @ ..] => Some(Self::Subscribe(prefix.to_vec())),
            [0, prefix @ ..] => Some(Self::Cancel(prefix.to_vec())),
            _ => None,
        })
    }
}
