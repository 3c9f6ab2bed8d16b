//! The timers that tasks, last values and acked messages share.

use crate::mesh::Time;

/// Starts when a node first sees an idempotency key. Until it ends, a message with the same key is
/// a resend. Afterwards, a client may use its id for another message.
pub(crate) const KEY_LIFETIME: Time = Time::from_secs(120);
