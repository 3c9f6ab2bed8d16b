//! The messages between nodes that belong to no messaging pattern. They concern topic rules, disks,
//! barriers, and which nodes have copies of whose data.

use bincode::{Decode, Encode};

use super::rules::{MemberRules, RuleNotes};
use super::trailing::Trailing;
use crate::mesh::{Attestation, History, Record};

/// A message about the state of the mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The rules for topics and queues that the sender or other nodes have in their settings.
    Rules(Vec<MemberRules>, RuleNotes),
    /// The state of the sender's disk, and the sender's reading of the shared clock that counts how
    /// long the mesh has run.
    Disk(DiskStatus),
    /// The sender's wall clock, the size of its data, and up to when finished ids are forgotten.
    /// Sent before a [`Message::Disk`], which it extends.
    DiskNews(Box<DiskNews>),
    /// The state of the sender's disk. It replaces [`Message::Disk`] if the shared clock that
    /// counts how long the mesh has run includes pauses, in which no node is known to have been
    /// active.
    DiskWithPauses {
        /// The state of the sender's disk, as in [`Message::Disk`].
        status: DiskStatus,
        /// How many milliseconds of `status.mesh_ms`, the total time that the mesh has run, were
        /// pauses in which no node is known to have been active.
        paused_ms: u64,
    },
    /// A barrier: asks the receiver to answer [`Message::CaughtUp`] after all messages that it has
    /// queued for the sender, in all patterns.
    CatchUp {
        /// Identifies the barrier, and is repeated in the answer. It rises with each barrier of the
        /// sender.
        number: u64,
        /// A hash of the sender's ring, from which the receiver sees whether it has the same ring.
        ring: u64,
    },
    /// Answers a barrier, behind all messages that the sender had queued for the receiver.
    CaughtUp {
        /// The number of the barrier that this message answers.
        number: u64,
        /// Whether the sender has the same ring as the receiver, and has sent all copies of data
        /// and registrations of workers that this ring assigns to the receiver. If not, the sender
        /// answers the barrier again once both are true.
        agrees: bool,
    },
    /// Statements of the sender and of absent processes on which nodes have copies of their data.
    /// Each comes with the milliseconds for which its process has been absent. The [`Attestation`]
    /// adds evidence for judging whether data may be missing; older releases neither send nor read
    /// it. The last list has one item if the receiver's node has lost the data of its previous
    /// process, which had fallen silent.
    Partners(Vec<(Record, u64)>, Trailing<Attestation>, Trailing<bool>),
}

/// Extends a node's [`DiskStatus`], and is sent to peers just before it: the node's wall clock, the
/// size of its data, and up to when finished ids are forgotten.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct DiskNews {
    /// The sender's wall clock, in milliseconds since 1970. `None` if that clock is behind the time
    /// stored on the sender's disk.
    pub wall_ms: Option<u64>,
    /// The total size of the tasks and last values that the sender stores.
    pub held_bytes: u64,
    /// Whether the sender's disk is or was full. If so, the receiver is asked to report how many
    /// bytes of data it stores (`held_bytes`).
    pub lacks_room: bool,
    /// Any queue or partition may have forgotten the tasks that were finished and the topics that
    /// were deleted up to this time. The time counts the milliseconds that the mesh has run.
    pub floor_ms: u64,
    /// The partitions and queues that have forgotten deletions or finished tasks from after the
    /// time `floor_ms`. Each entry has the partition or the hash of the queue's name, and the time
    /// up to which it has forgotten them. An entry is sent once in each session.
    pub horizons: Vec<(u64, u64)>,
    /// Whether the sender's disk has survived its restart, and which present and former nodes of
    /// the mesh it remembers.
    pub history: History,
    /// An optional flag, encoded as a list. It has one entry if the sender's disk is nearly full,
    /// so that no backlog may move there.
    pub is_short: Trailing<bool>,
}

/// The state of a node's disk. All nodes send it to their peers as soon as any node of the mesh has
/// a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct DiskStatus {
    /// Whether the sender has a disk.
    pub has_disk: bool,
    /// Whether the sender has yet to merge the data from its disk after its start.
    pub is_restoring: bool,
    /// For how many milliseconds the mesh has run. This shared clock advances while any node runs,
    /// and each node adopts the highest reading.
    pub mesh_ms: u64,
    /// Nodes may have forgotten the tasks that were finished and the topics that were deleted up to
    /// this time. Like `mesh_ms`, the time counts the milliseconds that the mesh has run.
    pub forgotten_ms: u64,
    /// After a restart of the whole mesh: for how many more milliseconds a group keeps its messages
    /// although none of its clients is connected.
    pub keeps_groups_ms: u64,
}
