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

/// Tells the other nodes of a hub that the sender has heard from an edge, or has closed the edge's
/// uplink.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Contact {
    /// The name of the edge. With `is_alias`, a name that the edge would have if another of its
    /// nodes held the uplink.
    pub(crate) name: String,
    pub(crate) client: String,
    pub(crate) is_alias: bool,
    /// Identifies the uplink: the instance of the hub's node that has it, and the id of the
    /// connection at that node.
    pub(crate) uplink: (u64, u32),
    /// The random id of the edge, which tells it from other edges with the same name. `None` if the
    /// hub's node does not know it.
    pub(crate) edge: Option<u64>,
    /// The id of another edge with the same name, if the hub's node knows of one.
    pub(crate) namesake: Option<u64>,
    /// For how long the hub's nodes count the uplink as open if they get no newer `Contact` for it.
    /// Zero if the uplink is closed.
    pub(crate) lasts: Time,
}

/// What an edge must remember to work while its uplink is down, such as the hub's topic rules and
/// clock. It is also stored on the edge's disks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) topics: Vec<HubRule>,
    /// The prefixes whose last values the edge has read from the hub.
    pub(crate) mirrored: Prefixes,
    pub(crate) written: Prefixes,
    /// The topics that the edge has written, but whose values it has not yet read back from the
    /// hub. These are whole names, never shortened to prefixes. Names beyond the list's size limit
    /// are left out.
    pub(crate) unconfirmed: Prefixes,
    /// How far the hub's clock is ahead of the edge's, in nanoseconds. It is updated only when a
    /// measurement differs by 50 ms or more.
    pub(crate) offset: Option<i64>,
    /// Whether the values that the edge had before its first contact with the hub have been queued
    /// for the hub.
    pub(crate) has_contributed: bool,
    /// The time by the edge's clock at which `mirrored`, the prefixes whose values it has read from
    /// the hub, last changed. It rises with each change, and so tells which of two profiles is
    /// newer.
    pub(crate) mirrored_at: u64,
    /// Measurements of the hub's clock, oldest first. They convert the times of the edge's writes
    /// to the hub's time.
    pub(crate) eras: Vec<Era>,
}

/// A message about uplinks between two nodes of the same mesh, which is a hub or an edge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// Tells another node of the edge one part of the sender's state, such as its subscriptions. It
    /// replaces the sender's previous [`Fact`] of the same variant.
    Fact(Fact),
    /// Asks another node of the edge to send its whole shared state again, as [`Fact`] messages.
    Repeat,
    ToHub(u64, Step),
    FromHub(u64, Step),
    Clock(Box<Readings>),
    /// Messages with these topic prefixes may have been lost on an uplink. The receiver reports the
    /// gap to its subscribers.
    Gap(Prefixes),
    Edges(Vec<KnownEdge>),
    Forget(String),
    /// Goes to the edge's node that queues written values for the hub. Asks it to answer `Flushed`
    /// with this request number, once the hub has all values written so far.
    Flush(u64),
    /// Answers the `Flush` with this request number: the edge's earlier writes of values have
    /// reached the hub. The flag is set if the hub has postponed some of them instead of storing
    /// them.
    Flushed(u64, bool),
    Carriers(Vec<Carrier>),
    Contacts(Vec<Contact>),
    /// Tells a node of the edge that its uplink sessions up to this session number are connected to
    /// a hub node that is draining.
    Former(u64),
    /// Tells the edge's other nodes how much data waits at the sender to cross the uplink. The node
    /// that has the uplink also includes the data that waits at the hub.
    Waits(Vec<Wait>),
    EdgeWaits(Vec<EdgeWaits>),
    Published(Vec<Published>),
    /// Tells the hub's other nodes the prefixes to which the sender's clients subscribe, not
    /// counting edges. If there are too many prefixes, only the shortest are listed.
    Subscribers(#[serde(deserialize_with = "list")] Vec<Bytes>),
    Custodies(Vec<KnownCustody>),
    /// Tells the edge's other nodes that news of new consumer groups at the hub has arrived late.
    /// So those groups may have missed messages that were recently published at the receiver.
    LateGroups,
}

/// A range of messages from an edge's outbox that the hub has already published. They come from the
/// edge's process `origin`, and have the sequence numbers above `after`, up to `last`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Published {
    pub(crate) rule: String,
    pub(crate) origin: u64,
    pub(crate) after: u64,
    pub(crate) last: u64,
    /// For how much longer the hub remembers that it has published these messages of an edge.
    pub(crate) left: Time,
}

/// Statistics on the data that waits for one edge's uplink.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct EdgeWaits {
    /// The names of the edge and of its client rule.
    pub(crate) key: (String, String),
    /// The instance of the hub's node.
    pub(crate) node: u64,
    pub(crate) waits: Vec<Wait>,
}

/// One part of the state that each node of an edge shares with the edge's other nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// Set if the sender has the uplink: the edge's name, and the hub's rules and limits for it.
    Uplink(Option<Box<(String, Terms)>>),
    /// The topic prefixes to which the clients of the sending node subscribe.
    Wanted(Prefixes),
    Offered(Vec<Bytes>),
    Backlog(Backlog),
    /// The topic prefixes for which the hub has confirmed the sending node's subscription to
    /// published messages.
    Topics(Prefixes),
    Values(Prefixes),
    Profile(Option<Profile>),
    /// Two settings of the sending node: the name under which it would connect to the hub, and
    /// `local`, the prefixes of the names that never cross the uplink.
    Settings(String, Prefixes),
    /// The prefixes, groups and subscribers at the hub for which the edge must store published
    /// messages in its outbox. Every node of the edge announces this set, and adopts the set of the
    /// node that owns the outbox.
    Demand(BTreeSet<Bytes>),
    OutboxFull(bool),
}
