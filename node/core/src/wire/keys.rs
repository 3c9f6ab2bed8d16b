//! The mark in a deduplication key that tells other nodes that its client has restricted rights.

const RESTRICTED: u128 = 0xffff;

/// Marks a deduplication key as the key of a restricted client.
pub(crate) fn restricted(key: u128) -> u128 {
    key | RESTRICTED
}

/// Whether a deduplication key has the mark of a restricted client.
pub(crate) fn is_restricted(key: u128) -> bool {
    key & RESTRICTED == RESTRICTED
}
