//! The timers that decide when a node dials a peer, and by which route.
//!
//! Dialing has no tick: each peer has its own deadline. Only the self-test runs when the driver
//! calls `Dialing::review`. The driver also limits each step of an attempt, and pings each link
//! every second. None of the times here is a setting.

use crate::mesh::Time;

// The direct route

/// The pause before a node dials a peer again after a first failure. It is short, because most
/// failures end at once.
pub const FIRST_REDIAL_PAUSE: Time = Time::from_millis(50);

/// The pause between failed attempts to dial a peer doubles up to this time. A relayed link also
/// tests the direct route this often.
pub const MAX_REDIAL_PAUSE: Time = Time::from_secs(1);

/// When a link has brought no ack or PONG for this long, the node tries other routes. So a relay
/// takes over before 2 s of silence make the two nodes count as cut off.
pub(super) const LINK_OVERDUE_AFTER: Time = Time::from_millis(1300);

// Relays

/// When a link is missing or overdue, its usual route gets this head start before relays are asked.
/// This is also the first pause between two rounds of relays.
pub(super) const FIRST_RELAY_PAUSE: Time = Time::from_millis(200);

/// The pause between two rounds of the search for a relay doubles up to this time.
pub(super) const MAX_RELAY_PAUSE: Time = Time::from_secs(2);

/// When a relay has reached the peer, a new attempt on the usual route gets this long to win. The
/// peer or the network may just have returned.
pub(super) const USUAL_ROUTE_GRACE: Time = Time::from_millis(100);

// The return from a relay

/// A relayed link returns to the direct route when that route has answered every attempt for this
/// long.
pub(super) const MIN_PROBATION: Time = Time::from_secs(4);

/// The probation of a direct route doubles up to this time whenever the route fails again soon,
/// because each failure stalls the link.
pub(super) const MAX_PROBATION: Time = Time::from_secs(64);

/// When a direct route has worked for this long, its next probation lasts only [`MIN_PROBATION`].
pub(super) const PROBATION_RESET_AFTER: Time = Time::from_secs(120);

// The self-test

/// A self-test waits this long for its first relays before it asks all other members. After a
/// success, the next test waits just as long.
pub(super) const SELF_TEST_PAUSE: Time = Time::from_secs(1);
