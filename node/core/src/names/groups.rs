//! The name of a group, which is also that of its work queue.

use bytes::Bytes;

pub use super::timers::ABSENCE;

/// The prefix of groups' names, among subscriptions and work queues.
pub const GROUP: &[u8] = b"$group.";

/// The name of a group's subscription to a prefix. All names of a group have the same owner,
/// because the partition depends only on the part before the first space.
pub fn name(group: &[u8], prefix: &[u8]) -> Bytes {
    [GROUP, group, b" ", prefix].concat().into()
}

/// Splits `$group.GROUP PREFIX` into the group and the prefix.
pub fn parts(name: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = name.strip_prefix(GROUP)?;
    let space = rest.iter().position(|byte| *byte == b' ')?;
    Some((&rest[..space], &rest[space + 1..]))
}

/// Whether this names the group through which an edge collects values for its hub.
pub(crate) fn is_nameless(name: &[u8]) -> bool {
    parts(name).is_some_and(|it| it.0.is_empty())
}
