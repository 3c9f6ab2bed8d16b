//! The timers of a node's disk.
//!
//! A batch is due at once if an ack waits for it, and otherwise at a deadline from this file. On
//! each timeout, the node also checks the wait at its start, and whether its peers need its status.
//! No timer replaces a sync. `life` decides when a node with a failing disk withdraws.

use crate::mesh::Time;

// Batches

/// Changes that no ack waits for are written this long after the last batch was taken.
pub(super) const LAZY_BATCH_EVERY: Time = Time::from_millis(100);

/// If nothing changes for this long, a batch writes only the header, to renew the stored clocks.
pub(super) const HEADER_EVERY: Time = Time::from_secs(60);

/// A write that makes no progress for this long no longer delays a drain, unless no other node
/// stays.
pub(super) const WRITE_STUCK_AFTER: Time = Time::from_secs(3);

// A full disk

/// A disk counts as staying full if it still refuses a batch this long after the first refusal. The
/// driver retries every second, with the space that finished tasks have freed.
pub(super) const SHORTAGE_CONFIRMED_AFTER: Time = Time::from_secs(2);

/// How often a node whose disk was full checks the free space, and asks the members how much data
/// they have.
pub(super) const SHORTAGE_CHECK_EVERY: Time = Time::from_secs(2);

// The start

/// How long a starting node waits for the members that its disk remembers. Then it merges its disk
/// without them.
pub const START_WAIT: Time = Time::from_secs(10);

/// The disk forgets a member that has not been alive for this much running time, so that later
/// starts do not wait for that member.
pub(super) const MEMBER_REMEMBERED_FOR: Time = Time::from_secs(3600);

/// A disk that returns within this time is always merged. A mesh at its limit of finished ids may
/// have forgotten some already, but so short an absence brings few finished tasks back.
pub(super) const NEVER_STALE_WITHIN: Time = Time::from_secs(120);

// Clocks

/// A node tells its peers about forgotten finished ids at most this often, and sends them the
/// mesh's running time at least this often.
pub(super) const DISK_NEWS_EVERY: Time = Time::from_secs(10);

/// Two wall clocks confirm each other if they differ by less than this.
pub(super) const WALL_TOLERANCE_MS: u64 = 60_000;

/// If the wall clock has gained this much on the running time since the last batch, it was set
/// forward, and the header is written at once.
pub(super) const WALL_JUMP_MS: u64 = 1000;

/// 1 January 2020. A stored wall clock before this date was never set, so it cannot measure
/// downtime.
pub(super) const EARLIEST_WALL_MS: u64 = 1_577_836_800_000;
