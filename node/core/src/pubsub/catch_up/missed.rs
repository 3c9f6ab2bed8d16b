//! Tracks the topics whose last value a subscriber has missed. The subscriber's queue reports here
//! which values it accepts, drops and delivers. [`refresh`](super::refresh) then resends the missed
//! values.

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

/// The most topics with missed values that are tracked for all subscribers together: about 100 MiB.
/// Beyond that, only a topic's partition is noted. The subscriber then gets all its last values in
/// that partition again, even those that it has.
const MAX_TOPICS: usize = 1_000_000;

/// When a subscriber misses a deletion, the whole message is stored. Its size divided by this
/// number is how many topics it counts as towards [`MAX_TOPICS`].
const TOPIC_BYTES: usize = 100;

/// About how many of a subscriber's missed topics are scanned at a time to choose the partitions to
/// read again. The limit keeps a slow subscriber from delaying the others.
const MAX_SEARCHED: usize = 10_000;

/// How many partitions are read again at a time for a subscriber, if it is unknown which of their
/// values it has missed. The limit is not in bytes, because their size is unknown, too.
const MAX_WHOLE_PARTITIONS: usize = 64;

/// Identifies a topic by its partition and the hash of its name.
pub(crate) type Key = (PartitionId, Digest);

/// The number of topics with missed values, summed over all subscribers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Count(Rc<Cell<usize>>);

/// The last values that one subscriber has missed.
#[derive(Debug, Default)]
pub(crate) struct Missed {
    topics: BTreeMap<Key, Gap>,
    /// The deletion messages that the subscriber has missed. They are stored here, because the
    /// topic's owner may forget a deletion before the subscriber catches up.
    deletions: BTreeMap<Key, Box<[u8]>>,
    /// The partitions in which the subscriber may have missed values, without a note of which ones.
    whole: PartitionSet,
    /// For each topic, the hash of the last message written to the subscriber's connection. `None`
    /// unless [`Missed::record_written`] has turned this tracking on.
    written: Option<BTreeMap<Key, Digest>>,
    /// The partition at which the next search for values to resend begins, so that every partition
    /// gets its turn.
    next: PartitionId,
    count: Count,
}

/// Describes the messages of one topic that a subscriber has missed.
#[derive(Clone, Copy, Debug)]
struct Gap {
    start: Start,
    /// The size of the last missed message.
    bytes: usize,
    at: u64,
    /// A position in the subscriber's queue. Up to there, the queue may have messages of this topic
    /// that are newer than the missed ones. If one is delivered, no resend is needed.
    until: u64,
    /// The value that the subscriber had for the topic before it missed messages, if known.
    before: Before,
}

/// The point in a topic's history from which on a subscriber has missed messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// The hash of the first message that the subscriber has missed.
    At(Digest),
    /// The subscriber has missed the messages after the value with this hash, which it has or will
    /// get from its queue. `None` means that the topic had no value before them.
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

    /// Whether the missed messages must be resent. That is the case once the subscriber's queue
    /// cannot contain a newer message of their topic. `start` is the position of the queue's front.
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

    /// Notes that the messages in `held` enter the subscriber's queue at position `at`. While they
    /// wait there, older values that the subscriber has missed on their topics are not resent.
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

    /// Notes that the subscriber has missed the messages in `held`, because its queue was too full
    /// to accept them. `at` is the position of the queue's end.
    pub(crate) fn note_refused(&mut self, held: &Held, at: u64) {
        let mut replaced = held.replaced();
        for_each_key(held, |key, first, last| {
            let before = replaced.next().flatten();
            let (start, before) = match self.topics.get(&key) {
                Some(known) if known.until == 0 => (known.start, known.before),
                _ => (Start::At(Digest::of(first)), before),
            };
            self.insert(key, Gap::last(start, last.len(), at, before));
            self.note_message(key, last);
        });
    }

    /// Notes that the subscriber has missed the messages in `held`, which its queue has dropped to
    /// make room. `queue` is the range of positions from these messages to the queue's end.
    pub(crate) fn note_dropped(&mut self, held: &Held, queue: Range<u64>) {
        let at = queue.start;
        let until = queue.end;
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

    /// Notes that the messages in `held` are taken from queue position `at` for delivery. Older
    /// values that the subscriber has missed on their topics then need no resend.
    #[inline]
    pub(crate) fn note_taken(&mut self, held: &Held, at: u64) {
        if !self.topics.is_empty() {
            for_each_key(held, |key, _, last| match self.topics.get_mut(&key) {
                Some(gap) if gap.at <= at => self.remove(key),
                // The subscriber gets this message, but has missed a later one of the topic. So
                // only update which value it has. This happens because a full queue never drops a
                // resent value, but may drop the messages around it.
                Some(gap) if !gap.is_open(at) => {
                    gap.before = Some((!is_deletion(last)).then(|| Digest::of(last)));
                }
                _ => {}
            });
        }
    }

    /// Notes that the subscriber has missed `current`, the newest message of the topic `key`.
    /// `value` is the hash of the value that it has instead. `at` is the position of its queue's
    /// end.
    pub(crate) fn add(&mut self, key: Key, value: Option<Digest>, current: &[u8], at: u64) {
        let (start, before) = match self.topics.get(&key) {
            None => (Start::After(value), None),
            Some(known) if known.until == 0 => (known.start, known.before),
            // Let the resend begin at `current` rather than after the previous `value`. It is
            // unknown whether that value still waits in the subscriber's queue or was dropped.
            Some(_) => (Start::At(Digest::of(current)), None),
        };
        self.insert(key, Gap::last(start, current.len(), at, before));
        self.note_message(key, current);
    }

    /// Stores a message that the subscriber has missed if it deletes a topic, because the topic's
    /// owner may forget the deletion before it is resent.
    fn note_message(&mut self, key: Key, message: &[u8]) {
        if is_deletion(message)
            && self.topics.contains_key(&key)
            && !self.deletions.contains_key(&key)
            && self.count.add(weight(message))
        {
            self.deletions.insert(key, message.into());
        }
    }

    /// The deletion messages that the subscriber has missed in a partition. Their topics may have
    /// got new values since.
    pub(crate) fn deletions_in(&self, partition: PartitionId) -> impl Iterator<Item = &[u8]> {
        self.deletions
            .range(keys_of(partition))
            .map(|(_, message)| &message[..])
    }

    /// Cancels the resend of a topic's missed messages if the subscriber already has the current
    /// `value`, as after a merge that restores an old value. Returns whether it was cancelled.
    /// `start` is the position of the front of the subscriber's queue.
    pub(crate) fn cancel(&mut self, key: Key, value: Option<Digest>, start: u64) -> bool {
        let Some(gap) = self.topics.get(&key) else {
            return false;
        };
        let (partition, _) = key;
        let has_value = gap.before == Some(value) && gap.is_open(start);
        if !has_value || self.lacks_whole(partition) {
            return false;
        }

        self.remove(key);
        true
    }

    /// Notes that the subscriber may have missed any last value, so that all of them are resent.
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

    /// Whether all of a partition's last values must be resent to the subscriber, because it is
    /// unknown which ones it has missed.
    pub(crate) fn lacks_whole(&self, partition: PartitionId) -> bool {
        self.whole.contains(partition)
    }

    /// Stops tracking a topic as missed, and returns from which message on it must be resent.
    /// Returns `None` and changes nothing while a newer message of the topic may wait in the
    /// subscriber's queue. `start` is the position of that queue's front.
    pub(crate) fn take(&mut self, key: Key, start: u64) -> Option<Start> {
        let gap = *self.topics.get(&key).filter(|it| it.is_open(start))?;
        self.remove(key);
        Some(gap.start)
    }

    /// Forgets the topics that are still noted as missed after a partition's values were resent.
    /// Such topics have expired, or are no longer subscribed to. A topic stays if a newer message
    /// of it may wait in the subscriber's queue, whose front is at position `start`.
    pub(crate) fn forget_remaining(&mut self, partition: PartitionId, start: u64) {
        self.whole.remove(partition);
        let open = self
            .topics
            .range(keys_of(partition))
            .filter(|(_, gap)| gap.is_open(start));
        for key in open.map(|(key, _)| *key).collect::<Vec<Key>>() {
            self.remove(key);
        }
    }

    /// Chooses the partitions to read again next for this subscriber, so that they have about
    /// `most` bytes of its missed values. `start` is the position of the front of its queue.
    pub(crate) fn next_partitions(&mut self, start: u64, most: usize) -> PartitionSet {
        let from = std::mem::take(&mut self.next);
        let topics = self
            .topics
            .range((from, Digest::MIN)..)
            .chain(self.topics.range(..(from, Digest::MIN)));
        let mut chosen = PartitionSet::default();
        let mut bytes = 0;
        let mut last = None;
        for (searched, ((partition, _), gap)) in topics.enumerate() {
            let starts_partition = last != Some(*partition);
            last = Some(*partition);
            if starts_partition && (bytes >= most || searched >= MAX_SEARCHED) {
                self.next = *partition;
                return chosen;
            }
            if gap.is_open(start) {
                chosen.insert(*partition);
                bytes += gap.bytes;
            }
        }

        let whole = self
            .whole
            .iter()
            .filter(|it| *it >= from)
            .chain(self.whole.iter().take_while(|it| *it < from));
        for partition in whole.take(MAX_WHOLE_PARTITIONS) {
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

    /// Stops tracking the last message of each topic that is written to the subscriber, and
    /// discards what was tracked.
    pub(crate) fn forget_written(&mut self) {
        if let Some(written) = self.written.take() {
            self.count.subtract(written.len());
        }
    }

    /// Remembers the last message of each topic in `held` as written to the subscriber's
    /// connection, if [`Missed::record_written`] has turned this tracking on.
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

    /// The hash of a topic's last message that was written to the subscriber's connection. Only
    /// messages since the call of [`Missed::record_written`] are known.
    pub(crate) fn written(&self, key: Key) -> Option<Digest> {
        self.written.as_ref()?.get(&key).copied()
    }

    fn insert(&mut self, key: Key, gap: Gap) {
        if let Some(known) = self.topics.get_mut(&key) {
            *known = gap;
        } else if self.count.add(1) {
            self.topics.insert(key, gap);
        } else {
            let (partition, _) = key;
            self.whole.insert(partition);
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
    /// Adds `topics` to the number of topics that are tracked for all subscribers. Returns `false`
    /// and adds nothing if the sum would exceed [`MAX_TOPICS`].
    fn add(&self, topics: usize) -> bool {
        let has_room = self.0.get() + topics <= MAX_TOPICS;
        if has_room {
            self.0.set(self.0.get() + topics);
        }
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

/// If `held` contains last values, calls `each` for every run of consecutive messages on one topic.
/// It gets the topic's key, and the first and the last message of the run.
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
        count.0.set(MAX_TOPICS - 1);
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
        assert_eq!(count.0.get(), MAX_TOPICS - 1);
    }
}
