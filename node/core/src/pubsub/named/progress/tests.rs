//! Tests of a named client's progress.

use super::*;
use crate::mesh::ClientId;
use crate::pubsub::Stats;
use crate::pubsub::subscribers::clients::Clients;
use crate::pubsub::subscribers::lane::LaneId;
use crate::pubsub::system::event;
use crate::settings::{QueueConfig, QueuePolicy};
use crate::wire::Stamp;

const STREAM: OriginStream = (Instance(1), StreamId::new(7));
const NOW: Time = Time::ZERO;

fn segment(messages: u32) -> Segment {
    let one = event(b"a", b"b").bytes;
    Segment {
        bytes: one.repeat(messages as usize).into(),
        messages,
    }
}

fn push(progress: &mut Progress, at: u64, last: u64, messages: u64) -> bool {
    let is_new = progress.admit(Some((STREAM, MessageSeq::new(last))), messages);
    if is_new {
        progress.note_queued(at, Some(0));
    }
    is_new
}

#[test]
fn the_rest_of_a_record_is_sent_if_another_node_has_sent_its_beginning() {
    let mut progress = Progress::new(b"$client.a");
    assert!(push(&mut progress, 0, 9, 2) && push(&mut progress, 1, 9, 3));
    let position = |messages| Position {
        last: MessageSeq::new(9),
        messages,
    };
    progress.received.learn(STREAM, position(1));
    assert!(!progress.is_received(0));
    assert_eq!(progress.send(0, 1, segment(2), NOW), segment(1));
    progress.received.learn(STREAM, position(4));
    assert!(!progress.is_received(1));
    assert_eq!(progress.send(1, 2, segment(3), NOW), segment(1));
    progress.handle_acked(1, NOW);
    assert_eq!(
        progress.received.changed_since(0, 9).0,
        [(STREAM, position(4))]
    );
    progress.handle_acked(2, NOW);
    assert_eq!(
        progress.received.changed_since(0, 9).0,
        [(STREAM, position(5))]
    );
    assert!(!push(&mut progress, 2, 9, 0) && push(&mut progress, 2, 10, 1));
}

#[test]
fn a_message_that_came_under_another_number_is_reported_with_the_ones_before_it() {
    let mut progress = Progress::new(b"$client.a");
    progress.begin_term(Stamp::ZERO);
    push(&mut progress, 0, 1, 1);
    progress.send(0, 1, segment(1), NOW);
    progress.admit(Some((STREAM, MessageSeq::new(2))), 1);
    progress.skip();
    assert_eq!(progress.received.get(STREAM), Position::default());
    progress.handle_acked(1, NOW);
    assert_eq!(progress.received.get(STREAM).last, MessageSeq::new(2));
    progress.admit(Some((STREAM, MessageSeq::new(3))), 1);
    progress.skip();
    assert_eq!(progress.received.get(STREAM).last, MessageSeq::new(3));
}

#[test]
fn a_standby_reports_no_progress_for_a_duplicate() {
    let mut progress = Progress::new(b"$client.a");
    progress.admit(Some((STREAM, MessageSeq::new(9))), 1);
    progress.skip();
    assert_eq!(progress.received.get(STREAM), Position::default());
}

#[test]
fn a_node_sends_only_a_little_ahead_of_the_acks() {
    let mut progress = Progress::new(b"$client.a");
    assert!(!progress.may_write(None, false));
    progress.is_active = true;
    let mut number = 0;
    while progress.may_write(None, false) {
        number += 1;
        progress.send(number, number, segment(1000), NOW);
    }
    assert!(number as usize <= WINDOW_BYTES / segment(1000).bytes.len() + 1);
    progress.handle_acked(1, NOW);
    assert!(progress.may_write(None, false));
}

#[test]
fn last_values_are_received_when_the_host_has_acked_all_of_them() {
    let mut progress = Progress::new(b"$client.a");
    progress.note_read(b"a", 2);
    progress.confirm_read(Some(0));
    progress.send(0, 1, segment(1), NOW);
    progress.send(1, 2, segment(1), NOW);
    progress.handle_acked(1, NOW);
    progress.confirm_read(None);
    assert!(!progress.has_read(b"a"));
    progress.handle_acked(2, NOW);
    progress.confirm_read(None);
    assert!(progress.has_read(b"a"));
    progress.forget_read(b"a");
    assert!(!progress.has_read(b"a"));
}

#[test]
fn last_values_of_a_node_that_delivers_no_longer_must_be_read_again() {
    let mut progress = Progress::new(b"$client.a");
    progress.note_read(b"a", 2);
    assert_eq!(progress.take_unread(), [b"a"]);
    progress.confirm_read(None);
    assert!(!progress.has_read(b"a"));
}

#[test]
fn messages_covered_by_last_values_count_as_received_after_earlier_queued_ones() {
    let mut progress = Progress::new(b"$client.a");
    let other = (Instance(1), StreamId::new(8));
    push(&mut progress, 0, 4, 1);
    progress.cover(&[(STREAM, MessageSeq::new(9)), (other, MessageSeq::new(5))]);
    // A page with a lower sequence number, as from a former owner, must not undo progress.
    progress.cover(&[(STREAM, MessageSeq::new(3))]);
    assert_eq!(progress.received.get(STREAM), Position::default());
    assert_eq!(progress.received.get(other).last, MessageSeq::new(5));
    progress.send(0, 1, segment(1), NOW);
    progress.handle_acked(1, NOW);
    assert_eq!(progress.received.get(STREAM).last, MessageSeq::new(9));
}

#[test]
fn the_positions_of_messages_that_a_full_queue_refused_are_forgotten() {
    let (id, lane) = (ClientId(1), LaneId::default());
    let queue = QueueConfig {
        bytes: 1,
        policy: QueuePolicy::DropNewest,
    };
    let mut clients = Clients::new(queue);
    clients.open(id);
    clients.set_name(id, b"$client.a");
    let held = clients.hold(segment(1), lane);
    for last in 1..100 {
        clients.set_record(Some((STREAM, MessageSeq::new(last))));
        clients.push(id, &held, lane, &mut Stats::default(), NOW);
    }
    let progress = clients.progress(id);
    assert!(progress.is_some_and(|it| it.waiting.len() <= 2));
}

#[test]
fn a_report_of_drops_does_not_confirm_the_entries_of_other_lanes() {
    for is_report in [false, true] {
        let mut progress = Progress::new(b"$client.a");
        for at in 0..3 {
            progress.admit(Some((STREAM, MessageSeq::new(at + 1))), 1);
            match at {
                1 if is_report => progress.note_refused(at, at),
                1 => progress.note_queued(at, Some(0)),
                _ => progress.note_refused(0, at),
            }
        }
        progress.send(0, 1, segment(1), NOW);
        progress.handle_acked(1, NOW);
        assert!(!progress.is_received(1), "{is_report}");
    }
}
