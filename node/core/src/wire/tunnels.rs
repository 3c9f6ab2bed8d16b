//! Messages about the connections of tunnels.

use std::fmt;

use bincode::{Decode, Encode};

use super::{Body, Frame};

/// A message about one tunnel connection. The first field is the connection's end at the
/// receiver.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// A program has connected to a tunnel. The fields are the connection's number, the tunnel's
    /// name, and a text that identifies the TCP connection, so that the receiver can detect a loop.
    Open(TunnelEnd, String, String),
    /// The next bytes of the sender's program.
    Data(TunnelEnd, Body),
    /// The receiver may send this many more bytes.
    Credit(TunnelEnd, u32),
    /// The sender's program sends no more, but may still read.
    End(TunnelEnd),
    /// The connection is over in both directions, with the reason if it has failed.
    Close(TunnelEnd, Option<String>),
}

impl Message {
    pub(crate) fn end(&self) -> TunnelEnd {
        match self {
            Self::Open(end, ..)
            | Self::Data(end, _)
            | Self::Credit(end, _)
            | Self::End(end)
            | Self::Close(end, _) => *end,
        }
    }

    pub(crate) fn body(&self) -> Option<&Body> {
        match self {
            Self::Data(_, body) => Some(body),
            _ => None,
        }
    }
}

/// Names one end of a tunnel connection between two nodes. The client's end has an even number, and
/// the server's end has the next odd number.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct TunnelEnd(u64);

impl TunnelEnd {
    pub(crate) const MIN: Self = Self(0);
    pub(crate) const MAX: Self = Self(u64::MAX);

    /// The end that has this number on the wire.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The same end of the next connection.
    pub(crate) fn next_connection(self) -> Self {
        Self(self.0 + 2)
    }

    /// The next end in the order of the numbers. The lowest end follows the highest.
    pub(crate) fn wrapping_next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }

    /// The other end of the same connection.
    pub(crate) fn opposite(self) -> Self {
        Self(self.0 ^ 1)
    }

    pub(crate) fn is_server(self) -> bool {
        self.0 % 2 == 1
    }
}

impl fmt::Debug for TunnelEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
