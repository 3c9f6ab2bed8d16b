//! Frees the unused capacity of a collection after a backlog has gone. The collections of the
//! standard library never shrink by themselves.

use std::collections::{HashMap, HashSet, VecDeque};

/// Shrinking leaves a collection room for at least this many items. Without this room, a queue that
/// is often empty would allocate memory whenever it fills again.
const MIN_CAPACITY: usize = 64;

/// A collection that can free its unused capacity.
pub(crate) trait Shrink {
    /// Frees memory if most of the capacity is unused. This is cheap enough to call after each
    /// removal.
    fn shrink(&mut self);
}

/// The capacity to which a collection with this many `items` should shrink. `None` unless its
/// `capacity` is far too large.
fn reduced_capacity(items: usize, capacity: usize) -> Option<usize> {
    // Shrink only if less than an eighth of the capacity is used, so that reallocations are rare.
    (capacity > 8 * MIN_CAPACITY.max(items)).then_some(MIN_CAPACITY.max(2 * items))
}

impl<T> Shrink for VecDeque<T> {
    fn shrink(&mut self) {
        if let Some(capacity) = reduced_capacity(self.len(), self.capacity()) {
            self.shrink_to(capacity);
        }
    }
}

impl<K: Eq + std::hash::Hash, V, S: std::hash::BuildHasher> Shrink for HashMap<K, V, S> {
    fn shrink(&mut self) {
        if let Some(capacity) = reduced_capacity(self.len(), self.capacity()) {
            self.shrink_to(capacity);
        }
    }
}

impl<T: Eq + std::hash::Hash, S: std::hash::BuildHasher> Shrink for HashSet<T, S> {
    fn shrink(&mut self) {
        if let Some(capacity) = reduced_capacity(self.len(), self.capacity()) {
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
