//! The timers that decide how this node sees its peers, and the times that higher layers share.
//!
//! The mesh has no deadline of its own. On each tick of the core, it checks which peers have become
//! silent or unreachable, and which waits have run out. The timers of links and of the agreement
//! count `Awake` time, so a pause of this node does not make them expire.
//!
//! No timer here declares a peer dead. Gossip does that: see `timers.rs` in its crate.

use super::Time;

// Delays

/// The longest time that a message is assumed to need from one node to another, unless it waits on
/// a stalled or broken link. An age that a peer reports can be too low by this much.
pub(crate) const TRANSIT: Time = Time::from_millis(500);

/// If an input comes this long after the core's deadline, this node was paused, and must catch up
/// with its peers. The peers need longer than this to declare a node dead.
pub(crate) const PAUSE: Time = Time::from_secs(1);

// Links

/// If the link from a peer has carried nothing for this long, the peer's next messages count as old
/// until it answers a barrier. Links carry a ping every second, so that ping is well overdue.
pub(super) const LINK_STALLED_AFTER: Time = Time::from_millis(1400);

/// A link that has carried nothing for this long is reported to gossip as broken. If both links to
/// a peer are silent, this node counts as cut off, because the peer may have declared it dead.
pub(super) const LINK_SILENT_AFTER: Time = Time::from_secs(2);

/// If the link that this node dials to an owner has been down for this long, published messages go
/// to the owner's successor.
pub(super) const PEER_UNLINKED_AFTER: Time = Time::from_secs(2);

/// A peer counts as unreachable when one of its links has been down for this long, or both have
/// been silent. Replicas then move to other nodes.
pub(super) const PEER_UNREACHABLE_AFTER: Time = Time::from_secs(5);

// Catching up

/// After a pause, a cut or a change of owners, a node waits this long for its peers to agree (see
/// `barrier`). Then it serves without the missing answers, because a peer may hang.
pub(crate) const AGREEMENT_TIMEOUT: Time = Time::from_secs(2);

// Absent members

/// When an awaited member returns, readers wait this long for its copies to reach their owners.
/// Then they get the available data and an error.
pub(super) const RETURN_MERGE_TIMEOUT: Time = Time::from_secs(30);

/// When a member has been away for this long, its data counts as lost, and reads succeed without
/// that data.
pub(super) const DATA_LOST_AFTER: Time = Time::from_secs(600);

/// Findings name a member for this long after its disk went absent, its data was lost or its folder
/// was replaced. An absent disk is also named for as long as gossip reports its node as dead.
pub(super) const ABSENCE_REPORTED_FOR: Time = Time::from_secs(3600);
