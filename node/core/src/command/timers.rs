//! The times that belong to the protocols of clients. `services` and `queues` run the timers.

use crate::mesh::Time;

/// The longest delay that a client can choose for a task. A longer delay gets `bad_request`.
pub const MAX_DELAY: Time = Time::from_secs(366 * 24 * 3600);

/// A Majordomo worker gets a heartbeat when the node has sent it nothing for this long. The RFCs
/// specify no interval, but their examples use this value.
pub(super) const HEARTBEAT_EVERY: Time = Time::from_millis(2500);

/// The interval of heartbeats to a Majordomo worker that packs its header into one frame. Such
/// workers use the reference implementation of MDP/0.2, which gives up on a broker after 3 s of
/// silence.
pub(super) const PACKED_HEARTBEAT_EVERY: Time = Time::from_millis(1500);
