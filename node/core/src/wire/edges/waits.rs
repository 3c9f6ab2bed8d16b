//! What waits for an uplink, for how long, and why.

use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// The items of one kind that wait in one direction, for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wait {
    /// Whether they wait at the hub, and not at the edge.
    pub is_to_edge: bool,
    /// What they are.
    pub item: Item,
    /// Why they wait.
    pub reason: Reason,
    /// How many of them are queued. Those on the line may not count.
    pub count: u64,
    /// The age of the oldest.
    pub age: Time,
}

/// What can wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Item {
    /// Tasks.
    Tasks,
    /// Last values.
    Values,
    /// Other messages, acked or not.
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
    /// The uplink carries less than is sent.
    Line,
    /// It has crossed, but the hub has not committed it.
    Hub,
    /// The hub does not permit it.
    Refused,
    /// Its queue at the edge is paused, or on its way to a new owner.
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
    /// Its name in reports.
    pub fn name(self) -> &'static str {
        ["tasks", "values", "messages", "requests"][self as usize]
    }
}

impl Reason {
    /// The names of all reasons in reports.
    pub const NAMES: [&str; 5] = ["offline", "line", "hub", "refused", "paused"];

    /// Its name.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}
