//! The messages about uplinks between the members of a hub, or between the members of an edge.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::clocks::{Era, Readings};
use super::custody::KnownCustody;
use super::waits::Wait;
use super::{Backlog, Carrier, HubRule, KnownEdge, Step, Terms, list};
use crate::mesh::Time;
use crate::names::Prefixes;

/// A node of a hub has heard from an uplink, or closed it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Contact {
    /// See [`KnownEdge`].
    pub(crate) name: String,
    pub(crate) client: String,
    pub(crate) is_alias: bool,
    /// The instance of the node, and the number of its client.
    pub(crate) uplink: (u64, u32),
    /// See [`Epoch::edge`].
    pub(crate) edge: Option<u64>,
    /// Another edge with this name, which the node knew of at that time.
    pub(crate) namesake: Option<u64>,
    /// For how long the uplink counts as open without a further contact; zero if it is closed.
    pub(crate) lasts: Time,
}

/// What an edge must know to work offline. Its disks have it, too.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) topics: Vec<HubRule>,
    /// The values that it has read from the hub, and those that it has written.
    pub(crate) kept: Prefixes,
    pub(crate) written: Prefixes,
    /// Some written topics that are not among the kept ones yet. These are never shortened.
    pub(crate) unconfirmed: Prefixes,
    /// How far the hub's clock was last ahead, in nanoseconds.
    pub(crate) offset: Option<i64>,
    /// Whether the values from before the first contact have entered the outbox.
    pub(crate) has_contributed: bool,
    /// The edge's clock when `kept` last changed. It rises with each change.
    pub(crate) kept_at: u64,
    /// They date the writes of its processes. The oldest come first.
    pub(crate) eras: Vec<Era>,
}

/// A message between two members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// Replaces the sender's last fact of this kind.
    Fact(Fact),
    /// Asks for all facts again.
    Repeat,
    ToHub(u64, Step),
    FromHub(u64, Step),
    Clock(Box<Readings>),
    /// Subscribers of these topics have missed messages.
    Gap(Prefixes),
    Edges(Vec<KnownEdge>),
    Forget(String),
    /// The keeper answers with `Flushed` and this number, once the hub has its current writes.
    Flush(u64),
    /// Also says whether the hub has deferred some.
    Flushed(u64, bool),
    Carriers(Vec<Carrier>),
    Contacts(Vec<Contact>),
    /// The receiver's sessions up to this number are at a node of the hub that leaves.
    Former(u64),
    /// What waits at a node of an edge, and at the hub if that node holds the uplink.
    Waits(Vec<Wait>),
    EdgeWaits(Vec<EdgeWaits>),
    Published(Vec<Published>),
    /// The shortest prefixes of the sender's programs, as opposed to those of its edges.
    Subscribers(#[serde(deserialize_with = "list")] Vec<Bytes>),
    Custodies(Vec<KnownCustody>),
    /// The next groups in the hub's demand were delayed on the uplink.
    LateGroups,
}

/// The hub has published the stored messages of an edge's process above `after`, up to `last`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Published {
    pub(crate) rule: String,
    pub(crate) origin: u64,
    pub(crate) after: u64,
    pub(crate) last: u64,
    /// For how long it is still remembered.
    pub(crate) left: Time,
}

/// The names of an edge and of its rule, the instance of its node at the hub, and what waits.
pub(crate) type EdgeWaits = ((String, String), u64, Vec<Wait>);

/// A part of the state of an edge's node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// It holds the uplink, under this name of the edge.
    Uplink(Option<Box<(String, Terms)>>),
    /// The subscriptions and the services of its programs.
    Wanted(Prefixes),
    Offered(Vec<Bytes>),
    Backlog(Backlog),
    /// The topics and the values that it gets from the hub.
    Topics(Prefixes),
    Values(Prefixes),
    Profile(Option<Profile>),
    /// The name that it would give the edge, and its setting `local`.
    Settings(String, Prefixes),
    /// The prefixes, groups and subscribers of the hub. Those of the node with the outbox count.
    Demand(BTreeSet<Bytes>),
    OutboxFull(bool),
}
