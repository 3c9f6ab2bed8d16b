//! Programs at endpoints, which send no names, and the choice of the node that connects.

mod failover;
mod requests;

use std::time::Duration;

use zmesh_core::core::{ClientKind, Core, Input, Limits};
use zmesh_core::mesh::ClientId;
use zmesh_core::output::Output;

use crate::mesh::{Mesh, START};
use crate::support::wide_limits;

pub(crate) fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A mesh whose nodes have all joined.
pub(crate) fn joined(seed: u64, count: u64, queues: usize) -> Mesh<Core> {
    let mut limits = wide_limits();
    limits.queues.queues = queues;
    joined_with(seed, count, limits)
}

pub(crate) fn joined_with(seed: u64, count: u64, limits: Limits) -> Mesh<Core> {
    let mut mesh = Mesh::of_seed(seed, count, move |me| Core::new(me, limits, START));
    mesh.accept_links();
    for node in mesh.ids() {
        mesh.input(node, Input::Joined);
    }
    mesh.pass(seconds(3));
    mesh
}

#[test]
fn queues_from_tasks_of_one_frame_leave_half_the_slots_and_lose_nothing() {
    let (mut mesh, pusher, worker) = (joined(0, 1, 10), ClientId(1), ClientId(2));
    mesh.open(1, pusher, ClientKind::Pusher);
    mesh.open(1, worker, ClientKind::Dealer);
    for number in 0..30 {
        mesh.send_frames(1, pusher, &[format!("stray{number}").as_bytes()]);
    }
    for number in 0..4 {
        mesh.send_frames(1, pusher, &[format!("real{number}").as_bytes(), b"body"]);
    }
    mesh.pass(seconds(1));
    let stats = mesh.nodes[&1].queues().stats();
    assert_eq!(
        (stats.stray_queues, stats.queues, stats.uncommitted),
        (5, 9, 25)
    );
    assert!(
        mesh.outputs
            .contains(&(1, Output::StrayQueue("stray5".into())))
    );
    mesh.send_frames(1, worker, &[b"$zmesh.work", b"stray29", b"1"]);
    mesh.pass(seconds(1));
    assert_eq!(
        mesh.read(1, worker).len(),
        1,
        "a refused one gets its turn with a worker"
    );
}

#[test]
fn only_the_prefixes_of_the_mesh_are_reserved() {
    let (mut mesh, publisher, subscriber) = (joined(0, 2, 10), ClientId(1), ClientId(2));
    mesh.open(1, publisher, ClientKind::Publisher);
    mesh.open(2, subscriber, ClientKind::Subscriber);
    mesh.subscribe(2, subscriber, b"$");
    mesh.pass(seconds(1));
    for topic in [
        "$GPGGA",
        "$zmesh.ready",
        "$group.a b",
        "$client.a",
        "$",
        "$zmesh",
    ] {
        mesh.send_frames(1, publisher, &[topic.as_bytes()]);
    }
    mesh.pass(seconds(1));
    let topics = mesh.read(2, subscriber).concat();
    assert_eq!(topics, [&b"$GPGGA"[..], b"$", b"$zmesh"]);
}
