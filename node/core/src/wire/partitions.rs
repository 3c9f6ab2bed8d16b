//! A set of partitions.

use std::fmt;
use std::ops::Range;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zmesh_partition::PARTITIONS;

use crate::wire::PartitionId;

const WORDS: usize = PARTITIONS as usize / 64;

/// An encoded set of partitions begins with a length. If this bit of the length is set, a list of
/// partition ids follows instead of a bitmap. Small sets are shorter as a list.
const LIST: u64 = 1 << 63;

/// A set of partitions, as one bit for each.
///
/// A whole bitmap has 2 KiB, and a get of one topic makes a dozen sets with one partition. So words
/// without a set bit can be left out at both ends.
#[derive(Clone, Default)]
pub struct PartitionSet {
    /// How many words are left out before `words`.
    start: usize,
    words: Vec<u64>,
}

impl PartitionSet {
    fn of_words(words: Vec<u64>) -> Self {
        Self { start: 0, words }
    }

    /// All partitions.
    pub fn all() -> Self {
        Self::of_words(vec![u64::MAX; WORDS])
    }

    /// The length of the bitmap in words.
    fn end(&self) -> usize {
        self.start + self.words.len()
    }

    /// The words from the first one on, as they are encoded.
    fn bitmap(&self) -> Vec<u64> {
        let skipped = std::iter::repeat_n(0, self.start);
        skipped.chain(self.words.iter().copied()).collect()
    }

    /// The words from an index on, which must be at least `start`.
    fn words_from(&self, index: usize) -> &[u64] {
        self.words.get(index - self.start..).unwrap_or_default()
    }

    /// The words with these indexes. Those that were left out are added.
    fn words_mut(&mut self, indexes: Range<usize>) -> &mut [u64] {
        if self.words.is_empty() {
            self.start = self.start.max(indexes.start);
        }
        if indexes.is_empty() && indexes.end <= self.start {
            return &mut [];
        }
        if indexes.start < self.start {
            let added = std::iter::repeat_n(0, self.start - indexes.start);
            self.words.splice(..0, added);
            self.start = indexes.start;
        }
        if indexes.end > self.end() {
            self.words.resize(indexes.end - self.start, 0);
        }
        &mut self.words[indexes.start - self.start..indexes.end - self.start]
    }

    /// The set's bitmap as little-endian bytes, in which form it is sent to a client.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.bitmap()
            .into_iter()
            .flat_map(u64::to_le_bytes)
            .collect()
    }

    /// Reads the result of [`PartitionSet::to_bytes`].
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (words, rest) = bytes.as_chunks::<8>();
        let is_set = words.len() <= WORDS && rest.is_empty();
        let words = words.iter().map(|word| u64::from_le_bytes(*word));
        is_set.then(|| Self::of_words(words.collect()))
    }

    /// Adds a partition. Returns whether it is new.
    pub(crate) fn insert(&mut self, partition: PartitionId) -> bool {
        let at = partition.index() / 64;
        if at >= WORDS {
            return false;
        }
        let word = &mut self.words_mut(at..at + 1)[0];
        let bit = 1 << (partition.index() % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    /// Removes a partition. Returns whether it was there.
    pub(crate) fn remove(&mut self, partition: PartitionId) -> bool {
        let had = self.contains(partition);
        if had {
            self.words[partition.index() / 64 - self.start] &= !(1 << (partition.index() % 64));
        }
        had
    }

    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        let at = (partition.index() / 64).checked_sub(self.start);
        let word = at.and_then(|at| self.words.get(at));
        word.is_some_and(|word| word & (1 << (partition.index() % 64)) != 0)
    }

    /// Whether the set has no partition.
    pub fn is_empty(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.words
            .iter()
            .map(|word| word.count_ones() as usize)
            .sum()
    }

    /// The partitions that are in both sets.
    pub(crate) fn and(&self, other: &Self) -> Self {
        let start = self.start.max(other.start);
        let words = self.words_from(start).iter().zip(other.words_from(start));
        Self {
            start: start.min(self.end()).min(other.end()),
            words: words.map(|(one, other)| one & other).collect(),
        }
    }

    /// Whether another set has all partitions of this one.
    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        self.without(other).is_empty()
    }

    /// Adds all partitions of another set.
    pub(crate) fn unite(&mut self, other: &Self) {
        let words = self.words_mut(other.start..other.end().min(WORDS));
        for (word, other) in words.iter_mut().zip(&other.words) {
            *word |= other;
        }
    }

    /// The partitions of this set that are not in `other`.
    pub(crate) fn without(&self, other: &Self) -> Self {
        let mut rest = self.clone();
        rest.subtract(other);
        rest
    }

    /// Removes all partitions of another set.
    pub fn subtract(&mut self, other: &Self) {
        let start = self.start.max(other.start);
        let words = self.words.iter_mut().skip(start - self.start);
        for (word, other) in words.zip(other.words_from(start)) {
            *word &= !other;
        }
    }

    /// The partitions in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = PartitionId> {
        let words = (self.start..WORDS).zip(&self.words);
        words.flat_map(|(index, word)| {
            let mut rest = *word;
            let next = move || {
                let bit = rest.trailing_zeros();
                (rest != 0).then(|| {
                    rest &= rest - 1;
                    PartitionId::new((index * 64) as u16 + bit as u16)
                })
            };
            std::iter::from_fn(next)
        })
    }
}

impl PartialEq for PartitionSet {
    fn eq(&self, other: &Self) -> bool {
        self.is_subset(other) && other.is_subset(self)
    }
}

impl Eq for PartitionSet {}

impl fmt::Debug for PartitionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PartitionSet").field(&self.bitmap()).finish()
    }
}

impl Serialize for PartitionSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.bitmap().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for PartitionSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::of_words)
    }
}

impl Encode for PartitionSet {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        if self.len() * size_of::<PartitionId>() >= self.end() * size_of::<u64>() {
            return self.bitmap().encode(encoder);
        }
        (LIST | self.iter().count() as u64).encode(encoder)?;
        self.iter().try_for_each(|it| it.encode(encoder))
    }
}

impl<Context> Decode<Context> for PartitionSet {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let length = u64::decode(decoder)?;
        if length & LIST == 0 {
            let words = (0..length).map(|_| u64::decode(decoder));
            words.collect::<Result<_, _>>().map(Self::of_words)
        } else {
            (0..length & !LIST)
                .map(|_| PartitionId::decode(decoder))
                .collect()
        }
    }
}

bincode::impl_borrow_decode!(PartitionSet);

impl Extend<PartitionId> for PartitionSet {
    fn extend<I: IntoIterator<Item = PartitionId>>(&mut self, partitions: I) {
        for partition in partitions {
            self.insert(partition);
        }
    }
}

impl FromIterator<PartitionId> for PartitionSet {
    fn from_iter<I: IntoIterator<Item = PartitionId>>(partitions: I) -> Self {
        let mut set = Self::default();
        set.extend(partitions);
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Partitions near one another, in any order.
    fn cluster() -> impl Strategy<Value = Vec<PartitionId>> {
        let first = prop_oneof![0..400_u16, PARTITIONS - 700..PARTITIONS - 300];
        let offsets = prop::collection::vec(0..300_u16, 0..40);
        (first, offsets).prop_map(|(first, offsets)| {
            offsets
                .iter()
                .map(|it| PartitionId::new(first + it))
                .collect::<Vec<_>>()
        })
    }

    fn encoded(set: &PartitionSet) -> [Vec<u8>; 3] {
        let on_links = bincode::encode_to_vec(set, bincode::config::standard()).unwrap();
        [on_links, postcard::to_vec(set).unwrap(), set.to_bytes()]
    }

    fn results(one: &PartitionSet, other: &PartitionSet) -> [PartitionSet; 4] {
        let mut union = one.clone();
        union.unite(other);
        let mut refilled = one.and(other);
        refilled.unite(one);
        [one.and(other), one.without(other), union, refilled]
    }

    proptest! {
        #[test]
        fn left_out_words_change_neither_results_nor_bytes(one in cluster(), other in cluster()) {
            let [a, b] = [&one, &other].map(|it| BTreeSet::from_iter(it.clone()));
            let expected = [&a & &b, &a - &b, &a | &b, a.clone()];
            let short = [one, other].map(PartitionSet::from_iter);
            let whole = short.each_ref().map(|it| PartitionSet::of_words(it.bitmap()));
            let [short, whole] = [short, whole].map(|[one, other]| results(&one, &other));

            for ((mut short, whole), expected) in short.into_iter().zip(whole).zip(expected) {
                prop_assert_eq!(&BTreeSet::from_iter(short.iter()), &expected);
                prop_assert_eq!(short.len(), expected.len());
                prop_assert_eq!(encoded(&short), encoded(&whole));
                for partition in &a | &b {
                    prop_assert_eq!(short.remove(partition), expected.contains(&partition));
                }
                prop_assert!(short.is_empty());
            }
        }
    }

    #[test]
    fn a_single_partition_takes_one_word() {
        let last = PartitionSet::from_iter([PartitionId::new(PARTITIONS - 1)]);
        let mut owned = PartitionSet::all().and(&last);
        owned.unite(&PartitionSet::default());
        assert_eq!([last.words.len(), owned.words.len()], [1, 1]);
    }

    #[test]
    fn a_set_contains_what_was_added_and_not_removed() {
        let ids = [3, 64, PARTITIONS - 1, PARTITIONS].map(PartitionId::new);
        let mut set = PartitionSet::from_iter(ids);
        assert_eq!(set.iter().collect::<Vec<_>>(), ids[..3]);
        assert!(
            !set.insert(PartitionId::new(3))
                && set.remove(PartitionId::new(64))
                && !set.remove(PartitionId::new(64))
        );
        assert!(
            !set.contains(PartitionId::new(PARTITIONS))
                && !PartitionSet::default().contains(PartitionId::new(0))
        );
        assert_eq!(set.and(&PartitionSet::all()), set);
        assert_eq!(PartitionSet::from_bytes(&set.to_bytes()), Some(set.clone()));
        for wrong in [&[0; 7][..], &[0; 8 * (WORDS + 1)]] {
            assert_eq!(PartitionSet::from_bytes(wrong), None);
        }
        let mut rest = PartitionSet::all();
        rest.subtract(&set);
        assert_eq!(rest.len(), usize::from(PARTITIONS) - 2);
        assert!(rest.and(&set).is_empty());
    }
}
