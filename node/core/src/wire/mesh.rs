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
    /// What the sender knows about disks.
    Disk(DiskStatus),
    /// Goes before each [`Message::Disk`].
    DiskNews(Box<DiskNews>),
    /// Replaces [`Message::Disk`] if the running time includes pauses.
    DiskWithPauses {
        /// The status.
        status: DiskStatus,
        /// The part of the running time in which no member is known to have run.
        paused_ms: u64,
    },
    /// A barrier for all patterns, which asks for [`Message::CaughtUp`].
    CatchUp {
        /// Rises with each barrier of the sender.
        number: u64,
        /// The digest of its ring.
        ring: u64,
    },
    /// Follows all messages that the sender had queued.
    CaughtUp {
        /// That of the barrier.
        number: u64,
        /// The sender has the same ring, and has sent its copies and registrations for the
        /// receiver. Otherwise, it answers again when it has.
        agrees: bool,
    },
    /// The sender's own record and those of processes that are away, each with the milliseconds
    /// since it went. Older nodes send no attestation, and ignore it.
    Partners(Vec<(Record, u64)>, Trailing<Attestation>),
}

/// What a node tells about disks before its [`DiskStatus`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct DiskNews {
    /// The sender's wall clock, unless that is behind its disk.
    pub wall_ms: Option<u64>,
    /// The bytes of its tasks and values.
    pub held_bytes: u64,
    /// Its disk is or was full, so it asks for the receiver's `held_bytes`.
    pub lacks_room: bool,
    /// Up to which running time any queue or partition may have forgotten finished ids.
    pub floor_ms: u64,
    /// Partitions and hashes of queues with a later such time, if it is new in this session.
    pub horizons: Vec<(u64, u64)>,
    /// What it knows about earlier members and their data.
    pub history: History,
}

/// What nodes tell each other once one of them has a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct DiskStatus {
    /// Whether the sender has a disk.
    pub has_disk: bool,
    /// Whether it has yet to merge that disk after its start.
    pub is_restoring: bool,
    /// The running time of the mesh.
    pub mesh_ms: u64,
    /// Ids that were finished up to this running time may be forgotten.
    pub forgotten_ms: u64,
    /// For how long groups without members keep their messages, because the mesh has restarted.
    pub keeps_groups_ms: u64,
}
