//! A set of partitions.

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};
use zmesh_partition::PARTITIONS;

const WORDS: usize = PARTITIONS as usize / 64;

/// A set of partitions, as one bit for each. Words after the last partition can be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct PartitionSet(Vec<u64>);

impl PartitionSet {
    /// All partitions.
    pub fn all() -> Self {
        Self(vec![u64::MAX; WORDS])
    }

    /// The bits as bytes, for a client.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    /// Reads the result of [`PartitionSet::to_bytes`].
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (words, rest) = bytes.as_chunks::<8>();
        let is_set = words.len() <= WORDS && rest.is_empty();
        let words = words.iter().map(|word| u64::from_le_bytes(*word));
        is_set.then(|| Self(words.collect()))
    }

    /// Adds a partition. Returns whether it is new.
    pub(crate) fn insert(&mut self, partition: u16) -> bool {
        let at = usize::from(partition) / 64;
        if at >= WORDS {
            return false;
        }
        self.0.resize(self.0.len().max(at + 1), 0);
        let word = &mut self.0[at];
        let bit = 1 << (partition % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    /// Removes a partition. Returns whether it was there.
    pub(crate) fn remove(&mut self, partition: u16) -> bool {
        let had = self.contains(partition);
        if had {
            self.0[usize::from(partition) / 64] &= !(1 << (partition % 64));
        }
        had
    }

    pub(crate) fn contains(&self, partition: u16) -> bool {
        let word = self.0.get(usize::from(partition) / 64).copied();
        word.unwrap_or_default() & (1 << (partition % 64)) != 0
    }

    /// Whether it has no partition.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// The partitions that are in both sets.
    pub(crate) fn and(&self, other: &Self) -> Self {
        let words = self.0.iter().zip(&other.0);
        Self(words.map(|(one, other)| one & other).collect())
    }

    /// Whether another set has all partitions of this one.
    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        let mut rest = self.clone();
        rest.subtract(other);
        rest.is_empty()
    }

    /// Removes all partitions of another set.
    pub fn subtract(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            *word &= !other;
        }
    }

    /// The partitions in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = u16> {
        let words = self.0.iter().take(WORDS).enumerate();
        words.flat_map(|(index, word)| {
            let mut rest = *word;
            let next = move || {
                let bit = rest.trailing_zeros();
                (rest != 0).then(|| {
                    rest &= rest - 1;
                    (index * 64) as u16 + bit as u16
                })
            };
            std::iter::from_fn(next)
        })
    }
}

impl Extend<u16> for PartitionSet {
    fn extend<I: IntoIterator<Item = u16>>(&mut self, partitions: I) {
        for partition in partitions {
            self.insert(partition);
        }
    }
}

impl FromIterator<u16> for PartitionSet {
    fn from_iter<I: IntoIterator<Item = u16>>(partitions: I) -> Self {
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
        let mut set: PartitionSet = [3, 64, PARTITIONS - 1, PARTITIONS].into_iter().collect();
        assert_eq!(set.iter().collect::<Vec<_>>(), [3, 64, PARTITIONS - 1]);
        assert!(!set.insert(3) && set.remove(64) && !set.remove(64));
        assert!(!set.contains(PARTITIONS) && !PartitionSet::default().contains(0));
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
