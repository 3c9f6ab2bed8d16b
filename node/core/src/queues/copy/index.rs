//! A compact sorted map whose keys are task ids.
//!
//! A hash table would have to rehash all entries at once when a backlog grows, and could not list
//! the tasks in a range of ids. A tree would take three times the memory.

use std::collections::{BTreeMap, VecDeque};

use crate::memory::Shrink;
use crate::wire::queues::TaskId;

/// How many entries one chunk of the index has at most.
const CHUNK: usize = 256;

/// A chunk frees its spare memory once its capacity is this many times its length.
const SHRINK_RATIO: usize = 16;

/// The mask for the bits of a task's number that each index entry stores. The higher bits are
/// stored once for a whole chunk of entries, which saves memory in a backlog of small tasks.
const LOW_BITS: u64 = (1 << 24) - 1;

/// A sorted run of index entries, each a task number with its value. All these numbers have the
/// same origin and the same high bits.
#[derive(Debug)]
struct Chunk<V: Copy> {
    high: u64,
    entries: VecDeque<Entry<V>>,
}

#[derive(Clone, Copy, Debug)]
#[repr(C, packed)]
struct Entry<V: Copy> {
    low: [u8; 3],
    value: V,
}

/// A sorted map from task ids to small values. The entries of each origin are stored in a list of
/// chunks.
///
/// **Invariant:** an origin's task numbers rise within each chunk, and from chunk to chunk. No
/// chunk and no list is empty.
#[derive(Debug, Default)]
pub(super) struct Index<V: Copy> {
    origins: BTreeMap<u64, VecDeque<Chunk<V>>>,
    len: usize,
}

impl<V: Copy> Index<V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, id: TaskId) -> Option<V> {
        let chunks = self.origins.get(&id.origin)?;
        let (chunk, at) = find(chunks, id.number);
        Some(chunks[chunk].entries[at.ok()?].value)
    }

    /// Adds an id, or replaces its value.
    pub(super) fn insert(&mut self, id: TaskId, value: V) {
        let chunks = self.origins.entry(id.origin).or_default();
        let [a, b, c, ..] = id.number.to_le_bytes();
        let high = id.number & !LOW_BITS;
        let entry = Entry {
            low: [a, b, c],
            value,
        };
        let new = |entries| Chunk { high, entries };
        match (!chunks.is_empty()).then(|| find(chunks, id.number)) {
            Some((chunk, Ok(at))) => {
                chunks[chunk].entries[at] = entry;
                return;
            }
            Some((chunk, Err(at))) if at == CHUNK || chunks[chunk].high != high => {
                chunks.insert(chunk + at.min(1), new([entry].into()));
            }
            Some((chunk, Err(at))) if chunks[chunk].entries.len() < CHUNK => {
                chunks[chunk].entries.insert(at, entry);
            }
            Some((chunk, Err(at))) => {
                let entries = &mut chunks[chunk].entries;
                let later = entries.split_off(at);
                entries.push_back(entry);
                entries.shrink_to_fit();
                chunks.insert(chunk + 1, new(later));
            }
            None => chunks.push_back(new([entry].into())),
        }

        self.len += 1;
    }

    /// Removes the entry of `id` and returns its value. Frees the memory of a chunk that has become
    /// empty or sparse.
    pub(super) fn remove(&mut self, id: TaskId) -> Option<V> {
        let chunks = self.origins.get_mut(&id.origin)?;
        let (index, at) = find(chunks, id.number);
        let chunk = &mut chunks[index].entries;
        let value = chunk.remove(at.ok()?)?.value;
        self.len -= 1;
        if chunk.is_empty() {
            chunks.remove(index);
            chunks.shrink();
        } else if chunk.len() * SHRINK_RATIO <= chunk.capacity() {
            chunk.shrink_to_fit();
        }
        if chunks.is_empty() {
            self.origins.remove(&id.origin);
        }
        Some(value)
    }

    /// The entries with the origin of `id`, in order from `id` on.
    pub(super) fn from(&self, id: TaskId) -> impl Iterator<Item = (TaskId, V)> {
        let entries = self
            .origins
            .get(&id.origin)
            .into_iter()
            .flat_map(move |chunks| {
                let (chunk, Ok(at) | Err(at)) = find(chunks, id.number);
                chunks[chunk]
                    .from(at)
                    .chain(chunks.range(chunk + 1..).flat_map(|it| it.from(0)))
            });
        entries.map(move |(number, value)| (TaskId { number, ..id }, value))
    }

    /// The value of the entry that precedes `id` and has the same origin.
    pub(super) fn before(&self, id: TaskId) -> Option<V> {
        let chunks = self.origins.get(&id.origin)?;
        let (chunk, Ok(at) | Err(at)) = find(chunks, id.number);
        match at.checked_sub(1) {
            Some(at) => Some(chunks[chunk].entries[at].value),
            None => Some(chunks[chunk.checked_sub(1)?].entries.back()?.value),
        }
    }

    /// The highest id of each origin.
    pub(super) fn highest(&self) -> impl Iterator<Item = TaskId> {
        self.origins.iter().filter_map(|(&origin, chunks)| {
            let number = chunks.back()?.last();
            Some(TaskId { origin, number })
        })
    }

    #[cfg(test)]
    pub(super) fn allocation_size(&self) -> usize {
        let bytes = |it: &Chunk<V>| size_of_val(it) + it.entries.capacity() * size_of::<Entry<V>>();
        self.origins.values().flatten().map(bytes).sum()
    }
}

impl<V: Copy> Chunk<V> {
    fn number(&self, entry: &Entry<V>) -> u64 {
        let [a, b, c] = entry.low;
        self.high | u64::from(u32::from_le_bytes([a, b, c, 0]))
    }

    fn first(&self) -> u64 {
        self.number(&self.entries[0])
    }

    fn last(&self) -> u64 {
        self.number(&self.entries[self.entries.len() - 1])
    }

    fn from(&self, at: usize) -> impl Iterator<Item = (u64, V)> {
        self.entries
            .range(at..)
            .map(|it| (self.number(it), it.value))
    }
}

/// Locates a task number. Returns the index of its chunk, and its index within that chunk as
/// `binary_search` would. Usually no search is needed, because the number is in the first
/// chunk, or only consecutive numbers follow it.
fn find<V: Copy>(chunks: &VecDeque<Chunk<V>>, number: u64) -> (usize, Result<usize, usize>) {
    let has_begun = |it: &Chunk<V>| it.first() <= number;
    let chunk = match chunks.len() - 1 {
        last if last == 0 || has_begun(&chunks[last]) => last,
        _ if !has_begun(&chunks[1]) => 0,
        last => {
            let behind = (chunks[last].first() - number).div_ceil(CHUNK as u64);
            let guess = (last as u64).saturating_sub(behind) as usize;
            if has_begun(&chunks[guess]) && !has_begun(&chunks[guess + 1]) {
                guess
            } else {
                chunks.partition_point(has_begun) - 1
            }
        }
    };

    let found = &chunks[chunk];
    let entries = &found.entries;
    let guess = number.wrapping_sub(found.first()) as usize;
    let at = match entries.get(guess) {
        Some(it) if found.number(it) == number => Ok(guess),
        _ if found.last() < number => Err(entries.len()),
        _ => entries.binary_search_by_key(&number, |it| found.number(it)),
    };
    (chunk, at)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_map(
            runs in prop::collection::vec((0u64..1500, 0u64..700, 1usize..4, 0..3), 0..12),
            probes in prop::collection::vec(0u64..2300, 8),
        ) {
            let (mut index, mut model) = (Index::default(), BTreeMap::new());
            let id = |number| TaskId { origin: 7, number: LOW_BITS - 1000 + number };
            for (first, count, step, action) in runs {
                for number in (first..first + count).step_by(step) {
                    if action == 0 {
                        prop_assert_eq!(index.remove(id(number)), model.remove(&id(number)));
                    } else {
                        index.insert(id(number), (number, first));
                        model.insert(id(number), (number, first));
                    }
                }
            }
            prop_assert_eq!(index.len(), model.len());
            prop_assert!(index.highest().eq(model.keys().copied().next_back()));
            for id in probes.into_iter().map(id) {
                prop_assert_eq!(index.get(id), model.get(&id).copied());
                prop_assert_eq!(index.before(id), model.range(..id).next_back().map(|it| *it.1));
                prop_assert!(index.from(id).eq(model.range(id..).map(|it| (*it.0, *it.1))));
            }
        }
    }
}
