//! Lets an edge tell its hub which values it has, so that the hub sends only the other values.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::list;

/// The most last values that an edge and its hub compare by hash at one time. The hub sends the
/// values beyond this limit even if the edge already has them.
pub(crate) const MAX_VALUES: usize = 1 << 20;

/// The hash of a topic's name, which identifies the topic when an edge and its hub compare their
/// values. If two names collide, the hub sends the value of one of them even if the edge has it.
pub(crate) type Key = [u8; 4];

/// The hash of a topic's last message, or the XOR of several such hashes. An edge and its hub
/// compare their values by it.
pub(crate) type Digest = [u8; 8];

/// A message in the exchange that finds out which of the hub's values an edge already has. The edge
/// sends its hashes before a `Subscribe`, and they apply until the hub confirms that subscription.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Compare {
    /// Edge → hub: checksums over the `count` values that the edge has under `prefixes`. The topics
    /// are divided into buckets by the hash of their names. Each of `sums` is the XOR of the hashes
    /// of one bucket's values.
    Sums {
        salt: Salt,
        #[serde(deserialize_with = "list")]
        prefixes: Vec<Bytes>,
        count: u32,
        #[serde(deserialize_with = "list")]
        sums: Vec<Digest>,
    },
    /// Hub → edge: answers `Sums`, which has a checksum for each bucket of topics. Lists the
    /// indexes of the buckets for which the hub has a different checksum.
    Differing(#[serde(deserialize_with = "list")] Vec<u16>),
    /// Edge → hub: values that the edge already has, each as the hashes of its topic and its
    /// message. If the two have compared checksums before, only the topics under the differing
    /// checksums are listed.
    Known(Salt, #[serde(deserialize_with = "list")] Vec<(Key, Digest)>),
    /// Hub → edge: the hub has skipped its stored value of this topic, because the edge has the
    /// same one. Sent before the hub forwards a newer message of the topic.
    Unchanged(Key),
    /// Hub → edge: ends the comparison of values, before `Subscribed`. The edge's values are equal
    /// to the hub's, except for the topics with these hashes.
    Changed(#[serde(deserialize_with = "list")] Vec<Key>),
}

/// The salt of the hashes by which an edge and its hub compare their values. Each comparison has a
/// new salt, so that no collision repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Salt(pub(crate) u64);

impl Salt {
    /// Hashes `bytes` with this salt. A topic's name gives a [`Key`], and a message gives a
    /// [`Digest`].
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
