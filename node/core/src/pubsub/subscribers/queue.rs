//! The queue of one subscriber, with a lane for each queue rule that its messages fall under.
//!
//! Each lane has its own limit, so a flood under one rule neither takes the room of another nor
//! replaces its messages. All lanes share one order: messages leave the queue in the order in which
//! they entered it.

use std::ops::Range;

use bytes::Bytes;

use super::held::Held;
use super::lane::{Dropped, Lane, LaneId, Push, Pushed, Waiting};
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::pubsub::catch_up::missed::{Count, Missed};
use crate::settings::{QueueConfig, QueuePolicy};

/// Once a subscriber's queue has this many entries, new segments are copied out of their read
/// buffers. They will probably wait long, and would keep these large buffers alive.
const COPY_AFTER: usize = 64;

/// The settings of the lane that resends last values which a subscriber has missed. The lane drops
/// nothing, or a slow subscriber would never get them. `catch_up` limits how many are queued.
const REFILLS: QueueConfig = QueueConfig {
    bytes: usize::MAX,
    policy: QueuePolicy::Block,
};

/// Consecutive whole messages in one buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// ZMTP bytes of the messages.
    pub bytes: Bytes,
    /// The number of messages in `bytes`.
    pub messages: u32,
}

/// The queue of one subscriber.
#[derive(Debug)]
pub(crate) struct Queue {
    /// The lanes used so far, rarely more than one. The first is for topics without a queue rule.
    lanes: Vec<Lane>,
    /// The lane for last values that are resent because the subscriber has missed them.
    refills: Lane,
    /// The position just behind the newest entry that resends a missed last value.
    refilled_until: u64,
    pub(crate) missed: Missed,
    /// The number of entries in all lanes together.
    len: usize,
    next: u64,
    /// The positions that were queued between the last two calls of [`Queue::compact`]. The next
    /// call copies these entries out of their read buffers.
    to_compact: Range<u64>,
    /// The number of messages dropped in lanes that were since removed with their queue rules.
    dropped_before: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PushOptions {
    /// Whether the subscriber is notified about dropped messages.
    pub(crate) reports_drops: bool,
    pub(crate) now: Time,
}

/// An entry that was taken out of a queue.
#[derive(Debug)]
pub(crate) struct Popped {
    pub(crate) content: Waiting,
    /// The entry's position: a subscriber's queue numbers its entries as they are queued.
    pub(crate) at: u64,
    pub(crate) lane: LaneId,
    /// Whether the entry's lane now has enough room to resume the publishers paused for it.
    pub(crate) freed: bool,
}

impl Queue {
    /// Creates a queue with one lane, for topics without a rule.
    pub(crate) fn new(config: QueueConfig, missed: &Count) -> Self {
        Self {
            lanes: vec![Lane::new(LaneId::default(), config)],
            refills: Lane::new(LaneId::default(), REFILLS),
            refilled_until: 0,
            missed: Missed::new(missed),
            len: 0,
            next: 0,
            to_compact: 0..0,
            dropped_before: 0,
        }
    }

    /// Applies changed queue rules to the lanes. `config` returns a lane's new settings, or `None`
    /// if its rule was deleted. The lane of a deleted rule is removed only if it is empty.
    pub(crate) fn set_configs(&mut self, config: impl Fn(LaneId) -> Option<QueueConfig>) {
        let gone = self.lanes.extract_if(.., |lane| match config(lane.id()) {
            Some(config) => {
                lane.set_config(config);
                false
            }
            None => lane.len() == 0,
        });
        self.dropped_before += gone.map(|lane| lane.dropped().messages).sum::<u64>();
    }

    /// Puts a segment into a lane, which is created with `config` if necessary.
    pub(crate) fn push(
        &mut self,
        held: &Held,
        lane: LaneId,
        config: QueueConfig,
        options: PushOptions,
    ) -> Pushed {
        let push = self.next_push(options.reports_drops, options.now);
        self.next += 1;
        let index = self.index_of(lane, config);
        let lane = &mut self.lanes[index];
        let before = lane.len();
        let pushed = lane.push(held, push, &mut self.missed);
        self.len = self.len - before + lane.len();
        pushed
    }

    /// Counts messages that another node has dropped on their way to this subscriber. With
    /// `reports_drops`, also queues a `$zmesh.dropped` report in `lane`.
    pub(crate) fn note_gap(
        &mut self,
        messages: u64,
        lane: LaneId,
        config: QueueConfig,
        reports_drops: bool,
        now: Time,
    ) {
        let push = self.next_push(reports_drops, now);
        let index = self.index_of(lane, config);
        let lane = &mut self.lanes[index];
        let before = lane.len();
        lane.refuse(messages, 0, push);
        self.next += 1;
        self.len = self.len - before + lane.len();
    }

    /// Queues a last value that the subscriber has missed earlier, in a lane that drops nothing.
    pub(crate) fn refill(&mut self, held: &Held, now: Time) {
        let push = self.next_push(false, now);
        self.refills.push(held, push, &mut self.missed);
        self.next += 1;
        self.len += 1;
        self.refilled_until = self.next;
    }

    /// Whether a `$zmesh.…` message that is queued now could be lost: refused by a full lane with
    /// `drop-newest`, or pushed out by later messages with `drop-oldest`.
    pub(crate) fn may_drop_notice(&self) -> bool {
        let lane = &self.lanes[0];
        match lane.config().policy {
            QueuePolicy::DropNewest => lane.is_full(),
            QueuePolicy::DropOldest => lane.len() > 0,
            QueuePolicy::Disconnect | QueuePolicy::Block => false,
        }
    }

    /// The bytes of the queued last values that are resent because the subscriber has missed them.
    pub(crate) fn refill_bytes(&self) -> usize {
        self.refills.bytes()
    }

    /// The queued last values that are resent because the subscriber has missed them.
    pub(crate) fn refills(&self) -> impl Iterator<Item = &Held> {
        self.refills.held()
    }

    /// The position just behind the newest entry that resends a missed last value.
    pub(crate) fn refilled_until(&self) -> u64 {
        self.refilled_until
    }

    fn next_push(&self, reports_drops: bool, now: Time) -> Push {
        Push {
            at: self.next,
            copy: self.len >= COPY_AFTER,
            reports_drops,
            now,
        }
    }

    /// Drops the older half of a lane, because all queues together take too much memory.
    pub(crate) fn halve(&mut self, lane: LaneId, reports_drops: bool, now: Time) -> Dropped {
        let end = self.next_push(reports_drops, now);
        let Some(lane) = self.lanes.iter_mut().find(|it| it.id() == lane) else {
            return Dropped::default();
        };
        let before = lane.len();
        let dropped = lane.drop_oldest(lane.bytes() / 2, end, &mut self.missed);
        self.len = self.len - before + lane.len();
        dropped
    }

    /// Copies segments queued before the last call out of their read buffers, to free the buffers.
    pub(crate) fn compact(&mut self) {
        invariant("a queue counts the entries of its lanes", || {
            self.len == self.all().map(Lane::len).sum::<usize>()
        });
        for lane in self.all() {
            lane.compact(self.to_compact.clone());
        }
        self.to_compact = self.to_compact.end..self.next;
    }

    /// Takes the entry with the lowest position from all lanes, including that of resent last
    /// values.
    pub(crate) fn pop(&mut self) -> Option<Popped> {
        let lane = match &mut self.lanes[..] {
            [only] if self.refills.len() == 0 => only,
            lanes => lanes
                .iter_mut()
                .chain([&mut self.refills])
                .min_by_key(|lane| lane.first().unwrap_or(u64::MAX))?,
        };

        let at = lane.first()?;
        let content = lane.pop()?;
        self.len -= 1;
        if let Waiting::Messages(held) = &content {
            self.missed.note_taken(held, at);
        }
        Some(Popped {
            content,
            at,
            lane: lane.id(),
            freed: lane.take_relief(),
        })
    }

    /// Takes out the entries at these sorted `positions`, wherever they wait.
    pub(crate) fn extract(&mut self, positions: &[u64]) -> Vec<Popped> {
        let mut all = Vec::new();
        if positions.is_empty() {
            return all;
        }

        for lane in &mut self.lanes {
            let taken = lane.extract(positions);
            let mut freed = !taken.is_empty() && lane.take_relief();
            all.extend(taken.into_iter().map(|(at, content)| Popped {
                content,
                at,
                lane: lane.id(),
                freed: std::mem::take(&mut freed),
            }));
        }

        self.len -= all.len();
        for popped in &all {
            if let Waiting::Messages(held) = &popped.content {
                self.missed.note_taken(held, popped.at);
            }
        }
        all
    }

    /// The oldest segment that waits in a lane. It stays queued.
    pub(crate) fn oldest(&self, lane: LaneId) -> Option<Segment> {
        let lane = self.lanes.iter().find(|it| it.id() == lane)?;
        lane.held().next().map(Held::segment)
    }

    /// The position of the oldest waiting entry. Positions number the entries as they are queued.
    pub(crate) fn first(&self) -> Option<u64> {
        self.all().filter_map(Lane::first).min()
    }

    /// The position of the oldest waiting entry. In an empty queue, that of the next entry to come.
    pub(crate) fn start(&self) -> u64 {
        self.first().unwrap_or(self.next)
    }

    /// The waiting segments with their positions, lane by lane.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (u64, &Held)> {
        self.all().flat_map(Lane::positions)
    }

    /// The position of the most recently pushed entry. Positions number the entries from 0.
    pub(crate) fn last(&self) -> u64 {
        self.next - 1
    }

    /// The position that the next pushed entry will get. Positions number the entries from 0.
    pub(crate) fn end(&self) -> u64 {
        self.next
    }

    /// Whether the entry that was queued at position `at` still waits in any lane.
    pub(crate) fn holds(&self, at: u64) -> bool {
        self.all().any(|lane| lane.holds(at))
    }

    /// The number of entries in all lanes: segments, and reports of dropped messages.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn bytes(&self) -> usize {
        self.all().map(Lane::bytes).sum()
    }

    /// The bytes of the queued messages, without the overhead of their entries.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.all().map(Lane::payload_bytes).sum()
    }

    pub(crate) fn messages(&self) -> u64 {
        self.all().map(Lane::messages).sum()
    }

    /// The number of messages for this subscriber that have been dropped so far for lack of room.
    pub(crate) fn dropped(&self) -> u64 {
        let dropped = self.lanes.iter().map(|lane| lane.dropped().messages);
        self.dropped_before + dropped.sum::<u64>()
    }

    /// The number of dropped messages whose `$zmesh.dropped` report still waits in the queue.
    pub(crate) fn unreported(&self) -> u64 {
        self.lanes.iter().map(Lane::unreported).sum()
    }

    pub(crate) fn lanes(&self) -> &[Lane] {
        &self.lanes
    }

    fn all(&self) -> impl Iterator<Item = &Lane> {
        self.lanes.iter().chain([&self.refills])
    }

    fn index_of(&mut self, id: LaneId, config: QueueConfig) -> usize {
        if let Some(index) = self.lanes.iter().position(|lane| lane.id() == id) {
            return index;
        }
        self.lanes.push(Lane::new(id, config));
        self.lanes.len() - 1
    }
}

#[cfg(test)]
mod tests;
