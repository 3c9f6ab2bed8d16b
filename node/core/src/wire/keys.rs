//! The bit pattern in an idempotency key that tells other nodes that the key comes from a
//! restricted client.

const RESTRICTED: u128 = 0xffff;

/// Sets the lowest 16 bits of an idempotency key, which tells other nodes that it comes from a
/// restricted client.
pub(crate) fn restricted(key: u128) -> u128 {
    key | RESTRICTED
}

/// Whether an idempotency key comes from a restricted client, as shown by its lowest 16 bits all
/// being set.
pub(crate) fn is_restricted(key: u128) -> bool {
    key & RESTRICTED == RESTRICTED
}
