//! Finds the subscribed prefixes that match a topic. It uses a sorted map of the prefixes, and
//! caches the results.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use foldhash::fast::RandomState;
use smallvec::SmallVec;

/// How many topics the cache of match results may have before it is cleared.
const MEMO_LIMIT: usize = 65_536;

/// The longest key in the cache of match results, where a key is the beginning of a topic. Results
/// for longer keys are not cached, which bounds the cache's memory.
const MEMO_KEY_BYTES: usize = 256;

/// The cache of match results is cleared when it has this many subscriber ids, which take 16 MiB.
/// The limit is needed because each of many topics can match thousands of clients. Clearing is
/// cheap: finding these clients again takes less time than sending them a message.
const MEMO_IDS: usize = 4 << 20;

/// A subscribed topic prefix. Every node stores the prefixes of all nodes, so short ones are stored
/// inline. An allocation for each would double their memory and slow down every search.
pub(crate) type Prefix = SmallVec<u8, 24>;

/// A change of this node's subscriptions.
#[derive(Clone, Debug)]
pub(crate) enum PrefixChange {
    Added(Prefix),
    Removed(Prefix),
}

/// A handle for the set of nodes or clients whose prefixes match a topic. Equal sets have equal
/// handles. A handle is valid until the index changes or [`PrefixIndex::trim`] is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SetId(u32);

/// The previous lookup of [`PrefixIndex::find_next`]: the beginning of its topic, and the set of
/// nodes or clients that matched.
pub(crate) type Last<'a> = Option<(&'a [u8], SetId)>;

/// Maps prefixes to the ids of the nodes or clients that subscribe to them, and finds all
/// subscribers of a topic.
#[derive(Debug, Default)]
pub(crate) struct PrefixIndex {
    /// For each prefix, the ids of the nodes or clients that subscribe to it, in ascending order.
    prefixes: BTreeMap<Prefix, SmallVec<u32, 4>>,
    /// For each prefix length, the number of subscriptions with that length. It yields the longest
    /// length after a removal.
    lengths: BTreeMap<usize, usize>,
    /// The length of the longest prefix.
    longest: usize,
    /// The cache of match results. Its key is a topic cut to the length of the longest prefix,
    /// because the rest cannot change the result. So messages with topic and payload in one frame
    /// can share an entry although their payloads differ.
    memo: HashMap<Box<[u8]>, SetId, RandomState>,
    sets: Vec<Rc<[u32]>>,
    ids_of_sets: HashMap<Rc<[u32]>, SetId, RandomState>,
    /// The total number of subscriber ids in all cached match results.
    ids: usize,
    changes: u64,
}

impl PrefixIndex {
    /// Subscribes the node or client `id` to a prefix. Returns `false` if it was already
    /// subscribed.
    pub(crate) fn insert(&mut self, prefix: &[u8], id: u32) -> bool {
        let ids = self.prefixes.entry(prefix.into()).or_default();
        let Err(at) = ids.binary_search(&id) else {
            return false;
        };
        ids.insert(at, id);
        *self.lengths.entry(prefix.len()).or_insert(0) += 1;
        self.note_change();
        true
    }

    /// Unsubscribes the node or client `id` from a prefix. Returns `false` if it was not
    /// subscribed.
    pub(crate) fn remove(&mut self, prefix: &[u8], id: u32) -> bool {
        let Entry::Occupied(mut ids) = self.prefixes.entry(prefix.into()) else {
            return false;
        };
        let Ok(index) = ids.get().binary_search(&id) else {
            return false;
        };

        ids.get_mut().remove(index);
        if ids.get().is_empty() {
            ids.remove();
        }

        if let Some(count) = self.lengths.get_mut(&prefix.len()) {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&prefix.len());
            }
        }
        self.note_change();
        true
    }

    /// Finds the nodes or clients that subscribe to any prefix of `topic`. [`PrefixIndex::ids`]
    /// turns the result into their ids.
    #[inline]
    pub(crate) fn find(&mut self, topic: &[u8]) -> SetId {
        self.find_key(&topic[..topic.len().min(self.longest)])
    }

    /// Finds the nodes or clients that subscribe to any prefix of `topic`, and reuses the previous
    /// result if the topic begins alike. `last` stores that result between calls, and must be
    /// `None` at first.
    #[inline]
    pub(crate) fn find_next<'a>(&mut self, topic: &'a [u8], last: &mut Last<'a>) -> SetId {
        let key = &topic[..topic.len().min(self.longest)];
        match *last {
            Some((same, set)) if same == key => set,
            _ => {
                let set = self.find_key(key);
                *last = Some((key, set));
                set
            }
        }
    }

    #[inline]
    fn find_key(&mut self, key: &[u8]) -> SetId {
        match self.memo.get(key) {
            Some(set) => *set,
            None => self.search(key),
        }
    }

    /// The ids of the nodes or clients in a result of [`PrefixIndex::find`], in ascending order.
    #[inline]
    pub(crate) fn ids(&self, set: SetId) -> &[u32] {
        &self.sets[set.0 as usize]
    }

    /// The number of changes to the index so far, which serves as its version.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// The ids of the nodes or clients that subscribe to exactly this prefix.
    pub(crate) fn ids_of(&self, prefix: &[u8]) -> &[u32] {
        self.prefixes.get(prefix).map_or(&[], |ids| ids)
    }

    /// The prefixes that begin with these bytes, sorted.
    pub(crate) fn beginning_with(&self, bytes: &[u8]) -> Vec<Vec<u8>> {
        self.prefixes
            .range::<[u8], _>((Included(bytes), Unbounded))
            .take_while(|(prefix, _)| prefix.starts_with(bytes))
            .map(|(prefix, _)| prefix.to_vec())
            .collect()
    }

    /// Clears the cache of match results if it is full. That invalidates every [`SetId`], so call
    /// this only between batches of messages.
    pub(crate) fn trim(&mut self) {
        if self.memo.len() >= MEMO_LIMIT || self.ids >= MEMO_IDS {
            self.forget_matches();
        }
    }

    #[cold]
    fn search(&mut self, key: &[u8]) -> SetId {
        let mut ids = self.collect_subscribers(key);
        ids.sort_unstable();
        ids.dedup();

        let set = match self.ids_of_sets.get(&ids[..]) {
            Some(set) => *set,
            None => {
                let set = SetId(self.sets.len() as u32);
                self.ids += ids.len();
                let ids: Rc<[u32]> = ids.into();
                self.sets.push(Rc::clone(&ids));
                self.ids_of_sets.insert(ids, set);
                set
            }
        };
        if key.len() <= MEMO_KEY_BYTES && self.memo.len() < 2 * MEMO_LIMIT {
            self.memo.insert(key.into(), set);
        }
        set
    }

    /// Collects the ids of the subscribers of all prefixes of `topic`, without using the cache.
    ///
    /// The search walks backwards from `topic` through the sorted prefixes, so it finds the longest
    /// match first. Each step shortens the part of the topic that can still match.
    fn collect_subscribers(&self, topic: &[u8]) -> Vec<u32> {
        let mut found = Vec::new();
        let mut rest = Some(topic);
        while let Some(key) = rest
            && let mut before = self.prefixes.range::<[u8], _>((Unbounded, Included(key)))
            && let Some((prefix, ids)) = before.next_back()
        {
            let mut length = Some(common_length(prefix, key));
            if length == Some(prefix.len()) {
                found.extend_from_slice(ids);
                length = prefix.len().checked_sub(1);
            }
            rest = length.map(|length| &key[..length]);
        }
        found
    }

    fn note_change(&mut self) {
        let longest = self.lengths.last_key_value();
        self.longest = longest.map_or(0, |(length, _)| *length);
        self.changes += 1;
        self.forget_matches();
    }

    fn forget_matches(&mut self) {
        self.memo.clear();
        self.sets.clear();
        self.ids_of_sets.clear();
        self.ids = 0;
    }
}

fn common_length(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(x, y)| x == y).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn short() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0u8..3, 0..6)
    }

    #[test]
    fn the_empty_prefix_matches_every_topic() {
        let mut index = PrefixIndex::default();
        index.insert(b"", 7);
        let set = index.find(b"anything");
        assert_eq!(index.ids(set), [7]);
        let set = index.find(b"");
        assert_eq!(index.ids(set), [7]);
    }

    #[test]
    fn topics_that_thousands_match_do_not_fill_the_memory() {
        let mut index = PrefixIndex::default();
        for id in 0..5000 {
            index.insert(b"", id);
        }
        let topics = 5000..6000u32;
        for id in topics.clone() {
            index.insert(&id.to_be_bytes(), id);
        }
        for id in topics {
            let set = index.find(&id.to_be_bytes());
            assert_eq!(index.ids(set).last(), Some(&id));
            index.trim();
            let ids = index.sets.iter().map(|set| set.len());
            assert!(ids.sum::<usize>() < MEMO_IDS);
        }
    }

    proptest! {
        #[test]
        fn the_index_finds_the_same_as_a_linear_search(
            changes in prop::collection::vec((any::<bool>(), short(), 0u32..4), 0..60),
            topics in prop::collection::vec(short(), 1..20),
        ) {
            let mut index = PrefixIndex::default();
            let mut model = BTreeSet::new();
            for (add, prefix, id) in changes {
                if add {
                    prop_assert_eq!(index.insert(&prefix, id), model.insert((prefix, id)));
                } else {
                    prop_assert_eq!(index.remove(&prefix, id), model.remove(&(prefix, id)));
                }
                let mut last = None;
                for topic in &topics {
                    let all = model.iter().map(|(prefix, _)| prefix.clone());
                    let mut below: Vec<_> = all.collect();
                    below.retain(|prefix| prefix.starts_with(topic));
                    below.dedup();
                    prop_assert_eq!(index.beginning_with(topic), below);
                    let expected: BTreeSet<u32> = model.iter()
                        .filter(|(prefix, _)| topic.starts_with(prefix))
                        .map(|(_, id)| *id).collect();
                    let set = index.find(topic);
                    prop_assert_eq!(index.find_next(topic, &mut last), set);
                    prop_assert_eq!(index.ids(set), &expected.into_iter().collect::<Vec<_>>()[..]);
                }
            }
            for (prefix, id) in std::mem::take(&mut model) {
                index.remove(&prefix, id);
            }
            prop_assert!(index.prefixes.is_empty() && index.lengths.is_empty());
        }
    }
}
