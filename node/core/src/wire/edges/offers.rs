//! Encodes the time of a write into an idempotency key, for a value that an edge sends again in
//! case the hub has lost it. The key carries that time to the topic's owner at the hub.
//!
//! The key's usual bits for a stamp must stay `WriteStamp::IF_LOST`, because owners of older
//! releases recognize such a value only by that. So the time, to a millisecond, goes into the other
//! bits. Older nodes put a hash there, so a checksum shows whether these bits are a time.

use crate::wire::Stamp;

const CHECK: u64 = (1 << 20) - 1;

/// Builds the idempotency key for a value that an edge sends again in case the hub has lost it. The
/// key contains the `time` of the write and a checksum of the topic's `name`. Bits 32 to 95, where
/// other writes of edges have their stamp, stay 0.
pub(crate) fn dated_key(time: Stamp, name: &[u8]) -> u128 {
    let bits = time.get() & !CHECK | check_of(name);
    u128::from(bits >> 32) << 96 | u128::from(bits as u32)
}

pub(crate) fn date_in(key: u128, name: &[u8]) -> Option<Stamp> {
    let bits = ((key >> 96) as u64) << 32 | u64::from(key as u32);
    (bits & CHECK == check_of(name)).then_some(Stamp::new(bits & !CHECK))
}

fn check_of(name: &[u8]) -> u64 {
    let [a, b, c, ..] = *blake3::hash(name).as_bytes();
    u64::from(u32::from_le_bytes([a, b, c, 0])) & CHECK
}
