//! A lane: the part of a subscriber's queue that belongs to one queue rule, with its own limit and
//! policy.

use std::collections::VecDeque;
use std::ops::Range;

use super::held::Held;
use crate::memory::Shrink;
use crate::mesh::Time;
use crate::pubsub::DropReason;
use crate::pubsub::catch_up::missed::Missed;
use crate::settings::{QueueConfig, QueuePolicy};

/// Larger segments are only copied out of their read buffer once they have waited: under load, most
/// leave before that.
const COPY_AT_ONCE_BYTES: usize = 64 << 10;

/// Memory that an entry takes in addition to its bytes.
pub(crate) const OVERHEAD_BYTES: usize = 64;

/// The queue rule of a message: 0 if no rule's prefix matches its topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LaneId(pub(crate) u32);

/// The result of pushing a segment into a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    /// The segment was queued. Older messages may have been dropped for it.
    Queued { dropped: Dropped },
    /// The segment was queued although the lane is full: its publisher has to wait.
    Blocked,
    /// The segment was dropped.
    Refused,
    /// The segment was dropped, and the subscriber must be disconnected.
    Disconnect,
}

/// Messages that were dropped to make room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dropped {
    pub(crate) messages: u64,
    pub(crate) bytes: usize,
}

/// How a segment is to be put into a lane.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Push {
    /// The segment's position in the order of the whole queue.
    pub(crate) at: u64,
    /// Whether to copy the segment out of its read buffer.
    pub(crate) copy: bool,
    /// Whether the subscriber is notified about dropped messages.
    pub(crate) reports_drops: bool,
    pub(crate) now: Time,
}

/// An entry of the queue.
#[derive(Debug)]
struct Entry {
    at: u64,
    what: Waiting,
}

/// The content of an entry.
#[derive(Debug)]
pub(crate) enum Waiting {
    Messages(Held),
    /// This many messages of the lane were dropped here, and the subscriber will be notified.
    Gap(u64),
}

/// A lane is full when it holds its limit or more, so that a message larger than the limit still
/// fits into an empty lane.
///
/// There is at most one gap between two segments, so the limit on segments also limits gaps.
#[derive(Debug)]
pub(crate) struct Lane {
    id: LaneId,
    config: QueueConfig,
    entries: VecDeque<Entry>,
    bytes: usize,
    messages: u64,
    dropped: Dropped,
    full_since: Option<Time>,
    dropped_at: Option<Time>,
    /// Publishers wait for the lane.
    is_blocking: bool,
}

impl Lane {
    pub(crate) fn new(id: LaneId, config: QueueConfig) -> Self {
        Self {
            id,
            config,
            entries: VecDeque::new(),
            bytes: 0,
            messages: 0,
            dropped: Dropped::default(),
            full_since: None,
            dropped_at: None,
            is_blocking: false,
        }
    }

    /// Queues messages. If the lane is full, its policy decides which ones are dropped.
    pub(crate) fn push(&mut self, held: &Held, push: Push, missed: &mut Missed) -> Pushed {
        let mut dropped = Dropped::default();
        let mut blocked = false;
        if self.is_full() {
            self.full_since.get_or_insert(push.now);
            match self.config.policy {
                QueuePolicy::DropNewest => {
                    let (messages, bytes) = held.size();
                    self.refuse(messages, bytes, push);
                    missed.note_refused(held, push.at);
                    return Pushed::Refused;
                }
                QueuePolicy::Disconnect => return Pushed::Disconnect,
                QueuePolicy::DropOldest => {
                    dropped = self.drop_oldest(self.config.bytes - 1, push, missed);
                }
                QueuePolicy::Block => (blocked, self.is_blocking) = (true, true),
            }
        }
        if push.copy && held.size().1 <= COPY_AT_ONCE_BYTES {
            held.compact();
        }
        self.add(push.at, Waiting::Messages(held.clone()), false);
        missed.note_queued(held, push.at);
        if blocked {
            Pushed::Blocked
        } else {
            Pushed::Queued { dropped }
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Waiting> {
        let what = self.take_first()?.what;
        if !self.is_full() {
            self.full_since = None;
        }
        Some(what)
    }

    /// The position of the first entry in the order of the whole queue.
    pub(crate) fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.at)
    }

    /// Whether the lane has an entry at this position.
    pub(crate) fn holds(&self, at: u64) -> bool {
        self.entries.binary_search_by_key(&at, |it| it.at).is_ok()
    }

    /// Copies the entries at these positions out of their read buffers.
    pub(crate) fn compact(&self, those: Range<u64>) {
        let first = self.entries.partition_point(|it| it.at < those.start);
        let entries = self.entries.range(first..);
        for entry in entries.take_while(|it| it.at < those.end) {
            if let Waiting::Messages(held) = &entry.what {
                held.compact();
            }
        }
    }

    pub(crate) fn id(&self) -> LaneId {
        self.id
    }

    pub(crate) fn config(&self) -> QueueConfig {
        self.config
    }

    /// Changes the limit and the policy. Queued messages stay, even above the new limit.
    pub(crate) fn set_config(&mut self, config: QueueConfig) {
        self.config = config;
        self.held().for_each(|held| held.count(self.is_droppable()));
        if !self.is_full() {
            self.full_since = None;
        }
        self.take_relief();
    }

    /// Whether publishers wait for the lane.
    pub(crate) fn is_blocking(&self) -> bool {
        self.is_blocking
    }

    /// Whether publishers no longer need to wait, because half of the lane is free. If they
    /// continued earlier, they would have to stop again at once.
    pub(crate) fn take_relief(&mut self) -> bool {
        let is_over = self.is_droppable() || self.bytes <= self.config.bytes / 2;
        let is_relieved = self.is_blocking && is_over;
        self.is_blocking &= !is_over;
        is_relieved
    }

    /// Whether queued messages may be dropped.
    pub(crate) fn is_droppable(&self) -> bool {
        self.config.policy != QueuePolicy::Block
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= self.config.bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes of the queued messages, without the overhead of their entries.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.bytes - self.entries.len() * OVERHEAD_BYTES
    }

    pub(crate) fn messages(&self) -> u64 {
        self.messages
    }

    pub(crate) fn dropped(&self) -> Dropped {
        self.dropped
    }

    /// Dropped messages that the subscriber has not been notified about.
    pub(crate) fn unreported(&self) -> u64 {
        let gaps = self.entries.iter().map(|entry| match entry.what {
            Waiting::Gap(messages) => messages,
            Waiting::Messages(_) => 0,
        });
        gaps.sum()
    }

    pub(crate) fn full_since(&self) -> Option<Time> {
        self.full_since
    }

    /// When the lane last dropped something.
    pub(crate) fn dropped_at(&self) -> Option<Time> {
        self.dropped_at
    }

    /// The reason under which the lane's dropped messages are counted.
    pub(crate) fn reason(&self) -> DropReason {
        DropReason::of_policy(self.config.policy)
    }

    /// The queued segments, without the gaps.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Held> {
        self.positions().map(|(_, held)| held)
    }

    /// The queued segments with their positions.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (u64, &Held)> {
        self.entries.iter().filter_map(|entry| match &entry.what {
            Waiting::Messages(held) => Some((entry.at, held)),
            Waiting::Gap(_) => None,
        })
    }

    /// Counts messages that are dropped at the lane's end, and queues a gap if the subscriber wants
    /// reports.
    pub(crate) fn refuse(&mut self, messages: u64, bytes: usize, push: Push) {
        self.count(messages, bytes, push.now);
        if !push.reports_drops {
            return;
        }
        match self.entries.back_mut().map(|entry| &mut entry.what) {
            Some(Waiting::Gap(gap)) => *gap += messages,
            _ => self.add(push.at, Waiting::Gap(messages), false),
        }
    }

    /// Drops the oldest messages, at least one, until at most `most` bytes are left. `push`
    /// describes the end of the queue.
    pub(crate) fn drop_oldest(&mut self, most: usize, push: Push, missed: &mut Missed) -> Dropped {
        let mut dropped = Dropped::default();
        let mut gap = None;
        while (self.bytes > most || dropped.messages == 0)
            && let Some(Entry { at, what }) = self.take_first()
        {
            let before = gap.map_or(0, |(_, messages)| messages);
            let lost = match what {
                Waiting::Gap(messages) => messages,
                Waiting::Messages(oldest) => {
                    missed.note_dropped(&oldest, at..push.at);
                    let (messages, bytes) = oldest.size();
                    dropped.messages += messages;
                    dropped.bytes += bytes;
                    messages
                }
            };
            gap = Some((at, before + lost));
        }
        if let Some((at, messages)) = gap.filter(|_| push.reports_drops) {
            self.add(at, Waiting::Gap(messages), true);
        }
        self.count(dropped.messages, dropped.bytes, push.now);
        dropped
    }

    fn count(&mut self, messages: u64, bytes: usize, now: Time) {
        if messages > 0 {
            self.dropped.messages += messages;
            self.dropped.bytes += bytes;
            self.dropped_at = Some(now);
        }
    }

    fn add(&mut self, at: u64, what: Waiting, first: bool) {
        self.bytes += what.cost();
        self.messages += what.messages();
        let entry = Entry { at, what };
        if first {
            self.entries.push_front(entry);
        } else {
            self.entries.push_back(entry);
        }
    }

    fn take_first(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        self.entries.shrink();
        self.bytes -= entry.what.cost();
        self.messages -= entry.what.messages();
        Some(entry)
    }
}

impl Waiting {
    /// The number of messages, and their bytes.
    pub(crate) fn size(&self) -> (u64, usize) {
        match self {
            Self::Messages(held) => held.size(),
            Self::Gap(_) => (0, 0),
        }
    }

    fn cost(&self) -> usize {
        match self {
            Self::Messages(held) => held.size().1 + OVERHEAD_BYTES,
            Self::Gap(_) => OVERHEAD_BYTES,
        }
    }

    fn messages(&self) -> u64 {
        self.size().0
    }
}
