//! Why a link could not be opened, or has ended.

use std::io;

use zmesh_core::dialing::Failure;
use zmesh_core::wire::{BadMessage, WireError};

use super::relay;
use super::timing::SILENCE;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::FrameError;
use crate::zmtp::handshake::HandshakeError;

/// Why a link ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("the peer closed it")]
    Closed,
    #[error("the peer has sent nothing for {} s", SILENCE.as_secs())]
    Silent,
    #[error("a newer link has replaced it")]
    Replaced,
    #[error("{0}")]
    Refused(String),
    #[error("{0} is now another process")]
    OtherProcess(String),
    #[error("{0}")]
    Declined(String),
    #[error("the first message is not a hello")]
    NoHello,
    #[error("TLS has failed, probably because one node lacks the first key of the other: {0}")]
    Tls(io::Error),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Message(#[from] BadMessage),
}

impl LinkError {
    /// Converts the error of a TLS handshake.
    pub(super) fn of_tls(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => Self::Tls(error),
            _ => Self::Io(error),
        }
    }

    /// What this error means for the dialing state machine.
    pub(super) fn failure(&self) -> Failure {
        use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset};
        match self {
            Self::Io(it) if it.kind() == ConnectionRefused => Failure::Refused,
            Self::Io(it) if matches!(it.kind(), BrokenPipe | ConnectionReset) => Failure::Broken,
            Self::Closed => Failure::Broken,
            Self::Declined(why) if why == relay::FULL => Failure::RelayFull,
            Self::Declined(_) => Failure::Declined,
            Self::OtherProcess(_) => Failure::OtherProcess,
            _ => Failure::Other,
        }
    }

    /// The reason for metrics and logs, from the set that all ports share. `None` if a newer link
    /// has replaced this one, or if a relay has declined the request.
    pub(super) fn reason(&self) -> Option<CloseReason> {
        Some(match self {
            Self::Closed => CloseReason::PeerClosed,
            Self::Silent => CloseReason::HeartbeatTimeout,
            Self::Replaced | Self::Declined(_) => return None,
            Self::Refused(_) | Self::OtherProcess(_) => CloseReason::Mismatch,
            Self::NoHello | Self::Wire(_) | Self::Message(_) => CloseReason::BadMessage,
            Self::Tls(_) => CloseReason::ServerKey,
            Self::Handshake(error) => error.into(),
            Self::Io(error) => error.into(),
            Self::Frame(error) => (*error).into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_relay_is_recognized_by_the_text_that_all_releases_send() {
        let failure = |why: &str| LinkError::Declined(why.into()).failure();
        let full = failure("the relay has too many connections");
        let unlinked = failure("the relay has no direct link to this member");
        assert_eq!((full, unlinked), (Failure::RelayFull, Failure::Declined));
    }
}
