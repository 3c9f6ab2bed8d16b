//! The messages that number and ack all other messages between two nodes.

use crate::wire::{SessionEpoch, SessionSeq};

/// A message that sets the numbering of a session between two nodes, or acks the session's
/// messages. All other messages in a session have a sequence number, but these do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// Announces the sequence number of the session's next message, and asks the peer to ack the
    /// messages so far. It is sent first on each new link, and again whenever the sender needs an
    /// ack.
    Begin {
        /// Identifies the session. Each new session from one process to another has a higher epoch.
        epoch: SessionEpoch,
        /// The sequence number of the next message.
        next: SessionSeq,
    },
    /// Acks the messages that a peer has sent in its session, up to a sequence number. The ack goes
    /// back over the connection on which these messages arrived.
    Ack {
        /// Identifies the session whose messages are acked.
        epoch: SessionEpoch,
        /// The session's messages are acked up to and including this sequence number.
        number: SessionSeq,
    },
}
