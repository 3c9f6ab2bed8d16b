//! The timers of a node's join, of its fitness to own data, and of its drain.
//!
//! On each check, a node judges whether it should own data, and takes the next steps of its join or
//! drain. The setting `drain-timeout` (30 s) limits a drain. A timer can end a wait for clients,
//! but never lets a node withdraw with its data.

use crate::mesh::Time;

// Checks

/// How often a joining or draining node checks its progress. A check is too costly for each input.
pub(super) const PROGRESS_CHECK_EVERY: Time = Time::from_millis(10);

/// A running node judges its fitness at most this often, when the core's timers wake it anyway.
pub(super) const FITNESS_CHECK_EVERY: Time = Time::from_millis(100);

// Joining

/// A new node waits this long for all members to answer its greeting. Then it joins anyway, because
/// a member may be unable to open a link.
pub const JOIN_TIMEOUT: Time = Time::from_secs(10);

// Fitness

/// A node declares itself unreachable when it has received nothing on its links, or failed its
/// self-test, for this long. A relay replaces a broken link sooner.
pub(super) const SELF_UNREACHABLE_AFTER: Time = Time::from_secs(4);

/// A node goes on standby when its disk has made no progress for this long. A disk that is merely
/// slow must not count, because a hand-off adds to the load.
pub(super) const DISK_FAILS_AFTER: Time = Time::from_secs(10);

/// A node goes on standby when its disk has been full for this long. The time is short, because
/// nothing is committed until the hand-off.
pub(super) const DISK_FULL_AFTER: Time = Time::from_secs(3);

/// A node counts itself as absent when its links have been silent for this long, because the other
/// members may have continued without it.
pub(super) const SELF_ABSENT_AFTER: Time = Time::from_secs(2);

/// After an absence, a node waits this long to learn whether a member has suspected it. If none
/// has, the absence does not count as flapping.
pub(super) const SUSPICION_ARRIVES_WITHIN: Time = Time::from_secs(2);

/// A node that returns repeatedly waits before it owns data again. Each return after the first adds
/// this much to the wait.
pub(super) const FLAPPING_WAIT_STEP: Time = Time::from_secs(10);

/// A node that has worked for this long resets the count of its returns.
pub(super) const FLAPPING_FORGOTTEN_AFTER: Time = Time::from_secs(60);

// Draining

/// A draining node disconnects a sender early if the sender's messages have waited this long. A
/// full queue or a blocking subscriber would never catch up with that sender.
pub(super) const SENDER_STUCK_AFTER: Time = Time::from_secs(2);

/// A drain stops waiting for jobs and readers this long before its timeout, so that the last
/// requests can finish. The reserve is at most a quarter of the timeout. In its last third, the
/// node disconnects its clients.
pub(super) const DRAIN_RESERVE: Time = Time::from_secs(5);

/// A draining node waits this long for its peers to ack the removal of its subscriptions. Then it
/// goes on: a late peer would only count unwanted messages as dropped.
pub(super) const WITHDRAWAL_TIMEOUT: Time = Time::from_secs(2);
