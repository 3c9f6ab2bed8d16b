//! Finds the prefixes that match a topic: a sorted map with a memo in front.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use foldhash::fast::RandomState;
use smallvec::SmallVec;

/// How many entries the memo may have before it is cleared.
const MEMO_LIMIT: usize = 65_536;

/// The longest beginning of a topic whose matches are cached. This bounds the cache in bytes, too.
const MEMO_KEY_BYTES: usize = 256;

/// How many ids the sets may have together before the memo is cleared: 16 MiB. Thousands of clients
/// can match each of many topics. Finding them again takes less time than sending them a message.
const MEMO_IDS: usize = 4 << 20;

/// The bytes of a subscription. Every node stores those of all nodes, so short ones are stored
/// inline: an allocation for each would double their memory and slow down every search.
pub(crate) type Prefix = SmallVec<[u8; 24]>;

/// The set of ids that a topic matched, valid until the next change of the index or
/// [`PrefixIndex::trim`]. Equal sets have equal ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SetId(u32);

/// The beginning of the topic that was last looked up, and the set of ids that it matched.
pub(crate) type Last<'a> = Option<(&'a [u8], SetId)>;

/// Maps prefixes to ids (of nodes or of client connections).
#[derive(Debug, Default)]
pub(crate) struct PrefixIndex {
    /// The ids of each prefix, ascending.
    prefixes: BTreeMap<Prefix, SmallVec<[u32; 4]>>,
    /// How many (prefix, id) pairs there are of each prefix length.
    lengths: BTreeMap<usize, usize>,
    /// The length of the longest prefix.
    longest: usize,
    /// The memo. Its key is the beginning of a topic, as long as the longest prefix, because the
    /// rest cannot change the match. So messages of one frame with different text share an entry.
    memo: HashMap<Box<[u8]>, SetId, RandomState>,
    sets: Vec<Rc<[u32]>>,
    ids_of_sets: HashMap<Rc<[u32]>, SetId, RandomState>,
    /// The number of ids in all sets.
    ids: usize,
    changes: u64,
}

impl PrefixIndex {
    /// Adds an id to a prefix. Returns `false` if the prefix had that id.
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

    /// Removes an id from a prefix. Returns `false` if the prefix did not have that id.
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

    /// The ids of all prefixes that the topic begins with.
    #[inline]
    pub(crate) fn find(&mut self, topic: &[u8]) -> SetId {
        self.find_key(&topic[..topic.len().min(self.longest)])
    }

    /// Like [`PrefixIndex::find`], but faster for a series of messages whose topics begin alike.
    /// `last` is empty at first and then holds the previous match.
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

    /// The ids of a set, ascending.
    #[inline]
    pub(crate) fn ids(&self, set: SetId) -> &[u32] {
        &self.sets[set.0 as usize]
    }

    /// The number of changes to the index so far, which serves as its version.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// The ids of exactly this prefix.
    pub(crate) fn ids_of(&self, prefix: &[u8]) -> &[u32] {
        self.prefixes.get(prefix).map_or(&[], |ids| ids)
    }

    /// The prefixes that begin with these bytes, sorted.
    pub(crate) fn beginning_with(&self, bytes: &[u8]) -> Vec<Vec<u8>> {
        let from = self.prefixes.range::<[u8], _>((Included(bytes), Unbounded));
        let found = from.take_while(|(prefix, _)| prefix.starts_with(bytes));
        found.map(|(prefix, _)| prefix.to_vec()).collect()
    }

    /// Clears a full memo. This invalidates every [`SetId`], so call it between batches.
    pub(crate) fn trim(&mut self) {
        if self.memo.len() >= MEMO_LIMIT || self.ids >= MEMO_IDS {
            self.forget_matches();
        }
    }

    #[cold]
    fn search(&mut self, key: &[u8]) -> SetId {
        let mut ids = self.collect(key);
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

    /// The ids of all prefixes of a topic. The longest one sorts last, so the search begins at the
    /// topic and goes backwards. Each step shortens the part of the topic that can still match.
    fn collect(&self, topic: &[u8]) -> Vec<u32> {
        let (mut found, mut rest) = (Vec::new(), Some(topic));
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
