//! How an edge tells its hub which values it has, so that only the others cross.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::list;

/// The most values in one comparison. Further ones cross in full.
pub(crate) const MAX_VALUES: usize = 1 << 20;

/// The hash of a topic's name. If two topics have the same, one of them crosses in full.
pub(crate) type Key = [u8; 4];

/// The hash of a message, or the XOR of several.
pub(crate) type Digest = [u8; 8];

/// A step of a comparison. The edge's steps precede a `Subscribe`, and apply until its answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Compare {
    /// The edge has so many values with these prefixes, and this sum in each bucket.
    Sums {
        salt: Salt,
        #[serde(deserialize_with = "list")]
        prefixes: Vec<Bytes>,
        count: u32,
        #[serde(deserialize_with = "list")]
        sums: Vec<Digest>,
    },
    /// The buckets in which the hub has another sum.
    Differing(#[serde(deserialize_with = "list")] Vec<u16>),
    /// The edge's values in those buckets, or all of them if it has sent no sums.
    Known(Salt, #[serde(deserialize_with = "list")] Vec<(Key, Digest)>),
    /// The hub has left out this value, and a later message of its topic follows.
    Unchanged(Key),
    /// Before `Subscribed`: the hub has left out all values of the edge but these.
    Changed(#[serde(deserialize_with = "list")] Vec<Key>),
}

/// Each comparison has another, so that no collision repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Salt(pub(crate) u64);

impl Salt {
    /// The [`Key`] of a name, or the [`Digest`] of a message.
    pub(crate) fn hash<const BYTES: usize>(self, bytes: &[u8]) -> [u8; BYTES] {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&self.0.to_le_bytes());
        let hash = blake3::keyed_hash(&key, bytes);
        std::array::from_fn(|at| hash.as_bytes()[at])
    }
}

pub(crate) fn bucket_of(key: Key, buckets: usize) -> usize {
    u32::from_le_bytes(key) as usize % buckets
}

pub(crate) fn sums(values: impl Iterator<Item = (Key, Digest)>, buckets: usize) -> Vec<Digest> {
    let mut sums = vec![0; buckets];
    for (key, digest) in values {
        sums[bucket_of(key, buckets)] ^= u64::from_le_bytes(digest);
    }
    sums.into_iter().map(u64::to_le_bytes).collect()
}
