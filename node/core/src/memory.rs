//! Keeps the memory of a message close to its length, which is what the budgets count.
//!
//! Forwarded messages are slices of a large buffer and are not copied. But a slice keeps its whole
//! buffer in memory: a hundred bytes that wait for a slow node or subscriber would occupy a quarter
//! of a megabyte, and no budget would include it.

mod budgets;
mod partition_map;
mod prefetch;
mod shrink;
mod small_deque;
mod topic_name;

use std::ops::Range;

use bytes::Bytes;
use zmesh_zmtp::intake::ARENA_BYTES;

pub use self::budgets::Usage;
pub(crate) use self::budgets::{Budgets, KEY_BYTES, RANGE_BYTES};
pub(crate) use self::partition_map::{PartitionMap, RadixKey};
pub(crate) use self::prefetch::prefetch;
pub(crate) use self::shrink::Shrink;
pub(crate) use self::small_deque::SmallDeque;
pub(crate) use self::topic_name::TopicName;

/// Copies a slice that may share a read buffer, so that the buffer can be freed. A slice that is
/// longer than a read buffer has its own memory, and is not copied.
pub fn compact(bytes: &Bytes) -> Bytes {
    if bytes.len() > ARENA_BYTES {
        bytes.clone()
    } else {
        Bytes::copy_from_slice(bytes)
    }
}

/// Returns `range` of `chunk`. A small part of a very large chunk is copied, so that it does not
/// keep the whole chunk in memory. Any other part is a slice.
#[inline]
pub(crate) fn extract(chunk: &Bytes, range: Range<usize>) -> Bytes {
    if chunk.len() > 2 * ARENA_BYTES && range.len() < chunk.len() / 2 {
        Bytes::copy_from_slice(&chunk[range])
    } else {
        chunk.slice(range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_message_does_not_keep_its_large_neighbour_in_memory() {
        let chunk = Bytes::from(vec![7; 4 * ARENA_BYTES]);
        let small = extract(&chunk, 0..ARENA_BYTES + 1);
        assert!(chunk.is_unique() && small.len() == ARENA_BYTES + 1);
        let large = extract(&chunk, ARENA_BYTES..chunk.len());
        assert_eq!(large.as_ptr(), chunk[ARENA_BYTES..].as_ptr());
    }

    #[test]
    fn whatever_fits_into_a_read_buffer_is_copied_out_of_it() {
        let buffer = Bytes::from(vec![7; ARENA_BYTES]);
        let copy = compact(&buffer.slice(..100 << 10));
        assert!(buffer.is_unique() && copy.len() == 100 << 10);
    }
}
