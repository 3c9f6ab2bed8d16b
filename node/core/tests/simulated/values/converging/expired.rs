//! With `notify-expiry`, subscribers get a deletion for a value that expires, and for no other.

use std::collections::BTreeMap;

use zmesh_core::core::{ClientKind, Input, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::settings::TopicRule;
use zmesh_core::wire::Carried;
use zmesh_core::wire::values::{FetchKind, Message};

use super::{ALL, HERE, Nodes, PUBLISHER, Settings, State, Subscriber, TOPICS, state};
use crate::support::{nothing, plain_rules, wide_limits};

const KEEP_FOR: u32 = 6;

fn rule(notifies_expiry: bool) -> TopicRule {
    TopicRule {
        keep: 1,
        keep_for: Some(Time::from_secs(KEEP_FOR.into())),
        notifies_expiry,
        ..TopicRule::new("S.")
    }
}

/// Values that were written a second ago. Only the last node has `notify-expiry`.
fn start() -> (Nodes, Subscriber) {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    for node in ALL {
        let topics = &[rule(node == 3)];
        let rules = plain_rules(&wide_limits());
        mesh.input(node, Input::Rules(Rules { topics, ..rules }));
    }
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    subscriber.run(&mut mesh, 1);
    mesh.set(2, 0..TOPICS, "old");
    subscriber.run(&mut mesh, 1);
    (mesh, subscriber)
}

#[test]
fn only_silent_topics_are_deleted_and_their_memory_is_free() {
    let (mut mesh, mut subscriber) = start();
    subscriber.run(&mut mesh, KEEP_FOR - 2);
    subscriber.check(&state(0..TOPICS, "old"));
    mesh.set(3, 0..5, "new");
    subscriber.run(&mut mesh, 2);
    subscriber.check(&state(0..5, "new"));
    assert_eq!(subscriber.history("S.0"), ["old", "new"]);
    subscriber.run(&mut mesh, KEEP_FOR);
    subscriber.check(&State::new());
    let mut cores = mesh.nodes.values();
    assert!(cores.all(|it| it.values().stats().bytes == 0));
}

#[test]
fn an_evicted_value_is_deleted_before_it_would_expire() {
    let (mut mesh, mut subscriber) = start();
    let topics = &[rule(true)];
    for node in ALL {
        let rules = Rules {
            topics,
            kept_size: 1,
            ..plain_rules(&wide_limits())
        };
        mesh.input(node, Input::Rules(rules));
    }

    mesh.set(2, TOPICS..2 * TOPICS, "new");
    subscriber.run(&mut mesh, 1);

    let kept = mesh.current();
    assert!(kept.values().filter(|it| *it == "old").count() < TOPICS / 2);
    subscriber.check(&kept);
}

#[test]
fn a_value_that_arrives_and_expires_during_a_snapshot_is_deleted() {
    let ((mut mesh, mut subscriber), watcher) = (start(), ClientId(50));
    mesh.open(HERE, watcher, ClientKind::Subscriber);
    mesh.subscribe(HERE, watcher, b"S.");
    subscriber.run(&mut mesh, 1);
    mesh.intercept = |_, _, message| {
        if let Carried::Values(Message::Fetch(it)) = message
            && it.id.kind() == FetchKind::Snapshot
        {
            *message = nothing();
        }
    };
    mesh.subscribe(HERE, watcher, b"$zmesh.current");
    subscriber.run(&mut mesh, 1);
    mesh.set(2, 0..TOPICS, "new");
    let mut last = BTreeMap::new();
    for second in 0..20 {
        if second == KEEP_FOR + 2 {
            mesh.intercept = |_, _, _| {};
        }
        subscriber.run(&mut mesh, 1);
        last.extend(
            mesh.read(HERE, watcher)
                .into_iter()
                .map(|mut it| (it.remove(0), it.concat())),
        );
    }
    assert_eq!(
        last.into_values().flatten().collect::<Vec<u8>>(),
        b"complete"
    );
}

#[test]
fn no_notice_follows_a_renewal_around_the_expiry() {
    let (mut mesh, mut subscriber) = start();
    subscriber.run(&mut mesh, KEEP_FOR - 2);
    for topics in [0..2, 2..4, 4..6, 6..8, 8..10, 10..12, 12..14, 14..TOPICS] {
        // The timers run before the messages arrive.
        topics.for_each(|it| mesh.publish(2, &format!("S.{it}"), "new"));
        mesh.step();
    }
    subscriber.run(&mut mesh, 2);
    subscriber.check(&state(0..TOPICS, "new"));
}

#[test]
fn notices_arrive_once_although_owners_die_or_drain_around_the_expiry() {
    for (is_drained, steps) in [
        (false, 18),
        (false, 20),
        (false, 21),
        (true, 19),
        (true, 20),
    ] {
        let (mut mesh, mut subscriber) = start();
        (0..steps).for_each(|_| mesh.step());
        let mut running = &ALL[..];
        if !is_drained {
            mesh.crash(3);
            running = &ALL[..2];
        }
        for node in running {
            mesh.view_of(*node, running, &ALL[..2]);
        }
        subscriber.run(&mut mesh, 5);
        subscriber.check(&State::new());
    }
}

#[test]
fn a_node_that_is_cut_off_reports_values_when_they_expire_and_not_before() {
    let (mut mesh, mut subscriber) = start();
    mesh.isolate();
    subscriber.run(&mut mesh, KEEP_FOR - 2);
    subscriber.check(&state(0..TOPICS, "old"));
    mesh.set(2, 0..5, "new");
    subscriber.run(&mut mesh, 3);
    subscriber.check(&State::new());
    mesh.heal();
    subscriber.run(&mut mesh, 2);
    subscriber.check(&state(0..5, "new"));
}

#[test]
fn a_subscriber_that_reads_late_ends_with_the_current_values() {
    let (mut mesh, mut subscriber) = start();
    mesh.run(KEEP_FOR + 2);
    mesh.set(2, 0..5, "new");
    subscriber.run(&mut mesh, 2);
    subscriber.check(&state(0..5, "new"));
}

#[test]
fn a_notice_has_the_form_of_its_value() {
    let ((mut mesh, _), client) = (start(), ClientId(11));
    mesh.open(3, client, ClientKind::Subscriber);
    mesh.subscribe(3, client, b"S.one ");
    mesh.run(1);
    mesh.send_frames(HERE, PUBLISHER, &[b"S.one frame"]);
    mesh.run(KEEP_FOR + 1);
    let expected = [[b"S.one frame".to_vec()], [b"S.one ".to_vec()]];
    assert_eq!(mesh.read(3, client), expected);
}
