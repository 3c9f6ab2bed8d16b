//! Only the stale queues and partitions of a disk are set aside.

use zmesh_core::core::Input;

use super::{DAY, Stored, Table};

#[test]
fn last_copies_return_beside_what_is_stale() {
    let mut stored = Stored::new(1);
    stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
    stored.send(1, &["$zmesh.publish", "2", "v1", "old"]);
    let without_last = stored.tables[&1].clone();
    stored.send(1, &["$zmesh.push", "3", "other", "last"]);
    stored.send(1, &["$zmesh.publish", "4", "v2", "last"]);
    let away = stored.kill(1);
    let node = stored.start(without_last);
    stored.finish(node);
    stored.send(node, &["$zmesh.publish", "5", "v1", ""]);
    stored.pass_in_steps(8 * 48, DAY / 48);
    // The horizons pass through a disk, and to another node.
    let node = stored.restart(node);
    stored.start(Table::new());
    stored.kill(node);
    let mut node = stored.start(away);
    for _ in 0..2 {
        assert_eq!(
            stored.state(node),
            ([1, 0], vec!["$zmesh.value v2 last".into()])
        );
        assert_eq!(stored.set_aside, 2);
        node = stored.restart(node);
    }
}

#[test]
fn a_node_that_is_paused_at_its_start_still_learns_that_its_disk_is_stale() {
    let mut stored = Stored::new(2);
    let table = stored.miss_ends();
    stored.pass_in_steps(8 * 48, DAY / 48);
    stored.pass(20);
    stored.mesh.separated.extend([(1, 3), (3, 1)]);
    let node = stored.boot(table);
    let paused = stored.mesh.nodes.remove(&node).unwrap();
    stored.pass(11);
    stored.mesh.nodes.insert(node, paused);
    stored.mesh.separated.clear();
    stored.pass(2);
    stored.mesh.input(node, Input::Joined);
    stored.pass(6);
    assert_eq!(stored.state(1), ([0, 0], vec![]));
}
