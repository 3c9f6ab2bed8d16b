//! The timers that decide how this node sees its peers, and the times that higher layers share.
//!
//! The mesh has no deadline of its own. On each tick of the core, it checks which peers have become
//! silent or unreachable, and which waits have run out. The timers of links and of the agreement
//! count `Awake` time, so a pause of this node does not make them expire.
//!
//! No timer here declares a peer dead. Gossip does that: see `timers.rs` in its crate.

use super::Time;

// Delays of messages, and pauses of this node

/// The longest time that a message is assumed to need from one node to another, unless it waits on
/// a stalled or broken link. So if a message states how old something is, the true age on arrival
/// can be greater by this much.
pub(crate) const TRANSIT: Time = Time::from_millis(500);

/// If an input comes this long after the core's deadline, this node was paused, and must catch up
/// with its peers. The peers need longer than this to declare a node dead.
pub(crate) const PAUSE: Time = Time::from_secs(1);

// The timers for links that are silent or down

/// If the link from a peer has carried nothing for this long, the peer's next messages count as old
/// until it answers a barrier. Links carry a ping every second, so that ping is well overdue. The
/// time for which a link has rested does not count.
pub(crate) const LINK_STALLED_AFTER: Time = Time::from_millis(1400);

/// A link that has carried nothing for this long is reported to gossip as broken. If both links to
/// a peer are that silent, this node counts as cut off from the peer, which may have declared this
/// node dead.
pub(super) const LINK_SILENT_AFTER: Time = Time::from_secs(2);

/// If the link that this node dials to an owner has been down for this long, published messages go
/// to the owner's successor.
pub(super) const PEER_UNLINKED_AFTER: Time = Time::from_secs(2);

/// A peer counts as unreachable when one of the two links to it has been down for this long, or
/// both have been silent for this long. This node then moves its replicas from that peer to others.
pub(super) const PEER_UNREACHABLE_AFTER: Time = Time::from_secs(5);

// The timers for catching up with the peers

/// After a pause, a cut or a change of owners, a node waits this long for its peers to answer its
/// barriers and agree. Then it serves clients without the missing answers, because a peer may hang.
/// Only the deliveries of tasks at a node that was away wait longer.
pub(crate) const AGREEMENT_TIMEOUT: Time = Time::from_secs(2);

/// When those deliveries have waited this long, a finding names the peers that they wait for.
pub(super) const NEWS_OVERDUE_AFTER: Time = Time::from_secs(5);

// The timers for absent members whose data may be missing

/// When a member returns with data that was missing, reads wait at most this long for the data to
/// reach its owners. After that, a read returns the available data, followed by an error.
pub(super) const RETURN_MERGE_TIMEOUT: Time = Time::from_secs(30);

/// When a member has been away for this long, its data counts as lost, and reads succeed without
/// that data.
pub(super) const DATA_LOST_AFTER: Time = Time::from_secs(600);

/// Health findings report a member for this long after it disappeared with its disk, lost its data,
/// or returned with a new data folder. An absent disk is also reported for as long as gossip lists
/// its node as dead.
pub(super) const ABSENCE_REPORTED_FOR: Time = Time::from_secs(3600);

/// The limit for the length of an absence that a peer reports. It keeps sums from overflowing.
pub(super) const LONGEST_ABSENCE: Time = Time::from_secs(100 * 365 * 24 * 3600);
