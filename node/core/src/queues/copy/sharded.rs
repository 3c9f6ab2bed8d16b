//! A hash map for idempotency keys. It is split into shards, so that it never rehashes many entries
//! at once.

use std::collections::HashMap;

use foldhash::fast::FixedState;

use crate::memory::Shrink;
use crate::mesh::mix;

/// A hash map is split into shards when it reaches this many entries. Even with a million keys, no
/// shard then needs a larger hash table than the map had before the split.
const SPLIT_AT: usize = 14_000;
const SHARDS: usize = 64;

type Shard<V> = HashMap<u128, V, FixedState>;

/// A hash map that splits into shards when it is large, so that no rehash takes long.
///
/// **Invariant:** the number of shards is 0, 1 or [`SHARDS`].
#[derive(Debug, Default)]
pub(super) struct Sharded<V> {
    shards: Vec<Shard<V>>,
    len: usize,
}

impl<V> Sharded<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn get(&self, key: u128) -> Option<&V> {
        self.shards.get(self.shard_of(key))?.get(&key)
    }

    /// Returns the value of `key`, and inserts `new()` if there is none. First splits a single
    /// shard that has reached [`SPLIT_AT`] entries.
    pub(super) fn get_or_insert_with(&mut self, key: u128, new: impl FnOnce() -> V) -> &mut V {
        if self.shards.is_empty() {
            self.shards = vec![Shard::default()];
        } else if self.shards.len() == 1 && self.len >= SPLIT_AT {
            let all = std::mem::take(&mut self.shards[0]);
            self.shards.resize_with(SHARDS, Shard::default);
            for (key, value) in all {
                let shard = self.shard_of(key);
                self.shards[shard].insert(key, value);
            }
        }
        let shard = self.shard_of(key);
        self.shards[shard].entry(key).or_insert_with(|| {
            self.len += 1;
            new()
        })
    }

    pub(super) fn remove(&mut self, key: u128) -> Option<V> {
        let shard = self.shard_of(key);
        let value = self.shards.get_mut(shard)?.remove(&key)?;
        self.shards[shard].shrink();
        self.len -= 1;
        if self.len == 0 {
            self.shards = Vec::new();
        }
        Some(value)
    }

    /// The shard of a key. Keys are spread unevenly, so that the shards do not all rehash at the
    /// same time.
    fn shard_of(&self, key: u128) -> usize {
        let even = mix(key as u64 ^ (key >> 64) as u64) >> 48;
        let skewed = (2 * even + ((even * even) >> 16)) / 3;
        (skewed as usize * self.shards.len()) >> 16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_map_has_small_shards_and_keeps_all_entries() {
        let (mut map, keys) = (Sharded::default(), 0..4 * SPLIT_AT as u128);
        keys.clone()
            .for_each(|key| _ = map.get_or_insert_with(key, || key));
        assert!(map.shards.iter().all(|it| it.len() < SPLIT_AT / 8));
        assert!(keys.clone().all(|key| map.get(key) == Some(&key)));
        assert!(keys.clone().all(|key| map.remove(key) == Some(key)));
        assert!(map.is_empty() && map.get(1).is_none());
    }
}
