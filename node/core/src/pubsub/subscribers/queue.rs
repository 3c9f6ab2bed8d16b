//! The queue of one subscriber, with a lane for each queue rule that its messages fall under.
//!
//! Each lane has its own limit, so a flood under one rule neither takes the room of another nor
//! replaces its messages. All lanes share one order: messages leave the queue in the order in which
//! they entered it.

use bytes::Bytes;

use super::held::Held;
use super::lane::{Dropped, Lane, LaneId, Push, Pushed, Waiting};
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::pubsub::catch_up::missed::{Count, Missed};
use crate::settings::{QueueConfig, QueuePolicy};

/// From this many waiting segments, the next ones will wait long and are copied out of their read
/// buffers.
const COPY_AFTER: usize = 64;

/// The settings of the lane for missed values. They are never dropped, or a subscriber that stays
/// slow would never get them. `catch_up` limits how many it queues.
const REFILLS: QueueConfig = QueueConfig {
    bytes: usize::MAX,
    policy: QueuePolicy::Block,
};

/// Neighbouring whole messages in a buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// ZMTP bytes of the messages.
    pub bytes: Bytes,
    /// How many messages.
    pub messages: u32,
}

/// The queue of one subscriber.
#[derive(Debug)]
pub(crate) struct Queue {
    /// All lanes that were used so far, first the one without a rule. There is rarely more than
    /// one.
    lanes: Vec<Lane>,
    /// The lane for missed last values that the subscriber now gets again.
    refills: Lane,
    /// The queue position after the last missed value that was queued again.
    refilled_until: u64,
    pub(crate) missed: Missed,
    /// Entries in all lanes.
    len: usize,
    next: u64,
    /// The value of `next` at the last call of [`Queue::compact`], and at the one before it.
    compacted: (u64, u64),
    /// Messages dropped in lanes that no longer exist.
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
    pub(crate) what: Waiting,
    /// The entry's position in the order of the queue.
    pub(crate) at: u64,
    pub(crate) lane: LaneId,
    /// Publishers waited for the lane and no longer need to.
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
            compacted: (0, 0),
            dropped_before: 0,
        }
    }

    /// The queue rules have changed. `config` returns the settings of a lane, or `None` if its rule
    /// was deleted. Such a lane stays until it is empty.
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

    /// Another node has dropped this many messages of a lane.
    pub(crate) fn note_gap(
        &mut self,
        messages: u64,
        lane: LaneId,
        config: QueueConfig,
        reports_drops: bool,
        now: Time,
    ) {
        let (push, index) = (
            self.next_push(reports_drops, now),
            self.index_of(lane, config),
        );
        let lane = &mut self.lanes[index];
        let before = lane.len();
        lane.refuse(messages, 0, push);
        (self.next, self.len) = (self.next + 1, self.len - before + lane.len());
    }

    /// Queues a value that the subscriber has missed.
    pub(crate) fn refill(&mut self, held: &Held, now: Time) {
        let push = self.next_push(false, now);
        self.refills.push(held, push, &mut self.missed);
        (self.next, self.len) = (self.next + 1, self.len + 1);
        self.refilled_until = self.next;
    }

    /// Whether the policy would drop a system message, at once or for later messages.
    pub(crate) fn may_drop_notice(&self) -> bool {
        let lane = &self.lanes[0];
        match lane.config().policy {
            QueuePolicy::DropNewest => lane.is_full(),
            QueuePolicy::DropOldest => lane.len() > 0,
            QueuePolicy::Disconnect | QueuePolicy::Block => false,
        }
    }

    /// Bytes of the missed values that wait.
    pub(crate) fn refill_bytes(&self) -> usize {
        self.refills.bytes()
    }

    /// The missed values that wait.
    pub(crate) fn refills(&self) -> impl Iterator<Item = &Held> {
        self.refills.held()
    }

    /// The queue position after the last missed value that was queued again.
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

    /// Copies entries that have waited since the last call out of their read buffers.
    pub(crate) fn compact(&mut self) {
        invariant("a queue counts the entries of its lanes", || {
            self.len == self.all().map(Lane::len).sum::<usize>()
        });
        let (last, before) = self.compacted;
        self.all().for_each(|lane| lane.compact(before..last));
        self.compacted = (self.next, last);
    }

    pub(crate) fn pop(&mut self) -> Option<Popped> {
        let lane = match &mut self.lanes[..] {
            [only] if self.refills.len() == 0 => only,
            lanes => lanes
                .iter_mut()
                .chain([&mut self.refills])
                .min_by_key(|lane| lane.first().unwrap_or(u64::MAX))?,
        };
        let at = lane.first()?;
        let what = lane.pop()?;
        self.len -= 1;
        if let Waiting::Messages(held) = &what {
            self.missed.note_taken(held, at);
        }
        Some(Popped {
            what,
            at,
            lane: lane.id(),
            freed: lane.take_relief(),
        })
    }

    /// The oldest messages in a lane.
    pub(crate) fn oldest(&self, lane: LaneId) -> Option<Segment> {
        let lane = self.lanes.iter().find(|it| it.id() == lane)?;
        lane.held().next().map(Held::segment)
    }

    /// The position of the first entry.
    pub(crate) fn first(&self) -> Option<u64> {
        self.all().filter_map(Lane::first).min()
    }

    /// The position of the first entry, or of the next one if there is none.
    pub(crate) fn start(&self) -> u64 {
        self.first().unwrap_or(self.next)
    }

    /// The waiting segments with their positions, lane by lane.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (u64, &Held)> {
        self.all().flat_map(Lane::positions)
    }

    /// The position of the last push.
    pub(crate) fn last(&self) -> u64 {
        self.next - 1
    }

    /// The position of the next push.
    pub(crate) fn end(&self) -> u64 {
        self.next
    }

    /// Whether there is an entry at this position.
    pub(crate) fn holds(&self, at: u64) -> bool {
        self.all().any(|lane| lane.holds(at))
    }

    /// Entries in all lanes.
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

    /// Messages dropped because there was no room.
    pub(crate) fn dropped(&self) -> u64 {
        let dropped = self.lanes.iter().map(|lane| lane.dropped().messages);
        self.dropped_before + dropped.sum::<u64>()
    }

    /// Dropped messages that the subscriber has not been notified about.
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
        let found = self.lanes.iter().position(|lane| lane.id() == id);
        let index = found.unwrap_or(self.lanes.len());
        if found.is_none() {
            self.lanes.push(Lane::new(id, config));
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::pubsub::subscribers::held::Memory;
    use crate::pubsub::subscribers::lane::Dropped;
    use crate::settings::QueuePolicy::{Block, Disconnect, DropNewest, DropOldest};

    const CALM: PushOptions = PushOptions {
        reports_drops: true,
        now: Time::ZERO,
    };

    const A: LaneId = LaneId(0);
    const B: LaneId = LaneId(1);

    /// Two messages that cost 100 bytes.
    fn held(number: u8) -> Held {
        let segment = Segment {
            bytes: Bytes::from(vec![number; 36]),
            messages: 2,
        };
        Held::new(segment, &Memory::default(), true)
    }

    /// Room for two segments in each lane.
    fn config_of(policy: QueuePolicy) -> QueueConfig {
        QueueConfig { bytes: 200, policy }
    }

    fn push_all(queue: &mut Queue, all: &[(u8, LaneId, QueuePolicy)]) -> Vec<Pushed> {
        let push = |(number, lane, policy): &(u8, LaneId, QueuePolicy)| {
            queue.push(&held(*number), *lane, config_of(*policy), CALM)
        };
        all.iter().map(push).collect()
    }

    fn filled(policy: QueuePolicy) -> (Queue, Vec<Pushed>) {
        let mut queue = Queue::new(config_of(policy), &Count::default());
        let pushed = push_all(&mut queue, &[0, 1, 2].map(|number| (number, A, policy)));
        (queue, pushed)
    }

    /// Numbers of segments, and sizes of gaps as negative numbers.
    fn drained(queue: &mut Queue) -> Vec<i64> {
        let number = |popped: Popped| match popped.what {
            Waiting::Messages(held) => held.take().bytes[0].into(),
            Waiting::Gap(messages) => -(messages as i64),
        };
        let all = std::iter::from_fn(|| queue.pop()).map(number).collect();
        assert_eq!((queue.bytes(), queue.messages(), queue.len), (0, 0, 0));
        all
    }

    #[test]
    fn messages_that_wait_do_not_keep_their_whole_read_buffer() {
        let buffer: Arc<[u8]> = vec![0; 256 << 10].into();
        let segment = Segment {
            bytes: Bytes::from_owner(Arc::clone(&buffer)).slice(..100),
            messages: 1,
        };
        let mut queue = Queue::new(config_of(Block), &Count::default());
        let held = Held::new(segment, &Memory::default(), true);
        queue.push(&held, A, config_of(Block), CALM);
        queue.compact();
        assert_eq!(Arc::strong_count(&buffer), 2, "it has just arrived");
        queue.compact();
        assert_eq!(Arc::strong_count(&buffer), 1);
    }

    #[test]
    fn drop_newest_keeps_what_waits_and_has_the_gap_behind_it() {
        let (mut queue, pushed) = filled(DropNewest);
        assert_eq!(pushed[2], Pushed::Refused);
        assert_eq!(
            (queue.messages(), queue.dropped(), queue.unreported()),
            (4, 2, 2)
        );
        assert_eq!(drained(&mut queue), [0, 1, -2]);
    }

    #[test]
    fn drop_oldest_keeps_the_newest_and_has_the_gap_before_it() {
        let (mut queue, pushed) = filled(DropOldest);
        let dropped = Dropped {
            messages: 2,
            bytes: 36,
        };
        assert_eq!(pushed[2], Pushed::Queued { dropped });
        // The gap's entry takes room, too, so a further segment is dropped.
        assert_eq!(drained(&mut queue), [-2, 1, 2]);
    }

    #[test]
    fn a_lane_that_is_halved_keeps_the_newest_and_has_the_gap_before_them() {
        let (mut queue, _) = filled(Block);
        push_all(&mut queue, &[(3, B, Block)]);
        let dropped = Dropped {
            messages: 4,
            bytes: 72,
        };
        assert_eq!(queue.halve(A, true, Time::ZERO), dropped);
        assert_eq!(drained(&mut queue), [-4, 2, 3]);
    }

    #[test]
    fn gaps_that_meet_become_one() {
        let (mut queue, _) = filled(DropNewest);
        push_all(&mut queue, &[(3, A, DropNewest)]);
        queue.pop();
        push_all(&mut queue, &[(4, A, DropNewest), (5, A, DropNewest)]);
        assert_eq!(drained(&mut queue), [1, -4, 4, -2]);
        let (mut queue, _) = filled(DropOldest);
        push_all(&mut queue, &[3, 4, 5].map(|number| (number, A, DropOldest)));
        assert_eq!(queue.unreported(), queue.dropped());
        assert_eq!(drained(&mut queue).iter().filter(|n| **n < 0).count(), 1);
    }

    #[test]
    fn a_queue_without_drop_reports_has_no_gap_entries() {
        let mut queue = Queue::new(config_of(DropNewest), &Count::default());
        let quiet = PushOptions {
            reports_drops: false,
            ..CALM
        };
        for number in 0..4 {
            queue.push(&held(number), A, config_of(DropNewest), quiet);
        }
        assert_eq!((queue.dropped(), queue.unreported()), (4, 0));
        assert_eq!(drained(&mut queue), [0, 1]);
    }

    #[test]
    fn a_full_queue_with_the_policy_disconnect_asks_for_a_disconnect() {
        assert_eq!(filled(Disconnect).1[2], Pushed::Disconnect);
    }

    #[test]
    fn block_keeps_everything_and_reports_when_there_is_room() {
        let (mut queue, pushed) = filled(Block);
        assert_eq!(pushed[2], Pushed::Blocked);
        assert!(queue.lanes()[0].full_since().is_some());
        let freed: Vec<bool> = std::iter::from_fn(|| queue.pop())
            .map(|popped| popped.freed)
            .collect();
        assert_eq!(freed, [false, true, false]);
        assert!(queue.lanes()[0].full_since().is_none());
    }

    #[test]
    fn lanes_keep_one_order_and_take_no_room_from_each_other() {
        let mut queue = Queue::new(config_of(Block), &Count::default());
        let flood = [
            (0, A, Block),
            (1, B, DropOldest),
            (2, B, DropOldest),
            (3, A, Block),
            (4, B, DropOldest),
            (5, B, DropOldest),
        ];
        let pushed = push_all(&mut queue, &flood);
        assert!(!pushed.contains(&Pushed::Refused) && !pushed.contains(&Pushed::Blocked));
        let dropped: Vec<u64> = queue
            .lanes()
            .iter()
            .map(|it| it.dropped().messages)
            .collect();
        assert_eq!(dropped[0], 0);
        let all = drained(&mut queue);
        let left: Vec<i64> = all.iter().copied().filter(|number| *number >= 0).collect();
        assert!(left.is_sorted() && left.contains(&0) && left.contains(&3) && left.contains(&5));
        assert_eq!(
            -all.iter().filter(|n| **n < 0).sum::<i64>(),
            dropped[1] as i64
        );
    }
}
