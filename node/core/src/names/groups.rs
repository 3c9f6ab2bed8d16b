//! The name of a group, which is also that of its work queue.

use bytes::Bytes;

pub use super::timers::ABSENCE;
pub(crate) use super::timers::RENEWAL_TIMEOUT;

/// The prefix that marks a subscription, or the name of a work queue, as that of a group.
pub const GROUP: &[u8] = b"$group.";

/// A consumer's former prefix counts as given up after so many starts that have ended within their
/// wait for it. A program that ends at a short silence would otherwise never get anything. systemd
/// gives up a program that crashes after five starts.
pub const MOST_SHORT_STARTS: usize = 6;

/// Builds `$group.GROUP PREFIX`, which names a group's subscription to a topic prefix, and its work
/// queue. All queues of a group have the same owner, because the partition depends only on the part
/// before the first space.
pub fn name(group: &[u8], prefix: &[u8]) -> Bytes {
    [GROUP, group, b" ", prefix].concat().into()
}

/// Splits `$group.GROUP PREFIX` into the group and the prefix.
pub fn parts(name: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = name.strip_prefix(GROUP)?;
    let space = rest.iter().position(|byte| *byte == b' ')?;
    Some((&rest[..space], &rest[space + 1..]))
}

/// The beginning that the name of a group's queue shares with the group's other queues.
pub(crate) fn stem(name: &Bytes) -> Option<Bytes> {
    parts(name).map(|(_, prefix)| name.slice(..name.len() - prefix.len()))
}

/// Whether `name` is `$group. PREFIX`, with an empty group name. An edge uses that group to collect
/// writes of last values for its hub.
pub(crate) fn is_nameless(name: &[u8]) -> bool {
    parts(name).is_some_and(|(group, _)| group.is_empty())
}
