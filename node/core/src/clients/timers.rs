//! The times by which clients are slowed or disconnected while memory is short. Each tick of the
//! core reviews them.

use crate::mesh::Time;

/// A member that runs short announces the rate at which its free room would last this long. As the
/// room shrinks, so does the rate, until the oldest keys expire.
pub(super) const KEY_ROOM_LASTS: Time = Time::from_secs(60);

/// A client is read until its writes are this far ahead of its share of the rate. It is longer than
/// a tick, so that a client that keeps to the rate never waits.
pub(super) const WRITE_CREDIT: Time = Time::from_millis(500);

/// The longest pause of a client after many writes that were read at once. Its next writes then get
/// their acks before it gives them up.
pub(super) const MAX_WRITE_DEBT: Time = Time::from_secs(20);

/// The longest pause of a worker, whatever it has written. Its reports and replies wait behind its
/// writes, so this is well below the time for a task or a request.
pub(super) const MAX_WORKER_PAUSE: Time = Time::from_secs(1);

/// A client that has read none of its replies for this long is disconnected, if all unread replies
/// fill their budget. The gets that wait for that memory then continue before they time out.
pub(super) const REPLIES_STALLED_AFTER: Time = Time::from_secs(3);
