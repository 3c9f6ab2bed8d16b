//! The subscribers of a feed get only new messages, each once.

use zmesh_core::core::{ClientKind, Input, Rules};
use zmesh_core::mesh::ClientId;
use zmesh_core::settings::TopicRule;

use super::{ALL, HERE, Nodes, Settings, Subscriber, TOPICS};
use crate::support::{plain_rules, wide_limits};

/// Sets the rule of `S.` at some nodes. The topics under `T.` have last values.
fn set_feed(mesh: &mut Nodes, nodes: &[u64], is_feed: bool) {
    let rule = |prefix, keep, is_feed| TopicRule {
        keep,
        is_feed,
        ..TopicRule::new(prefix)
    };
    let topics = &[rule("S.", 10, is_feed), rule("T.", 1, false)];
    for node in nodes {
        let rules = plain_rules(&wide_limits());
        mesh.input(*node, Input::Rules(Rules { topics, ..rules }));
    }
    mesh.run(2);
}

fn with_history() -> Nodes {
    let mut mesh = Nodes::with_settings(Settings::keeping(10), 10, false);
    set_feed(&mut mesh, &ALL, true);
    mesh.set(2, 0..TOPICS, "old");
    mesh.publish(2, "T.a", "state");
    mesh.run(1);
    mesh
}

fn count(subscriber: &Subscriber, value: &str) -> usize {
    let received = subscriber.received.iter();
    received.filter(|it| it.1 == value).count()
}

fn ask(mesh: &mut Nodes, frames: &[&[u8]]) -> Vec<Vec<Vec<u8>>> {
    let client = ClientId(70);
    mesh.open(HERE, client, ClientKind::Dealer);
    mesh.send_frames(HERE, client, frames);
    mesh.run(1);
    let answers = mesh.read(HERE, client);
    mesh.input(HERE, Input::ClientClosed(client));
    answers
}

#[test]
fn subscribers_get_no_stored_message_whatever_happens_to_the_owners() {
    let mut mesh = with_history();
    let mut subscribers = [(10, "S."), (11, "")].map(|it| Subscriber::of(&mut mesh, it.0, it.1));
    mesh.run(1);
    mesh.set(2, 0..TOPICS, "new");
    mesh.run(1);
    mesh.crash(3);
    ALL[..2]
        .iter()
        .for_each(|it| mesh.view_of(*it, &ALL[..2], &ALL[..2]));

    for subscriber in &mut subscribers {
        subscriber.run(&mut mesh, 5);
        assert_eq!(subscriber.ready, 1);
        assert_eq!(
            ["old", "new", ""].map(|it| count(subscriber, it)),
            [0, TOPICS, 0]
        );
    }
    assert_eq!(count(&subscribers[1], "state"), 1);
}

#[test]
fn a_new_message_does_not_wait_for_the_last_values_of_a_subscription() {
    let mut mesh = with_history();
    let mut early = Subscriber::of(&mut mesh, 10, "S.");
    early.run(&mut mesh, 1);
    let mut reading = Subscriber::of(&mut mesh, 11, "");
    mesh.set(2, 0..TOPICS, "new");

    reading.run(&mut mesh, 2);
    assert_eq!(count(&reading, "new"), TOPICS);
}

#[test]
fn a_feed_applies_once_no_member_keeps_its_topics_as_state() {
    let mut mesh = Nodes::with_settings(Settings::keeping(10), 10, false);
    mesh.set(2, 0..TOPICS, "old");
    let mut running = Subscriber::new(&mut mesh, 10);

    set_feed(&mut mesh, &ALL[..2], true);
    assert_eq!(mesh.current().len(), TOPICS);
    let differences = mesh.nodes[&HERE].rules().differences(mesh.now);
    let feed = differences.iter().find(|it| it.setting == "feed");
    assert_eq!(feed.and_then(|it| it.applies.as_deref()), Some("false"));

    set_feed(&mut mesh, &ALL[2..], true);
    assert_eq!(mesh.current().len(), 0);
    assert_eq!(mesh.nodes[&HERE].rules().differences(mesh.now), []);
    running.run(&mut mesh, 3);
    assert_eq!(running.received.len(), TOPICS, "no repeat and no deletion");
}

#[test]
fn a_member_without_the_rule_does_not_turn_a_feed_into_state() {
    let mut mesh = with_history();
    mesh.input(3, Input::Rules(plain_rules(&wide_limits())));
    mesh.run(2);

    assert_eq!(mesh.current().len(), 0);
}

#[test]
fn a_feed_whose_rule_is_removed_stays_a_feed_while_it_is_stored() {
    let mut mesh = with_history();
    for node in ALL {
        mesh.input(node, Input::Rules(plain_rules(&wide_limits())));
        mesh.run(1);
    }

    assert_eq!(
        ask(&mut mesh, &[b"$zmesh.storage", b"1", b"S.1"])[0][2],
        b"feed"
    );
}

#[test]
fn a_get_returns_the_stored_messages_and_a_watcher_has_no_values() {
    let mut mesh = with_history();
    assert_eq!(ask(&mut mesh, &[b"$zmesh.get", b"S."]).len(), TOPICS + 1);

    let watcher = ClientId(50);
    mesh.open(HERE, watcher, ClientKind::Subscriber);
    mesh.subscribe(HERE, watcher, b"$zmesh.current");
    mesh.subscribe(HERE, watcher, b"S.");
    mesh.run(2);
    assert_eq!(
        mesh.read(HERE, watcher),
        [[&b"$zmesh.current"[..], b"no-rule"]]
    );
}

#[test]
fn a_publisher_can_ask_how_a_topic_is_stored() {
    let mut mesh = with_history();
    for (topic, word) in [("S.1", "feed"), ("T.1", "values"), ("U", "none")] {
        let answers = ask(&mut mesh, &[b"$zmesh.storage", b"id", topic.as_bytes()]);
        assert_eq!(answers, [[&b"$zmesh.reply"[..], b"id", word.as_bytes()]]);
    }
    assert_eq!(
        ask(&mut mesh, &[b"$zmesh.storage", b"id"])[0][1],
        b"bad_request"
    );
}
