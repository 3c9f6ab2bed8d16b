//! A map from partitions or streams to their state, which lies in memory in the order of the keys.
//!
//! The messages from one read of a socket are sorted by partition, and every later stage handles
//! them in that order. With a hash map, each of these lookups would miss the processor's caches.

use std::marker::PhantomData;

/// A key of a `PartitionMap`: the id of a partition or of a stream. It converts to a `u16` with the
/// same sort order.
pub(crate) trait RadixKey: Copy {
    fn to_bits(self) -> u16;
    fn from_bits(bits: u16) -> Self;
}

/// How many children a node of the radix tree can have: one for each bit of the node's `u64` mask.
const WIDTH: u16 = u64::BITS as u16;

/// A map with 16-bit keys, such as partition ids, stored as a radix tree with three levels. It
/// iterates in the order of the keys.
///
/// Invariant: no tree node below the root is empty.
#[derive(Debug)]
pub(crate) struct PartitionMap<K, T>(Level<Level<Level<T>>>, PhantomData<K>);

#[derive(Debug)]
struct Level<T> {
    mask: u64,
    /// The children of this node of the radix tree: one for each set bit of `mask`, lowest first.
    items: Vec<T>,
}

fn digits(key: impl RadixKey) -> [u16; 3] {
    let key = key.to_bits();
    [key / WIDTH / WIDTH, key / WIDTH % WIDTH, key % WIDTH]
}

impl<K, T> Default for PartitionMap<K, T> {
    fn default() -> Self {
        Self(Level::new(), PhantomData)
    }
}

impl<K: RadixKey, T> PartitionMap<K, T> {
    #[inline]
    pub(crate) fn get(&self, key: &K) -> Option<&T> {
        let [high, middle, low] = digits(*key);
        self.0.get(high)?.get(middle)?.get(low)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut T> {
        let [high, middle, low] = digits(*key);
        self.0.get_mut(high)?.get_mut(middle)?.get_mut(low)
    }

    /// Hints that the item with this key will be used soon.
    #[inline]
    pub(crate) fn prefetch(&self, key: K) {
        if let Some(item) = self.get(&key) {
            super::prefetch(item);
        }
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    #[inline]
    pub(crate) fn get_or_insert_with(&mut self, key: K, new: impl FnOnce() -> T) -> &mut T {
        let [high, middle, low] = digits(key);
        let branch = self.0.get_or_insert_with(high, Level::new);
        let leaf = branch.get_or_insert_with(middle, Level::new);
        leaf.get_or_insert_with(low, new)
    }

    #[inline]
    pub(crate) fn get_or_default(&mut self, key: K) -> &mut T
    where
        T: Default,
    {
        self.get_or_insert_with(key, T::default)
    }

    pub(crate) fn insert(&mut self, key: K, item: T)
    where
        T: Copy,
    {
        *self.get_or_insert_with(key, || item) = item;
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<T> {
        let [high, middle, low] = digits(*key);
        let branch = self.0.get_mut(high)?;
        let leaf = branch.get_mut(middle)?;
        let item = leaf.remove(low);
        if leaf.mask == 0 {
            branch.remove(middle);
        }
        if branch.mask == 0 {
            self.0.remove(high);
        }
        item
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (K, &T)> {
        self.0
            .iter(0)
            .flat_map(|(key, it)| it.iter(key))
            .flat_map(|(key, it)| it.iter(key))
            .map(|(key, it)| (K::from_bits(key), it))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (K, &mut T)> {
        self.0
            .iter_mut(0)
            .flat_map(|(key, it)| it.iter_mut(key))
            .flat_map(|(key, it)| it.iter_mut(key))
            .map(|(key, it)| (K::from_bits(key), it))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, item)| item)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.iter_mut().map(|(_, item)| item)
    }
}

impl<T> Level<T> {
    fn new() -> Self {
        let mask = 0;
        let items = Vec::new();
        Self { mask, items }
    }

    /// The index in `items` of the child for `digit`. If there is no such child, `Err` has the
    /// index at which to insert it.
    #[inline]
    fn find(&self, digit: u16) -> Result<usize, usize> {
        let bit = 1 << digit;
        let rank = (self.mask & (bit - 1)).count_ones() as usize;
        match self.mask & bit {
            0 => Err(rank),
            _ => Ok(rank),
        }
    }

    #[inline]
    fn get(&self, digit: u16) -> Option<&T> {
        self.find(digit).ok().map(|at| &self.items[at])
    }

    #[inline]
    fn get_mut(&mut self, digit: u16) -> Option<&mut T> {
        self.find(digit).ok().map(|at| &mut self.items[at])
    }

    #[inline]
    fn get_or_insert_with(&mut self, digit: u16, new: impl FnOnce() -> T) -> &mut T {
        let at = self.find(digit).unwrap_or_else(|at| {
            self.mask |= 1 << digit;
            self.items.insert(at, new());
            at
        });
        &mut self.items[at]
    }

    fn remove(&mut self, digit: u16) -> Option<T> {
        let at = self.find(digit).ok()?;
        self.mask &= !(1 << digit);
        Some(self.items.remove(at))
    }

    fn iter(&self, prefix: u16) -> impl Iterator<Item = (u16, &T)> {
        keys_in(self.mask, prefix).zip(&self.items)
    }

    fn iter_mut(&mut self, prefix: u16) -> impl Iterator<Item = (u16, &mut T)> {
        keys_in(self.mask, prefix).zip(&mut self.items)
    }
}

/// The keys of the children of a node in the radix tree: `prefix * WIDTH + i` for each bit `i` that
/// is set in `mask`.
fn keys_in(mut mask: u64, prefix: u16) -> impl Iterator<Item = u16> {
    std::iter::from_fn(move || {
        let digit = mask.trailing_zeros() as u16;
        mask &= mask.checked_sub(1)?;
        Some(prefix * WIDTH + digit)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    impl RadixKey for u16 {
        fn to_bits(self) -> u16 {
            self
        }

        fn from_bits(bits: u16) -> Self {
            bits
        }
    }

    #[test]
    fn it_behaves_like_an_ordered_map() {
        let (mut map, mut model) = (PartitionMap::<u16, u32>::default(), BTreeMap::new());
        for step in 0..3000_u32 {
            let random = step.wrapping_mul(0x9e37_79b9);
            // Mask most bits, so that keys repeat often. The next line inverts every second key, so
            // that both the lowest and the highest key can occur.
            let key = (random >> 16) as u16 & 0x9863;
            let key = if step % 2 == 0 { key } else { !key };
            if step % 3 == 0 {
                assert_eq!(map.remove(&key), model.remove(&key));
            } else {
                *map.get_or_default(key) += step;
                *model.entry(key).or_default() += step;
            }
            assert_eq!(map.get(&!key), model.get(&!key));
            assert_eq!(map.get_mut(&key), model.get_mut(&key));
            assert!(map.keys().eq(model.keys().copied()));
            assert!(map.values_mut().eq(model.values_mut()));
        }
        assert!(model.keys().all(|key| map.remove(key).is_some()));
        assert!(map.0.items.is_empty());
    }
}
