//! The times that affect tunnels.
//!
//! A connection has no timeout of its own. On each tick of the core, the node closes the
//! connections whose tunnel has moved to another node, or whose session has ended. A session ends
//! after 20 s without an ack.

use crate::mesh::Time;

/// If an ack takes this much longer than the fastest ack, bytes are queuing on the link, and the
/// window of the tunnels shrinks.
pub(super) const TARGET_QUEUE_DELAY: Time = Time::from_millis(25);
