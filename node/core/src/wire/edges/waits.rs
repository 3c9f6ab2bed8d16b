//! Describes the items that wait for an uplink: how many, for how long, and why.

use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// The items of one kind that wait in one direction, for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wait {
    /// Whether the items wait at the hub. Otherwise, they wait at the edge.
    pub is_to_edge: bool,
    /// The kind of the waiting items.
    pub item: Item,
    /// Why the items wait.
    pub reason: Reason,
    /// The number of queued items. Items in transit may not be counted.
    pub count: u64,
    /// The age of the oldest waiting item.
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
    /// Published messages that are no last values, whether acked or not.
    Messages,
    /// Requests and replies.
    Requests,
}

/// Why something waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reason {
    /// The uplink is down.
    Offline,
    /// The uplink is too slow for the traffic.
    Line,
    /// The item has reached the hub, which has not committed it yet.
    Hub,
    /// The hub does not permit the item.
    Refused,
    /// The item's queue at the edge is paused, or on its way to a new owner.
    Paused,
}

impl Wait {
    /// The number of messages that wait at the edge.
    pub fn messages_to_hub(all: &[Self]) -> u64 {
        let messages = all
            .iter()
            .filter(|it| it.item == Item::Messages && !it.is_to_edge);
        messages.fold(0, |sum, it| sum.saturating_add(it.count))
    }
}

impl Item {
    /// The name of this kind of item in reports.
    pub fn name(self) -> &'static str {
        ["tasks", "values", "messages", "requests"][self as usize]
    }
}

impl Reason {
    /// The names of all reasons in reports.
    pub const NAMES: [&str; 5] = ["offline", "line", "hub", "refused", "paused"];

    /// The name of this reason in reports.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}
