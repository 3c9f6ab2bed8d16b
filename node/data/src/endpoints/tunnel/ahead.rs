//! Bytes that were read from a program before there was credit for them.

use std::cell::Cell;
use std::collections::VecDeque;

use bytes::{Buf, Bytes};

use crate::zmtp::intake::ARENA_BYTES;

/// Twice the largest send buffer that Linux gives a socket by default.
const MAX_BYTES: usize = 8 << 20;

/// Invariant: `used` is the total capacity of all `ReadAhead` buffers of the node. An empty buffer
/// has no capacity.
pub(super) struct ReadAhead<'a> {
    bytes: VecDeque<u8>,
    used: &'a Cell<usize>,
}

impl<'a> ReadAhead<'a> {
    pub(super) fn new(used: &'a Cell<usize>) -> Self {
        let bytes = VecDeque::new();
        Self { bytes, used }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// How many more bytes fit into this buffer. All connections share `budget`.
    pub(super) fn free_bytes(&self, budget: usize) -> usize {
        let available = self.bytes.capacity() + budget.saturating_sub(self.used.get());
        // Round down, because `push` reserves a power of two.
        let capacity: usize = match available.min(MAX_BYTES).checked_ilog2() {
            Some(exponent) => 1 << exponent,
            None => 0,
        };
        capacity.saturating_sub(self.bytes.len())
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        let length = self.bytes.len();
        let others = self.used.get() - self.bytes.capacity();
        self.bytes
            .reserve_exact((length + bytes.len()).next_power_of_two() - length);
        self.bytes.extend(bytes);
        self.used.set(others + self.bytes.capacity());
    }

    pub(super) fn take(&mut self, max_bytes: usize) -> Bytes {
        let taken = self
            .bytes
            .copy_to_bytes(self.bytes.len().min(max_bytes).min(ARENA_BYTES));
        if self.bytes.is_empty() {
            *self = Self::new(self.used);
        }
        taken
    }
}

impl Drop for ReadAhead<'_> {
    fn drop(&mut self) {
        self.used.set(self.used.get() - self.bytes.capacity());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_share_the_budget_and_return_it() {
        let used = Cell::new(0);
        let [mut first, mut second] = [(); 2].map(|()| ReadAhead::new(&used));
        first.push(&[1; 60]);
        assert_eq!([first.free_bytes(100), second.free_bytes(100)], [4, 32]);
        second.push(&[2; 32]);
        assert_eq!(first.take(100), [1; 60][..]);
        drop(second);
        assert_eq!((used.get(), first.free_bytes(1 << 30)), (0, MAX_BYTES));
    }
}
