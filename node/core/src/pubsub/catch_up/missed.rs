//! The topics whose last value a subscriber has missed. Its queue reports here which last values it
//! takes, drops and passes on, and [`refresh`](super::refresh) sends the missed values again.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;

use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use super::digest::{Digest, for_each_topic};
use super::latest::Before;
use crate::names::deletes;
use crate::pubsub::subscribers::held::Held;
use crate::wire::{PartitionId, PartitionSet};

/// How many topics are remembered for all subscribers together: about 100 MiB. Beyond that, a
/// subscriber gets the last value of every topic in the partition, even if it has it.
const MOST_TOPICS: usize = 1_000_000;

/// A missed deletion is stored whole, and counts as one more topic for each this many bytes.
const TOPIC_BYTES: usize = 100;

/// How many topics one search looks at, so that a slow subscriber does not delay the others.
const MOST_SEARCHED: usize = 10_000;

/// How many partitions are requested at a time if a subscriber may have missed any of their topics.
/// The limit is a count, because their size is unknown.
const WHOLE_AT_ONCE: usize = 64;

/// A partition, and the name of a topic in it.
pub(crate) type Key = (PartitionId, Digest);

/// The number of topics with missed values, summed over all subscribers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Count(Rc<Cell<usize>>);

/// The last values that one subscriber has missed.
#[derive(Debug, Default)]
pub(crate) struct Missed {
    topics: BTreeMap<Key, Gap>,
    /// The deletions that the subscriber has missed. They are stored here, because their owner may
    /// forget them before the subscriber reads again.
    deletions: BTreeMap<Key, Box<[u8]>>,
    /// Partitions of which the subscriber may have missed any topic.
    whole: PartitionSet,
    /// The last message of each topic that was written to the client; `None` unless
    /// [`Missed::record_written`] is in effect.
    written: Option<BTreeMap<Key, Digest>>,
    /// The partition at which the next search begins, so that each gets its turn.
    next: PartitionId,
    count: Count,
}

/// The missed messages of a topic.
#[derive(Clone, Copy, Debug)]
struct Gap {
    start: Start,
    /// The size of the last missed message.
    bytes: usize,
    at: u64,
    /// Newer messages of the topic may wait in the subscriber's queue before this position. If one
    /// of them is written, the missed messages need not be sent again.
    until: u64,
    /// The value that the subscriber had before the gap.
    before: Before,
}

/// Where the messages begin that a subscriber has missed on a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// The gap begins at this message, which the queue has dropped.
    At(Digest),
    /// The gap begins after this value, which the subscriber has or will get from its queue. `None`
    /// means that the topic had no value.
    After(Option<Digest>),
}

impl Gap {
    /// Describes missed messages that are newer than all messages in the subscriber's queue.
    fn last(start: Start, bytes: usize, at: u64, before: Before) -> Self {
        Self {
            start,
            bytes,
            at,
            until: 0,
            before,
        }
    }

    /// Whether the missed messages must be sent again, because no newer message of their topic can
    /// wait in the subscriber's queue. `start` is the queue's first position.
    fn is_open(&self, start: u64) -> bool {
        self.until <= start
    }
}

impl Missed {
    pub(crate) fn new(count: &Count) -> Self {
        let mut missed = Self::default();
        missed.count = count.clone();
        missed
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.whole.is_empty()
    }

    /// Notes messages that enter the subscriber's queue at position `at`. While they wait there,
    /// the missed older values of their topics are not sent again.
    #[inline]
    pub(crate) fn note_queued(&mut self, held: &Held, at: u64) {
        if !self.topics.is_empty() {
            for_each_key(held, |key, _, _| {
                if let Some(gap) = self.topics.get_mut(&key) {
                    gap.until = at + 1;
                }
            });
        }
    }

    /// Notes as missed the messages that a full queue has refused at its end, position `at`.
    pub(crate) fn note_refused(&mut self, held: &Held, at: u64) {
        let mut replaced = held.replaced();
        for_each_key(held, |key, first, last| {
            let before = replaced.next().flatten();
            let known = self.topics.get(&key).filter(|it| it.until == 0);
            let start = known.map_or_else(|| Start::At(Digest::of(first)), |it| it.start);
            let before = known.map_or(before, |it| it.before);
            self.insert(key, Gap::last(start, last.len(), at, before));
            self.note_message(key, last);
        });
    }

    /// Notes as missed the oldest messages, which the queue has dropped. `queue` spans from their
    /// position to the queue's end.
    pub(crate) fn note_dropped(&mut self, held: &Held, queue: Range<u64>) {
        let (at, until) = (queue.start, queue.end);
        let mut replaced = held.replaced();
        for_each_key(held, |key, first, last| {
            let before = replaced.next().flatten();
            let dropped = || Start::At(Digest::of(first));
            match self.topics.get_mut(&key) {
                Some(later) if later.at > at => {
                    later.before = None;
                    if let Start::After(_) = later.start {
                        later.start = dropped();
                    }
                }
                Some(same) if same.at == at => {}
                earlier => {
                    let gap = Gap {
                        before: earlier.as_ref().map_or(before, |it| it.before),
                        start: earlier.map_or_else(dropped, |it| it.start),
                        bytes: last.len(),
                        at,
                        until,
                    };
                    self.insert(key, gap);
                }
            }
            self.note_message(key, last);
        });
    }

    /// Notes that the messages at position `at` leave the queue for the subscriber. Forgets the
    /// missed older values of their topics, which are now outdated.
    #[inline]
    pub(crate) fn note_taken(&mut self, held: &Held, at: u64) {
        if !self.topics.is_empty() {
            for_each_key(held, |key, _, last| match self.topics.get_mut(&key) {
                Some(gap) if gap.at <= at => self.remove(key),
                // Remember this message as the subscriber's value. It can lie between dropped
                // messages of its topic, because a value that is sent again is never dropped.
                Some(gap) if !gap.is_open(at) => {
                    gap.before = Some((!is_deletion(last)).then(|| Digest::of(last)));
                }
                _ => {}
            });
        }
    }

    /// Notes that the subscriber has `value`, but lacks the topic's `current` message. `at` is the
    /// end of its queue.
    pub(crate) fn add(&mut self, key: Key, value: Option<Digest>, current: &[u8], at: u64) {
        let (start, before) = match self.topics.get(&key) {
            None => (Start::After(value), None),
            Some(known) if known.until == 0 => (known.start, known.before),
            // Count only `current` as missed, because it is unknown whether `value` still waits in
            // the queue or was dropped.
            Some(_) => (Start::At(Digest::of(current)), None),
        };
        self.insert(key, Gap::last(start, current.len(), at, before));
        self.note_message(key, current);
    }

    /// Stores a missed message if it is a deletion.
    fn note_message(&mut self, key: Key, message: &[u8]) {
        if is_deletion(message)
            && self.topics.contains_key(&key)
            && !self.deletions.contains_key(&key)
            && self.count.add(weight(message))
        {
            self.deletions.insert(key, message.into());
        }
    }

    /// The deletions that the subscriber has missed in a partition. Values may have followed them.
    pub(crate) fn deletions_in(&self, partition: PartitionId) -> impl Iterator<Item = &[u8]> {
        self.deletions.range(keys_of(partition)).map(|it| &it.1[..])
    }

    /// Forgets a topic's missed messages if a merge has returned the topic to the `value` that the
    /// subscriber still has. Returns whether it did. `start` is the queue's first position.
    pub(crate) fn cancel(&mut self, key: Key, value: Option<Digest>, start: u64) -> bool {
        let is_it = |it: &Gap| it.before == Some(value) && it.is_open(start);
        let is_it = self.topics.get(&key).is_some_and(is_it) && !self.lacks_whole(key.0);
        if is_it {
            self.remove(key);
        }
        is_it
    }

    /// The subscriber may have missed any value.
    pub(crate) fn add_all(&mut self) {
        self.whole = PartitionSet::all();
    }

    /// Notes that the subscriber may have missed any value of these partitions.
    pub(crate) fn add_whole(&mut self, partitions: Vec<PartitionId>) {
        self.whole.extend(partitions);
    }

    pub(crate) fn contains(&self, key: Key) -> bool {
        self.topics.contains_key(&key)
    }

    /// Whether the subscriber may have missed any value of this partition.
    pub(crate) fn lacks_whole(&self, partition: PartitionId) -> bool {
        self.whole.contains(partition)
    }

    /// Removes a topic from the missed ones, and returns where its missed messages begin. Does
    /// nothing if a newer message of the topic may wait in the queue, whose first position is
    /// `start`.
    pub(crate) fn take(&mut self, key: Key, start: u64) -> Option<Start> {
        let gap = *self.topics.get(&key).filter(|it| it.is_open(start))?;
        self.remove(key);
        Some(gap.start)
    }

    /// Forgets a partition's missed topics after the subscriber has got all values that the owner
    /// has: they have expired, or are no longer subscribed to. A topic stays if a newer message of
    /// it may wait in the queue, whose first position is `start`.
    pub(crate) fn settle(&mut self, partition: PartitionId, start: u64) {
        self.whole.remove(partition);
        let topics = self.topics.range(keys_of(partition));
        let open = topics.filter(|(_, gap)| gap.is_open(start));
        for key in open.map(|(key, _)| *key).collect::<Vec<Key>>() {
            self.remove(key);
        }
    }

    /// The next partitions to request, with about this many bytes of missed values.
    pub(crate) fn next_partitions(&mut self, start: u64, most: usize) -> PartitionSet {
        let from = std::mem::take(&mut self.next);
        let later = self.topics.range((from, Digest::MIN)..);
        let topics = later.chain(self.topics.range(..(from, Digest::MIN)));
        let (mut chosen, mut bytes, mut last) = (PartitionSet::default(), 0, None);
        for (searched, ((partition, _), gap)) in topics.enumerate() {
            let is_next = last.replace(*partition) != Some(*partition);
            if is_next && (bytes >= most || searched >= MOST_SEARCHED) {
                self.next = *partition;
                return chosen;
            }
            if gap.is_open(start) {
                chosen.insert(*partition);
                bytes += gap.bytes;
            }
        }
        let later = self.whole.iter().filter(|it| *it >= from);
        let whole = later.chain(self.whole.iter().take_while(|it| *it < from));
        for partition in whole.take(WHOLE_AT_ONCE) {
            chosen.insert(partition);
            self.next = partition.wrapping_next();
        }
        chosen
    }

    /// Begins to remember the last message of each topic that is written to the client, so that a
    /// later read of last values can skip what the client has.
    pub(crate) fn record_written(&mut self) {
        self.written.get_or_insert_default();
    }

    /// Stops remembering which messages are written to the client, and forgets those so far.
    pub(crate) fn forget_written(&mut self) {
        if let Some(written) = self.written.take() {
            self.count.subtract(written.len());
        }
    }

    /// Messages are written to the subscriber's connection.
    #[inline]
    pub(crate) fn note_written(&mut self, held: &Held) {
        if let Some(written) = &mut self.written {
            for_each_key(held, |key, _, last| {
                if written.contains_key(&key) || self.count.add(1) {
                    written.insert(key, Digest::of(last));
                }
            });
        }
    }

    /// The digest of the last message of a topic that was written to the client since
    /// [`Missed::record_written`].
    pub(crate) fn written(&self, key: Key) -> Option<Digest> {
        self.written.as_ref()?.get(&key).copied()
    }

    fn insert(&mut self, key: Key, gap: Gap) {
        if let Some(known) = self.topics.get_mut(&key) {
            *known = gap;
        } else if self.count.add(1) {
            self.topics.insert(key, gap);
        } else {
            self.whole.insert(key.0);
        }
    }

    fn remove(&mut self, key: Key) {
        if self.topics.remove(&key).is_some() {
            self.count.subtract(1);
        }
        if let Some(deletion) = self.deletions.remove(&key) {
            self.count.subtract(weight(&deletion));
        }
    }
}

impl Drop for Missed {
    fn drop(&mut self) {
        self.forget_written();
        let deletions: usize = self.deletions.values().map(|it| weight(it)).sum();
        self.count.subtract(self.topics.len() + deletions);
    }
}

impl Count {
    /// Counts more topics, if there is room for them.
    fn add(&self, topics: usize) -> bool {
        let has_room = self.0.get() + topics <= MOST_TOPICS;
        self.0.set(self.0.get() + topics * usize::from(has_room));
        has_room
    }

    fn subtract(&self, topics: usize) {
        self.0.set(self.0.get() - topics);
    }
}

fn is_deletion(message: &[u8]) -> bool {
    matches!(item_at(message, 0, WIDEST), Ok(Item::Message(it)) if deletes(&it, message))
}

fn weight(deletion: &[u8]) -> usize {
    deletion.len().div_ceil(TOPIC_BYTES)
}

fn keys_of(partition: PartitionId) -> RangeInclusive<Key> {
    (partition, Digest::MIN)..=(partition, Digest::MAX)
}

/// If a segment has last values, calls `each` for every run of messages on one topic, with the
/// run's first and last message.
pub(crate) fn for_each_key(held: &Held, mut each: impl FnMut(Key, &[u8], &[u8])) {
    if let Some(partition) = held.values_partition() {
        let bytes = held.segment().bytes;
        for_each_topic(&bytes, |name, first, last| {
            let key = (partition, Digest::of(name));
            each(key, &bytes[first.range()], &bytes[last.range()]);
        });
    }
}

#[cfg(test)]
mod tests {
    use zmesh_zmtp::frames::message;

    use super::*;
    use crate::pubsub::catch_up::latest::Latest;
    use crate::pubsub::catch_up::stamps::OriginStamp;
    use crate::pubsub::subscribers::held::{Memory, ValuesInfo};
    use crate::pubsub::subscribers::queue::Segment;

    #[test]
    fn a_value_between_two_drops_counts_as_received() {
        let mut latest = Latest::default();
        latest.limit = usize::MAX;
        let [first, refill, last] = [b"1", b"2", b"3"].map(|value| {
            let bytes = message(&[&b"topic"[..], value]);
            let replaced =
                latest.note_published(PartitionId::new(0), OriginStamp::default(), &bytes);
            let segment = Segment {
                bytes: bytes.into(),
                messages: 1,
            };
            let partition = 0;
            Held::new(segment, &Memory::default(), false).of(Some(ValuesInfo {
                partition: PartitionId::new(partition),
                replaced,
            }))
        });
        let (mut missed, key) = (
            Missed::default(),
            (PartitionId::new(0), Digest::of(b"topic")),
        );
        missed.note_dropped(&first, 0..3);
        missed.note_dropped(&last, 2..3);
        missed.note_taken(&refill, 1);
        assert!(!missed.cancel(key, None, 3), "it lacks a deletion");
        assert!(missed.cancel(key, Some(Digest::of(&refill.segment().bytes)), 3));
    }

    #[test]
    fn beyond_the_limit_whole_partitions_are_remembered() {
        let count = Count::default();
        count.0.set(MOST_TOPICS - 1);
        let mut missed = Missed::new(&count);
        for partition in [3, 5] {
            missed.add(
                (PartitionId::new(partition), Digest::MIN),
                None,
                b"message",
                0,
            );
        }
        assert_eq!(
            [3, 5]
                .map(PartitionId::new)
                .map(|it| missed.lacks_whole(it)),
            [false, true]
        );
        assert_eq!(
            missed.next_partitions(0, 100),
            [3, 5].map(PartitionId::new).into_iter().collect()
        );
        drop(missed);
        assert_eq!(count.0.get(), MOST_TOPICS - 1);
    }
}
