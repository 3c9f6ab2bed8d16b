//! The times by which acked writes are slowed while a member lacks the memory for their keys. Each
//! tick of the core reviews them.

use crate::mesh::Time;

/// A member that runs short announces the rate at which its free room would last this long. As the
/// room shrinks, so does the rate, until the oldest keys expire.
pub(super) const KEY_ROOM_LASTS: Time = Time::from_secs(60);

/// A client is read until its writes are this far ahead of its share of the rate. It is longer than
/// a tick, so that a client that keeps to the rate never waits.
pub(super) const WRITE_CREDIT: Time = Time::from_millis(500);

/// The longest pause of a client after many writes that were read at once. Its next writes then get
/// their acks before it gives them up.
pub(super) const MOST_WRITE_DEBT: Time = Time::from_secs(20);
