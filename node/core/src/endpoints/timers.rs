//! The timers that move an address with `failover` between nodes.
//!
//! The core has no tick for them. They are checked when the driver asks whether it may connect,
//! several times a second, or reports a failed attempt. An address also moves when gossip declares
//! its holder dead.

use crate::mesh::Time;

/// Once all members know a new candidate, it waits this long before it may take the address. The
/// members' own announcements travel over other connections, and may still be on their way.
pub(super) const CANDIDATE_SETTLED_AFTER: Time = Time::from_millis(250);

/// A holder that has had no connection for this long leaves the address to the next candidate. A
/// program that restarts faster stays with its node.
pub(super) const CONNECT_TURN: Time = Time::from_secs(2);

/// After a pause of this length, a holder assumes that another candidate has replaced it. Its links
/// have closed, so the announcement could arrive too late.
pub(super) const REPLACED_AFTER_PAUSE: Time = Time::from_secs(5);
