//! A node dies with values for which another had no memory.

use zmesh_core::core::{Input, Rules};

use super::{CLIENT, DISKLESS, Stored, Table};
use crate::support::{plain_rules, wide_limits};

fn set_memory(stored: &mut Stored, node: u64, bytes: usize) {
    let rules = Rules {
        kept_size: bytes,
        ..plain_rules(&wide_limits())
    };
    stored.mesh.input(node, Input::Rules(rules));
    stored.mesh.input(node, Input::Memory(Some(bytes)));
}

/// Node 2 had no room for the copies of node 4.
fn short_of_memory() -> Stored {
    let mut stored = Stored::new(4);
    for name in (0..60).map(|it| format!("v{it}")) {
        let frames = ["$zmesh.publish", &name, &name, "data"].map(str::as_bytes);
        stored.mesh.send_frames(1, CLIENT, &frames);
    }
    assert_eq!(stored.read(1).len(), 60);
    set_memory(&mut stored, 2, 1);
    stored.kill(4);
    stored.pass(10);
    assert!(stored.mesh.nodes[&2].values().skipped_bytes() > 0);
    stored
}

#[test]
fn gets_return_the_rest_and_fail_until_the_loss_is_accepted() {
    for restarts in [false, true] {
        let mut stored = short_of_memory();
        stored.kill(1);
        set_memory(&mut stored, 2, 1 << 20);
        stored.pass(10);
        if restarts {
            stored.restart(2);
        }
        let mut answers = stored.send(3, &["$zmesh.get", "v"]);
        assert!(answers.pop().unwrap().starts_with("$zmesh.error timeout"));
        assert!((1..60).contains(&answers.len()));
        for node in stored.mesh.ids() {
            stored.mesh.at(node, |it, now| it.accept_loss(now));
        }
        stored.pass(1);
        assert_eq!(stored.state(3).1.len(), answers.len());
    }
}

#[test]
fn nobody_is_awaited_once_the_values_have_fitted() {
    let mut stored = short_of_memory();
    set_memory(&mut stored, 2, 1 << 20);
    stored.pass(10);
    stored.kill(1);
    assert_eq!(stored.state(3).1.len(), 60);
}

#[test]
fn a_node_that_leaves_is_awaited_unless_its_drain_was_complete() {
    for is_complete in [true, false] {
        let mut stored = short_of_memory();
        if is_complete {
            stored.mesh.input(1, Input::Withdrawal);
            stored.mesh.carry_all();
        }
        stored.leave(1);
        stored.pass(1);
        for node in stored.mesh.nodes.values() {
            assert_eq!(node.absences().awaited().is_empty(), is_complete);
        }
    }
}

#[test]
fn a_node_lacks_no_values_of_a_replica_that_it_has_parked() {
    let mut stored = Stored::new(3);
    stored.mesh.number_from(DISKLESS);
    stored.start(Table::new());
    for name in (0..16).map(|it| format!("v{it}")) {
        let frames = ["$zmesh.publish", &name, &name, "data"].map(str::as_bytes);
        stored.mesh.send_frames(1, CLIENT, &frames);
    }
    stored.pass(1);
    let short = stored.boot(Table::new());
    set_memory(&mut stored, short, 1);
    stored.pass(2);
    stored.mesh.input(short, Input::Joined);
    stored.pass(3);
    stored.start(Table::new());
    assert!(stored.mesh.nodes[&short].values().skipped_bytes() > 0);
    set_memory(&mut stored, short, 1 << 20);
    stored.pass(20);
    assert_eq!(stored.mesh.nodes[&short].values().skipped_bytes(), 0);
}
