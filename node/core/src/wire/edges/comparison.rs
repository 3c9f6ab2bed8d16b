//! Lets an edge tell its hub which values it has, so that the hub sends only the other values.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::list;

/// The most values in one comparison. The hub sends further values even if the edge has them.
pub(crate) const MAX_VALUES: usize = 1 << 20;

/// The hash of a topic's name. If two topics collide, the hub sends one of them without comparing.
pub(crate) type Key = [u8; 4];

/// The hash of a message, or the XOR of several.
pub(crate) type Digest = [u8; 8];

/// A message in the exchange that finds out which of the hub's values an edge already has. The edge
/// sends its hashes before a `Subscribe`, and they apply until the hub confirms that subscription.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Compare {
    /// Edge → hub: checksums of the edge's `count` values with these prefixes. The topics are
    /// hashed into buckets, and each sum is the XOR of the digests in one bucket.
    Sums {
        salt: Salt,
        #[serde(deserialize_with = "list")]
        prefixes: Vec<Bytes>,
        count: u32,
        #[serde(deserialize_with = "list")]
        sums: Vec<Digest>,
    },
    /// Hub → edge: the buckets in which the hub's values have a different checksum.
    Differing(#[serde(deserialize_with = "list")] Vec<u16>),
    /// Edge → hub: the hashes of the edge's values in the differing buckets, or of all values if it
    /// has sent no sums.
    Known(Salt, #[serde(deserialize_with = "list")] Vec<(Key, Digest)>),
    /// Hub → edge: the edge's value of this topic was current and is not resent. A later message of
    /// the topic follows.
    Unchanged(Key),
    /// Hub → edge, before `Subscribed`: all values that the edge has are current, except for these
    /// topics.
    Changed(#[serde(deserialize_with = "list")] Vec<Key>),
}

/// The key of the hashes. Each comparison has a new salt, so that no collision repeats.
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
