//! The current JSON types of clients.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Endpoint, QueuePart};

/// `GET /api/v1/connections`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Connections {
    /// Oldest first.
    pub connections: Vec<Connection>,
    /// The node's endpoints, as in `/api/v1/endpoints`; left out if it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<Endpoint>,
}

/// One client connection.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Connection {
    /// Number of the connection, unique for the life of the process.
    pub id: u64,
    /// The client's `host:port`.
    pub peer: String,
    /// ZeroMQ socket type of the client, such as `PUB`.
    pub socket_type: String,
    /// The address of its endpoint; none on the client port.
    #[serde(default)]
    pub endpoint: Option<String>,
    /// ZMTP version of the client, such as `3.1`.
    pub zmtp: String,
    /// `zmtp`, `websocket` or `http`. Older nodes leave it out.
    #[serde(default)]
    pub protocol: String,
    /// Seconds since it connected.
    pub age_seconds: f64,
    /// The client's name, from its key file in the clients folder or from its token.
    #[serde(default)]
    pub client: Option<String>,
    /// What the client's program says about itself. The client libraries send this.
    #[serde(default)]
    pub program: Option<Program>,
    /// Whether the connection is encrypted.
    #[serde(default)]
    pub encrypted: bool,
    /// How many requests were denied, by the missing permission.
    #[serde(default)]
    pub denied: BTreeMap<String, u64>,
    /// The first 5 distinct topics, services or queues that were denied, by the missing permission.
    #[serde(default)]
    pub denied_names: BTreeMap<String, Vec<String>>,
    /// The name under which it is connected to several nodes (`$zmesh.client.NAME`).
    #[serde(default)]
    pub name: Option<String>,
    /// For a named subscriber: whether this node delivers its messages. If not, another node
    /// delivers, and this node is passive.
    #[serde(default)]
    pub delivers: bool,
    /// Subscriptions it holds.
    pub subscriptions: u32,
    /// Up to 5 of the client's prefixes, sorted, each truncated to 255 bytes. The only system
    /// topics listed are events.
    #[serde(default)]
    pub prefixes: Vec<String>,
    /// The first 5 work queues that it works for.
    #[serde(default)]
    pub work_queues: Vec<String>,
    /// The first 5 services that it offers.
    #[serde(default)]
    pub services: Vec<String>,
    /// Up to 5 topics that it follows.
    #[serde(default)]
    pub follows: Vec<String>,
    /// Whether it has more prefixes, work queues, services or followed topics than are listed.
    #[serde(default)]
    pub truncated: bool,
    /// Messages received from it, of any kind: published messages, requests, tasks and others.
    pub taken_messages: u64,
    /// Messages sent to it, of any kind.
    pub delivered_messages: u64,
    /// Messages dropped because its queue was full.
    pub dropped_messages: u64,
    /// Bytes of the dropped messages.
    #[serde(default)]
    pub dropped_bytes: u64,
    /// The dropped messages by reason.
    #[serde(default)]
    pub dropped_by_reason: BTreeMap<String, u64>,
    /// Seconds since the last drop.
    #[serde(default)]
    pub seconds_since_drop: Option<f64>,
    /// Messages that wait for it.
    pub queue_messages: u64,
    /// Bytes that wait for it.
    pub queue_bytes: u64,
    /// The policy when its queue is full, for topics without a rule.
    pub queue_policy: String,
    /// Seconds since its queue became full; unset if no part of it is full.
    pub full_for_seconds: Option<f64>,
    /// For how many seconds a subscriber has read none of its messages; unset below a minute.
    #[serde(default)]
    pub stuck_for_seconds: Option<f64>,
    /// For how many seconds the oldest message in its queue has waited.
    #[serde(default)]
    pub oldest_seconds: Option<f64>,
    /// The parts of the client's queue: first the part for topics without a rule, then a part for
    /// each queue rule that has applied so far.
    #[serde(default)]
    pub queue: Vec<QueuePart>,
    /// Messages in the node's write buffer for its socket.
    #[serde(default)]
    pub unwritten_messages: u64,
    /// Bytes of the messages in the write buffer.
    #[serde(default)]
    pub unwritten_bytes: u64,
    /// Bytes of its published messages that some interested node has not acked yet.
    pub undone_bytes: u64,
    /// Whether the node has paused reading from it (back-pressure).
    pub paused: bool,
}

/// The self-description of a client. Nothing in it is verified.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Program {
    /// The name of the client, or else of its executable.
    pub name: String,
    /// Its library with the version, or empty.
    pub library: String,
    /// Its process id, or empty.
    pub pid: String,
}

impl fmt::Display for Program {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut details = Vec::new();
        if !self.pid.is_empty() {
            details.push(format!("pid {}", self.pid));
        }
        if !self.library.is_empty() {
            details.push(self.library.clone());
        }

        if details.is_empty() {
            write!(out, "{}", self.name)
        } else {
            write!(out, "{} ({})", self.name, details.join(", "))
        }
    }
}

impl Connection {
    /// A subscriber counts as slow if its messages have waited for this many seconds.
    pub const LATE_SECONDS: f64 = 60.0;

    /// For how many seconds the oldest message has waited, if that is long enough to count as slow.
    pub fn late_by_seconds(&self) -> Option<f64> {
        self.oldest_seconds.filter(|it| *it >= Self::LATE_SECONDS)
    }
}
