//! The queue of a standby overflows before it takes over.

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::settings::QueuePolicy;

use crate::mesh::{Mesh, START};
use crate::support::{plain_rules, wide_limits};

const CLIENT: ClientId = ClientId(1);
const DELIVERING: u64 = 1;
const STANDBY: u64 = 2;
const PUBLISHING: u64 = 3;

/// The standby has room for 3 of 20 messages. Returns the drops that it reports, if the delivering
/// node has `room` for so many, and ends after it has `delivered` so many messages and reports.
fn reported_after(room: usize, delivered: u64) -> Vec<Vec<u8>> {
    let mut mesh = Mesh::of_seed(0, 3, |me| Core::new(me, wide_limits(), START));
    mesh.accept_links();
    (1..=3).for_each(|node| mesh.input(node, Input::Joined));
    for (node, room) in [(DELIVERING, room), (STANDBY, 3)] {
        let mut rules = plain_rules(&wide_limits());
        rules.queue.bytes = room * 1000;
        mesh.input(node, Input::Rules(rules));
        mesh.open(node, CLIENT, ClientKind::Subscriber);
        for prefix in ["$zmesh.client.desk", "$zmesh.dropped", "news"] {
            mesh.subscribe(node, CLIENT, prefix.as_bytes());
        }
        mesh.pass(Time::from_secs(10));
    }

    mesh.open(PUBLISHING, CLIENT, ClientKind::Publisher);
    for _ in 0..20 {
        mesh.send_frames(PUBLISHING, CLIENT, &[b"news", &[0; 1000]]);
        mesh.pass(Time::from_millis(10));
    }
    for number in 1..=delivered {
        mesh.at(DELIVERING, |it, now| it.take_segment(CLIENT, now))
            .unwrap();
        mesh.input(DELIVERING, Input::ClientAcked(CLIENT, number));
    }
    mesh.pass(Time::from_millis(500));
    mesh.end(DELIVERING);
    mesh.update_views();
    mesh.pass(Time::from_secs(10));

    let reports = mesh.read(STANDBY, CLIENT).into_iter();
    reports.map(|it| it[..2].join(&b' ')).collect()
}

#[test]
fn a_standby_reports_its_drops_unless_another_node_has_delivered_them_all() {
    assert_eq!(reported_after(50, 4), [b"$zmesh.dropped 17"]);
    assert_eq!(reported_after(50, 19), [b"$zmesh.dropped 17"]);
    assert!(reported_after(50, 20).is_empty());
}

#[test]
fn a_standby_does_not_repeat_a_report_that_the_subscriber_has() {
    assert_eq!(reported_after(5, 5), [b"$zmesh.dropped 17"]);
    assert!(reported_after(5, 6).is_empty());
}

#[test]
fn messages_that_only_the_standby_has_stop_no_publisher() {
    [1, 20].into_iter().for_each(publish_behind_notes);
}

fn publish_behind_notes(notes: usize) {
    let mut mesh = Mesh::of_seed(0, 4, |me| Core::new(me, wide_limits(), START));
    mesh.accept_links();
    (1..=4).for_each(|node| mesh.input(node, Input::Joined));
    for (node, prefix) in [(DELIVERING, "news"), (STANDBY, "n")] {
        let mut rules = plain_rules(&wide_limits());
        (rules.queue.bytes, rules.queue.policy) = (5000, QueuePolicy::Block);
        mesh.input(node, Input::Rules(rules));
        mesh.open(node, CLIENT, ClientKind::Subscriber);
        mesh.subscribe(node, CLIENT, b"$zmesh.client.desk");
        mesh.subscribe(node, CLIENT, prefix.as_bytes());
        mesh.pass(Time::from_secs(10));
    }
    mesh.open(4, CLIENT, ClientKind::Publisher);
    for _ in 0..notes {
        mesh.send_frames(4, CLIENT, &[b"note", b"only at the standby"]);
        mesh.pass(Time::from_millis(10));
    }

    mesh.open(PUBLISHING, CLIENT, ClientKind::Publisher);
    for number in 1..=20 {
        assert!(mesh.at(PUBLISHING, |it, _| it.may_read(CLIENT)), "{number}");
        mesh.send_frames(PUBLISHING, CLIENT, &[b"news", &[0; 1000]]);
        mesh.pass(Time::from_millis(10));
        assert_eq!(mesh.read(DELIVERING, CLIENT).len(), 1);
        mesh.input(DELIVERING, Input::ClientAcked(CLIENT, number));
        mesh.pass(Time::from_millis(600));
    }

    mesh.end(DELIVERING);
    mesh.update_views();
    mesh.pass(Time::from_secs(10));
    let topics = mesh
        .read(STANDBY, CLIENT)
        .into_iter()
        .map(|it| it[0].clone());
    assert_eq!(Vec::from_iter(topics), vec![b"note"; notes]);
}
