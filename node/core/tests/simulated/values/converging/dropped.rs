//! Subscribers whose queues drop messages.

use std::sync::Arc;

use zmesh_core::core::Input;
use zmesh_core::settings::QueuePolicy::{self, DropNewest, DropOldest};
use zmesh_core::settings::{ClientRule, QueueConfig};

use super::{HERE, Nodes, Settings, Subscriber, TOPICS, state};

/// The topic of a flood, and its number of messages. It is several times as large as the queue.
const FLOODED: &str = "S.flood";
const FLOOD: usize = 40;

/// Each way in which a queue drops messages: its policy, its size and the budget of all queues.
const WAYS: [(QueuePolicy, usize, usize); 3] = [
    (DropNewest, 10_000, 1 << 20),
    (DropOldest, 10_000, 1 << 20),
    (DropNewest, 1 << 20, 10_000),
];

/// A mesh with values, and a subscriber that has read them.
fn start((policy, bytes, budget): (QueuePolicy, usize, usize), keep: u32) -> (Nodes, Subscriber) {
    let settings = Settings {
        keep,
        queue: QueueConfig { bytes, policy },
        queue_budget: budget,
    };
    let mut mesh = Nodes::with_settings(settings, keep, false);
    mesh.set(2, 0..TOPICS, "old");
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    subscriber.run(&mut mesh, 1);
    subscriber.check(&state(0..TOPICS, "old"));
    (mesh, subscriber)
}

fn flood(mesh: &mut Nodes, numbers: std::ops::Range<usize>) {
    for number in numbers {
        mesh.publish(2, FLOODED, &format!("{number:<1000}"));
        mesh.carry_all();
    }
}

#[test]
fn dropped_values_and_deletions_arrive_once() {
    for way in WAYS {
        let (mut mesh, mut subscriber) = start(way, 1);
        flood(&mut mesh, 0..FLOOD);
        mesh.set(3, 0..5, "new");
        mesh.set(3, 5..10, "");
        flood(&mut mesh, FLOOD..2 * FLOOD);
        mesh.run(2);
        subscriber.run(&mut mesh, 3);
        let mut expected = state(10..TOPICS, "old");
        expected.extend(state(0..5, "new"));
        expected.insert(FLOODED.into(), (2 * FLOOD - 1).to_string());
        subscriber.check(&expected);
        assert_eq!(mesh.current(), expected);
        // Values that arrive later are in the reports, too.
        let again = 10 + usize::from(way == WAYS[0]);
        let published = TOPICS + 2 * FLOOD + 10;
        assert_eq!(
            subscriber.received.len() - again + subscriber.dropped,
            published
        );
        assert_eq!(mesh.nodes[&HERE].router().stats().unaccounted(), [0; 3]);
    }
}

#[test]
fn of_several_kept_messages_only_the_missed_ones_arrive() {
    for way in WAYS {
        let (mut mesh, mut subscriber) = start(way, 4);
        flood(&mut mesh, 0..FLOOD);
        ["a", "b"].iter().for_each(|it| mesh.set(3, 0..1, it));
        flood(&mut mesh, FLOOD..2 * FLOOD);
        subscriber.run(&mut mesh, 2);
        assert_eq!(subscriber.history("S.0"), ["old", "a", "b"], "{way:?}");
        let flood = subscriber.history(FLOODED).into_iter();
        let flood: Vec<usize> = flood.map(|it| it.parse().expect("a number")).collect();
        assert!(flood.is_sorted_by(|a, b| a < b), "{flood:?}");
        assert_eq!(flood.last(), Some(&(2 * FLOOD - 1)));
    }
}

#[test]
fn a_value_that_follows_a_dropped_one_is_not_repeated() {
    for way in WAYS {
        let (mut mesh, mut subscriber) = start(way, 1);
        flood(&mut mesh, 0..FLOOD);
        mesh.set(3, 0..2, "dropped");
        flood(&mut mesh, FLOOD..2 * FLOOD);
        (0..3).for_each(|_| assert!(subscriber.read_one(&mut mesh)));
        mesh.set(3, 0..1, "queued");
        subscriber.run(&mut mesh, 2);
        assert_eq!(subscriber.history("S.0"), ["old", "queued"], "{way:?}");
        assert_eq!(subscriber.history("S.1"), ["old", "dropped"], "{way:?}");
    }
}

#[test]
fn a_subscriber_that_stays_slow_gets_the_values_of_quiet_topics() {
    for way in WAYS {
        let (mut mesh, mut subscriber) = start(way, 1);
        flood(&mut mesh, 0..FLOOD);
        mesh.set(3, 0..5, "new");
        for round in 0..30 {
            flood(&mut mesh, FLOOD + 12 * round..FLOOD + 12 * (round + 1));
            (0..2).for_each(|_| assert!(subscriber.read_one(&mut mesh)));
            mesh.step();
        }
        let mut expected = state(5..TOPICS, "old");
        expected.extend(state(0..5, "new"));
        subscriber.state.remove(FLOODED);
        subscriber.check(&expected);
    }
}

#[test]
fn first_values_that_do_not_fit_into_the_queue_arrive_later() {
    let (mut mesh, _) = start(WAYS[0], 1);
    mesh.set(2, 0..TOPICS, &format!("{:<5000}", "large"));
    let mut subscriber = Subscriber::new(&mut mesh, 11);
    subscriber.run(&mut mesh, 2);
    assert_eq!(subscriber.state, state(0..TOPICS, "large"));
    assert_eq!(subscriber.received.len(), TOPICS);
}

#[test]
fn a_missed_value_needs_the_permission_when_it_is_sent() {
    let (mut mesh, mut subscriber) = start(WAYS[0], 1);
    flood(&mut mesh, 0..FLOOD);
    mesh.set(3, 2..4, "new");
    let rule = ClientRule {
        subscribe: Some(vec!["S.2".into()]),
        ..ClientRule::default()
    };
    mesh.input(
        HERE,
        Input::ClientAllowed(subscriber.client, Some(Arc::new(rule))),
    );
    subscriber.run(&mut mesh, 2);
    assert_eq!(subscriber.history("S.2"), ["old", "new"]);
    assert_eq!(subscriber.history("S.3"), ["old"]);
}

#[test]
fn a_dropped_value_that_loses_to_a_deletion_does_not_repeat_an_earlier_deletion() {
    let (mut mesh, mut subscriber) = start(WAYS[0], 1);
    mesh.set(2, 0..1, "");
    subscriber.run(&mut mesh, 1);
    mesh.isolate();
    subscriber.run(&mut mesh, 25);
    for number in 0..FLOOD {
        mesh.publish(HERE, FLOODED, &format!("{number:<1000}"));
    }
    mesh.run(3);
    mesh.set(HERE, 0..2, &format!("{:<1000}", "dropped"));
    mesh.run(1);
    mesh.set(2, 0..2, "");
    mesh.run(1);
    mesh.heal();
    mesh.run(5);
    subscriber.run(&mut mesh, 5);
    assert_eq!(subscriber.history("S.0"), ["old", ""]);
    assert_eq!(subscriber.history("S.1"), ["old", ""]);
}

#[test]
fn dropped_values_that_lose_to_the_one_before_them_do_not_repeat_that_one() {
    let (mut mesh, mut subscriber) = start(WAYS[0], 1);
    subscriber.run(&mut mesh, 1);
    mesh.isolate();
    subscriber.run(&mut mesh, 25);
    for number in 0..FLOOD {
        mesh.publish(HERE, FLOODED, &format!("{number:<1000}"));
    }
    mesh.run(3);
    mesh.set(HERE, 0..2, &format!("{:<1000}", "dropped"));
    mesh.set(HERE, 1..2, &format!("{:<1000}", "dropped too"));
    mesh.run(1);
    mesh.set(2, 0..2, "old");
    mesh.run(1);
    mesh.heal();
    mesh.run(5);
    subscriber.run(&mut mesh, 5);
    assert_eq!(subscriber.history("S.0"), ["old"]);
    assert_eq!(subscriber.history("S.1"), ["old"]);
}

#[test]
fn a_dropped_deletion_arrives_although_its_copies_are_lost() {
    for way in WAYS {
        let (mut mesh, mut subscriber) = start(way, 1);
        flood(&mut mesh, 0..FLOOD);
        mesh.set(3, 0..TOPICS, "");
        flood(&mut mesh, FLOOD..2 * FLOOD);
        mesh.run(2);
        mesh.lose_others();
        mesh.run(20);
        subscriber.run(&mut mesh, 20);
        assert_eq!(subscriber.state, mesh.current());
    }
}
