//! Tests of the messages of prefixes without members.

use std::ops::Range;

use super::*;
use crate::mesh::{ClientId, Instance};
use crate::output::Grouped;
use crate::queues::{Limits, Operation, Queues};
use crate::wire::queues::Affinity;

fn grouped(receipt: Option<crate::output::Receipt>) -> Grouped {
    Grouped {
        queue: Bytes::from_static(b"$group.g A"),
        body: Bytes::from_static(b"\0\x01A"),
        receipt,
        publisher: None,
    }
}

#[test]
fn messages_of_an_abandoned_prefix_go_to_members_with_a_shorter_one() {
    let mut queues = Queues::new(Instance(1), Limits::default());
    let queue = grouped(None).queue;
    let shorter = name(b"g", b"");
    let second = Time::from_secs;
    // Begin the grace period that follows a node's start. Groups drop no messages during it,
    // but must still move them to queues that have clients.
    queues.owner_mut().keep_groups(Time::MAX, second(0));
    queues.handle_member(
        ClientId(1),
        queue.clone(),
        Some(9),
        Affinity::None,
        second(0),
    );
    queues.handle_client_closed(ClientId(1), second(10));
    queues.handle_grouped(&vec![grouped(None); 5], second(10));
    queues.handle_member(ClientId(2), shorter, Some(9), Affinity::None, second(11));
    (11..45).for_each(|at| queues.handle_timeout(second(at)));
    assert_eq!(queues.stats().given, 5);
    queues.handle_grouped(&[grouped(None)], second(45));
    (45..47).for_each(|at| queues.handle_timeout(second(at)));
    assert_eq!(queues.stats().given, 6);
    assert_eq!(queues.stats().counts.unclaimed, 0);
}

/// Five messages of a prefix whose client does not ack, and has left in the first second.
fn with_former_prefix() -> Queues {
    let mut queues = Queues::new(Instance(1), Limits::default());
    queues.handle_member(
        ClientId(1),
        grouped(None).queue,
        None,
        Affinity::None,
        Time::ZERO,
    );
    queues.handle_client_closed(ClientId(1), Time::ZERO);
    queues.handle_grouped(&vec![grouped(None); 5], Time::ZERO);
    queues
}

fn pass(queues: &mut Queues, seconds: Range<u64>) {
    seconds.for_each(|at| queues.handle_timeout(Time::from_secs(at)));
}

#[test]
fn messages_of_a_paused_prefix_neither_move_nor_go_while_a_member_wants_them() {
    let (mut queues, now) = (with_former_prefix(), Time::from_secs(1));
    queues.operate(&grouped(None).queue, Operation::Pause(now), now);
    queues.handle_member(ClientId(2), name(b"g", b""), Some(9), Affinity::None, now);
    pass(&mut queues, 1..100);
    assert_eq!((queues.stats().ready, queues.stats().given), (5, 0));
}

#[test]
fn inherited_messages_stay_as_long_as_the_backlog_of_their_heir() {
    const DAY: u64 = 24 * 3600;
    let (mut queues, second) = (with_former_prefix(), Time::from_secs);
    queues.handle_member(
        ClientId(2),
        name(b"g", b""),
        Some(1),
        Affinity::None,
        second(1),
    );
    pass(&mut queues, 1..45);
    assert_eq!((queues.stats().ready, queues.stats().given), (4, 1));

    queues.handle_client_closed(ClientId(2), second(45));
    pass(&mut queues, 45..DAY);
    assert_eq!(queues.stats().counts.unclaimed, 0);
    pass(&mut queues, DAY..DAY + 100);
    assert_eq!(queues.stats().counts.unclaimed, 5);
}

#[test]
fn a_message_that_was_published_twice_is_one_task_of_a_group() {
    let mut queues = Queues::new(Instance(1), Limits::default());
    let topic = format!("$zmesh.once {:032x} A", 7);
    let mut body = vec![0, topic.len() as u8];
    body.extend_from_slice(topic.as_bytes());
    let message = |queue: &'static str| Grouped {
        queue: queue.into(),
        body: body.clone().into(),
        receipt: None,
        publisher: None,
    };
    queues.handle_grouped(&vec![message("$group.g A"); 2], Time::ZERO);
    assert_eq!(queues.stats().ready, 1);
    // Send the same body twice to a plain work queue. Both become tasks, because such a queue
    // ignores an idempotency key in the body.
    queues.handle_grouped(&vec![message("jobs"); 2], Time::ZERO);
    assert_eq!(queues.stats().ready, 3);
}
