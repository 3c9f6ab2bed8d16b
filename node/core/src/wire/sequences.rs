//! The sequence numbers of sessions, messages, last values and requests. Each has its own type, so
//! that the compiler rejects a number from the wrong sequence.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Add, AddAssign, Sub};

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// Numbers the messages of one origin in one stream.
pub type MessageSeq = Seq<of::Messages>;

/// Numbers the messages of all origins in the log of one partition of last values.
pub type LogSeq = Seq<of::Log>;

/// Numbers the link messages of one session between two nodes.
pub type SessionSeq = Seq<of::Session>;

/// Numbers the sessions that a process begins with its peers. Between two processes, a session with
/// a higher number replaces the previous session.
pub type SessionEpoch = Seq<of::Epochs>;

/// Numbers the successive owners of a partition of last values. The highest term wins.
pub type Term = Seq<of::Terms>;

/// Numbers a node's offers. In an offer, the node sends its copy of a partition's last values to
/// the owner for merging. The owner's confirmation repeats the number.
pub type OfferSeq = Seq<of::Offers>;

/// Numbers the requests in which a node asks a peer, such as its replica, to write the received
/// last values to disk.
pub type SyncSeq = Seq<of::Syncs>;

/// A number that an owner of last values assigns whenever it starts replicating to a node anew, or
/// sends a replica a whole partition. The owner uses it to ignore acks of changes from before that
/// point.
pub type ReplicationSeq = Seq<of::Replication>;

/// Numbers the requests that the clients of one node send to services.
pub type RequestSeq = Seq<of::Requests>;

/// A sequence number, counted from 1. The marker type `Of` says what is numbered, so that different
/// sequences cannot be mixed up. It is encoded as a plain integer.
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Encode,
    Decode,
    Serialize,
    Deserialize,
)]
#[bincode(bounds = "")]
#[serde(transparent)]
pub struct Seq<Of>(u64, PhantomData<Of>);

impl<Of> Seq<Of> {
    /// Precedes the first number, and stands for "none yet".
    pub const ZERO: Self = Self::new(0);
    /// The first number of the sequence.
    pub const FIRST: Self = Self::new(1);
    pub(crate) const MAX: Self = Self::new(u64::MAX);

    /// The sequence number for an integer.
    pub const fn new(number: u64) -> Self {
        Self(number, PhantomData)
    }

    /// The sequence number as an integer.
    pub const fn get(self) -> u64 {
        self.0
    }

    pub(crate) fn checked_add(self, count: u64) -> Option<Self> {
        self.0.checked_add(count).map(Self::new)
    }

    pub(crate) fn saturating_add(self, count: u64) -> Self {
        Self::new(self.0.saturating_add(count))
    }

    pub(crate) fn saturating_sub(self, count: u64) -> Self {
        Self::new(self.0.saturating_sub(count))
    }

    /// This number minus `earlier`, or `None` if `earlier` is higher.
    pub(crate) fn since(self, earlier: Self) -> Option<u64> {
        self.0.checked_sub(earlier.0)
    }
}

impl<Of> fmt::Display for Seq<Of> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

impl<Of> Add<u64> for Seq<Of> {
    type Output = Self;

    fn add(self, count: u64) -> Self {
        Self::new(self.0 + count)
    }
}

impl<Of> AddAssign<u64> for Seq<Of> {
    fn add_assign(&mut self, count: u64) {
        self.0 += count;
    }
}

impl<Of> Sub<u64> for Seq<Of> {
    type Output = Self;

    fn sub(self, count: u64) -> Self {
        Self::new(self.0 - count)
    }
}

impl<Of> fmt::Debug for Seq<Of> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The marker types for the parameter of `Seq`, which make each kind of sequence number a distinct
/// type.
mod of {
    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Messages;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Log;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Session;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Epochs;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Terms;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Offers;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Syncs;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Replication;

    #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct Requests;
}
