//! The times that affect tunnels.
//!
//! A connection has no timeout of its own. On each tick of the core, the node closes the
//! connections whose tunnel has moved to another node, or whose session has ended. A session ends
//! after 20 s without an ack.

use crate::mesh::Time;

/// If a peer's ack of tunnel data takes this much longer than its fastest ack, bytes are queuing on
/// the link. The tunnels' congestion window then shrinks.
pub(super) const TARGET_QUEUE_DELAY: Time = Time::from_millis(25);
