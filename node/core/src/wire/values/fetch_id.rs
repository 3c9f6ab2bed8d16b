//! The id of a request for last values, which also tells the purpose of the request.

use std::fmt;

use bincode::{Decode, Encode};

const FIRST_SNAPSHOT: u64 = 1 << 61;
const FIRST_REFRESH: u64 = 1 << 62;
const FIRST_GET: u64 = 1 << 63;

/// Pairs a request for last values with its page. Each kind of request has its own range of ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct FetchId(u64);

/// Why a node asks for last values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchKind {
    /// A client has subscribed.
    Subscription,
    /// A watcher needs a snapshot. Before version 15, owners send no warning page for this kind.
    Snapshot,
    /// Subscribers may have missed values. The page always includes deletions.
    Refresh,
    /// A client has sent `$zmesh.get`.
    Get,
}

impl FetchId {
    /// The id of the empty page that an owner sends unasked, to tell at which positions of its logs
    /// a new session begins.
    pub(crate) const SESSION_START: Self = Self(0);

    /// The id that has this number on the wire.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The purpose of the request.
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
    /// The id for a node's request of this kind. `number` counts the node's requests.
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
