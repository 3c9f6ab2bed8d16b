//! Subscribers get a deletion for a value whose copies are lost, and for no other.

use zmesh_core::core::{ClientKind, Input, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::settings::{TopicOrder, TopicRule};

use super::{ALL, HERE, Nodes, PUBLISHER, Settings, Subscriber, TOPICS, state};
use crate::support::{plain_rules, topology, wide_limits};

impl Nodes {
    /// The other nodes end at once, and are known to have ended.
    pub(super) fn lose_others(&mut self) {
        ALL[1..].iter().for_each(|it| self.crash(*it));
        self.input(
            HERE,
            Input::Topology(topology(HERE, &[HERE].into(), &[HERE].into())),
        );
    }
}

fn start() -> (Nodes, Subscriber) {
    let mut mesh = Nodes::with_settings(Settings::keeping(1), 1, false);
    mesh.set(2, 0..TOPICS, "old");
    let mut subscriber = Subscriber::new(&mut mesh, 10);
    subscriber.run(&mut mesh, 1);
    (mesh, subscriber)
}

#[test]
fn a_lost_value_is_deleted_once_in_the_form_of_its_message() {
    let (mut mesh, mut subscriber) = start();
    mesh.lose_others();
    subscriber.run(&mut mesh, 20);
    subscriber.check(&mesh.current());
    let mut names = (0..TOPICS).map(|it| format!("S.{it}"));
    let lost = names.find(|it| !subscriber.state.contains_key(it)).unwrap();

    let ((mut mesh, _), client, prefix) = (start(), ClientId(11), format!("{lost} "));
    mesh.open(HERE, client, ClientKind::Subscriber);
    mesh.subscribe(HERE, client, prefix.as_bytes());
    mesh.send_frames(2, PUBLISHER, &[format!("{lost} value").as_bytes()]);
    mesh.run(2);
    assert_eq!(mesh.read(HERE, client).len(), 1);
    mesh.lose_others();
    mesh.run(20);
    assert_eq!(mesh.read(HERE, client), [[prefix.into_bytes()]]);
}

#[test]
fn the_subscribers_of_an_offline_node_keep_their_values() {
    let (mut mesh, mut subscriber) = start();
    mesh.isolate();
    subscriber.run(&mut mesh, 650);
    subscriber.check(&state(0..TOPICS, "old"));
}

#[test]
fn an_expired_value_is_not_deleted_when_its_owner_changes() {
    let (mut mesh, mut subscriber) = start();
    let topics = &[TopicRule {
        keep: 1,
        keep_for: Some(Time::from_secs(2)),
        order: TopicOrder::Topic,
        ..TopicRule::new("S.")
    }];
    for node in ALL {
        mesh.input(
            node,
            Input::Rules(Rules {
                topics,
                ..plain_rules(&wide_limits())
            }),
        );
    }
    mesh.run(3);
    for members in [&ALL[..2], &ALL[1..]] {
        ALL.iter()
            .for_each(|it| mesh.view_of(*it, &ALL[..], members));
        subscriber.run(&mut mesh, 20);
    }
    assert!(mesh.current().is_empty());
    subscriber.check(&state(0..TOPICS, "old"));
}

#[test]
fn a_missed_value_does_not_wait_for_older_ones_that_are_behind_a_cut() {
    let (mut mesh, mut subscriber) = start();
    // The third node has the only copy of these values, and is then cut off for good.
    mesh.cut_off(2, &[1, 3], Time::MAX);
    mesh.view_of(2, &[2], &[2]);
    for node in [1, 3] {
        mesh.view_of(node, &[1, 3][..], &[3]);
    }
    subscriber.run(&mut mesh, 5);
    mesh.set(3, 0..TOPICS, "away");
    subscriber.run(&mut mesh, 1);
    let meet = |mesh: &mut Nodes| {
        mesh.cuts.clear();
        mesh.cut_off(3, &[1, 2], Time::MAX);
        for node in [1, 2] {
            mesh.view_of(node, &[1, 2][..], &[2]);
        }
    };
    meet(&mut mesh);
    subscriber.run(&mut mesh, 8);
    mesh.set(2, 1..TOPICS, "received");
    subscriber.run(&mut mesh, 1);
    mesh.cut_off(2, &[1], Time::MAX);
    mesh.view_of(2, &[2], &[2]);
    subscriber.run(&mut mesh, 25);
    mesh.set(2, 1..TOPICS, "missed");
    meet(&mut mesh);
    subscriber.run(&mut mesh, 8);
    let mut expected = state(1..TOPICS, "missed");
    expected.extend(state(0..1, "away"));
    subscriber.check(&expected);
}
