//! The messages that number and ack all other messages between two nodes.

use crate::wire::{SessionEpoch, SessionSeq};

/// A message about a session. These are the only messages without a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// Announces the sequence number of the next message, and asks for an ack. Each link begins
    /// with this message.
    Begin {
        /// Sessions between two processes have rising epochs.
        epoch: SessionEpoch,
        /// The sequence number of the next message.
        next: SessionSeq,
    },
    /// Acks the peer's session up to a sequence number. It is sent back over the peer's link.
    Ack {
        /// The session's epoch.
        epoch: SessionEpoch,
        /// The sequence number of the last accepted message.
        number: SessionSeq,
    },
}
