//! The JSON types about edges.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/edges`: the edges of a hub, or the uplink of an edge.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edges {
    /// The number of edges that are connected.
    pub online: u64,
    /// The number of the others.
    pub offline: u64,
    /// Of these, the ones without contact for `edge-warn-after`.
    pub away: u64,
    /// That setting of the answering node.
    #[serde(default)]
    pub warn_after_seconds: f64,
    /// The names that several edges with the same rule use at the same time.
    #[serde(default)]
    pub duplicates: Vec<String>,
    /// The number of connected edges for which something has waited for 15 s.
    #[serde(default)]
    pub behind: u64,
    /// The one of these with the longest wait.
    #[serde(default)]
    pub furthest_behind: Option<Edge>,
    /// The sum of their backlogs.
    pub backlog: EdgeBacklog,
    /// Those with problems first, and otherwise by name.
    pub edges: Vec<Edge>,
    /// Set if the answering node is part of an edge.
    pub uplink: Option<Uplink>,
}

/// An edge, as its hub knows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edge {
    /// Its cluster, or else the name of one of its nodes.
    pub name: String,
    /// The name of its rule, if it has one.
    pub client: Option<String>,
    /// `online` or `offline`.
    pub state: String,
    /// The version of its program.
    pub version: String,
    /// The node of the hub that it was last connected to.
    pub node: String,
    /// The time since its last ping.
    pub last_contact_seconds: f64,
    /// Its backlog then.
    pub backlog: EdgeBacklog,
    /// What has waited for some seconds, in both directions. The oldest comes first.
    #[serde(default)]
    pub waiting: Vec<EdgeWait>,
}

/// What an edge has not moved to its hub.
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

/// The oldest of the items of one kind that wait for an uplink.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EdgeWait {
    /// `tasks`, `values`, `messages` or `requests`.
    pub kind: String,
    /// `hub` or `edge`.
    pub to: String,
    /// `offline`, `line`, `hub`, `refused` or `paused`.
    pub reason: String,
    /// Its age.
    pub seconds: f64,
}

impl EdgeWait {
    const BEHIND_SECONDS: f64 = 15.0;

    /// The first wait that makes an edge count as behind. Other reasons have their own findings.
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
    /// For how long it has been in this state.
    pub state_seconds: f64,
    /// The node of the hub, while it is online.
    pub hub_node: Option<String>,
    /// Whether this node has the connection.
    pub holder: bool,
    /// If so, the round trip of the last ping in microseconds.
    pub rtt_us: Option<u64>,
    /// That of the whole edge.
    pub backlog: EdgeBacklog,
    /// What has waited for some seconds, in both directions. The oldest comes first.
    #[serde(default)]
    pub waiting: Vec<EdgeWait>,
    /// Up to ten permissions that it lacks, such as `push orders`.
    pub denied: Vec<String>,
    /// The prefixes of the names that stay at the edge.
    pub local: Vec<String>,
    /// While it is offline: why this node's last attempt has failed.
    pub last_error: Option<String>,
    /// At the node that has the connection: the addresses of the hub at which a new one would fail,
    /// with their errors.
    #[serde(default)]
    pub broken_routes: Option<String>,
    /// Whether the outbox of acked messages is full.
    #[serde(default)]
    pub outbox_full: bool,
    /// The acked messages of this node that a full outbox has not stored.
    #[serde(default)]
    pub overflow_total: u64,
}
