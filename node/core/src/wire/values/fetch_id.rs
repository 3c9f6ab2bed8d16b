//! The id of a request for last values, which also tells the purpose of the request.

use std::fmt;

use bincode::{Decode, Encode};

const FIRST_SNAPSHOT: u64 = 1 << 61;
const FIRST_REFRESH: u64 = 1 << 62;
const FIRST_GET: u64 = 1 << 63;

/// The id of a request for last values, which the answering page repeats. Each [`FetchKind`] has
/// its own range of ids, so the id also tells the request's purpose.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct FetchId(u64);

/// Why a node asks for last values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchKind {
    /// A client has subscribed, and needs the current values of the matching topics.
    Subscription,
    /// A watcher (a subscriber of `$zmesh.current`) needs a snapshot of all values that it
    /// subscribes to.
    Snapshot,
    /// The node reads a partition again, because its subscribers may have missed values. The answer
    /// always includes the deletions of topics.
    Refresh,
    /// A client has sent `$zmesh.get`.
    Get,
}

impl FetchId {
    /// The id of a page that answers no request and has no values. An owner sends this page when a
    /// session with a peer begins, to tell the sequence numbers of the last messages that it has
    /// stored before that session.
    pub(crate) const SESSION_START: Self = Self(0);

    /// The id that has this number on the wire.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Why the last values were requested. The range in which the id lies tells that.
    pub fn kind(self) -> FetchKind {
        match self.0 {
            ..FIRST_SNAPSHOT => FetchKind::Subscription,
            FIRST_SNAPSHOT..FIRST_REFRESH => FetchKind::Snapshot,
            FIRST_REFRESH..FIRST_GET => FetchKind::Refresh,
            FIRST_GET.. => FetchKind::Get,
        }
    }
}

impl FetchKind {
    /// Builds the id for a request for last values of this kind. `number` is the requesting node's
    /// serial number for the request.
    pub(crate) fn id(self, number: u64) -> FetchId {
        let first = match self {
            Self::Subscription => 0,
            Self::Snapshot => FIRST_SNAPSHOT,
            Self::Refresh => FIRST_REFRESH,
            Self::Get => FIRST_GET,
        };
        FetchId(first + number)
    }
}

impl fmt::Debug for FetchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
