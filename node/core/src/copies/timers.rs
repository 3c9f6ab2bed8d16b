//! The timers that tasks, last values and acked messages share.

use crate::mesh::Time;

/// How long a node remembers an idempotency key after first seeing it. During this time, a message
/// with the same key counts as a resend. Afterwards, a client may reuse the key for another
/// message.
pub(crate) const KEY_LIFETIME: Time = Time::from_secs(120);
