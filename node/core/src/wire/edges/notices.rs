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
    /// The name of the edge, or one of its aliases.
    pub(crate) name: String,
    pub(crate) client: String,
    pub(crate) is_alias: bool,
    /// The instance of the hub's node, and the uplink's client number there.
    pub(crate) uplink: (u64, u32),
    /// The random id that the edge's nodes share, if known.
    pub(crate) edge: Option<u64>,
    /// The id of another edge with the same name, if the hub's node knows of one.
    pub(crate) namesake: Option<u64>,
    /// For how long the uplink counts as open without a further contact; zero if it is closed.
    pub(crate) lasts: Time,
}

/// The knowledge that an edge needs to work offline. It is also stored on the edge's disks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) topics: Vec<HubRule>,
    /// The prefixes whose last values the edge has read from the hub.
    pub(crate) mirrored: Prefixes,
    pub(crate) written: Prefixes,
    /// Some topics that the edge has written, but not yet read from the hub. If the list grows too
    /// long, names are left out instead of being shortened to prefixes.
    pub(crate) unconfirmed: Prefixes,
    /// How far the hub's clock was ahead of the edge's at the last measurement, in nanoseconds.
    pub(crate) offset: Option<i64>,
    /// Whether the values that the edge had before its first contact with the hub have been queued
    /// for the hub.
    pub(crate) has_contributed: bool,
    /// The edge's clock when the prefixes read from the hub last changed. It rises with each
    /// change.
    pub(crate) mirrored_at: u64,
    /// Measurements of the hub's clock, oldest first. They convert the times of the edge's writes
    /// to the hub's time.
    pub(crate) eras: Vec<Era>,
}

/// A message about uplinks between two members of a hub, or of an edge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// A part of the sender's state, which replaces the previous fact of the same kind.
    Fact(Fact),
    /// Asks the receiver to send all its facts again.
    Repeat,
    ToHub(u64, Step),
    FromHub(u64, Step),
    Clock(Box<Readings>),
    /// Subscribers of these topics have missed messages.
    Gap(Prefixes),
    Edges(Vec<KnownEdge>),
    Forget(String),
    /// Asks the edge's node that queues values for the hub to answer `Flushed` with this number,
    /// once the hub has all writes so far.
    Flush(u64),
    /// Answers the `Flush` with this number. The flag says whether the hub has deferred some
    /// writes.
    Flushed(u64, bool),
    Carriers(Vec<Carrier>),
    Contacts(Vec<Contact>),
    /// The receiver's uplink sessions up to this number lead to a hub node that is draining.
    Former(u64),
    /// Statistics on the data that waits for the uplink at the sender. The node with the uplink
    /// includes the data that waits at the hub.
    Waits(Vec<Wait>),
    EdgeWaits(Vec<EdgeWaits>),
    Published(Vec<Published>),
    /// The shortest prefixes to which the sender's own programs subscribe. Subscriptions of edges
    /// are left out.
    Subscribers(#[serde(deserialize_with = "list")] Vec<Bytes>),
    Custodies(Vec<KnownCustody>),
    /// The edge has learned of new groups at the hub with a delay. So those groups may have missed
    /// messages that the receiver has recently published.
    LateGroups,
}

/// A range of stored messages from one process of an edge that the hub has published: the numbers
/// above `after`, up to `last`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Published {
    pub(crate) rule: String,
    pub(crate) origin: u64,
    pub(crate) after: u64,
    pub(crate) last: u64,
    /// For how much longer the hub remembers this range.
    pub(crate) left: Time,
}

/// Statistics on the data that waits for one edge's uplink: `((edge's name, client rule's name),
/// instance of the hub's node, statistics)`.
pub(crate) type EdgeWaits = ((String, String), u64, Vec<Wait>);

/// A part of the state of an edge's node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// Set if the sender has the uplink: the edge's name, and the hub's rules and limits for it.
    Uplink(Option<Box<(String, Terms)>>),
    /// The prefixes to which the sender's programs subscribe.
    Wanted(Prefixes),
    Offered(Vec<Bytes>),
    Backlog(Backlog),
    /// The prefixes whose messages the sender gets from the hub.
    Topics(Prefixes),
    Values(Prefixes),
    Profile(Option<Profile>),
    /// The name that the sender would give the edge, and the sender's setting `local`.
    Settings(String, Prefixes),
    /// The hub's prefixes, groups and subscribers for which the edge must store messages. All nodes
    /// share this list, but follow that of the node which queues the messages for the hub.
    Demand(BTreeSet<Bytes>),
    OutboxFull(bool),
}
