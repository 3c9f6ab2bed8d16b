//! What nodes tell each other about earlier members and their data.

use bincode::{Decode, Encode};

use crate::mesh::Instance;

/// One node's knowledge of its own disk and of earlier members, as sent to its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct History {
    /// The state in which the sender has found its disk at its start.
    pub stored: Stored,
    /// The names of all members that the mesh has known since it last restarted as a whole. Each
    /// comes with the first of its processes that joined, or `None` if it is only listed on a disk.
    pub roster: Vec<(String, Option<Instance>)>,
    /// Always empty. The field remains so that the encoding does not change.
    pub lost: Vec<(String, u64)>,
    /// Always empty. The field remains so that the encoding does not change.
    pub unmounted: Vec<String>,
}

/// The state in which a node finds its disk at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Stored {
    /// The node has no disk.
    #[default]
    NoDisk,
    /// The disk has all data that the node has synced.
    Intact,
    /// The disk has lost data of which other disks had replicas.
    Empty,
    /// The disk has lost data that no other disk had.
    Lost,
    /// The data folder is new, so the node cannot tell whether an earlier folder had data.
    New,
}
