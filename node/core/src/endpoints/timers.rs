//! The timers that move an address with `failover` between nodes.
//!
//! The core has no tick for them. They are checked when the driver asks whether it may connect,
//! several times a second, or reports a failed attempt. An address also moves when gossip declares
//! its holder dead.

use crate::mesh::Time;

/// Once all members know that a node is a candidate for a failover address, the node waits this
/// long before it may connect. A member may already be connected, and its announcement of that
/// travels over another link, so it may still be on its way.
pub(super) const CANDIDATE_SETTLED_AFTER: Time = Time::from_millis(250);

/// If the node that is elected to connect to a failover address has had no connection for this
/// long, it lets another node try. So a quick restart of the program at that address causes no
/// failover.
pub(super) const CONNECT_TURN: Time = Time::from_secs(2);

/// A node that was paused for this long assumes that another node has taken over its failover
/// address. The paused node's links have closed, so the news of the takeover could arrive too late.
pub(super) const REPLACED_AFTER_PAUSE: Time = Time::from_secs(5);
