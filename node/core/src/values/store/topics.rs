//! The topics of one partition, by name.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::memory::TopicName;
use crate::values::topic::Topic;

/// A chunk is split at this many topics, because an insertion moves half of them.
const CHUNK_TOPICS: usize = 64;

/// The topics of a partition, in sorted chunks with little spare room. A `BTreeMap` of topics would
/// store each name twice, and leave a third of its memory unused. Most partitions have one chunk.
///
/// Invariant: a topic is in the chunk with the highest key that is not above its name, or in
/// `first` if there is no such key. Only `first` can be empty.
#[derive(Debug, Default)]
pub(super) struct Topics {
    first: Vec<Topic>,
    others: BTreeMap<TopicName, Vec<Topic>>,
    len: usize,
    /// The memory of the partition's topics. `Index::change` keeps it up to date.
    pub(super) bytes: usize,
}

impl Topics {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&Topic> {
        let chunk = self.chunk(name);
        find(chunk, name).ok().map(|at| &chunk[at])
    }

    pub(super) fn get_mut(&mut self, name: &[u8]) -> Option<&mut Topic> {
        let chunk = self.chunk_mut(name);
        find(chunk, name).ok().map(|at| &mut chunk[at])
    }

    /// Adds an empty topic and returns it. No topic with this name may exist yet.
    pub(super) fn add(&mut self, name: &[u8]) -> &mut Topic {
        self.len += 1;
        let chunk = self.chunk_mut(name);
        if chunk.len() >= CHUNK_TOPICS {
            let upper = chunk.split_off(CHUNK_TOPICS / 2);
            chunk.shrink_to_fit();
            self.others.insert(upper[0].name.clone(), upper);
        }
        let chunk = self.chunk_mut(name);
        if chunk.len() == chunk.capacity() {
            chunk.reserve_exact(1 + chunk.len() / 8);
        }
        let at = find(chunk, name).expect_err("the topic is new");
        chunk.insert(at, Topic::new(name.into()));
        &mut chunk[at]
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        let chunk = self.chunk_mut(name);
        let Ok(at) = find(chunk, name) else { return };
        chunk.remove(at);
        if chunk.len() <= chunk.capacity() * 3 / 4 {
            chunk.shrink_to_fit();
        }
        if chunk.is_empty()
            && let Some(key) = self.other(name).map(|(key, _)| key.clone())
        {
            self.others.remove(&key);
        }
        self.len -= 1;
    }

    pub(super) fn last(&self) -> Option<&Topic> {
        self.others
            .values()
            .next_back()
            .unwrap_or(&self.first)
            .last()
    }

    /// The topics, in the order of their names.
    pub(super) fn values(&self) -> impl Iterator<Item = &Topic> {
        self.first.iter().chain(self.others.values().flatten())
    }

    /// The names of the topics that start with `prefix`, in ascending order.
    pub(super) fn names<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a TopicName> {
        let chunk = self.chunk(prefix);
        let (Ok(start) | Err(start)) = find(chunk, prefix);
        let later = self.others.range::<[u8], _>((Excluded(prefix), Unbounded));
        chunk[start..]
            .iter()
            .chain(later.flat_map(|(_, chunk)| chunk))
            .map(|it| &it.name)
            .take_while(move |it| it.starts_with(prefix))
    }

    /// The chunk in which `name` belongs, with its key, unless that chunk is `first`.
    fn other(&self, name: &[u8]) -> Option<(&TopicName, &Vec<Topic>)> {
        self.others
            .range::<[u8], _>((Unbounded, Included(name)))
            .next_back()
    }

    fn chunk(&self, name: &[u8]) -> &[Topic] {
        self.other(name).map_or(&self.first, |(_, chunk)| chunk)
    }

    fn chunk_mut(&mut self, name: &[u8]) -> &mut Vec<Topic> {
        let mut before = self
            .others
            .range_mut::<[u8], _>((Unbounded, Included(name)));
        before
            .next_back()
            .map_or(&mut self.first, |(_, chunk)| chunk)
    }
}

fn find(chunk: &[Topic], name: &[u8]) -> Result<usize, usize> {
    chunk.binary_search_by(|it| it.name[..].cmp(name))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::mesh::mix;

    #[test]
    fn topics_stay_sorted_and_compact_while_chunks_come_and_go() {
        let (mut topics, mut model) = (Topics::default(), BTreeSet::new());
        let random = |steps: std::ops::Range<u64>| steps.map(|it| (mix(it) % 400, true));
        let clearing = || (0..400).map(|it| (it, false));
        let steps = random(0..600)
            .chain(clearing().take(300))
            .chain(random(600..900));
        for (number, may_add) in steps.chain(clearing()) {
            let name = TopicName::from(number.to_string().as_bytes());
            assert_eq!(topics.get(&name).map(|it| &it.name), model.get(&name));
            if model.remove(&name) || !may_add {
                topics.remove(&name);
            } else {
                assert_eq!(topics.add(&name).name, name);
                model.insert(name.clone());
            }
            let prefix = &name[..name.len().min(number as usize % 4)];
            assert!(
                topics
                    .names(prefix)
                    .eq(model.iter().filter(|it| it.starts_with(prefix)))
            );
            assert_eq!(topics.last().map(|it| &it.name), model.last());
            assert_eq!(topics.len(), model.len());
            let mut chunks = topics.others.values().chain([&topics.first]);
            assert!(chunks.all(|it| it.len() <= CHUNK_TOPICS && it.capacity() <= it.len() * 4 / 3));
        }
        assert!(topics.others.is_empty());
    }
}
