//! The JSON types with all fields of this version, which the node and the program `zmesh` use.
//!
//! A released open type gets no new field. Instead, a type of the same name here hides it, and so
//! does one for each type that contains it. The JSON converts between the two.

use serde::{Deserialize, Serialize};

pub use super::*;

/// `GET /api/v1/mesh`: the overviews of all nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Mesh {
    /// Name of the node that answers.
    pub node: String,
    /// Its cluster.
    pub cluster: String,
    /// When the answer was built, in milliseconds since 1970.
    pub at_ms: u64,
    /// All members that the answering node knows, sorted by name.
    pub members: Vec<Member>,
    /// The live members, sorted by name.
    pub nodes: Vec<MeshNode>,
    /// Services of the mesh, sorted by name; at most 100, those with the most requests in flight.
    /// This includes services without workers that were requested.
    #[serde(default)]
    pub services: Vec<Service>,
    /// Work queues of the mesh, sorted by name; at most 100: first those with tasks but without
    /// workers, then those without a complete replica, then those with the most tasks.
    #[serde(default)]
    pub queues: Vec<Queue>,
    /// The latest events of all nodes, oldest first; at most 200.
    pub events: Vec<Event>,
    /// The settings that differ between members; at most 32, those of topics first.
    #[serde(default)]
    pub differences: Vec<Difference>,
}
