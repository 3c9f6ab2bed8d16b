//! Data may be missing if a node goes before it has replaced its lost replicas, however late.

use zmesh_core::core::Input;
use zmesh_core::mesh::{Copies, Instance, Time};

use super::{Stored, Table};
use crate::support::{member, topology};

const WRITES: [&str; 2] = ["$zmesh.push", "$zmesh.publish"];

fn filled(nodes: usize, verb: &str) -> Stored {
    let mut stored = Stored::new(nodes);
    write(&mut stored, verb, 0);
    stored
}

/// Node 1 acks twenty writes, from this number on.
fn write(stored: &mut Stored, verb: &str, first: usize) {
    for name in (first..first + 20).map(|it| format!("v{it}")) {
        let frames = [verb, &name, &name, "data"].map(str::as_bytes);
        stored.mesh.send_frames(1, super::CLIENT, &frames);
    }
    assert_eq!(stored.read(1).len(), 20);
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
        let copies = stored.mesh.nodes[&3].copies_of(Instance(1));
        assert_eq!(copies == Copies::Replaced, !is_slow, "{verb}");
        stored.kill(2);
        assert_eq!(awaited(&mut stored, 3), 2 * usize::from(is_slow), "{verb}");
    }
}

#[test]
fn a_node_that_was_alone_is_awaited_if_it_leaves_before_another_has_its_copies() {
    for (verb, is_slow) in WRITES.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut stored = filled(1, verb);
        stored.mesh.separated.extend(is_slow.then_some((2, 1)));
        stored.start(Table::new());
        stored.leave(1);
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
        write(&mut stored, WRITES[0], 20);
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

#[test]
fn a_node_that_drains_at_the_end_of_a_cut_is_awaited_unless_it_has_answered_since() {
    for (seconds, expected) in [(0, 1), (3, 0)] {
        let mut stored = filled(2, WRITES[1]);
        name_as_first(&mut stored, 1, true);
        for _ in 0..30 {
            stored.mesh.wait(Time::from_millis(100));
        }
        stored.mesh.input(2, Input::LinkHeard(Instance(1)));
        stored.pass(seconds);
        stored.leave(1);
        assert_eq!(awaited(&mut stored, 2), expected);
    }
}

/// Node 1 of three is cut off.
fn apart(verb: &str) -> Stored {
    let mut stored = filled(3, verb);
    stored
        .mesh
        .separated
        .extend([(1, 2), (2, 1), (1, 3), (3, 1)]);
    stored.mesh.view_of(1, &[1], &[1]);
    (2..=3).for_each(|node| stored.mesh.view_of(node, &[2, 3], &[2, 3]));
    stored.pass(5);
    stored
}

#[test]
fn a_node_that_fails_during_its_merge_is_awaited_only_if_it_has_acked_writes_alone() {
    for verb in WRITES {
        for (has_written, is_slow) in [(true, true), (true, false), (false, true)] {
            let mut stored = apart(verb);
            if has_written {
                write(&mut stored, verb, 20);
            }
            stored.mesh.separated.retain(|it| is_slow && it.1 == 1);
            stored.mesh.update_view(1);
            stored.pass(1);
            (2..=3).for_each(|node| stored.mesh.update_view(node));
            stored.pass(5);
            stored.kill(1);
            let expected = usize::from(has_written && is_slow);
            assert_eq!(
                awaited(&mut stored, 2),
                expected,
                "{verb} {has_written} {is_slow}"
            );
        }
    }
}

/// Lets a new process merge its disk, and kills it. A slow one gets no answers meanwhile.
fn merge_and_die(stored: &mut Stored, node: u64, is_slow: bool) {
    stored.mesh.carry_all();
    let answers = stored
        .mesh
        .pairs()
        .into_iter()
        .filter(|it| is_slow && it.1 == node);
    stored.mesh.separated = answers.collect();
    stored.pass(2);
    stored.mesh.input(node, Input::Joined);
    stored.pass(8);
    stored.kill(node);
}

#[test]
fn a_restarted_node_that_fails_during_its_merge_is_awaited_only_if_it_was_alone() {
    for verb in WRITES {
        for (was_alone, is_slow) in [(true, true), (true, false), (false, true)] {
            let mut stored = if was_alone {
                apart(verb)
            } else {
                filled(3, verb)
            };
            write(&mut stored, verb, 20);
            let table = stored.kill(1);
            stored.pass(5);
            let node = stored.boot(table);
            name_as_first(&mut stored, node, true);
            merge_and_die(&mut stored, node, is_slow);
            let expected = usize::from(was_alone && is_slow);
            assert_eq!(
                awaited(&mut stored, 2),
                expected,
                "{verb} {was_alone} {is_slow}"
            );
        }
    }
}

/// Tells all nodes that this process has the name under which they know node 1.
fn name_as_first(stored: &mut Stored, process: u64, ready: bool) {
    let (mut record, all) = (member(process), stored.mesh.ids());
    (record.name, record.ready) = (format!("{:016x}", 1), ready);
    for &node in &all {
        let mut view = topology(node, &all, &all);
        let peer = view.peers.iter_mut().find(|it| it.instance.0 == process);
        *peer.map_or(&mut view.record, |it| &mut it.record) = record.encode().into();
        stored.mesh.input(node, Input::Topology(view));
    }
}

#[test]
fn an_awaited_disk_is_awaited_again_if_it_fails_during_its_merge() {
    for (verb, is_slow) in WRITES.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut stored = filled(4, verb);
        let [table, _] = [1, 4].map(|it| stored.kill(it));
        stored.mesh.input(2, Input::LinkRefused(Instance(1)));
        stored.pass(5);
        let node = stored.boot(table);
        name_as_first(&mut stored, node, false);
        stored.mesh.carry_all();
        name_as_first(&mut stored, node, true);
        merge_and_die(&mut stored, node, is_slow);
        assert_eq!(awaited(&mut stored, 2), 1 + usize::from(is_slow), "{verb}");
    }
}

#[test]
fn the_last_node_counts_its_data_as_left_while_its_disk_is_lost() {
    let mut stored = filled(1, WRITES[0]);
    write(&mut stored, WRITES[1], 20);
    stored.mesh.input(1, Input::Leaving);
    for (is_lost, count) in [(true, 20), (false, 0)] {
        stored
            .mesh
            .at(1, |it, now| it.handle_disk_loss(is_lost, now));
        let core = &stored.mesh.nodes[&1];
        assert_eq!(core.queues().tasks_left(), count);
        assert_eq!(core.values().topics_abandoned(), count);
    }
}
