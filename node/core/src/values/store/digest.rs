//! Tells whether two nodes have the same copy of a partition, so that neither must send it.

use super::Store;
use super::merging::age_ms;
use crate::mesh::Time;
use crate::values::timers::AGE_ERROR;
use crate::wire::PartitionId;
use crate::wire::values::Digest;

impl Store {
    /// The digest of this node's copy of a partition, and how many messages and idempotency keys it
    /// covers. The bytes of messages are not hashed, because an id and a stamp identify a message.
    pub(in crate::values) fn digest(&self, partition: PartitionId, now: Time) -> (Digest, usize) {
        let mut bytes = Vec::new();
        let mut items = 0;
        let mut silent_ms = 0;
        put(&mut bytes, [self.topics_in(partition) as u64]);

        let copy = self.copies.get(&partition).into_iter();
        for topic in copy.flat_map(|it| it.topics.values()) {
            let counts = [topic.name.len(), topic.hidden(), topic.entries().len()];
            put(&mut bytes, counts.map(|it| it as u64));
            put(&mut bytes, [topic.forgotten.get(), topic.fingerprint.0]);
            bytes.extend_from_slice(&topic.name);

            for it in topic.all() {
                put(
                    &mut bytes,
                    [
                        it.origin.0,
                        it.number.get(),
                        it.stamp.get(),
                        it.message.len() as u64,
                    ],
                );
            }

            items += topic.entries().len().max(1);
            if topic.messages() > 0 {
                silent_ms = silent_ms.max(age_ms(topic.touched(), now));
            }
        }

        let mut keys = Vec::from_iter(self.keys.of(partition));
        keys.sort_unstable_by_key(|(key, _)| *key);
        for (key, attempt) in &keys {
            let (origin, number) = attempt.id;
            bytes.extend_from_slice(&key.to_le_bytes());
            put(&mut bytes, [origin.0, number.get(), attempt.stamp.get()]);
        }

        let hash = blake3::hash(&bytes);
        let hash = u128::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at]));
        (Digest { hash, silent_ms }, items + keys.len())
    }

    /// Whether this node's copy of a partition matches a peer's digest. Equal values do not match
    /// if the peer reports a clearly lower age for them. A merge must then correct their ages here,
    /// or they would expire too early.
    pub(in crate::values) fn has_digest(
        &self,
        partition: PartitionId,
        remote: Digest,
        now: Time,
    ) -> bool {
        let (own, _) = self.digest(partition, now);
        let excess = Time::from_millis(own.silent_ms.saturating_sub(remote.silent_ms));
        own.hash == remote.hash && excess <= AGE_ERROR
    }
}

fn put<const N: usize>(bytes: &mut Vec<u8>, numbers: [u64; N]) {
    bytes.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
}
