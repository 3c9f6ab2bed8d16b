//! Nodes of version 9, which replace whole partitions, and messages with hostile values.

use std::cell::RefCell;

use zmesh_core::mesh::{Instance, Time};
use zmesh_core::wire::values::{End, LastRecord, Logged, Message, State, Values};
use zmesh_core::wire::{Carried, decode, encode_carried};
use zmesh_partition::Partition;

use super::returning::{ALL, OTHER, others};
use super::{ORIGIN, Owners, SECOND, owners, record};
use crate::support;

/// The state of a log with this many messages of one origin, and of the topic's last values.
fn state(term: u64, (origin, last): (Instance, u64), values: &[&str], silence: Time) -> State {
    let message = |it: &&str| support::message(&[b"a", it.as_bytes()]).into();
    let topic = Values {
        silent_ms: silence.as_millis() as u64,
        messages: values.iter().map(message).collect(),
    };
    let last_record = LastRecord {
        origin,
        number: last,
        receivers: 1,
    };
    State {
        partition: Partition::of_topic(b"a").get(),
        begins: true,
        is_replica: false,
        topics: Vec::from_iter((!values.is_empty()).then_some(topic)),
        unfinished: Vec::new(),
        end: Some(End {
            was_owner: false,
            term,
            last,
            stored: last,
            last_records: vec![last_record],
        }),
    }
}

/// The values of a new node that claims the topic, and gets these answers.
fn claimed(answers: Vec<State>) -> Vec<String> {
    let mut mesh = Owners::new(3);
    let [owner, other] = owners(&ALL);
    mesh.start(owner);
    mesh.view(owner, &ALL);
    mesh.at(owner, |it, now| it.handle_joined(now));
    for state in answers {
        mesh.now += Time::from_millis(7);
        let answer = Message::State(state);
        mesh.at(owner, |it, now| {
            it.handle_message(Instance(other), answer, now)
        });
    }
    mesh.heal();
    let next = mesh.kill(owner);
    mesh.values(next)
}

#[test]
fn states_are_merged_in_any_order() {
    let (origin, other) = (Instance(1), Instance(2));
    let current = state(1, (origin, 3), &["2", "3"], SECOND);
    let stale = state(9, (origin, 2), &["1", "2"], 5 * SECOND);
    let cases: [(State, State, &[&str]); 4] = [
        (current.clone(), current.clone(), &["2", "3"]),
        (current.clone(), stale, &["2", "3"]),
        // A deletion leaves nothing but a longer log.
        (current.clone(), state(1, (origin, 4), &[], SECOND), &[]),
        // Of two logs that did not know each other, the one with less silence wins.
        (
            current,
            state(9, (other, 50), &["x"], 5 * SECOND),
            &["2", "3"],
        ),
    ];
    for (one, other, expected) in cases {
        assert_eq!(claimed(vec![one.clone(), other.clone()]), expected);
        assert_eq!(claimed(vec![other, one]), expected);
    }
}

/// An older owner makes a node its replica. Its state has `stored` values, and records follow.
fn replicate(mesh: &mut Owners, node: u64, values: &[&str], stored: usize) {
    let kept = &values[stored.saturating_sub(2)..stored];
    let state = State {
        is_replica: true,
        ..state(9, (ORIGIN, stored as u64), kept, Time::ZERO)
    };
    let records = (1..).zip(values).skip(stored).map(|(first, value)| {
        let record = record(
            ORIGIN,
            b"a",
            first,
            support::message(&[b"a", value.as_bytes()]),
        );
        Logged { first, record }
    });
    for message in [Message::State(state), Message::Replicate(records.collect())] {
        mesh.now += Time::from_millis(20);
        mesh.at(node, |it, now| {
            it.handle_message(Instance(owners(&ALL)[0]), message, now)
        });
    }
}

#[test]
fn a_copy_that_has_arrived_late_from_an_older_owner_changes_no_order() {
    let (values, owner) = (["1", "2", "3", "4"], owners(&ALL)[0]);
    let copies = || (1..=4).flat_map(|last| (1..=last).map(move |stored| (last, stored)));
    let pairs = copies().flat_map(|early| copies().map(move |late| [early, late]));
    for pair in pairs.filter(|it| it[0].0 == 4 && it[1].0 > 2) {
        for first in 0..2 {
            let (mut mesh, mut nodes) = (Owners::new(3), others(owner));
            nodes.rotate_left(first);
            for (node, (last, stored)) in nodes.into_iter().zip(pair) {
                replicate(&mut mesh, node, &values[..last], stored);
            }
            let next = mesh.kill(owner);
            assert_eq!(mesh.values(next), ["3", "4"], "{pair:?} {first}");
            let last = mesh.kill(next);
            assert_eq!(mesh.values(last), ["3", "4"], "{pair:?} {first}");
        }
    }
}

#[test]
fn an_older_replica_gets_only_messages_that_it_knows() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&ALL);
    let mut topology = support::topology(owner, &ALL.into(), &ALL.into());
    topology.peers.iter_mut().for_each(|it| it.protocol = 9);
    mesh.at(owner, |it, now| {
        it.feed(now, |mesh| mesh.handle_topology(&topology, now));
    });
    mesh.intercept = |_, ends, message| {
        let is_new = matches!(message, Message::Append(_) | Message::Merge(_));
        assert!(!is_new || ends.0 != owners(&ALL)[0], "{message:?}");
    };
    for (number, value) in (1..).zip(["1", "", "2"]) {
        mesh.publish(owner, ORIGIN, number, value);
    }
    mesh.link(owner, replica);
    mesh.carry_all();
    mesh.kill(owner);
    assert_eq!(mesh.values(replica), ["2"]);
}

thread_local! {
    static SENT: RefCell<Vec<(u64, u64, Message)>> = const { RefCell::new(Vec::new()) };
}

#[test]
fn no_number_in_a_message_makes_a_node_panic() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&ALL);
    mesh.intercept = |_, (from, to), message| {
        let is_new = matches!(
            message,
            Message::Append(_) | Message::Merge(_) | Message::Merged(_)
        );
        SENT.with_borrow_mut(|it| it.extend(is_new.then(|| (from, to, message.clone()))));
    };
    (1..=3).for_each(|number| mesh.publish(owner, ORIGIN, number, "x"));
    mesh.publish(owner, OTHER, 1, "");
    (ALL.iter()).for_each(|it| mesh.know(*it, &ALL, &others(replica)));
    mesh.pass(SECOND);
    mesh.intercept = |_, _, _| {};
    let mut count = 0;
    for (from, to, message) in SENT.take() {
        let mut bytes = Vec::new();
        encode_carried(&Carried::Kept(message), |it| bytes.extend_from_slice(&it));
        let span = support::span(&bytes.clone().into());
        let head = span.topic_start as usize..span.topic_end as usize - 7;
        for (at, byte) in head.flat_map(|at| [(at, 0), (at, 0xff)]) {
            let mut wrong = bytes.clone();
            wrong[at..at + 8].fill(byte);
            if let Ok(Carried::Kept(wrong)) = decode(&wrong.into(), &span) {
                mesh.at(to, |it, now| it.handle_message(Instance(from), wrong, now));
                count += 1;
            }
        }
        mesh.pass(SECOND / 4);
    }
    assert!(count > 100, "only {count} messages were decoded");
    mesh.kill(owner);
}
