//! The messages in which two nodes carry a program's connection through a tunnel.

use std::fmt;

use bincode::{Decode, Encode};

use super::{Body, Frame};

/// A message between two nodes about one connection through a tunnel. The first field of each
/// variant is the id that the connection has at the receiving node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// A program has connected to a tunnel. The fields are the connection's id at the receiving
    /// node, the tunnel's name, and a text that identifies the program's TCP connection.
    ///
    /// If the text shows that the receiving node has dialed that connection itself, the tunnel
    /// leads back into itself, and the node refuses the connection.
    Open(TunnelEnd, String, String),
    /// The next bytes that the program at the sending node has written into the tunnel.
    Data(TunnelEnd, Body),
    /// Flow control: the node that gets this message may send this many more bytes on the
    /// connection.
    Credit(TunnelEnd, u32),
    /// The program at the sending node has half-closed its connection: it sends no more, but may
    /// still read.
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

/// The id of a tunnel connection at one of its two nodes. The node of the connecting program uses
/// an even number, and the node of the server uses the next odd number.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct TunnelEnd(u64);

impl TunnelEnd {
    pub(crate) const MIN: Self = Self(0);
    pub(crate) const MAX: Self = Self(u64::MAX);

    /// The id of a connection's end that has this number on the wire.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The id for the next tunnel connection, on the same side (client or server). Each connection
    /// takes two numbers, one for each side.
    pub(crate) fn next_connection(self) -> Self {
        Self(self.0 + 2)
    }

    /// The id with the next higher number, wrapping around to 0 after the highest.
    pub(crate) fn wrapping_next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }

    /// The id that the same tunnel connection has at the node on its other end.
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
