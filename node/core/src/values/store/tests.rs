//! Tests of storing, merging and forgetting values.

mod backups;
mod cursors;
mod feeds;
mod laws;
mod work;

use zmesh_zmtp::frames::message;

use super::*;
use crate::mesh::Instance;
use crate::settings::TopicRule;
use crate::values::timers::ORIGIN_LISTED_FOR;
use crate::wire::values::{Contents, Start};
use crate::wire::{Header, MessageSeq, PartitionId, Stamp, StreamId};

const NOW: Time = Time::from_secs(100);
const DAY: Time = Time::from_secs(24 * 3600);

/// Three topic names that belong to the same partition.
const TOPICS: [&str; 3] = ["t a", "t b", "t c"];

fn partition() -> PartitionId {
    PartitionId::of_topic(b"t")
}

fn rule(keep: u32) -> TopicRule {
    TopicRule {
        keep,
        ..TopicRule::new("")
    }
}

fn keeping(keep: u32) -> Store {
    let mut values = Store::default();
    values.set_rules(&[rule(keep)], 1 << 20, NOW);
    values
}

/// Builds a record of one message, whose `id` is its origin and sequence number. With an
/// idempotency `key`, the message asks for an ack.
fn record(id: (u64, u64), key: Option<u64>, topic: &str, value: &str) -> Record {
    let mark = key.map(|key| format!("$zmesh.once {key:032x} "));
    let body = Bytes::from(message(&[&(mark.unwrap_or_default() + topic), value]));
    let header = Header {
        stream: StreamId::values(PartitionId::of_topic(topic.as_bytes())),
        publisher: 1,
        first: MessageSeq::new(id.1),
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

/// Stores a message whose `id` is its origin and sequence number. Its stamp is the time `second`,
/// raised above the partition's latest stamp if needed.
fn write(values: &mut Store, id: (u64, u64), topic: &str, value: &str, second: u64) {
    let record = record(id, None, topic, value);
    let latest = values.latest_stamp(record.partition());
    let stamp = Stamp::ZERO
        .after(Time::from_secs(second))
        .max(latest.next());
    values.store(&record, stamp, NOW);
}

fn read_at(values: &mut Store, topic: &str, now: Time) -> Vec<String> {
    let entries = values.entries(topic.as_bytes(), b"", now);
    let messages = entries
        .filter(|it| !it.is_deletion())
        .map(|it| &*it.message);
    let text = |it: &[u8]| String::from_utf8_lossy(&it[topic.len() + 4..]).into_owned();
    messages.map(text).collect()
}

/// What a new follower of a topic gets: the bodies, and `gap` for a gap.
fn follow(values: &mut Store, topic: &str) -> Vec<String> {
    let mut got = Vec::new();
    let mut start = Start::Oldest;
    loop {
        let name = topic.as_bytes();
        let unread = values.unread(PartitionId::of_topic(name), name, start, NOW);
        let before = got.len();
        got.extend(unread.is_gap.then(|| "gap".to_string()));
        start = Start::At(unread.cursor);

        for (cursor, entry) in unread.messages {
            let body = String::from_utf8_lossy(&entry.message[topic.len() + 4..]);
            got.push(body.trim_end().to_string());
            start = Start::At(cursor);
        }
        if got.len() == before {
            return got;
        }
    }
}

fn read(values: &mut Store) -> Vec<String> {
    read_at(values, TOPICS[0], NOW)
}

fn expire_history(values: &mut Store, now: Time) {
    (0..10).for_each(|_| values.expire_history(&mut Default::default(), now));
}

/// Takes all changes that are not yet written to the disk, and returns the number of changed
/// topics.
fn unwritten(values: &mut Store) -> usize {
    values.lift_batch_limit();
    let (rows, _) = values.take_rows(crate::disk::Clocks::new(DAY), NOW);
    rows.values().map(|it| it.topics.len()).sum()
}

fn export(values: &Store) -> Contents {
    values.export(partition(), NOW)
}

fn merged(keep: u32, copies: impl IntoIterator<Item = Contents>) -> Store {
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
    assert_eq!(
        after.clock().read(NOW),
        Stamp::new(nanos(Time::from_secs(9000) + DAY))
    );
}

#[test]
fn a_message_wins_over_those_that_its_owner_has_seen_whatever_the_clocks_say() {
    let mut fast = keeping(1);
    write(&mut fast, (1, 1), TOPICS[0], "old", 900);
    let mut slow = merged(1, [export(&fast)]);
    write(&mut slow, (2, 1), TOPICS[0], "new", 10);
    assert_eq!(
        read(&mut merged(1, [export(&fast), export(&slow)])),
        ["new"]
    );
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
fn an_acked_message_does_not_return_with_the_stamp_of_a_second_owner() {
    let (mut owner, mut paused) = (keeping(1), keeping(1));
    let old = record((1, 1), Some(1), TOPICS[0], "old");
    owner.store(&old, Stamp::new(1), NOW);
    write(&mut owner, (2, 1), TOPICS[0], "new", 2);
    paused.store(&old, Stamp::new(nanos(DAY)), NOW);
    for copies in [[&owner, &paused], [&paused, &owner]] {
        assert_eq!(read(&mut merged(1, copies.map(export))), ["new"]);
    }
    owner.store(&old, Stamp::new(nanos(DAY)), NOW);
    assert_eq!(read(&mut owner), ["new"]);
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

/// An empty store that behaves as during a network partition: it retains overwritten messages for a
/// later merge.
fn apart(keep: u32) -> Store {
    let mut values = keeping(keep);
    values.note_split(NOW);
    values
}

#[test]
fn hidden_entries_stay_within_their_limits_and_end_with_the_keys() {
    let (mut values, value) = (apart(1), "x".repeat(10_000));
    for number in 1..2000 {
        let topic = format!("t {}", number / 20);
        values.store(
            &record((1, number), Some(number), &topic, &value),
            Stamp::new(number),
            NOW,
        );
        assert!(values.index.hidden_bytes <= (4 << 20) + 11_000);
    }
    assert_eq!(values.topic(b"t 1").map(Topic::hidden), Some(16));
    assert_eq!((values.stats().messages, values.stats().evicted), (100, 0));
    expire_history(&mut values, NOW + DAY);
    assert_eq!(values.index.hidden_bytes, 0);
    assert_eq!(export(&values).topics.len(), 100);
}

#[test]
fn a_resend_takes_the_place_of_a_later_value_that_was_not_hidden() {
    for (mut other, expected) in [(apart(1), "newer"), (keeping(1), "resent")] {
        let mut one = keeping(1);
        one.store(
            &record((1, 1), Some(1), TOPICS[0], "resent"),
            Stamp::new(10),
            NOW,
        );
        one.store(
            &record((1, 2), Some(2), TOPICS[0], "older"),
            Stamp::new(20),
            NOW,
        );
        other.store(
            &record((2, 1), Some(3), TOPICS[0], "newer"),
            Stamp::new(30),
            NOW,
        );
        other.store(
            &record((2, 2), Some(1), TOPICS[0], "resent"),
            Stamp::new(40),
            NOW,
        );
        for copies in [[&one, &other], [&other, &one]] {
            assert_eq!(read(&mut merged(1, copies.map(export))), [expected]);
        }
    }
}

#[test]
fn version_0_2_0_gets_no_finished_ids_and_its_own_drop_nothing() {
    let mut values = keeping(1);
    write(&mut values, (1, 7), TOPICS[0], "x", 1);
    let mut older = export(&values);
    assert_eq!(
        (older.finished[0].first.get(), older.finished[0].last.get()),
        (8, 7)
    );
    (older.finished[0].first, older.finished[0].last) = (MessageSeq::FIRST, MessageSeq::new(9));
    older.topics.clear();
    values.merge(partition(), older, NOW);
    assert_eq!(read(&mut values), ["x"]);
    assert!(
        values
            .last_seen(partition())
            .eq([(Instance(1), MessageSeq::new(9))])
    );
}

#[test]
fn a_parked_copy_learns_which_of_its_topics_have_ended() {
    let mut owner = keeping(1);
    for (number, topic) in (1..).zip(&TOPICS[..2]) {
        write(&mut owner, (1, number), topic, "old", 1);
    }
    let mut parked = merged(1, [export(&owner)]);
    for (number, (topic, value)) in (3..).zip(TOPICS.into_iter().zip(["", "new", ""])) {
        write(&mut owner, (1, number), topic, value, 2);
    }
    assert!(parked.merge_known(partition(), owner.ended_in(partition(), NOW), NOW));
    assert_eq!(
        TOPICS.map(|it| read_at(&mut parked, it, NOW).concat()),
        ["", "old", ""]
    );
    assert_eq!(parked.topics_in(partition()), 2);
}

#[test]
fn the_numbers_of_an_origin_end_an_hour_after_its_last_message_if_it_has_gone() {
    let mut values = keeping(1);
    (1..=2).for_each(|origin| write(&mut values, (origin, 1), TOPICS[0], "x", 1));
    let mut after = |seconds| {
        let now = NOW + Time::from_secs(seconds);
        values.forget_origins(partition(), |it| it == Instance(1), ORIGIN_LISTED_FOR, now);
        Vec::from_iter(values.last_seen(partition()).map(|it| it.0.0))
    };
    assert_eq!((after(3599), after(3600)), (vec![1, 2], vec![2]));
}

#[test]
fn an_evicted_value_can_return_but_an_older_one_cannot() {
    let (mut values, mut stale) = (keeping(1), keeping(1));
    write(&mut stale, (1, 1), TOPICS[0], "old", 1);
    write(&mut values, (2, 1), TOPICS[0], "new", 2);
    let replica = export(&values);
    values.limit = Some(0);
    values.enforce_limits(0, NOW);
    assert_eq!((values.stats().evicted, values.stats().bytes), (1, 0));
    let mut next = merged(1, [export(&values), export(&stale)]);
    assert_eq!(read(&mut next), [""; 0]);
    next.merge(partition(), replica, NOW);
    assert_eq!(read(&mut next), ["new"]);
}

#[test]
fn another_copy_brings_back_what_a_changed_rule_has_erased() {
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
    let mut values = Store::default();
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
    // Merge the value, which is 50 s old, into a node that has run for only 10 s. It must still
    // expire at the age of 60 s.
    let mut values = Store::default();
    values.set_rules(&[rule], 1 << 20, Time::ZERO);
    values.merge(partition(), copy, Time::from_secs(10));
    let mut count = |at| read_at(&mut values, TOPICS[0], Time::from_secs(at)).len();
    assert_eq!([count(19), count(21)], [1, 0]);
}

#[test]
fn deletions_stay_for_a_week() {
    let mut values = keeping(1);
    write(&mut values, (1, 1), TOPICS[0], "x", 1);
    write(&mut values, (2, 1), TOPICS[0], "", 2);
    let mut after = |days| {
        let now = NOW + days * DAY;
        expire_history(&mut values, now);
        values.expire(partition(), now);
        let copy = values.export(partition(), now);
        (
            copy.topics.len(),
            copy.forgotten >= Stamp::new(2_000_000_000),
        )
    };
    assert_eq!([after(6), after(8)], [(1, false), (0, true)]);
}

#[test]
fn deletions_stay_within_their_memory() {
    let mut values = keeping(1);
    write(&mut values, (1, 1), TOPICS[0], "x", 1);
    write(&mut values, (1, 2), TOPICS[0], "", 2);
    for number in 1..10_000 {
        write(&mut values, (2, number), &format!("u{number}"), "", 3);
        assert!(values.index.ended.bytes <= 2 << 20);
    }
    expire_history(&mut values, NOW + DAY);
    assert!(values.index.ended.bytes <= 1 << 20);
    let copy = export(&values);
    assert!(copy.topics.is_empty() && copy.forgotten >= Stamp::new(2_000_000_000));
}

#[test]
fn no_value_returns_after_all_were_deleted_at_once() {
    let (mut values, mut away) = (apart(1), None);
    values.set_rules(&[rule(1)], 4 << 20, NOW);
    for (origin, value) in [(1, "x"), (2, "")] {
        for number in 1..10_000 {
            write(
                &mut values,
                (origin, number),
                &format!("t {number}"),
                value,
                origin,
            );
        }
        away.get_or_insert_with(|| export(&values));
    }
    values.note_split(NOW + DAY);
    expire_history(&mut values, NOW + DAY);
    values.merge(partition(), away.unwrap(), NOW + DAY);
    assert_eq!(values.stats().topics, 0);
}

#[test]
fn a_returning_disk_brings_back_no_history_that_has_expired() {
    let rule = TopicRule {
        keep_for: Some(Time::from_secs(20)),
        ..rule(5)
    };
    let later = NOW + Time::from_secs(25);
    for last in ["", "expired"] {
        let [mut owner, mut away] = [(); 2].map(|()| Store::default());
        for values in [&mut owner, &mut away] {
            values.set_rules(std::slice::from_ref(&rule), 1 << 20, NOW);
            write(values, (1, 1), TOPICS[0], "old", 1);
        }
        write(&mut owner, (1, 2), TOPICS[0], last, 2);
        owner.store(
            &record((1, 3), None, TOPICS[0], "new"),
            Stamp::new(nanos(later)),
            later,
        );
        let copies = [&away, &owner].map(|it| it.export(partition(), later));
        for (mut values, copy) in [owner, away].into_iter().zip(copies) {
            values.merge(partition(), copy, later);
            assert_eq!(read_at(&mut values, TOPICS[0], later), ["new"]);
        }
    }
}

#[test]
fn evicted_topics_make_only_older_disks_stale_and_do_not_pile_up_for_a_stuck_one() {
    let mut values = keeping(1);
    values.note_changes();
    for number in 1..50_000 {
        write(&mut values, (1, number), &format!("t {number}"), "x", 1);
        values.enforce_limits(0, NOW);
    }
    // The reported age of the forgotten topics must count from their writes, 98 s ago, and not from
    // their eviction just now.
    assert_eq!(values.take_forgotten(NOW)[&partition()].as_secs(), 98);
    let changed = unwritten(&mut values);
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
    assert_eq!(unwritten(&mut ahead), 1);
}

#[test]
fn a_converted_stamp_counts_as_forgotten() {
    let contents = Contents {
        converted: Stamp::new(7),
        ..Contents::default()
    };
    let read = export(&merged(1, [contents]));
    assert_eq!((read.forgotten.get(), read.converted.get()), (7, 0));
}
