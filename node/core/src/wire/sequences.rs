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

/// Numbers the sessions that a process begins. A session with a higher epoch replaces the last.
pub type SessionEpoch = Seq<of::Epochs>;

/// Numbers the successive owners of a partition of last values. The highest term wins.
pub type Term = Seq<of::Terms>;

/// Numbers the copies of partitions that a node offers to owners. Receipts repeat the number.
pub type OfferSeq = Seq<of::Offers>;

/// Numbers an owner's requests that its replicas write their last values to the disk.
pub type SyncSeq = Seq<of::Syncs>;

/// Numbers the streams of changes and the whole copies that an owner of values sends to replicas.
pub type ReplicationSeq = Seq<of::Replication>;

/// Numbers the requests that the clients of one node send to services.
pub type RequestSeq = Seq<of::Requests>;

/// A number in the sequence `Of`, which counts from 1. It is encoded as a plain integer.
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

    /// How many steps this number is after `earlier`, or `None` if `earlier` is higher.
    pub(crate) fn since(self, earlier: Self) -> Option<u64> {
        self.0.checked_sub(earlier.0)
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

/// The markers that tell the sequences apart.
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
