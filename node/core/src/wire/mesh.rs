//! The messages between nodes that belong to no pattern: rules, disks, barriers and partners.

use bincode::{Decode, Encode};

use super::rules::{MemberRules, RuleNotes};
use super::trailing::Trailing;
use crate::mesh::{Attestation, History, Record};

/// A message about the state of the mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The rules of the sender, or of other members.
    Rules(Vec<MemberRules>, RuleNotes),
    /// The state of the sender's disk, and the running time of the mesh.
    Disk(DiskStatus),
    /// Further facts about the sender's data, sent before a [`Message::Disk`].
    DiskNews(Box<DiskNews>),
    /// Sent instead of [`Message::Disk`] if the mesh's running time includes periods in which no
    /// member is known to have run.
    DiskWithPauses {
        /// The state of the sender's disk, as in [`Message::Disk`].
        status: DiskStatus,
        /// The part of the running time in which no member is known to have run.
        paused_ms: u64,
    },
    /// A barrier: asks the receiver to answer [`Message::CaughtUp`] after all messages that it has
    /// queued for the sender, in all patterns.
    CatchUp {
        /// Rises with each barrier of the sender.
        number: u64,
        /// The digest of the sender's ring.
        ring: u64,
    },
    /// Answers a barrier, behind all messages that the sender had queued for the receiver.
    CaughtUp {
        /// The number of the barrier that this message answers.
        number: u64,
        /// Whether the sender has the same ring, and has sent the copies and worker registrations
        /// that belong at the receiver. If not, it answers again once that is so.
        agrees: bool,
    },
    /// States which nodes have copies of the sender's data, and of absent processes' data. Each
    /// statement comes with the milliseconds since its process went. Older nodes neither send nor
    /// read the [`Attestation`], which has further facts about the sender.
    Partners(Vec<(Record, u64)>, Trailing<Attestation>),
}

/// Facts about a node's clock and data, which it sends before its [`DiskStatus`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct DiskNews {
    /// The sender's wall clock, unless it is earlier than the time stored on the sender's disk.
    pub wall_ms: Option<u64>,
    /// The bytes of the sender's tasks and values.
    pub held_bytes: u64,
    /// The sender's disk is or was full, so it asks for the receiver's `held_bytes`.
    pub lacks_room: bool,
    /// In any queue or partition, ids that were finished up to this running time of the mesh may be
    /// forgotten.
    pub floor_ms: u64,
    /// The partitions and queues (by hash) that have forgotten finished ids beyond `floor_ms`, each
    /// with its time. A session carries each entry once.
    pub horizons: Vec<(u64, u64)>,
    /// The sender's knowledge of earlier members and their data.
    pub history: History,
}

/// The state of a node's disk. Nodes exchange it once any member has a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct DiskStatus {
    /// Whether the sender has a disk.
    pub has_disk: bool,
    /// Whether the sender has yet to merge the data from its disk after its start.
    pub is_restoring: bool,
    /// The running time of the mesh.
    pub mesh_ms: u64,
    /// Ids that were finished up to this running time may be forgotten.
    pub forgotten_ms: u64,
    /// For how long groups without members keep their messages, because the mesh has restarted.
    pub keeps_groups_ms: u64,
}
