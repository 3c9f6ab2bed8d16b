//! The timers that decide when a node dials a peer, and by which route.
//!
//! Dialing has no tick: each peer has its own deadline. Only the self-test runs when the driver
//! calls `Dialing::review`. The driver also limits each step of an attempt, and pings each link
//! every second, unless it rests. None of the times here is a setting.

use crate::mesh::Time;

// Timers for dialing a peer directly

/// The pause before a node dials a peer again after a first failure. It is short, because most
/// faults are brief.
pub const FIRST_REDIAL_PAUSE: Time = Time::from_millis(50);

/// The pause between failed attempts to dial a peer doubles up to this time. While a link is
/// relayed, the node also tests the direct route at this interval.
pub const MAX_REDIAL_PAUSE: Time = Time::from_secs(1);

/// When a link has brought no ack or PONG for this long, the node tries other routes. So a relay
/// takes over before 2 s of silence make the two nodes count as cut off.
pub(super) const LINK_OVERDUE_AFTER: Time = Time::from_millis(1300);

/// In a large mesh, an attempt counts towards the limit of attempts for at most this long after it
/// has begun. Then a waiting one may begin.
pub(super) const SLOT_TAKEN_FOR: Time = Time::from_secs(1);

/// If the driver's review comes this much later than a tick after the last one, this node lags. In
/// a large mesh, it then counts as overloaded for [`OVERLOAD_LASTS`].
pub(super) const OVERLOAD_LAG: Time = Time::from_millis(100);

/// A node in a large mesh that lags by this much also stops its self-test for [`OVERLOAD_LASTS`].
/// The test could fail although no path is broken.
pub(super) const STARVATION_LAG: Time = Time::from_millis(500);

/// For this long after it has lagged, a node in a large mesh makes few attempts. Its links probably
/// look broken because of its load.
pub(super) const OVERLOAD_LASTS: Time = Time::from_secs(5);

// Timers for resting links

/// The dialer of a resting link pings it this long after its last ping. That is well below the time
/// after which firewalls forget a connection, and a session ends.
pub(super) const REST_PING_EVERY: Time = Time::from_secs(10);

/// If no further ping has arrived this long after the last one, the acceptor of a resting link
/// begins to count the silence as a fault.
pub(super) const REST_OVERDUE_AFTER: Time = Time::from_secs(12);

/// After a rest, a link's silence counts as a fault only when its last round trip has passed once
/// more. A longer round trip counts as this time, because it is due to a stall.
pub(super) const MAX_REST_ROUND_TRIP: Time = Time::from_secs(2);

// Timers for the search for a relay

/// The head start before relays are tried: for the direct route if a link is missing, or for the
/// link's own route if the link has fallen silent. This is also the first pause between two rounds
/// of the search for a relay.
pub(super) const FIRST_RELAY_PAUSE: Time = Time::from_millis(200);

/// The pause between two rounds of the search for a relay doubles up to this time.
pub(super) const MAX_RELAY_PAUSE: Time = Time::from_secs(2);

/// After a relay has reached the peer, the node waits this long before it uses that relay.
/// Meanwhile, it retries the current link's route, or the direct route if there is no link, because
/// the peer or the network may just have recovered.
pub(super) const USUAL_ROUTE_GRACE: Time = Time::from_millis(100);

// Timers for switching a relayed link back to the direct route

/// A relayed link switches back to the direct route when all test connections on that route have
/// reached the peer for at least this long.
pub(super) const MIN_PROBATION: Time = Time::from_secs(4);

/// The longest time for which a direct route must work before a relayed link switches back to it.
/// The required time doubles whenever the route fails soon after a switch, because each failure
/// stalls the link.
pub(super) const MAX_PROBATION: Time = Time::from_secs(64);

/// When a link has been direct for this long, the earlier failures of that route are forgotten.
/// After its next failure, the route must work for only [`MIN_PROBATION`] before the link switches
/// back to it.
pub(super) const PROBATION_RESET_AFTER: Time = Time::from_secs(120);

// Timers for the self-test, in which a node connects to itself through a member

/// The self-test first tries a few members as relays, and waits this long before it tries all
/// others. This is also the pause between a passed test and the next one.
pub(super) const SELF_TEST_PAUSE: Time = Time::from_secs(1);
