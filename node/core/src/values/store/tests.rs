//! Tests of storing, merging and forgetting values.

mod laws;

use zmesh_zmtp::frames::message;

use super::*;
use crate::mesh::Instance;
use crate::settings::TopicRule;
use crate::wire::Header;
use crate::wire::values::{Contents, Key};

const NOW: Time = Time::from_secs(100);
const DAY: Time = Time::from_secs(24 * 3600);

/// Topics of one partition.
const TOPICS: [&str; 3] = ["t a", "t b", "t c"];

fn partition() -> u16 {
    Partition::of_topic(b"t").get()
}

fn rule(keep: u32) -> TopicRule {
    TopicRule {
        keep,
        ..TopicRule::new("")
    }
}

fn keeping(keep: u32) -> Values {
    let mut values = Values::default();
    values.set_rules(&[rule(keep)], 1 << 20, NOW);
    values
}

/// A record of one message, which is acked if it has a key.
fn record(id: (u64, u64), key: Option<u64>, topic: &str, value: &str) -> Record {
    let mark = key.map(|key| format!("$zmesh.once {key:032x} "));
    let body = Bytes::from(message(&[&(mark.unwrap_or_default() + topic), value]));
    let header = Header {
        partition: Partition::of_topic(topic.as_bytes()).get(),
        publisher: 1,
        first: id.1,
        count: 1,
        messages: 1,
        length: body.len() as u32,
    };
    Record {
        origin: Instance(id.0),
        header,
        body: body.into(),
    }
}

/// Stores a message with this id, which its owner stamps at this second.
fn write(values: &mut Values, id: (u64, u64), topic: &str, value: &str, second: u64) {
    let record = record(id, None, topic, value);
    let latest = values.latest_stamp(record.partition());
    let stamp = nanos(Time::from_secs(second)).max(latest + 1);
    values.store(&record, stamp, NOW);
}

fn read_at(values: &mut Values, topic: &str, now: Time) -> Vec<String> {
    let entries = values.entries(topic.as_bytes(), b"", now);
    let messages = entries.filter(|it| !it.is_deletion()).map(|it| &it.message);
    let text = |it: &Bytes| String::from_utf8_lossy(&it[topic.len() + 4..]).into_owned();
    messages.map(text).collect()
}

fn read(values: &mut Values) -> Vec<String> {
    read_at(values, TOPICS[0], NOW)
}

fn export(values: &Values) -> Contents {
    values.export(partition(), NOW)
}

fn merged(keep: u32, copies: impl IntoIterator<Item = Contents>) -> Values {
    let mut values = keeping(keep);
    for copy in copies {
        values.merge(partition(), copy, NOW);
    }
    values
}

#[test]
fn a_raised_stamp_does_not_put_a_message_after_the_next_one_of_its_origin() {
    let (mut one, mut other) = (keeping(2), keeping(2));
    write(&mut one, (2, 1), TOPICS[1], "overtakes", 3);
    write(&mut one, (1, 1), TOPICS[0], "first", 1);
    write(&mut other, (1, 2), TOPICS[0], "second", 2);
    for copies in [[&one, &other, &one], [&other, &one, &other]] {
        assert_eq!(
            read(&mut merged(2, copies.map(export))),
            ["first", "second"]
        );
    }
}

#[test]
fn after_a_restart_the_clock_continues_from_the_stored_values_and_their_age() {
    let mut before = keeping(1);
    write(&mut before, (1, 1), TOPICS[0], "x", 9000);
    let after = merged(1, [before.export(partition(), NOW + DAY)]);
    assert_eq!(after.clock().read(NOW), nanos(Time::from_secs(9000) + DAY));
}

#[test]
fn a_message_wins_over_those_that_its_owner_has_seen_whatever_the_clocks_say() {
    let mut fast = keeping(1);
    write(&mut fast, (1, 1), TOPICS[0], "old", 900);
    let mut slow = merged(1, [export(&fast)]);
    write(&mut slow, (2, 1), TOPICS[0], "new", 10);
    let mut entries_only = export(&slow);
    entries_only.finished.clear();
    assert_eq!(read(&mut merged(1, [export(&fast), entries_only])), ["new"]);
}

#[test]
fn a_deletion_ends_all_older_messages() {
    let (mut one, mut other) = (keeping(5), keeping(5));
    write(&mut one, (1, 1), TOPICS[0], "before", 1);
    write(&mut other, (2, 1), TOPICS[0], "", 2);
    write(&mut one, (1, 2), TOPICS[0], "after", 3);
    let mut all = merged(5, [export(&one), export(&other)]);
    assert_eq!(read(&mut all), ["after"]);
}

#[test]
fn a_finished_message_does_not_return_with_a_later_stamp() {
    let (mut owner, mut paused) = (keeping(1), keeping(1));
    write(&mut owner, (1, 1), TOPICS[0], "old", 1);
    write(&mut owner, (2, 1), TOPICS[0], "new", 2);
    write(&mut paused, (1, 1), TOPICS[0], "old", 3);
    for copies in [[&owner, &paused], [&paused, &owner]] {
        assert_eq!(read(&mut merged(1, copies.map(export))), ["new"]);
    }
}

#[test]
fn two_owners_that_order_the_same_messages_differently_keep_one() {
    let (mut one, mut other) = (keeping(1), keeping(1));
    write(&mut one, (1, 1), TOPICS[0], "x", 1);
    write(&mut one, (2, 1), TOPICS[0], "y", 2);
    write(&mut other, (2, 1), TOPICS[0], "y", 3);
    write(&mut other, (1, 1), TOPICS[0], "x", 4);
    for copies in [[&one, &other, &one, &other], [&other, &one, &other, &one]] {
        assert_eq!(read(&mut merged(1, copies.map(export))), ["y"]);
    }
    let mut later = merged(1, [export(&one)]);
    write(&mut later, (1, 2), TOPICS[0], "z", 3);
    for copies in [[&one, &other, &later], [&later, &other, &one]] {
        assert_eq!(read(&mut merged(1, copies.map(export))), ["z"]);
    }
}

#[test]
fn a_late_resend_does_not_revive_a_message_that_its_publisher_has_replaced() {
    let (mut paused, mut owner) = (keeping(1), keeping(1));
    write(&mut paused, (1, 1), TOPICS[0], "resent", 1);
    write(&mut paused, (2, 1), TOPICS[0], "replaced", 2);
    write(&mut owner, (2, 1), TOPICS[0], "replaced", 3);
    write(&mut owner, (2, 2), TOPICS[0], "next", 4);
    write(&mut owner, (1, 1), TOPICS[0], "resent", 5);
    for copies in [[&paused, &owner], [&owner, &paused]] {
        assert_eq!(read(&mut merged(1, copies.map(export))), ["resent"]);
    }
}

#[test]
fn of_two_messages_of_one_origin_in_different_orders_the_second_stays() {
    let (mut one, mut other) = (keeping(1), keeping(1));
    write(&mut one, (1, 2), TOPICS[0], "second", 1);
    write(&mut one, (1, 1), TOPICS[0], "first", 2);
    write(&mut other, (1, 1), TOPICS[0], "first", 3);
    write(&mut other, (1, 2), TOPICS[0], "second", 4);
    let copies = [&one, &other].map(export);
    assert_eq!(read(&mut merged(1, copies)), ["second"]);
}

#[test]
fn a_message_that_a_second_owner_stamps_again_does_not_replace_a_later_one() {
    let (mut first, mut second) = (keeping(2), keeping(2));
    write(&mut first, (1, 1), TOPICS[0], "resent", 1);
    for (number, value) in [(1, "a"), (2, "b")] {
        write(&mut first, (2, number), TOPICS[0], value, 1 + number);
    }
    for (number, value) in [(1, "a"), (2, "b"), (3, "c")] {
        write(&mut second, (2, number), TOPICS[0], value, 1 + number);
    }
    write(&mut second, (1, 1), TOPICS[0], "resent", 9);
    for copies in [[&first, &second], [&second, &first]] {
        assert_eq!(read(&mut merged(2, copies.map(export))), ["c"]);
    }
}

/// A copy with one acked message. Its key is its value.
fn acked(origin: u64, value: &str, second: u64) -> Contents {
    let mut values = keeping(1);
    write(&mut values, (origin, 1), TOPICS[0], value, second);
    let mut copy = export(&values);
    copy.keys.push(Key {
        key: value.as_bytes()[0].into(),
        origin: Instance(origin),
        number: 1,
        stamp: copy.topics[0].entries[0].stamp,
        age_ms: 0,
        follows: 0,
    });
    copy
}

#[test]
fn a_topic_does_not_go_back_when_the_winner_of_a_merge_turns_out_to_be_a_resend() {
    let first = export(&merged(1, [acked(1, "resent", 1), acked(2, "old", 2)]));
    let (new, resent) = (acked(3, "new", 3), acked(4, "resent", 4));
    let replica = [
        resent.clone(),
        export(&merged(1, [resent.clone(), new.clone()])),
    ];
    for split in [[new.clone(), resent.clone()], [resent, new], replica] {
        let split = export(&merged(1, split));
        for copies in [[&first, &split], [&split, &first]] {
            assert_eq!(read(&mut merged(1, copies.map(Clone::clone))), ["resent"]);
        }
    }
}

#[test]
fn an_evicted_value_can_return_but_an_older_one_cannot() {
    let (mut values, mut stale) = (keeping(1), keeping(1));
    write(&mut stale, (1, 1), TOPICS[0], "old", 1);
    write(&mut values, (2, 1), TOPICS[0], "new", 2);
    let replica = export(&values);
    values.limit = Some(0);
    values.enforce_limits(NOW);
    assert_eq!((values.stats().evicted, values.stats().bytes), (1, 0));
    let mut next = merged(1, [export(&values), export(&stale)]);
    assert_eq!(read(&mut next), [""; 0]);
    next.merge(partition(), replica, NOW);
    assert_eq!(read(&mut next), ["new"]);
}

#[test]
fn a_changed_rule_finishes_nothing() {
    for rules in [&[rule(1)][..], &[]] {
        let mut values = keeping(2);
        write(&mut values, (1, 1), TOPICS[0], "1", 1);
        write(&mut values, (1, 2), TOPICS[0], "2", 2);
        let replica = export(&values);
        values.set_rules(rules, 1 << 20, NOW);
        values.trim(NOW + DAY);
        assert_eq!(values.stats().messages, rules.len());
        assert_eq!(read(&mut merged(2, [replica, export(&values)])), ["1", "2"]);
    }
}

#[test]
fn values_wait_for_their_rule() {
    let mut owner = keeping(2);
    write(&mut owner, (1, 1), TOPICS[0], "1", 1);
    write(&mut owner, (1, 2), TOPICS[0], "2", 2);
    let mut values = Values::default();
    values.set_rules(&[], 1 << 20, NOW);
    values.merge(partition(), export(&owner), NOW);
    values.expire(partition(), NOW + Time::from_secs(3000));
    values.set_rules(&[rule(2)], 1 << 20, NOW);
    assert_eq!(read(&mut values), ["1", "2"]);
}

#[test]
fn a_value_does_not_stay_longer_because_it_moves_to_a_new_node() {
    let rule = TopicRule {
        keep_for: Some(Time::from_secs(60)),
        ..rule(1)
    };
    let mut owner = keeping(1);
    write(&mut owner, (1, 1), TOPICS[0], "x", 1);
    let copy = owner.export(partition(), NOW + Time::from_secs(50));
    // The node started ten seconds ago.
    let mut values = Values::default();
    values.set_rules(&[rule], 1 << 20, Time::ZERO);
    values.merge(partition(), copy, Time::from_secs(10));
    let mut count = |at| read_at(&mut values, TOPICS[0], Time::from_secs(at)).len();
    assert_eq!([count(19), count(21)], [1, 0]);
}

#[test]
fn deletions_and_finished_ids_stay_for_a_week() {
    let mut values = keeping(1);
    write(&mut values, (1, 1), TOPICS[0], "x", 1);
    write(&mut values, (2, 1), TOPICS[0], "", 2);
    let mut after = |days| {
        let now = NOW + days * DAY;
        values.expire_history(now);
        values.expire(partition(), now);
        let copy = values.export(partition(), now);
        let has_first = copy.finished.iter().any(|it| it.origin == Instance(1));
        (
            copy.topics.len(),
            has_first,
            copy.forgotten >= 2_000_000_000,
        )
    };
    assert_eq!(after(6), (1, true, false));
    assert_eq!(after(8), (0, false, true));
}

#[test]
fn deletions_and_finished_ids_stay_within_their_memory() {
    let mut values = keeping(1);
    write(&mut values, (1, 1), TOPICS[0], "x", 1);
    let stale = export(&values);
    write(&mut values, (1, 2), TOPICS[0], "", 2);
    for number in 1..10_000 {
        write(&mut values, (2, number), &format!("u{number}"), "", 3);
        assert!(values.index.ended.bytes + values.id_bytes <= 1 << 20);
    }
    let copy = export(&values);
    assert!(copy.topics.is_empty() && copy.forgotten >= 2_000_000_000);
    // The ids take less memory than the deletion, and still keep the value from returning.
    values.merge(partition(), stale, NOW);
    assert_eq!(read(&mut values), [""; 0]);
}

#[test]
fn evicted_topics_neither_make_disks_stale_nor_pile_up_for_a_stuck_one() {
    let mut values = keeping(1);
    values.note_changes();
    for number in 1..50_000 {
        write(&mut values, (1, number), &format!("t {number}"), "x", 1);
        values.enforce_limits(NOW);
    }
    assert!(values.take_forgotten(NOW).is_empty());
    let changed = values.index.changed.as_ref().unwrap().topics.len();
    assert_eq!(changed, values.topics_in(partition()));
    assert!(changed < 25_000, "{changed}");
}

#[test]
fn two_copies_of_a_value_agree_on_the_lower_age() {
    let mut right = keeping(1);
    write(&mut right, (1, 1), TOPICS[0], "x", 1);
    let mut ahead = merged(1, [right.export(partition(), NOW + DAY)]);
    ahead.note_changes();
    assert!(!right.merge(partition(), export(&ahead), NOW));
    assert!(ahead.merge(partition(), export(&right), NOW));
    assert_eq!(export(&ahead).topics, export(&right).topics);
    assert_eq!(ahead.index.changed.unwrap().topics.len(), 1);
}

#[test]
fn a_backup_from_a_fast_clock_replaces_only_an_earlier_backup() {
    let (mut fast, mut values) = (keeping(1), keeping(1));
    write(&mut values, (9, 1), TOPICS[1], "new", 1_000_000);
    for day in 1..=2 {
        for (number, topic) in (1..).zip(TOPICS) {
            write(
                &mut fast,
                (day, number),
                topic,
                &day.to_string(),
                1_000_000 + 86_400 * day,
            );
        }
        for topic in export(&fast).topics {
            values.add_topic(topic, false, &mut Default::default(), NOW);
        }
    }
    assert_eq!(
        TOPICS.map(|it| read_at(&mut values, it, NOW)),
        [["2"], ["new"], ["2"]]
    );
}

#[test]
fn a_converted_stamp_counts_as_forgotten() {
    let contents = Contents {
        converted: 7,
        ..Contents::default()
    };
    let read = export(&merged(1, [contents]));
    assert_eq!((read.forgotten, read.converted), (7, 0));
}
