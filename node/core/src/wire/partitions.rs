//! A set of partitions.

use std::fmt;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};
use zmesh_partition::PARTITIONS;

use crate::wire::PartitionId;

const WORDS: usize = PARTITIONS as usize / 64;

/// An encoded set of partitions begins with a length. If this bit of the length is set, a list of
/// partition ids follows instead of a bitmap. Small sets are shorter as a list.
const LIST: u64 = 1 << 63;

/// A set of partitions, as one bit for each.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PartitionSet {
    /// One bit for each partition. Trailing words without a set bit can be present or left out.
    words: Vec<u64>,
}

impl PartitionSet {
    fn of_words(words: Vec<u64>) -> Self {
        Self { words }
    }

    /// All partitions.
    pub fn all() -> Self {
        Self::of_words(vec![u64::MAX; WORDS])
    }

    /// The set's bitmap as little-endian bytes, in which form it is sent to a client.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.words
            .iter()
            .flat_map(|word| word.to_le_bytes())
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
        self.words.resize(self.words.len().max(at + 1), 0);
        let word = &mut self.words[at];
        let bit = 1 << (partition.index() % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    /// Removes a partition. Returns whether it was there.
    pub(crate) fn remove(&mut self, partition: PartitionId) -> bool {
        let had = self.contains(partition);
        if had {
            self.words[partition.index() / 64] &= !(1 << (partition.index() % 64));
        }
        had
    }

    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        let word = self.words.get(partition.index() / 64).copied();
        word.unwrap_or_default() & (1 << (partition.index() % 64)) != 0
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
        let words = self.words.iter().zip(&other.words);
        Self::of_words(words.map(|(one, other)| one & other).collect())
    }

    /// Whether another set has all partitions of this one.
    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        let mut rest = self.clone();
        rest.subtract(other);
        rest.is_empty()
    }

    /// Adds all partitions of another set.
    pub(crate) fn unite(&mut self, other: &Self) {
        let length = self.words.len().max(other.words.len().min(WORDS));
        self.words.resize(length, 0);
        for (word, other) in self.words.iter_mut().zip(&other.words) {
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
        for (word, other) in self.words.iter_mut().zip(&other.words) {
            *word &= !other;
        }
    }

    /// The partitions in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = PartitionId> {
        let words = self.words.iter().take(WORDS).enumerate();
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
        f.debug_tuple("PartitionSet").field(&self.words).finish()
    }
}

impl Encode for PartitionSet {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        if self.len() * size_of::<PartitionId>() >= size_of_val(&self.words[..]) {
            return self.words.encode(encoder);
        }
        (LIST | self.iter().count() as u64).encode(encoder)?;
        self.iter().try_for_each(|it| it.encode(encoder))
    }
}

impl<Context> Decode<Context> for PartitionSet {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let length = u64::decode(decoder)?;
        match length & LIST {
            0 => {
                let words = (0..length).map(|_| u64::decode(decoder));
                words.collect::<Result<_, _>>().map(Self::of_words)
            }
            _ => (0..length & !LIST)
                .map(|_| PartitionId::decode(decoder))
                .collect(),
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
    use super::*;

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
