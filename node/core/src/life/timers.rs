//! The timers of a node's join, of its fitness to own data, and of its drain.
//!
//! On each check, a node judges whether it should own data, and takes the next steps of its join or
//! drain. The setting `drain-timeout` (30 s) limits a drain. A timer can end a wait for clients,
//! but never lets a node withdraw with its data.

use crate::mesh::Time;

// How often a node checks its own state

/// How often a joining or draining node checks its progress. A check is too costly for each input.
pub(super) const PROGRESS_CHECK_EVERY: Time = Time::from_millis(10);

/// A running node checks at most this often whether it is fit to own data. The check has no
/// deadline of its own: it runs when the core's timers wake the node.
pub(super) const FITNESS_CHECK_EVERY: Time = Time::from_millis(100);

// The timer for joining the mesh

/// A new node waits this long for all members to answer its greeting. Then it joins anyway, because
/// a member may be unable to open a link.
pub const JOIN_TIMEOUT: Time = Time::from_secs(10);

// The timers that decide whether a node is fit to own data

/// A node declares itself unreachable when it has received nothing on its links, or failed its
/// self-test, for this long. That leaves enough time to reroute a broken link through a relay.
pub(super) const SELF_UNREACHABLE_AFTER: Time = Time::from_secs(4);

/// A node gives up its partitions when its disk has made no progress for this long. A disk that is
/// merely slow must not trigger this, because the hand-off would add to the load.
pub(super) const DISK_FAILS_AFTER: Time = Time::from_secs(10);

/// A node gives up its partitions when its disk has been full for this long. The time is short,
/// because nothing in those partitions is committed until other nodes have taken over.
pub(super) const DISK_FULL_AFTER: Time = Time::from_secs(3);

/// When a node's links have been silent for this long, it assumes that the other members may have
/// continued without it. Repeated absences of this kind can count as flapping.
pub(super) const SELF_ABSENT_AFTER: Time = Time::from_secs(2);

/// After a node was paused or heard no peer, it waits this long to learn whether a member has
/// suspected it of being dead. If none has, that absence does not count as flapping.
pub(super) const SUSPICION_ARRIVES_WITHIN: Time = Time::from_secs(2);

/// A node that fails and recovers repeatedly waits before it owns data again. Each recovery after
/// the first adds this much to the wait.
pub(super) const FLAPPING_WAIT_STEP: Time = Time::from_secs(10);

/// A node that has run this long without a failure forgets its earlier failures, so they no longer
/// count as flapping.
pub(super) const FLAPPING_FORGOTTEN_AFTER: Time = Time::from_secs(60);

// The timers of a drain

/// A draining node disconnects a publisher or pusher early if its messages could not be forwarded
/// for this long. A full queue or a blocking subscriber would never catch up with that client.
pub(super) const SENDER_STUCK_AFTER: Time = Time::from_secs(2);

/// The time at the end of a drain's timeout that is reserved for finishing the last requests, but
/// at most a quarter of the timeout. When the reserve begins, the drain stops waiting for running
/// tasks and slow readers. When a third of it is left, the node disconnects its clients.
pub(super) const DRAIN_RESERVE: Time = Time::from_secs(5);

/// A draining node waits at most this long for its peers to ack the removal of its subscriptions.
/// Going on is harmless: a late peer only counts messages as dropped that no subscriber wants.
pub(super) const WITHDRAWAL_TIMEOUT: Time = Time::from_secs(2);
