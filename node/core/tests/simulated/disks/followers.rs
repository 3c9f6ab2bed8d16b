//! Reads from a cursor, of a topic with `keep = 1`, while nodes and their disks come and go.

use zmesh_core::wire::values::Message;
use zmesh_core::wire::{Carried, PartitionId};

use super::*;

/// Reads the topic `v` from `cursor`, and advances it. Returns `gap`, or `ok` and the values.
pub(super) fn follow(stored: &mut Stored, node: u64, cursor: &mut String) -> String {
    let mut answers = stored.send(node, &["$zmesh.read", "id", "v", cursor]);
    answers.extend(stored.read(node));
    let frames = Vec::from_iter(answers[0].split(' '));
    if frames[0] == "$zmesh.error" {
        return frames[1].into();
    }
    *cursor = frames[3].into();
    let values = frames[4..].chunks(4).map(|it| it[3]);
    Vec::from_iter([frames[2]].into_iter().chain(values)).join(" ")
}

pub(super) fn first_cursor(stored: &mut Stored) -> String {
    let mut cursor = "now".to_string();
    assert_eq!(follow(stored, 1, &mut cursor), "ok");
    cursor
}

pub(super) fn set(stored: &mut Stored, node: u64, value: &str) {
    let acks = stored.send(node, &["$zmesh.publish", &format!("id{value}"), "v", value]);
    assert!(acks[0].starts_with("$zmesh.published"), "{acks:?}");
}

#[test]
fn a_follower_gets_a_gap_only_if_it_is_behind() {
    let stored = &mut Stored::new(2);
    let cursor = &mut first_cursor(stored);
    for (node, value) in [(1, "a"), (2, "b"), (1, "")] {
        set(stored, node, value);
        assert_eq!(follow(stored, node, cursor), format!("ok {value}"));
    }
    ["c", "d"].iter().for_each(|it| set(stored, 1, it));
    assert_eq!(
        [1, 2, 1].map(|it| follow(stored, it, cursor)),
        ["gap", "ok d", "ok"]
    );
}

#[test]
fn a_waiting_read_is_answered_without_a_timer() {
    let stored = &mut Stored::new(2);
    let (cursor, mesh) = (first_cursor(stored), &mut stored.mesh);
    for node in [1, 2] {
        mesh.send_frames(
            node,
            CLIENT,
            &[b"$zmesh.read", b"id", b"v", cursor.as_bytes()],
        );
    }
    mesh.carry_all();
    assert_eq!([1, 2].map(|it| mesh.read(it, CLIENT).len()), [0, 0]);
    mesh.send_frames(1, CLIENT, &[b"$zmesh.publish", b"1", b"v", b"a"]);
    mesh.carry_all();
    for node in [1, 2] {
        assert_eq!(mesh.read(node, CLIENT)[0][5..], [b"2", b"v", b"a"]);
    }
}

#[test]
fn a_message_wakes_no_read_of_another_topic_in_its_partition() {
    let partition = PartitionId::of_topic(b"v");
    let neighbour = (0..)
        .map(|it| format!("v{it}").into_bytes())
        .find(|it| PartitionId::of_topic(it) == partition)
        .expect("some topic shares the partition");
    let stored = &mut Stored::new(2);
    let (cursor, mesh) = (first_cursor(stored), &mut stored.mesh);

    // The read that crosses to the owner is overdue at once. So whatever wakes it gets it answered.
    mesh.intercept = |_, _, message| {
        if let Carried::Values(Message::Read(read)) = message {
            read.wait_ms = 1;
        }
    };
    let read: [&[u8]; 4] = [b"$zmesh.read", b"id", b"v", cursor.as_bytes()];
    for node in [1, 2] {
        mesh.send_frames(node, CLIENT, &read);
    }
    mesh.carry_all();
    mesh.now += Time::from_millis(2);

    mesh.intercept = |_, _, message| {
        let is_answer = matches!(message, Carried::Values(Message::Found(..)));
        assert!(!is_answer, "the read was woken");
    };
    mesh.send_frames(1, CLIENT, &[b"$zmesh.publish", b"1", &neighbour, b"a"]);
    mesh.carry_all();
    assert_eq!([1, 2].map(|it| mesh.read(it, CLIENT).len()), [0, 0]);

    mesh.intercept = |_, _, _| {};
    mesh.send_frames(1, CLIENT, &[b"$zmesh.publish", b"2", b"v", b"b"]);
    mesh.carry_all();
    for node in [1, 2] {
        assert_eq!(mesh.read(node, CLIENT)[0][5..], [b"2", b"v", b"b"]);
    }
}

#[test]
fn a_disk_that_returns_hours_later_causes_no_gap() {
    for (dead, other) in [(1, 2), (2, 1)] {
        let stored = &mut Stored::new(2);
        let cursor = &mut first_cursor(stored);
        set(stored, dead, "a");
        let table = stored.kill(dead);
        assert_eq!(follow(stored, other, cursor), "ok a");
        for value in ["b", "c", "d"] {
            set(stored, other, value);
            assert_eq!(follow(stored, other, cursor), format!("ok {value}"));
        }
        stored.pass_in_steps(200, DAY / 1000);
        let node = stored.start(table);
        assert_eq!(follow(stored, node, cursor), "ok");
        stored.kill(other);
        assert_eq!(follow(stored, node, cursor), "ok");
    }
}

#[test]
fn a_cursor_survives_restarts_even_before_the_first_message() {
    let stored = &mut Stored::new(1);
    let (cursor, mut node) = (&mut first_cursor(stored), 1);
    for value in ["a", "b"] {
        node = stored.restart(node);
        set(stored, node, value);
        node = stored.restart(node);
        assert_eq!(follow(stored, node, cursor), format!("ok {value}"));
    }
}

#[test]
fn a_topic_that_has_vanished_is_not_taken_for_one_without_messages() {
    for loses_disk in [true, false] {
        let stored = &mut Stored::new(1);
        let (cursor, mut node) = (&mut first_cursor(stored), 1);
        set(stored, 1, "a");
        if loses_disk {
            stored.kill(1);
            node = stored.start(Table::new());
        } else {
            set(stored, 1, "");
            stored.pass_in_steps(8 * 48, DAY / 48);
        }
        assert_eq!([0; 2].map(|_| follow(stored, node, cursor)), ["gap", "ok"]);
    }
}

#[test]
fn pages_wait_at_the_owner_while_a_client_does_not_read() {
    let stored = &mut Stored::new(1);
    set(stored, 1, "a");
    stored.send(1, &["$zmesh.publish", "large", "v", &"x".repeat(100_000)]);
    let read: [&[u8]; 4] = [b"$zmesh.read", b"id", b"v", b""];
    (0..1010).for_each(|_| stored.mesh.send_frames(1, CLIENT, &read));
    stored.pass(10);
    let answers = stored.mesh.read(1, CLIENT);
    let count = |it: &str| {
        answers
            .iter()
            .filter(|frames| frames[1] == it.as_bytes())
            .count()
    };
    assert_eq!(["id", "timeout", "busy"].map(count), [3, 1000, 7]);
}

#[test]
fn a_follower_outlasts_a_rule_that_is_removed_by_mistake() {
    let stored = &mut Stored::new(1);
    let cursor = &mut first_cursor(stored);
    rules::set_rules(stored, 1, &[rules::keeping("typo", 1)]);
    set(stored, 1, "a");
    assert_eq!(follow(stored, 1, cursor), "busy");
    rules::set_rules(stored, 1, &[rules::keeping("v", 1)]);
    assert_eq!(follow(stored, 1, cursor), "ok a");
}
