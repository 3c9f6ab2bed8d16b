//! Collects the messages of one publisher on topics with one order, so that they form larger
//! records.
//!
//! The messages wait in buckets, one for each range of partitions. Only the oldest bucket is sent
//! at a time. So it has grown to about twice the average size by then, and records flow without
//! bursts.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_partition::PARTITIONS;

use super::gather::{Run, join};
use crate::invariants::invariant;
use crate::memory::prefetch;
use crate::mesh::Time;
use crate::stats::Amount;
use crate::wire::StreamId;

/// The number of buckets in which a publisher's messages collect, one for each range of partitions.
/// With the default budget of a publisher, a bucket fits into the processor's cache while it is
/// sorted.
const BUCKETS: u16 = 64;

/// Messages of one publisher that are held back to form larger records. They have no sequence
/// numbers yet.
///
/// Invariant: `filled` lists exactly the buckets with messages, and `cost` is the sum of those
/// buckets' memory. Messages on one topic leave in the order in which they were added.
#[derive(Debug)]
pub(crate) struct Accumulator {
    buckets: Vec<Bucket>,
    /// The index of each non-empty bucket, and when it got its first message, oldest first.
    filled: VecDeque<(usize, Time)>,
    cost: usize,
}

/// One publisher's messages for a range of partitions, which wait to be sent together.
#[derive(Debug, Default)]
pub(crate) struct Bucket {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    added_at: Time,
}

#[derive(Debug)]
struct Entry {
    stream: StreamId,
    /// A hash of the part of the topic that determines its partition. Sorting by it makes a topic's
    /// messages adjacent, so that nodes with last values need to store only the last of them.
    key: u16,
    length: u32,
}

fn bucket_of(stream: StreamId) -> usize {
    stream.partition().index() / usize::from(PARTITIONS / BUCKETS)
}

impl Accumulator {
    pub(crate) fn new() -> Self {
        Self {
            buckets: (0..BUCKETS).map(|_| Bucket::default()).collect(),
            filled: VecDeque::new(),
            cost: 0,
        }
    }

    /// Copies a message into the bucket of its stream.
    pub(crate) fn add(&mut self, stream: StreamId, topic: &[u8], message: &[u8], now: Time) {
        let bucket = &mut self.buckets[bucket_of(stream)];
        if bucket.entries.is_empty() {
            self.filled.push_back((bucket_of(stream), now));
        }
        bucket.entries.push(Entry {
            stream,
            key: FixedState::default().hash_one(zmesh_partition::key(topic)) as u16,
            length: message.len() as u32,
        });
        bucket.bytes.extend_from_slice(message);
        // Load the room for the bucket's next message, or writing it would stall the processor.
        let room = bucket.bytes.spare_capacity_mut();
        prefetch(&room[..message.len().min(room.len())]);
        bucket.added_at = now;
        self.cost += message.len() + size_of::<Entry>();
    }

    /// The bytes that the accumulated messages take of their publisher's budget.
    pub(crate) fn cost(&self) -> usize {
        self.cost
    }

    /// When the accumulator's oldest message was added.
    pub(crate) fn since(&self) -> Option<Time> {
        self.filled.front().map(|(_, since)| *since)
    }

    /// Adds the number and the bytes of the accumulated messages to `amount`.
    pub(crate) fn count(&self, amount: &mut Amount) {
        for bucket in &self.buckets {
            amount.add(bucket.entries.len() as u64, bucket.bytes.len());
        }
    }

    pub(crate) fn take_oldest(&mut self) -> Option<Bucket> {
        self.take(0)
    }

    /// Takes the bucket that has the messages of a stream.
    pub(crate) fn take_stream(&mut self, stream: StreamId) -> Option<Bucket> {
        let index = bucket_of(stream);
        let position = self
            .filled
            .iter()
            .position(|(bucket, _)| *bucket == index)?;
        self.take(position)
    }

    fn take(&mut self, position: usize) -> Option<Bucket> {
        let (index, _) = self.filled.remove(position)?;
        let bucket = std::mem::take(&mut self.buckets[index]);
        self.cost -= bucket.cost();
        invariant(
            "an accumulator takes budget exactly while it has messages",
            || self.filled.is_empty() == (self.cost == 0),
        );
        Some(bucket)
    }
}

impl Bucket {
    pub(crate) fn cost(&self) -> usize {
        self.bytes.len() + self.entries.len() * size_of::<Entry>()
    }

    /// When the bucket's newest message was added. All its messages are stamped with this time.
    /// With an earlier stamp, the newest message could lose a merge against a value that was acked
    /// before that message was published.
    pub(crate) fn added_at(&self) -> Time {
        self.added_at
    }

    /// Copies the bucket's messages into a new buffer, sorted by stream. Returns the buffer and its
    /// runs: ranges of messages of one stream, each of which becomes a record.
    pub(crate) fn to_runs(&self) -> (Bytes, Vec<Run>) {
        let mut ranges = Vec::with_capacity(self.entries.len());
        let mut end = 0;
        // Plain numbers sort fastest. The index in their low bits keeps each topic's order.
        let mut order: Vec<_> = self
            .entries
            .iter()
            .zip(0..)
            .map(|(entry, index)| {
                let range = end..end + entry.length as usize;
                prefetch(&self.bytes[range.clone()]);
                end = range.end;
                ranges.push(range);
                (u64::from(entry.stream.get()) << 48) | (u64::from(entry.key) << 32) | index
            })
            .collect();
        order.sort_unstable();

        let runs = order.iter().map(|it| *it as u32 as usize).map(|index| Run {
            stream: self.entries[index].stream,
            range: ranges[index].clone(),
            messages: 1,
        });
        join(&self.bytes, runs, self.bytes.len())
    }
}
