//! Detects the protocol of a connection on the client address by its first bytes.

use crate::zmtp::CloseReason;

/// The protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// ZeroMQ's protocol. The handshake checks the version.
    Zmtp,
    /// HTTP.
    Http,
}

/// Why the protocol was not recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SniffError {
    /// The connection was closed before any byte arrived.
    #[error("closed before the first byte")]
    Silence,
    /// ZMTP 1, the protocol of libzmq 2.
    #[error("ZMTP older than 3.0 (libzmq before 4.0): upgrade the client's ZeroMQ library")]
    OldZmtp,
    /// Another protocol.
    #[error("neither ZMTP nor HTTP")]
    Neither,
}

/// How many bytes are enough to detect the protocol.
pub const SNIFF_BYTES: usize = 2;

/// Detects the protocol: ZMTP begins with 0xFF, and HTTP with a method in capital letters. `first`
/// holds the bytes that have arrived, and is empty if the connection closed without any.
pub fn sniff(first: &[u8]) -> Result<Protocol, SniffError> {
    match first {
        [] => Err(SniffError::Silence),
        [0xFF, ..] => Ok(Protocol::Zmtp),
        [b'A'..=b'Z', ..] => Ok(Protocol::Http),
        // ZMTP 1 begins with an anonymous identity: a frame of length 1 that holds only the flags.
        [1, 0, ..] => Err(SniffError::OldZmtp),
        _ => Err(SniffError::Neither),
    }
}

/// Whether these bytes begin a handshake record of TLS.
pub(super) fn is_tls(first: &[u8]) -> bool {
    matches!(first, [0x16] | [0x16, 3, ..])
}

impl From<SniffError> for CloseReason {
    fn from(error: SniffError) -> Self {
        match error {
            SniffError::Silence => Self::PeerClosed,
            SniffError::OldZmtp => Self::OldZmtp,
            SniffError::Neither => Self::NotZmtp,
        }
    }
}
