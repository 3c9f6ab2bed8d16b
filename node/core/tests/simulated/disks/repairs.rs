//! Data may be missing if a node goes before it has replaced its lost replicas, however late.

use zmesh_core::core::Input;
use zmesh_core::mesh::Instance;

use super::{Stored, Table};
use crate::support::topology;

const WRITES: [&str; 2] = ["$zmesh.push", "$zmesh.publish"];

fn filled(nodes: usize, verb: &str) -> Stored {
    let mut stored = Stored::new(nodes);
    for name in (0..20).map(|it| format!("v{it}")) {
        let frames = [verb, &name, &name, "data"].map(str::as_bytes);
        stored.mesh.send_frames(1, super::CLIENT, &frames);
    }
    assert_eq!(stored.read(1).len(), 20);
    stored
}

fn awaited(stored: &mut Stored, node: u64) -> usize {
    stored.pass(1);
    stored.mesh.nodes[&node].absences().awaited().len()
}

#[test]
fn a_second_death_is_awaited_until_the_first_is_repaired() {
    for (verb, is_slow) in WRITES.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut stored = filled(3, verb);
        stored.mesh.separated.extend(is_slow.then_some((3, 2)));
        stored.kill(1);
        stored.pass(10);
        assert_eq!(awaited(&mut stored, 3), 0);
        stored.kill(2);
        assert_eq!(awaited(&mut stored, 3), usize::from(is_slow), "{verb}");
    }
}

#[test]
fn a_node_that_was_alone_is_awaited_if_it_leaves_before_another_has_its_copies() {
    for (verb, is_slow) in WRITES.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut stored = filled(1, verb);
        stored.mesh.separated.extend(is_slow.then_some((2, 1)));
        stored.start(Table::new());
        let mut view = topology(2, &[2].into(), &[2].into());
        view.left.insert(Instance(1));
        stored.mesh.crash(1);
        stored.mesh.input(2, Input::Topology(view));
        assert_eq!(awaited(&mut stored, 2), usize::from(is_slow), "{verb}");
    }
}

#[test]
fn one_of_two_nodes_is_awaited_until_they_have_merged_after_a_cut() {
    for is_slow in [true, false] {
        let mut stored = filled(2, WRITES[0]);
        for node in [1, 2] {
            stored.mesh.view_of(node, &[node], &[node]);
        }
        stored.pass(5);
        stored.mesh.separated.extend(is_slow.then_some((2, 1)));
        // The link is back before gossip reports that.
        stored.mesh.update_view(1);
        stored.pass(1);
        stored.mesh.update_view(2);
        stored.pass(10);
        stored.kill(1);
        assert_eq!(awaited(&mut stored, 2), usize::from(is_slow));
    }
}
