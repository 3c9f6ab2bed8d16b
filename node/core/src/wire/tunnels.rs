//! Messages about the connections of tunnels.

use bincode::{Decode, Encode};

use super::{Body, Frame};

/// A message about one tunnel connection. The first field is the connection's number at the
/// receiver: even at the client's node, and the next odd number at the server's node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// A program has connected to the tunnel of this name, with this fingerprint of its connection.
    Open(u64, String, String),
    /// The next bytes of the sender's program.
    Data(u64, Body),
    /// The receiver may send this many more bytes.
    Credit(u64, u32),
    /// The sender's program sends no more, but may still read.
    End(u64),
    /// The connection is over in both directions, with the reason if it has failed.
    Close(u64, Option<String>),
}

impl Message {
    pub(crate) fn number(&self) -> u64 {
        match self {
            Self::Open(number, ..)
            | Self::Data(number, _)
            | Self::Credit(number, _)
            | Self::End(number)
            | Self::Close(number, _) => *number,
        }
    }

    pub(crate) fn body(&self) -> Option<&Body> {
        match self {
            Self::Data(_, body) => Some(body),
            _ => None,
        }
    }
}
