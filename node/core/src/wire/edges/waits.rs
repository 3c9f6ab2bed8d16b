//! Statistics on the tasks, values, messages and requests that wait to cross an uplink: how many,
//! for how long, and why.

use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// Statistics on the items of one kind, such as tasks, that wait to cross an uplink in the same
/// direction and for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wait {
    /// True if the data waits at the hub to go to the edge, and false if it waits at the edge to go
    /// to the hub.
    pub is_to_edge: bool,
    /// The kind of data that waits to cross the uplink.
    pub item: Item,
    /// Why the data has not crossed the uplink yet.
    pub reason: Reason,
    /// The number of items, such as tasks, that wait to cross the uplink. Items that are already in
    /// transit can be missing from this count.
    pub count: u64,
    /// The age of the oldest of these items that wait to cross the uplink.
    pub age: Time,
}

/// A kind of data that can wait for an uplink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Item {
    /// Tasks of work queues.
    Tasks,
    /// Last values.
    Values,
    /// Published messages other than last values, whether or not their publishers have asked for an
    /// ack.
    Messages,
    /// Requests and replies.
    Requests,
}

/// Why data waits to cross an uplink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reason {
    /// The uplink is down.
    Offline,
    /// The uplink is too slow for the traffic.
    Line,
    /// The edge's data has reached the hub, which has not committed it yet.
    Hub,
    /// The hub does not permit the edge to send this data.
    Refused,
    /// The edge's queue with this data is paused, or is being handed off to another node of the
    /// edge.
    Paused,
}

impl Wait {
    /// The total number of published messages in `all` that wait at the edge to go to the hub.
    pub fn messages_to_hub(all: &[Self]) -> u64 {
        all.iter()
            .filter(|it| it.item == Item::Messages && !it.is_to_edge)
            .fold(0, |sum, it| sum.saturating_add(it.count))
    }
}

impl Item {
    /// The name under which status output shows this kind of data, such as `tasks`.
    pub fn name(self) -> &'static str {
        ["tasks", "values", "messages", "requests"][self as usize]
    }
}

impl Reason {
    /// The names under which status output shows the reasons, in the order of the variants.
    pub const NAMES: [&str; 5] = ["offline", "line", "hub", "refused", "paused"];

    /// The name under which status output shows this reason, such as `offline`.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}
