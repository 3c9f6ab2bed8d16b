//! The JSON types about edges.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/edges`: the edges of a hub, or the uplink of an edge.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edges {
    /// The number of edges that are connected.
    pub online: u64,
    /// The number of edges that are not connected.
    pub offline: u64,
    /// The number of offline edges that have had no contact for `edge-warn-after`.
    pub away: u64,
    /// The answering node's `edge-warn-after`.
    #[serde(default)]
    pub warn_after_seconds: f64,
    /// The names that several edges with the same rule use at the same time.
    #[serde(default)]
    pub duplicates: Vec<String>,
    /// The number of connected edges that are behind: an item has waited for 15 s or longer.
    #[serde(default)]
    pub behind: u64,
    /// Of the edges that are behind, the one with the longest wait.
    #[serde(default)]
    pub furthest_behind: Option<Edge>,
    /// The sum of the backlogs of all edges.
    pub backlog: EdgeBacklog,
    /// The edges: first those with problems, and otherwise by name.
    pub edges: Vec<Edge>,
    /// Set if the answering node is part of an edge.
    pub uplink: Option<Uplink>,
}

/// An edge, as its hub knows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edge {
    /// The edge's cluster, or else the name of one of its nodes.
    pub name: String,
    /// The name of the edge's client rule, if it has one.
    pub client: Option<String>,
    /// `online` or `offline`.
    pub state: String,
    /// The edge's version of zmesh.
    pub version: String,
    /// The hub node that the edge was last connected to.
    pub node: String,
    /// The time since its last ping.
    pub last_contact_seconds: f64,
    /// The edge's backlog at its last ping.
    pub backlog: EdgeBacklog,
    /// The items that have waited for some seconds, in either direction. The oldest comes first.
    #[serde(default)]
    pub waiting: Vec<EdgeWait>,
}

/// The items that an edge has not yet forwarded to its hub.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EdgeBacklog {
    /// Tasks that wait.
    pub tasks: u64,
    /// Writes of last values that wait.
    pub values: u64,
    /// Other messages that wait, acked or not.
    #[serde(default)]
    pub messages: u64,
    /// Tasks and writes that the hub does not accept.
    pub refused: u64,
}

/// The oldest item of one kind that waits for an uplink.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EdgeWait {
    /// `tasks`, `values`, `messages` or `requests`.
    pub kind: String,
    /// Where the item is going: `hub` or `edge`.
    pub to: String,
    /// Why the item waits: `offline`, `line`, `hub`, `refused` or `paused`.
    pub reason: String,
    /// The item's age.
    pub seconds: f64,
}

impl EdgeWait {
    const BEHIND_SECONDS: f64 = 15.0;

    /// The first wait that makes an edge count as behind. Only the reasons `line` and `hub` count,
    /// because the others have their own findings.
    #[doc(hidden)]
    pub fn behind(all: &[Self]) -> Option<&Self> {
        all.iter()
            .find(|it| it.seconds >= Self::BEHIND_SECONDS && matches!(&*it.reason, "line" | "hub"))
    }
}

/// The uplink, as one node of an edge sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Uplink {
    /// The name of the edge.
    pub name: String,
    /// `online` or `offline`.
    pub state: String,
    /// How long the uplink has been in this state.
    pub state_seconds: f64,
    /// The hub's node, while the uplink is online.
    pub hub_node: Option<String>,
    /// Whether this node has the connection.
    pub holder: bool,
    /// The round-trip time of the last ping in microseconds, if this node has the connection.
    pub rtt_us: Option<u64>,
    /// The backlog of the whole edge.
    pub backlog: EdgeBacklog,
    /// The items that have waited for some seconds, in either direction. The oldest comes first.
    #[serde(default)]
    pub waiting: Vec<EdgeWait>,
    /// Up to ten permissions that the edge lacks, such as `push orders`.
    pub denied: Vec<String>,
    /// The prefixes of the names that stay at the edge.
    pub local: Vec<String>,
    /// Why this node's last attempt to connect has failed. Only set while the uplink is offline.
    pub last_error: Option<String>,
    /// The hub's addresses at which a new connection would fail, with their errors. Only set at the
    /// node that has the connection.
    #[serde(default)]
    pub broken_routes: Option<String>,
    /// Whether the outbox of acked messages is full.
    #[serde(default)]
    pub outbox_full: bool,
    /// How many of this node's acked messages were not stored, because the outbox was full.
    #[serde(default)]
    pub overflow_total: u64,
}
