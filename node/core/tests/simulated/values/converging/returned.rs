//! Subscribers whose node joins, or returns after a cut.

use bytes::Bytes;
use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::wire::pubsub::Message;
use zmesh_core::wire::{Batch, Carried};

use super::{ALL, HERE, Nodes, PUBLISHER, Settings, Subscriber, TOPICS, state};
use crate::support::topology;

/// Longer than a session survives a cut.
const LONG: u32 = 25;

/// A mesh with values, and a subscriber that has read them.
fn start() -> (Nodes, Subscriber) {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    mesh.set(2, 0..TOPICS + 1, "old");
    mesh.set(2, TOPICS..TOPICS + 1, "");
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    subscriber.run(&mut mesh, 1);
    (mesh, subscriber)
}

#[test]
fn a_subscriber_gets_the_values_when_its_node_joins() {
    // Without `keep`, the node learns the rule from the others.
    for keep in [1, 0] {
        let mut mesh = Nodes::with_settings(Settings::keeping(keep), 1, true);
        mesh.set(2, 0..TOPICS + 5, "old");
        mesh.set(2, TOPICS..TOPICS + 5, "");
        let mut all = Subscriber::new(&mut mesh, 10);
        let mut one = Subscriber::of(&mut mesh, 11, "S.7");
        all.run(&mut mesh, LONG);
        all.check(&state(0..0, ""));
        mesh.heal();
        all.run(&mut mesh, 5);
        one.run(&mut mesh, 1);
        all.check(&state(0..TOPICS, "old"));
        assert_eq!(all.received.len(), TOPICS, "no deletion");
        one.check(&state(7..8, "old"));
    }
}

#[test]
fn changes_during_a_cut_arrive_once() {
    for seconds in [5, LONG] {
        let (mut mesh, mut subscriber) = start();
        mesh.isolate();
        subscriber.run(&mut mesh, 1);
        mesh.set(2, 0..7, "new");
        mesh.set(3, 7..14, "");
        subscriber.run(&mut mesh, seconds);
        mesh.heal();
        subscriber.run(&mut mesh, 5);
        let mut expected = state(14..TOPICS, "old");
        expected.extend(state(0..7, "new"));
        subscriber.check(&expected);
        assert_eq!(subscriber.received.len(), TOPICS + 14);
    }
}

#[test]
fn the_later_value_of_two_sides_reaches_the_subscriber() {
    let (mut mesh, mut subscriber) = start();
    mesh.isolate();
    subscriber.run(&mut mesh, LONG);
    mesh.set(HERE, 0..10, "loses here");
    mesh.set(2, 10..TOPICS, "loses there");
    subscriber.run(&mut mesh, 1);
    mesh.set(2, 0..10, "wins there");
    mesh.set(HERE, 10..TOPICS, "wins here");
    subscriber.run(&mut mesh, 1);
    mesh.heal();
    subscriber.run(&mut mesh, 5);
    let mut expected = state(0..10, "wins there");
    expected.extend(state(10..TOPICS, "wins here"));
    subscriber.check(&expected);
    assert_eq!(mesh.current(), expected);
}

#[test]
fn a_subscriber_that_came_during_a_cut_gets_what_an_earlier_one_has() {
    let (mut mesh, mut earlier) = start();
    mesh.isolate();
    earlier.run(&mut mesh, LONG);
    mesh.set(2, 0..10, "");
    let mut later = Subscriber::new(&mut mesh, 11);
    later.run(&mut mesh, 1);
    let had = later.state.clone();
    assert!(had.len() < TOPICS, "its node has no copy of some values");
    mesh.heal();
    later.run(&mut mesh, 5);
    earlier.run(&mut mesh, 1);
    for subscriber in [&earlier, &later] {
        subscriber.check(&state(10..TOPICS, "old"));
    }
    let mut deletions = later.received.iter().filter(|it| it.1.is_empty());
    assert!(deletions.all(|(topic, _)| had.contains_key(topic)));
}

#[test]
fn values_arrive_after_the_end_of_a_session_that_gossip_has_not_noticed() {
    let (mut mesh, mut subscriber) = start();
    mesh.cut((2, HERE), mesh.now + std::time::Duration::from_secs(40));
    subscriber.run(&mut mesh, LONG);
    mesh.set(3, 0..TOPICS, "new");
    subscriber.run(&mut mesh, 5);
    assert_ne!(subscriber.state, state(0..TOPICS, "new"));
    subscriber.run(&mut mesh, 20);
    subscriber.check(&state(0..TOPICS, "new"));
}

#[test]
fn new_owners_repeat_no_value() {
    let (mut mesh, mut subscriber) = start();
    for members in [&ALL[..2], &ALL[1..], &ALL[..]] {
        ALL.iter()
            .for_each(|it| mesh.view_of(*it, &ALL[..], members));
        subscriber.run(&mut mesh, 2);
    }
    subscriber.check(&state(0..TOPICS, "old"));
    assert_eq!(subscriber.received.len(), TOPICS);
}

#[test]
fn a_subscriber_follows_an_owner_that_takes_a_resend_for_a_new_value() {
    let (mut mesh, mut subscriber) = start();
    let publisher = ClientId(20);
    mesh.open(HERE, publisher, ClientKind::Dealer);
    let publish_acked = |mesh: &mut Nodes| {
        for topic in (0..TOPICS).map(|it| format!("S.{it}")) {
            let frames = ["$zmesh.publish", &topic, &topic, "acked"];
            mesh.send_frames(HERE, publisher, &frames.map(str::as_bytes));
        }
        mesh.carry_all();
    };
    publish_acked(&mut mesh);
    subscriber.run(&mut mesh, 1);
    // This node has delivered all ids, but has no copy of some partitions.
    ALL[1..].iter().for_each(|it| mesh.crash(*it));
    mesh.view_of(HERE, &ALL[..1], &ALL[..1]);
    subscriber.run(&mut mesh, 40);
    mesh.set(HERE, 0..TOPICS, "new");
    publish_acked(&mut mesh);
    subscriber.run(&mut mesh, 15);
    let current = mesh.current();
    assert!(current.values().any(|it| it == "acked"), "{current:?}");
    assert_eq!(subscriber.state, current);
}

#[test]
fn a_subscriber_that_reads_from_an_owner_without_the_values_gets_them_later() {
    let (mut mesh, mut earlier) = start();
    mesh.intercept = |_, _, message| {
        if let Carried::PubSub(Message::Page(page)) = message {
            page.batch = Batch::received(page.batch.origin, Vec::new(), Bytes::new());
            page.heard.clear();
            page.is_complete.0 = false;
        }
    };
    let mut later = Subscriber::new(&mut mesh, 11);
    while later.read_one(&mut mesh) {}
    assert!(later.state.len() < TOPICS);
    mesh.intercept = |_, _, _| {};
    later.run(&mut mesh, 3);
    earlier.run(&mut mesh, 1);
    for subscriber in [&earlier, &later] {
        subscriber.check(&state(0..TOPICS, "old"));
    }
}

#[test]
fn a_get_fails_while_both_copies_of_some_values_are_cut_off() {
    let (mut mesh, _) = start();
    let reader = ClientId(20);
    let get = |mesh: &mut Nodes, node| {
        mesh.send_frames(node, reader, &[b"$zmesh.get", b"S."]);
        mesh.run(3);
        let end = mesh.read(node, reader).pop().expect("an answer");
        String::from_utf8_lossy(&end.join(&b' ')).into_owned()
    };
    (ALL.iter()).for_each(|it| mesh.open(*it, reader, ClientKind::Dealer));
    (mesh.pairs().into_iter()).for_each(|(at, of)| mesh.input(at, Input::LinkHeard(Instance(of))));
    mesh.isolate();
    mesh.run(LONG);
    assert!(get(&mut mesh, HERE).starts_with("$zmesh.error timeout some values may be missing"));
    assert_eq!(mesh.nodes[&HERE].absences().awaited().len(), 2);
    assert_eq!(get(&mut mesh, 2), format!("$zmesh.end S. {TOPICS}"));
    // One of the two restarts, so that gossip no longer reports its old process.
    let mut topology = topology(HERE, &[HERE].into(), &[HERE].into());
    topology.dead.insert(Instance(2));
    mesh.input(HERE, Input::Topology(topology));
    assert!(get(&mut mesh, HERE).starts_with("$zmesh.error timeout"));
    mesh.run(600);
    assert!(get(&mut mesh, HERE).starts_with("$zmesh.end"));
}

#[test]
fn a_node_that_is_cut_off_reports_its_values_as_left() {
    let (mut mesh, _) = start();
    assert_eq!(mesh.nodes[&HERE].values().topics_left(), 0);
    mesh.isolate();
    assert!(mesh.nodes[&HERE].values().topics_left() > 0);
}

#[test]
fn a_cut_off_node_reports_its_values_as_left_if_its_only_peer_leaves_too() {
    let (mut mesh, _) = start();
    mesh.cut_off(HERE, &ALL[2..], std::time::Duration::MAX);
    mesh.view_of(HERE, &ALL[..2], &[]);
    assert!(mesh.nodes[&HERE].values().topics_left() > 0);
}

#[test]
fn the_last_node_waits_with_its_values_for_one_that_is_still_joining() {
    let (mut mesh, _) = start();
    let view = |mesh: &mut Nodes, members: &[u64]| {
        ALL.iter()
            .for_each(|it| mesh.view_of(*it, &ALL[..], members));
        mesh.run(5);
        let kept = mesh.nodes[&HERE].values();
        (kept.is_drained(), kept.topics_left() > 0)
    };
    assert_eq!(view(&mut mesh, &[HERE]), (true, false));
    assert_eq!(view(&mut mesh, &[]), (false, true));
    assert_eq!(view(&mut mesh, &[2]), (true, false));
}

#[test]
fn a_subscriber_of_one_topic_with_one_frame_gets_its_value_after_a_cut() {
    let (mut mesh, _) = start();
    for topic in 0..TOPICS {
        mesh.send_frames(2, PUBLISHER, &[format!("S.x{topic} value").as_bytes()]);
    }
    mesh.run(1);
    mesh.isolate();
    mesh.run(LONG);
    let client = ClientId(11);
    mesh.open(HERE, client, ClientKind::Subscriber);
    (0..TOPICS).for_each(|it| mesh.subscribe(HERE, client, format!("S.x{it} ").as_bytes()));
    mesh.run(1);
    let first = mesh.read(HERE, client).len();
    assert!(first < TOPICS, "its node has no copy of some values");
    mesh.heal();
    mesh.run(5);
    assert_eq!(first + mesh.read(HERE, client).len(), TOPICS);
}

#[test]
fn a_subscriber_without_a_value_does_not_wait_for_an_owner_that_is_behind() {
    for has_earlier in [true, false] {
        let (mut mesh, earlier) = start();
        if !has_earlier {
            mesh.input(HERE, Input::ClientClosed(earlier.client));
        }
        mesh.intercept = |_, _, message| {
            if let Carried::PubSub(Message::Page(page)) = message {
                page.batch = Batch::received(page.batch.origin, Vec::new(), Bytes::new());
                page.heard.clear();
            }
        };
        let mut later = Subscriber::new(&mut mesh, 11);
        mesh.intercept = |_, _, message| {
            if let Carried::PubSub(Message::Page(page)) = message {
                page.heard.clear();
            }
        };
        for seconds in [3, 15] {
            later.run(&mut mesh, seconds);
            later.check(&state(0..TOPICS, "old"));
        }
    }
}

#[test]
fn a_new_owner_repeats_nothing_that_was_deleted_before_the_subscription() {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    // The records stay unfinished, because this subscriber does not get them.
    mesh.open(3, ClientId(10), ClientKind::Subscriber);
    mesh.subscribe(3, ClientId(10), b"S.");
    mesh.run(1);
    let view = |mesh: &mut Nodes, members: &[u64]| {
        (ALL[..2].iter()).for_each(|it| mesh.view_of(*it, &ALL[..2], members));
    };
    mesh.cut_off(3, &ALL[..2], std::time::Duration::MAX);
    view(&mut mesh, &ALL[..2]);
    mesh.run(1);
    for value in ["old", ""] {
        mesh.set(2, 0..TOPICS, value);
    }
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    subscriber.run(&mut mesh, 1);
    view(&mut mesh, &ALL[..1]);
    subscriber.run(&mut mesh, 3);
    assert_eq!((subscriber.ready, subscriber.received), (1, Vec::new()));
}

#[test]
fn a_new_owner_does_not_deliver_a_missed_record_after_a_later_one() {
    let (mut mesh, all) = (
        Nodes::with_settings(Settings::keeping(1), 1, false),
        [1, 2, 3, 4],
    );
    mesh.join();
    Settings::keeping(1).apply(&mut mesh, 4);
    mesh.input(4, Input::Joined);
    mesh.open(4, ClientId(10), ClientKind::Subscriber);
    mesh.subscribe(4, ClientId(10), b"S.");
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    let own = |mesh: &mut Nodes, live: &[u64], members: &[u64]| {
        live.iter().for_each(|it| mesh.view_of(*it, live, members));
    };
    own(&mut mesh, &all, &[2, 3]);
    subscriber.run(&mut mesh, 5);
    mesh.cut_off(HERE, &all[1..], Time::MAX);
    own(&mut mesh, &all[1..], &[2, 3]);
    subscriber.run(&mut mesh, 1);
    mesh.set(2, 0..TOPICS, "ends the sessions");
    subscriber.run(&mut mesh, 25);
    // The fourth node keeps the next records unfinished.
    mesh.cut_off(4, &ALL, Time::MAX);
    mesh.set(2, 0..TOPICS, "missed");
    mesh.cuts.retain(|ends, _| ends.0 == 4 || ends.1 == 4);
    own(&mut mesh, &all, &[2, 3]);
    subscriber.run(&mut mesh, 1);
    mesh.set(3, 0..TOPICS, "later");
    own(&mut mesh, &ALL, &[3]);
    subscriber.run(&mut mesh, 8);
    subscriber.check(&state(0..TOPICS, "later"));
}
