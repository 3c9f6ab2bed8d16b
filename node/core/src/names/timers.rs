//! The default time of groups, which the settings, publish/subscribe and edges share.

use crate::mesh::Time;

/// After its last consumer has left, a group still collects messages for this long, unless its rule
/// sets `absence`.
pub const ABSENCE: Time = Time::from_secs(30);

/// A group's only consumer has this long after its first subscription to renew its other prefixes.
/// Until then, their messages are neither overtaken nor discarded.
pub(crate) const RENEWAL_TIMEOUT: Time = Time::from_secs(3);
