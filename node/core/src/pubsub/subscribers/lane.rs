//! A lane: the part of a subscriber's queue that belongs to one queue rule, with its own limit and
//! policy.

use std::collections::VecDeque;
use std::ops::Range;

use super::held::{Held, REFERENCE_BYTES};
use crate::memory::Shrink;
use crate::mesh::Time;
use crate::pubsub::DropReason;
use crate::pubsub::catch_up::missed::Missed;
use crate::settings::{QueueConfig, QueuePolicy};

/// A segment up to this size is copied out of its read buffer as soon as it enters a long
/// subscriber queue. A larger segment is copied only after it has waited a while, because under
/// load most are written to the socket before then.
const COPY_AT_ONCE_BYTES: usize = 64 << 10;

/// The estimated memory overhead of one entry in a subscriber's queue, in addition to the bytes of
/// its messages.
pub(crate) const OVERHEAD_BYTES: usize = 64;

/// Identifies a lane of a subscriber's queue by the index of its queue rule. Lane 0 is for the
/// topics that match no rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LaneId(pub(crate) u32);

/// The result of pushing a segment into a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    /// The segment was queued. Older messages may have been dropped for it.
    Queued { dropped: Dropped },
    /// The segment was queued although the lane is full: its publisher has to wait.
    Blocked,
    /// The segment was dropped, because the lane is full and its policy is `drop-newest`.
    Refused,
    /// The segment was dropped, and the subscriber must be disconnected.
    Disconnect,
}

/// The number and the bytes of messages that were dropped from a subscriber's queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dropped {
    pub(crate) messages: u64,
    pub(crate) bytes: usize,
}

/// How a segment is to be put into a lane.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Push {
    /// The segment's position in the subscriber's queue. Positions number the entries of all lanes
    /// in the order in which they were queued.
    pub(crate) at: u64,
    /// Whether to copy the segment out of its read buffer, because it will probably wait long and
    /// would keep that buffer alive.
    pub(crate) copy: bool,
    /// Whether the subscriber is notified about dropped messages.
    pub(crate) reports_drops: bool,
    pub(crate) now: Time,
}

/// A segment or a report of dropped messages in a lane, with its position in the subscriber's
/// queue.
#[derive(Debug)]
struct Entry {
    at: u64,
    since: Time,
    content: Waiting,
}

/// The end of a lane at which an entry is added.
#[derive(Clone, Copy)]
enum End {
    Front,
    Back,
}

// Both the memory budget and the limit of a lane must cover an entry.
const _: () = assert!(size_of::<Entry>() <= REFERENCE_BYTES && REFERENCE_BYTES <= OVERHEAD_BYTES);

/// What waits in one entry of a subscriber's queue: messages, or a report of dropped messages.
#[derive(Debug)]
pub(crate) enum Waiting {
    Messages(Held),
    /// This many messages were dropped at this place in the lane. The subscriber gets a
    /// `$zmesh.dropped` report in their place.
    Gap(u64),
}

/// The part of a subscriber's queue that holds the topics of one queue rule.
///
/// A lane accepts messages until its bytes have reached its limit, so even a message larger than
/// the limit fits into an empty lane. Consecutive drops share one `Gap` entry, so these entries
/// cannot pile up.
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
    /// Whether publishers are paused because the lane has filled up under the policy `block`.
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

    /// Queues a segment. If the lane is full, its policy decides whether old or new messages are
    /// dropped, the publisher must wait, or the subscriber must be disconnected. Dropped last
    /// values are noted in `missed`.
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
                QueuePolicy::Block => {
                    blocked = true;
                    self.is_blocking = true;
                }
            }
        }

        let (_, bytes) = held.size();
        if push.copy && bytes <= COPY_AT_ONCE_BYTES {
            held.compact();
        }
        self.add(
            push.at,
            push.now,
            Waiting::Messages(held.clone()),
            End::Back,
        );
        missed.note_queued(held, push.at);
        if blocked {
            Pushed::Blocked
        } else {
            Pushed::Queued { dropped }
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Waiting> {
        let content = self.take_first()?.content;
        if !self.is_full() {
            self.full_since = None;
        }
        Some(content)
    }

    /// Takes out the entries at these sorted `positions`, and returns each with its position.
    pub(crate) fn extract(&mut self, positions: &[u64]) -> Vec<(u64, Waiting)> {
        let mut taken = Vec::new();
        for entry in std::mem::take(&mut self.entries) {
            if positions.binary_search(&entry.at).is_ok() {
                self.bytes -= entry.content.cost();
                self.messages -= entry.content.messages();
                taken.push((entry.at, entry.content));
            } else {
                self.entries.push_back(entry);
            }
        }
        if !self.is_full() {
            self.full_since = None;
        }
        taken
    }

    /// The position of the lane's oldest entry. Positions number the entries of all lanes of a
    /// subscriber in the order in which they were queued.
    pub(crate) fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.at)
    }

    /// The position of the lane's newest entry, if that is a report of dropped messages.
    pub(crate) fn last_gap(&self) -> Option<u64> {
        let last = self.entries.back()?;
        matches!(last.content, Waiting::Gap(_)).then_some(last.at)
    }

    /// Whether the entry at position `at` of the subscriber's queue is waiting in this lane.
    pub(crate) fn holds(&self, at: u64) -> bool {
        self.entries.binary_search_by_key(&at, |it| it.at).is_ok()
    }

    /// Copies the lane's segments at these positions of the subscriber's queue out of their read
    /// buffers, so that these large buffers can be freed.
    pub(crate) fn compact(&self, positions: Range<u64>) {
        let first = self.entries.partition_point(|it| it.at < positions.start);
        let entries = self.entries.range(first..);
        for entry in entries.take_while(|it| it.at < positions.end) {
            if let Waiting::Messages(held) = &entry.content {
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
        for held in self.held() {
            held.count(self.is_droppable());
        }
        if !self.is_full() {
            self.full_since = None;
        }
        self.take_relief();
    }

    /// Whether publishers are paused because the lane has filled up under the policy `block`.
    pub(crate) fn is_blocking(&self) -> bool {
        self.is_blocking
    }

    /// Returns `true`, once, when the publishers that were paused for this lane may resume: half of
    /// the lane is free, or its policy is no longer `block`. With less free room, they would have
    /// to pause again at once.
    pub(crate) fn take_relief(&mut self) -> bool {
        let may_resume = self.is_droppable() || self.bytes <= self.config.bytes / 2;
        let is_relieved = self.is_blocking && may_resume;
        if is_relieved {
            self.is_blocking = false;
        }
        is_relieved
    }

    /// Whether the lane's messages may be dropped to free memory. That is so with every policy
    /// except `block`.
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

    /// The number of dropped messages whose `$zmesh.dropped` report still waits in the lane.
    pub(crate) fn unreported(&self) -> u64 {
        self.entries
            .iter()
            .map(|entry| match entry.content {
                Waiting::Gap(messages) => messages,
                Waiting::Messages(_) => 0,
            })
            .sum()
    }

    pub(crate) fn full_since(&self) -> Option<Time> {
        self.full_since
    }

    /// When the oldest waiting message was queued.
    pub(crate) fn waiting_since(&self) -> Option<Time> {
        let oldest = self
            .entries
            .iter()
            .find(|it| matches!(it.content, Waiting::Messages(_)));
        oldest.map(|it| it.since)
    }

    /// When the lane last dropped something.
    pub(crate) fn dropped_at(&self) -> Option<Time> {
        self.dropped_at
    }

    /// The reason under which the lane's dropped messages are counted.
    pub(crate) fn reason(&self) -> DropReason {
        DropReason::of_policy(self.config.policy)
    }

    /// The segments that wait in the lane, oldest first. Entries that report dropped messages are
    /// left out.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Held> {
        self.positions().map(|(_, held)| held)
    }

    /// The segments that wait in the lane, each with its position in the subscriber's queue.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (u64, &Held)> {
        self.entries
            .iter()
            .filter_map(|entry| match &entry.content {
                Waiting::Messages(held) => Some((entry.at, held)),
                Waiting::Gap(_) => None,
            })
    }

    /// Counts new messages that are dropped instead of being queued. If the subscriber wants
    /// `$zmesh.dropped` reports, also queues a report of these messages at the end of the lane.
    pub(crate) fn refuse(&mut self, messages: u64, bytes: usize, push: Push) {
        self.count(messages, bytes, push.now);
        if !push.reports_drops {
            return;
        }
        match self.entries.back_mut().map(|entry| &mut entry.content) {
            Some(Waiting::Gap(gap)) => *gap += messages,
            _ => self.add(push.at, push.now, Waiting::Gap(messages), End::Back),
        }
    }

    /// Drops the lane's oldest segments, at least one, until at most `most` bytes are left. Dropped
    /// last values are noted in `missed`. `push.at` must be the position that the next entry of the
    /// subscriber's queue will get.
    pub(crate) fn drop_oldest(&mut self, most: usize, push: Push, missed: &mut Missed) -> Dropped {
        let mut dropped = Dropped::default();
        let mut gap = None;
        while (self.bytes > most || dropped.messages == 0)
            && let Some(Entry { at, content, .. }) = self.take_first()
        {
            // The report takes the position of the first dropped entry. With the position of the
            // last one, it would keep falling behind the messages of other lanes.
            let (first, before) = gap.unwrap_or((at, 0));
            let lost = match content {
                Waiting::Gap(messages) => messages,
                Waiting::Messages(oldest) => {
                    missed.note_dropped(&oldest, at..push.at);
                    let (messages, bytes) = oldest.size();
                    dropped.messages += messages;
                    dropped.bytes += bytes;
                    messages
                }
            };
            gap = Some((first, before + lost));
        }

        if push.reports_drops
            && let Some((at, messages)) = gap
        {
            self.add(at, push.now, Waiting::Gap(messages), End::Front);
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

    fn add(&mut self, at: u64, since: Time, content: Waiting, end: End) {
        self.bytes += content.cost();
        self.messages += content.messages();
        let entry = Entry { at, since, content };
        match end {
            End::Front => self.entries.push_front(entry),
            End::Back => self.entries.push_back(entry),
        }
    }

    fn take_first(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        self.entries.shrink();
        self.bytes -= entry.content.cost();
        self.messages -= entry.content.messages();
        Some(entry)
    }
}

impl Waiting {
    /// The number of messages in the entry, and their total size in bytes. Both are 0 for a report
    /// of dropped messages.
    pub(crate) fn size(&self) -> (u64, usize) {
        match self {
            Self::Messages(held) => held.size(),
            Self::Gap(_) => (0, 0),
        }
    }

    fn cost(&self) -> usize {
        let (_, bytes) = self.size();
        bytes + OVERHEAD_BYTES
    }

    fn messages(&self) -> u64 {
        let (messages, _) = self.size();
        messages
    }
}
