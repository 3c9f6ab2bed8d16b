//! After a short cut, the other side delivers its messages late. No value goes back.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::wire::pubsub::Message;
use zmesh_core::wire::{Carried, Stamp};

use super::{ALL, HERE, Nodes, Settings, Subscriber, TOPICS, state};

const WRITER: ClientId = ClientId(7);

/// Cuts the subscriber's node off. Messages of the others wait in the sessions to it.
fn cut(keep: u32) -> (Nodes, Subscriber) {
    let mut mesh = Nodes::with_settings(Settings::keeping(keep), keep, false);
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    subscriber.run(&mut mesh, 1);
    mesh.isolate();
    subscriber.run(&mut mesh, 1);
    (mesh, subscriber)
}

/// Writes each value at its node, and ends the cut.
fn write_and_heal(mesh: &mut Nodes, subscriber: &mut Subscriber, writes: &[(u64, &str)]) {
    for (node, value) in writes {
        mesh.set(*node, 0..TOPICS, value);
        subscriber.run(mesh, 1);
    }
    mesh.heal();
    subscriber.run(mesh, 5);
}

#[track_caller]
fn check(subscriber: &Subscriber, expected: &[&str]) {
    for topic in 0..TOPICS {
        assert_eq!(subscriber.history(&format!("S.{topic}")), expected);
    }
}

fn superseded(mesh: &Nodes) -> usize {
    mesh.nodes[&HERE].router().stats().superseded_messages as usize
}

#[test]
fn a_late_message_follows_no_later_value_or_deletion() {
    for [late, later] in [["late", "later"], ["late", ""], ["", "later"]] {
        let (mut mesh, mut subscriber) = cut(1);
        write_and_heal(&mut mesh, &mut subscriber, &[(2, late), (HERE, later)]);
        check(&subscriber, &[later]);
        assert_eq!(superseded(&mesh), TOPICS);
    }
}

#[test]
fn a_late_acked_message_follows_no_later_value() {
    let (mut mesh, mut subscriber) = cut(1);
    mesh.open(2, WRITER, ClientKind::Dealer);
    for topic in (0..TOPICS).map(|it| format!("S.{it}")) {
        let frames = ["$zmesh.publish", &topic, &topic, "late"];
        mesh.send_frames(2, WRITER, &frames.map(str::as_bytes));
    }
    subscriber.run(&mut mesh, 1);
    assert_eq!(mesh.read(2, WRITER).len(), TOPICS);
    write_and_heal(&mut mesh, &mut subscriber, &[(HERE, "later")]);
    check(&subscriber, &["later"]);
    assert_eq!(superseded(&mesh), TOPICS);
}

#[test]
fn the_late_messages_after_the_current_value_all_arrive() {
    let (mut mesh, mut subscriber) = cut(1);
    let writes = [(2, "1"), (HERE, "2"), (2, "3"), (3, "4")];
    write_and_heal(&mut mesh, &mut subscriber, &writes);
    check(&subscriber, &["2", "3", "4"]);
}

#[test]
fn a_later_value_supersedes_no_other_topic_of_its_partition() {
    let (mut mesh, mut subscriber) = cut(1);
    for (node, topic, value) in [(2, "S.a 1", "1"), (2, "S.a 1", "2"), (HERE, "S.a 2", "3")] {
        mesh.publish(node, topic, value);
        subscriber.run(&mut mesh, 1);
    }
    write_and_heal(&mut mesh, &mut subscriber, &[]);
    assert_eq!(subscriber.history("S.a 1"), ["1", "2"]);
}

#[test]
fn a_topic_with_a_history_gets_its_late_messages_and_then_the_last_one_again() {
    let (mut mesh, mut subscriber) = cut(3);
    write_and_heal(&mut mesh, &mut subscriber, &[(2, "late"), (HERE, "later")]);
    check(&subscriber, &["later", "late", "later"]);
}

#[test]
fn a_late_message_follows_no_later_value_or_deletion_from_a_page() {
    check(&subscribe_after("later"), &["later"]);
    check(&subscribe_after(""), &[]);
}

/// A subscriber that comes after a late message was superseded by this value.
fn subscribe_after(value: &str) -> Subscriber {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    let mut earlier = Subscriber::new(&mut mesh, 10);
    earlier.run(&mut mesh, 1);
    mesh.cut_off(2, &[HERE, 3], Time::MAX);
    mesh.view_of(2, &[2], &[2]);
    for node in [HERE, 3] {
        mesh.view_of(node, &[HERE, 3][..], &[3]);
    }
    earlier.run(&mut mesh, 1);
    mesh.set(2, 0..TOPICS, "late");
    mesh.input(HERE, Input::ClientClosed(earlier.client));
    mesh.run(1);
    mesh.set(3, 0..TOPICS, value);
    let mut subscriber = Subscriber::new(&mut mesh, 11);
    subscriber.run(&mut mesh, 1);
    write_and_heal(&mut mesh, &mut subscriber, &[]);
    assert_eq!(superseded(&mesh), TOPICS);
    subscriber
}

#[test]
fn a_page_without_stamps_leaves_the_known_ones() {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    mesh.set(2, 0..TOPICS, "new");
    mesh.intercept = |_, _, message| match message {
        Carried::PubSub(Message::Page(page)) => page.stamps.0.clear(),
        Carried::PubSub(Message::Deliver(_, stamps)) => stamps.fill(Stamp::new(1)),
        _ => {}
    };
    ALL.iter().for_each(|it| mesh.view_of(*it, &ALL[..], &[3]));
    subscriber.run(&mut mesh, 5);
    mesh.set(3, 0..TOPICS, "late");
    assert_eq!(superseded(&mesh), TOPICS);
}

#[test]
fn an_old_copy_of_the_same_value_lowers_no_stamp_during_a_cut() {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    regroup(&mut mesh, &[HERE, 2], &[2]);
    subscriber.run(&mut mesh, 8);
    mesh.set(2, 0..TOPICS, "on");
    mesh.intercept = |_, _, message| match message {
        Carried::PubSub(Message::Page(page)) => page.stamps.0.fill(Stamp::new(1)),
        Carried::PubSub(Message::Deliver(_, stamps)) => stamps.fill(Stamp::new(2)),
        _ => {}
    };
    // A skipped message makes the node read the pages.
    for _ in 0..2 {
        let before = superseded(&mesh);
        mesh.set(HERE, 0..TOPICS, "on");
        assert_eq!(superseded(&mesh), before + TOPICS);
        subscriber.run(&mut mesh, 2);
    }
}

#[test]
fn a_wrong_stamp_blocks_no_topic() {
    for next in ["wrong", "other"] {
        let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
        ALL.iter()
            .for_each(|it| mesh.view_of(*it, &ALL[..], &[2, 3]));
        let mut subscriber = Subscriber::new(&mut mesh, 10);
        subscriber.run(&mut mesh, 3);
        mesh.intercept = |_, _, message| {
            if let Carried::PubSub(Message::Deliver(_, stamps)) = message {
                stamps.fill(Stamp::new(u64::MAX));
            }
        };
        mesh.set(2, 0..TOPICS, "wrong");
        mesh.intercept = |_, _, _| {};
        for value in [next, "last"] {
            mesh.set(3, 0..TOPICS, value);
            subscriber.run(&mut mesh, 1);
            assert_eq!(subscriber.state, state(0..TOPICS, value));
            assert_eq!(superseded(&mesh), TOPICS);
        }
    }
}

#[test]
fn an_old_copy_revives_no_value_while_those_with_its_deletion_are_away() {
    return_with_old_copy(Nodes::with_settings(Settings::keeping(1), 1, false));
}

/// Stamps are optional on links.
#[test]
fn an_old_copy_revives_no_value_whose_deletion_came_without_a_stamp() {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    mesh.intercept = |_, _, message| {
        if let Carried::PubSub(Message::Deliver(_, stamps)) = message {
            stamps.clear();
        }
    };
    return_with_old_copy(mesh);
}

fn return_with_old_copy(mut mesh: Nodes) {
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    // The subscriber's node has no copy. The third node alone gets the deletions.
    let phases: [(&[u64], &[u64], Option<&str>); 4] = [
        (&ALL, &[2, 3], Some("old")),
        (&[HERE, 3], &[3], Some("")),
        (&[HERE], &[HERE], None),
        (&[HERE, 2], &[2], None),
    ];
    for (side, owners, value) in phases {
        regroup(&mut mesh, side, owners);
        subscriber.run(&mut mesh, 8);
        value.inspect(|it| mesh.set(owners[0], 0..TOPICS, it));
        subscriber.run(&mut mesh, 1);
    }
    assert_eq!(mesh.nodes[&2].values().stats().topics, TOPICS);
    // A new subscriber gets the old values, and the running one must not follow it.
    let mut new = Subscriber::new(&mut mesh, 11);
    new.run(&mut mesh, 3);
    assert_eq!(new.state, state(0..TOPICS, "old"));
    subscriber.run(&mut mesh, 1);
    check(&subscriber, &["old", ""]);
}

/// Cuts off all nodes that are not on this side.
fn regroup(mesh: &mut Nodes, side: &[u64], owners: &[u64]) {
    mesh.cuts.clear();
    for node in ALL {
        if side.contains(&node) {
            mesh.view_of(node, side, owners);
        } else {
            let others = Vec::from_iter(ALL.into_iter().filter(|it| *it != node));
            mesh.cut_off(node, &others, Time::MAX);
            mesh.view_of(node, &[node], &[node]);
        }
    }
}

#[test]
fn an_old_copy_takes_no_value_back_when_its_origin_writes_another_topic() {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    // The subscriber's node never has a copy of the second value. Both topics share a partition.
    let phases: [(&[u64], &[u64], &str, &str); 3] = [
        (&ALL, &[2, 3], "S.a 1", "old"),
        (&[HERE, 3], &[3], "S.a 1", "new"),
        (&[HERE, 2], &[2], "S.a 2", "other"),
    ];
    for (side, owners, topic, value) in phases {
        regroup(&mut mesh, side, owners);
        subscriber.run(&mut mesh, 8);
        mesh.publish(HERE, topic, value);
        subscriber.run(&mut mesh, 3);
    }
    Subscriber::new(&mut mesh, 11).run(&mut mesh, 3);
    subscriber.run(&mut mesh, 1);
    assert_eq!(subscriber.history("S.a 2"), ["other"]);
    assert_eq!(subscriber.history("S.a 1"), ["old", "new"]);
}
