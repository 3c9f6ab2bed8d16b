//! Finds the prefixes that match a topic: a radix trie with a memo in front.

use std::collections::BTreeMap;
use std::collections::HashMap;
use std::rc::Rc;

use foldhash::fast::RandomState;

/// How many entries the memo may have before it is cleared.
const MEMO_LIMIT: usize = 65_536;

/// Longer keys are looked up in the trie each time, so that the memo is bounded in bytes, too.
const MEMO_KEY_BYTES: usize = 256;

/// How many ids the sets may have together before the memo is cleared: 16 MiB. Thousands of clients
/// can match each of many topics. Finding them again takes less time than sending them a message.
const MEMO_IDS: usize = 4 << 20;

/// The set of ids that a topic matched, valid until the next change of the index or
/// [`PrefixIndex::trim`]. Equal sets have equal ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SetId(u32);

/// The key of the last match, and its result.
pub(crate) type Last<'a> = Option<(&'a [u8], SetId)>;

/// Maps prefixes to ids (of nodes or of client connections).
#[derive(Debug, Default)]
pub(crate) struct PrefixIndex {
    root: Node,
    /// How many (prefix, id) pairs there are of each prefix length.
    lengths: BTreeMap<usize, usize>,
    /// The greatest of these lengths.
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

#[derive(Debug, Default)]
struct Node {
    label: Box<[u8]>,
    ids: Vec<u32>,
    /// Sorted by the first byte of the label.
    children: Vec<Node>,
}

impl PrefixIndex {
    /// Adds a pair; `false` if it was there.
    pub(crate) fn insert(&mut self, prefix: &[u8], id: u32) -> bool {
        let ids = &mut self.root.make(prefix).ids;
        let Err(at) = ids.binary_search(&id) else {
            return false;
        };
        ids.insert(at, id);
        *self.lengths.entry(prefix.len()).or_insert(0) += 1;
        self.note_change();
        true
    }

    /// Removes a pair; `false` if it was not there.
    pub(crate) fn remove(&mut self, prefix: &[u8], id: u32) -> bool {
        if !self.root.remove(prefix, id) {
            return false;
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

    /// Like [`PrefixIndex::find`], but faster for a series of messages, because many of them have
    /// the same key. `last` is empty at first and then holds the previous match.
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

    /// Number of changes so far.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// The prefixes that begin with these bytes, sorted.
    pub(crate) fn beginning_with(&self, bytes: &[u8]) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        self.root.list(&mut Vec::new(), bytes, &mut found);
        found
    }

    /// Clears a full memo. This invalidates every [`SetId`], so call it between batches.
    pub(crate) fn trim(&mut self) {
        if self.memo.len() >= MEMO_LIMIT || self.ids >= MEMO_IDS {
            self.forget_matches();
        }
    }

    #[cold]
    fn search(&mut self, key: &[u8]) -> SetId {
        let mut ids = Vec::new();
        self.root.collect(key, &mut ids);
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

impl Node {
    fn child(&self, byte: u8) -> Result<usize, usize> {
        self.children
            .binary_search_by_key(&byte, |node| node.label[0])
    }

    /// The node of exactly this prefix, created if necessary.
    fn make(&mut self, prefix: &[u8]) -> &mut Node {
        let mut node = self;
        let mut rest = prefix;
        while let Some(&byte) = rest.first() {
            let index = match node.child(byte) {
                Ok(index) => index,
                Err(index) => {
                    let leaf = Node {
                        label: rest.into(),
                        ..Node::default()
                    };
                    node.children.insert(index, leaf);
                    index
                }
            };
            let child = &mut node.children[index];
            let common = common_length(&child.label, rest);
            if common < child.label.len() {
                child.split(common);
            }
            rest = &rest[common..];
            node = &mut node.children[index];
        }
        node
    }

    /// Inserts a node between this one and its parent, for the first `at` bytes of the label.
    fn split(&mut self, at: usize) {
        let upper = Node {
            label: self.label[..at].into(),
            ..Node::default()
        };
        let mut lower = std::mem::replace(self, upper);
        lower.label = lower.label[at..].into();
        self.children.push(lower);
    }

    fn remove(&mut self, prefix: &[u8], id: u32) -> bool {
        let Some(&byte) = prefix.first() else {
            let Ok(at) = self.ids.binary_search(&id) else {
                return false;
            };
            self.ids.remove(at);
            return true;
        };
        let Ok(index) = self.child(byte) else {
            return false;
        };
        let child = &mut self.children[index];
        let Some(rest) = prefix.strip_prefix(&*child.label) else {
            return false;
        };
        let removed = child.remove(rest, id);
        if removed && child.ids.is_empty() {
            match child.children.len() {
                0 => drop(self.children.remove(index)),
                1 => child.join_only_child(),
                _ => {}
            }
        }
        removed
    }

    fn join_only_child(&mut self) {
        if let Some(mut lower) = self.children.pop() {
            lower.label = [&*self.label, &*lower.label].concat().into();
            *self = lower;
        }
    }

    /// Lists the prefixes at and below this node, which is at `path`, that begin with `bytes`.
    fn list(&self, path: &mut Vec<u8>, bytes: &[u8], found: &mut Vec<Vec<u8>>) {
        if !self.ids.is_empty() && path.starts_with(bytes) {
            found.push(path.clone());
        }
        for child in &self.children {
            let depth = path.len();
            path.extend_from_slice(&child.label);
            if path.starts_with(bytes) || bytes.starts_with(path) {
                child.list(path, bytes, found);
            }
            path.truncate(depth);
        }
    }

    fn collect(&self, topic: &[u8], ids: &mut Vec<u32>) {
        let mut node = self;
        let mut rest = topic;
        loop {
            ids.extend_from_slice(&node.ids);
            let Some(&byte) = rest.first() else { return };
            let Ok(index) = node.child(byte) else { return };
            node = &node.children[index];
            let Some(tail) = rest.strip_prefix(&*node.label) else {
                return;
            };
            rest = tail;
        }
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
            prop_assert!(index.root.children.is_empty() && index.lengths.is_empty());
        }
    }
}
