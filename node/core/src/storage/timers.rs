//! The timers of a node's disk.
//!
//! A batch is due at once if an ack waits for it, and otherwise at a deadline from this file. On
//! each timeout, the node also checks the wait at its start, and whether its peers need its status.
//! No timer replaces a sync. `life` decides when a node with a failing disk withdraws.

use crate::mesh::Time;

// Timers for writing batches to the disk

/// Changes that no ack waits for are written to the disk this long after the first of them. Often,
/// an ack begins to wait for them a moment later, and one batch then serves both.
pub(super) const LAZY_BATCH_AFTER: Time = Time::from_millis(100);

/// If nothing was written to the disk for this long, the node rewrites the disk's header. That
/// keeps the stored clock readings fresh, from which the next start estimates the downtime.
pub(super) const HEADER_EVERY: Time = Time::from_secs(60);

/// A draining node stops waiting for a disk write that has made no progress for this long. It keeps
/// waiting if no other node stays in the mesh to take its data.
pub(super) const WRITE_STUCK_AFTER: Time = Time::from_secs(3);

// Timers for a full disk

/// A disk counts as staying full if a batch still does not fit this long after the first failed
/// write. Meanwhile, the driver retries every second, and may succeed because erasing finished
/// tasks frees space.
pub(super) const SHORTAGE_CONFIRMED_AFTER: Time = Time::from_secs(2);

/// How often a node whose disk was full checks whether it can own data again. It measures its disk
/// space, and asks the members how much data they have.
pub(super) const SHORTAGE_CHECK_EVERY: Time = Time::from_secs(2);

// Timers for the start of a node with a disk

/// How long a starting node waits to hear from the members that its disk lists. After this time, it
/// merges its stored data even if some have not answered.
pub const START_WAIT: Time = Time::from_secs(10);

/// A node removes a member from the list on its disk when it has not seen that member alive for
/// this long, so that later starts do not wait for it. The node's own downtime does not count.
pub(super) const MEMBER_REMEMBERED_FOR: Time = Time::from_secs(3600);

/// If a node restarts within this time, its stored data never counts as too old to merge. A very
/// busy mesh may already have forgotten the ids of some tasks that were finished meanwhile. Those
/// tasks then run again, but after so short an absence they are few.
pub(super) const NEVER_STALE_WITHIN: Time = Time::from_secs(120);

// Intervals and tolerances for the clocks that measure a node's downtime

/// The interval of two messages to peers. A node reports at most this often that it has forgotten
/// more finished ids. It sends its reading of the members' shared uptime clock at least this often.
pub(super) const DISK_NEWS_EVERY: Time = Time::from_secs(10);

/// Two wall-clock times, such as this node's and a peer's, count as agreeing if they differ by less
/// than this.
pub(super) const WALL_TOLERANCE_MS: u64 = 60_000;

/// If the wall clock has advanced this much more than the monotonic clock since the last disk
/// write, it counts as set forward. The new time is then stored at once, so that the next start
/// does not mistake the jump for downtime.
pub(super) const WALL_JUMP_MS: u64 = 1000;

/// 1 January 2020, in milliseconds since 1970. An earlier time on the disk comes from a wall clock
/// that was never set, so it cannot show how long the node was down.
pub(super) const EARLIEST_WALL_MS: u64 = 1_577_836_800_000;
