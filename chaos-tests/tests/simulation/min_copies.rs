//! With `min-copies = 2`, nothing is acked while it has a single copy.

use std::time::Duration;

use chaos_tests::sim::faults::Absence;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::watch::ClientAt;

use super::scripts::{FIRST, Mesh, NAMES};

const VERBS: [&str; 2] = ["$zmesh.push", "$zmesh.publish"];

fn start(nodes: usize, min_copies: u8) -> Mesh {
    Mesh::start_with(nodes, |plan| plan.min_copies = min_copies)
}

/// The number of acks, and of timeouts that name the setting.
fn answers(mesh: &mut Mesh, client: ClientAt) -> [usize; 2] {
    let all = mesh.0.receive(client);
    let (errors, acks): (Vec<_>, _) = all.into_iter().partition(|it| it[0] == "$zmesh.error");
    for error in &errors {
        let text = String::from_utf8_lossy(&error[2]);
        assert!(
            error[1] == "timeout" && text.contains("min-copies"),
            "{error:?}"
        );
    }
    [acks.len(), errors.len()]
}

fn cut_off_first(mesh: &mut Mesh, seconds: u64) {
    (mesh.0).take_away(HostId(0), Absence::Cut, Duration::from_secs(seconds));
    mesh.0.enter_script();
}

#[test]
fn a_node_that_is_cut_off_acks_only_with_one_copy_as_its_minimum() {
    for (min_copies, expected) in [(1, [NAMES, 0]), (2, [0, NAMES])] {
        let mut mesh = start(3, min_copies);
        cut_off_first(&mut mesh, 100);
        mesh.run(30.0);
        let clients = VERBS.map(|verb| mesh.send_without_acks(FIRST, verb, "body"));
        mesh.run(40.0);
        assert_eq!(clients.map(|it| answers(&mut mesh, it)), [expected; 2]);
    }
}

#[test]
fn a_message_of_a_group_is_not_acked_alone() {
    let mut mesh = start(3, 2);
    mesh.command(FIRST, &[b"$zmesh.subscribe", b"a", b"desk", b"1"]);
    cut_off_first(&mut mesh, 100);
    mesh.run(30.0);
    let client = mesh.command(FIRST, &[b"$zmesh.publish", b"id", b"a", b"body"]);
    mesh.run(40.0);
    assert_eq!(answers(&mut mesh, client), [0, 1]);
}

#[test]
fn waiting_writes_are_acked_when_a_second_node_has_them() {
    let mut mesh = start(1, 2);
    let clients = VERBS.map(|verb| mesh.send_without_acks(FIRST, verb, "body"));
    mesh.run(2.0);
    assert_eq!(clients.map(|it| answers(&mut mesh, it)), [[0, 0]; 2]);
    let second = mesh.0.start(HostId(1), false);
    mesh.run(5.0);
    assert_eq!(clients.map(|it| answers(&mut mesh, it)), [[NAMES, 0]; 2]);
    mesh.0.kill(FIRST);
    mesh.run(10.0);
    assert_eq!(mesh.node(second).core.values().stats().topics, NAMES);
    assert_eq!(mesh.waiting_tasks(), NAMES);
}

#[test]
fn a_drain_ends_in_time_although_no_replica_is_left() {
    let mut mesh = start(2, 2);
    VERBS.iter().for_each(|verb| mesh.send_to_all(verb, "body"));
    mesh.0.leave(ProcessId(2));
    mesh.run(10.0);
    assert_eq!((mesh.0.ids(), mesh.waiting_tasks()), (vec![FIRST], NAMES));
    assert_eq!(mesh.node(FIRST).core.values().stats().topics, NAMES);
    mesh.0.leave(FIRST);
    mesh.run(10.0);
    assert_eq!(mesh.0.ids(), []);
}

#[test]
fn a_drain_counts_each_task_that_waits_for_a_replica_once() {
    let mut mesh = start(1, 2);
    mesh.send_without_acks(FIRST, VERBS[0], "body");
    mesh.run(1.0);
    assert_eq!(mesh.node(FIRST).core.queues().tasks_left(), NAMES);
}
