//! A live node does not answer the claim of a new owner.

use zmesh_core::core::Core;
use zmesh_core::mesh::Coverage;
use zmesh_core::wire::Carried;
use zmesh_core::wire::values::Message;

use super::{CLIENT, SECOND, drain, expect_acks, expect_values, join, joined, publish};
use crate::mesh::{Machine, Mesh};
use crate::support::topology;

/// The name of node 1.
const SILENT: &str = "0000000000000001";

/// Node 3 has joined. A fault keeps node 1 from answering.
fn overdue(fault: fn(&mut Mesh<Core>)) -> Mesh<Core> {
    let mut mesh = joined(0, 2);
    publish(&mut mesh, 1, "old");
    mesh.pass(5 * SECOND);
    expect_acks(&mut mesh, 1);
    join(&mut mesh);
    let view = topology(3, &mesh.ids(), &mesh.ids());
    mesh.at(3, |it, now| it.handle_topology(view, now));
    fault(&mut mesh);
    while mesh.nodes[&3].values().owned().is_empty() {
        mesh.pass(mesh.tick);
    }
    expect_awaited(&mesh, &[SILENT]);
    mesh
}

fn delay_answers(mesh: &mut Mesh<Core>) {
    mesh.separated.insert((1, 3));
}

fn lose_messages(mesh: &mut Mesh<Core>) {
    mesh.intercept = |_, ends, message| {
        if let ((1, 3) | (3, 1), Carried::Values(message)) = (ends, message) {
            *message = Message::Finished(Vec::new());
        }
    };
}

fn is_known_to_all(mesh: &Mesh<Core>, node: &Core) -> bool {
    mesh.nodes
        .values()
        .all(|by| by.mesh().is_live(node.mesh().me()))
}

/// Backups, lists, purges and `check` fail while a member is awaited.
fn expect_awaited(mesh: &Mesh<Core>, names: &[&str]) {
    for node in mesh.nodes.values().filter(|it| is_known_to_all(mesh, it)) {
        assert_eq!(Vec::from_iter(node.absences().awaited()), names);
        assert_eq!(
            node.mesh().coverage() == Coverage::Complete,
            names.is_empty()
        );
    }
}

#[test]
fn reads_fail_at_all_nodes_until_it_has_answered() {
    for fault in [delay_answers, lose_messages] {
        let mut mesh = overdue(fault);
        mesh.send_frames(2, CLIENT, &[b"$zmesh.get", b"v"]);
        mesh.pass(SECOND);
        let end = mesh.read(2, CLIENT).pop().expect("an answer");
        assert_eq!(end[..2], [&b"$zmesh.error"[..], b"timeout"]);
        mesh.intercept = |_, _, _| {};
        mesh.separated.clear();
        mesh.pass(6 * SECOND);
        expect_awaited(&mesh, &[]);
        expect_values(&mut mesh, 3, "old", SECOND);
    }
}

#[test]
fn a_command_ends_the_wait() {
    let mut mesh = overdue(lose_messages);
    assert_eq!(mesh.at(3, |it, now| it.accept_loss(now)), [SILENT]);
    for seconds in [1, 40] {
        mesh.pass(seconds * SECOND);
        expect_awaited(&mesh, &[]);
    }
}

#[test]
fn the_wait_ends_after_ten_minutes_without_pauses() {
    let mut mesh = overdue(lose_messages);
    mesh.tick = SECOND / 4;
    mesh.wait(700 * SECOND);
    mesh.pass(595 * SECOND);
    expect_awaited(&mesh, &[SILENT]);
    mesh.pass(10 * SECOND);
    expect_awaited(&mesh, &[]);
}

#[test]
fn the_wait_ends_if_the_next_owners_get_an_answer() {
    let mut mesh = overdue(lose_messages);
    drain(&mut mesh, 3);
    mesh.pass(5 * SECOND);
    expect_awaited(&mesh, &[]);
    expect_values(&mut mesh, 2, "old", SECOND);
}
