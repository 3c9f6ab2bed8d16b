//! Before the edge subscribes to new prefixes, tells the hub which of their last values it already
//! has. The hub then sends only the missing and changed values.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::edges::Broken;
use crate::edges::stream::Stream;
use crate::wire::edges::comparison::{Compare, Digest, Key, MAX_VALUES, Salt, bucket_of, sums};
use crate::wire::edges::{Frame, MAX_ITEMS};

/// If the edge has at most this many values to compare with the hub, it sends a hash of each value.
/// Comparing checksums over buckets of values first would not be worth the extra round trip.
const FEW_VALUES: usize = 32;

/// Edge and hub compare their values in buckets of about this many, with one checksum each. Larger
/// buckets need more traffic for each changed value, and smaller ones more for each reconnect.
const BUCKET_VALUES: usize = 16;

/// The edge's side of a comparison of its last values with the hub's, by hashes.
///
/// Invariant: this type retains each value as it was hashed, even if the topic is overwritten
/// meanwhile. If the hub reports the same value, that copy is treated as if the hub had sent it.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    salt: Salt,
    values: BTreeMap<Key, (Digest, Bytes)>,
    /// How many checksums the edge has sent to the hub, or 0 once the hub has said which of them
    /// differ.
    buckets: usize,
}

impl Comparison {
    /// Starts a comparison by sending the hub checksums of `values`: the name and last message of
    /// each topic that the edge has under `prefixes`.
    pub(super) fn begin<'a>(
        salt: Salt,
        prefixes: Vec<Bytes>,
        values: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
        stream: &mut Stream,
    ) -> Self {
        let values = values
            .take(MAX_VALUES)
            .map(|(name, value)| (salt.hash(name), (salt.hash(value), value.clone())));
        let mut new = Self {
            salt,
            values: values.collect(),
            buckets: 0,
        };
        let count = new.values.len();
        if count <= FEW_VALUES {
            new.list(stream, |_| true);
            return new;
        }

        new.buckets = MAX_ITEMS.min(count / BUCKET_VALUES);
        stream.send(&Frame::Compare(Compare::Sums {
            salt,
            prefixes,
            count: count as u32,
            sums: sums(new.digests(), new.buckets),
        }));
        new
    }

    /// Whether the edge still waits for the hub's answer to its checksums. It must not subscribe
    /// yet, because the hub does not know which values to leave out.
    pub(super) fn is_asking(&self) -> bool {
        self.buckets > 0
    }

    pub(super) fn salt(&self) -> Salt {
        self.salt
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        self.values.keys().copied()
    }

    /// Handles a message of the hub in this comparison. If the hub reports a value as unchanged,
    /// returns the edge's copy of it.
    pub(super) fn handle(
        &mut self,
        step: Compare,
        stream: &mut Stream,
    ) -> Result<Option<Bytes>, Broken> {
        match step {
            Compare::Differing(numbers) if self.is_asking() => {
                let differing: BTreeSet<_> = numbers.into_iter().map(usize::from).collect();
                let buckets = std::mem::take(&mut self.buckets);
                self.list(stream, |key| differing.contains(&bucket_of(key, buckets)));
            }
            Compare::Unchanged(key) => {
                let (_, value) = self.values.remove(&key).ok_or(Broken)?;
                return Ok(Some(value));
            }
            Compare::Changed(keys) => {
                for key in &keys {
                    self.values.remove(key);
                }
            }
            _ => return Err(Broken),
        }
        Ok(None)
    }

    /// Ends the comparison. Returns the edge's copies of the values that the hub has not sent,
    /// because they are the same on both sides.
    pub(super) fn finish(&mut self) -> impl Iterator<Item = Bytes> + use<> {
        std::mem::take(self)
            .values
            .into_values()
            .map(|(_, value)| value)
    }

    fn digests(&self) -> impl Iterator<Item = (Key, Digest)> {
        self.values.iter().map(|(key, (digest, _))| (*key, *digest))
    }

    fn list(&self, stream: &mut Stream, is_listed: impl Fn(Key) -> bool) {
        let listed: Vec<_> = self.digests().filter(|(key, _)| is_listed(*key)).collect();
        for part in listed.chunks(MAX_ITEMS) {
            stream.send(&Frame::Compare(Compare::Known(self.salt, part.to_vec())));
        }
    }
}
