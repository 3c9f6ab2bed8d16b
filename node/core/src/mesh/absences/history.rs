//! What nodes tell each other about earlier members and their data.

use bincode::{Decode, Encode};

use crate::mesh::Instance;

/// What one node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct History {
    /// What it has found at its start.
    pub stored: Stored,
    /// The members that the mesh has met or remembered since it last restarted as a whole, each
    /// with its first process that has joined.
    pub roster: Vec<(String, Option<Instance>)>,
    /// Always empty. It keeps its place in the encoding.
    pub lost: Vec<(String, u64)>,
    /// The same.
    pub unmounted: Vec<String>,
}

/// What a node finds at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Stored {
    /// It has no disk.
    #[default]
    NoDisk,
    /// Its disk has all that it has synced.
    Intact,
    /// Its disk has lost data of which other disks had replicas.
    Empty,
    /// Its disk has lost data that no other one had.
    Lost,
    /// Its folder is new, so it cannot tell what an earlier one had.
    New,
}
