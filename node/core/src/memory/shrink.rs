//! Returns the memory of a past backlog. Collections of the standard library never do this by
//! themselves.

use std::collections::{HashMap, HashSet, VecDeque};

/// A collection that was large keeps room for this many items. Otherwise, a queue that is often
/// empty would allocate memory each time.
const MIN_CAPACITY: usize = 64;

/// A collection that can have much unused capacity.
pub(crate) trait Shrink {
    /// Frees memory if most of the capacity is unused. This is cheap enough to call after each
    /// removal.
    fn shrink(&mut self);
}

/// The capacity that a collection should keep, if it has far more.
fn fewer(items: usize, capacity: usize) -> Option<usize> {
    // The wide margin makes reallocations rare, so their amortized cost is low.
    (capacity > 8 * MIN_CAPACITY.max(items)).then_some(MIN_CAPACITY.max(2 * items))
}

impl<T> Shrink for VecDeque<T> {
    fn shrink(&mut self) {
        if let Some(capacity) = fewer(self.len(), self.capacity()) {
            self.shrink_to(capacity);
        }
    }
}

impl<K: Eq + std::hash::Hash, V, S: std::hash::BuildHasher> Shrink for HashMap<K, V, S> {
    fn shrink(&mut self) {
        if let Some(capacity) = fewer(self.len(), self.capacity()) {
            self.shrink_to(capacity);
        }
    }
}

impl<T: Eq + std::hash::Hash, S: std::hash::BuildHasher> Shrink for HashSet<T, S> {
    fn shrink(&mut self) {
        if let Some(capacity) = fewer(self.len(), self.capacity()) {
            self.shrink_to(capacity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_past_backlog_takes_no_memory() {
        let mut queue: VecDeque<u32> = (0..100_000).collect();
        let mut map: HashMap<u32, ()> = queue.iter().map(|id| (*id, ())).collect();
        while let Some(id) = queue.pop_front() {
            map.remove(&id);
            queue.shrink();
            map.shrink();
            let most = 8 * MIN_CAPACITY.max(queue.len());
            assert!(queue.capacity() <= most && map.capacity() <= most);
        }
    }
}
