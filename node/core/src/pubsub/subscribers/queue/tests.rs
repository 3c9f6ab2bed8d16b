//! The lanes of a subscriber's queue, with each policy.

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

/// A segment of two messages, filled with the byte `number`. It takes 100 bytes in a lane.
fn held(number: u8) -> Held {
    let segment = Segment {
        bytes: Bytes::from(vec![number; 36]),
        messages: 2,
    };
    Held::new(segment, &Memory::default(), true)
}

/// The settings of a lane with room for two of the tests' 100-byte segments.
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

/// Empties the queue. Returns the first byte of each segment, and `-n` for each report of `n`
/// dropped messages.
fn drained(queue: &mut Queue) -> Vec<i64> {
    let number = |popped: Popped| match popped.content {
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
    // Expect the report of two dropped messages (-2) in place of segment 0, then the others.
    assert_eq!(drained(&mut queue), [-2, 1, 2]);
}

#[test]
fn the_report_of_dropped_messages_does_not_fall_behind_another_lane() {
    let (mut queue, _) = filled(DropOldest);
    push_all(&mut queue, &[(9, B, Block)]);
    push_all(&mut queue, &[3, 4, 5].map(|number| (number, A, DropOldest)));
    assert_eq!(drained(&mut queue), [-8, 9, 4, 5]);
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
