//! A disk keeps what its node hands off to nodes without disks.

use zmesh_core::core::Input;
use zmesh_gossip::{Role, Standby};

use super::{DISKLESS, Stored, Table};
use crate::support::{member, topology};

/// The stopped node can start in a network partition, and deliver what its disk has.
#[test]
fn the_last_node_marks_its_tasks_after_the_others_have_left_with_disks() {
    for (nodes, is_marked) in [(2, true), (3, false)] {
        for leaving in 1..=nodes {
            let mut stored = Stored::new(nodes as usize);
            let stays = leaving % nodes + 1;
            stored.send(stays, &["$zmesh.push", "1", "jobs", "task"]);
            stored.mesh.leaving.insert(leaving);
            stored.mesh.input(leaving, Input::Leaving);
            stored.mesh.update_views();
            stored.pass(3);
            stored.leave(leaving);
            let task = stored.send(stays, &["$zmesh.work", "jobs", "1"]).remove(0);
            assert_eq!(task.contains('.'), is_marked, "{task} without {leaving}");
        }
    }
}

#[test]
fn tasks_stay_parked_while_a_withdrawn_node_without_a_disk_is_in_the_ring() {
    let mut stored = Stored::new(2);
    for queue in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        stored.send(1, &["$zmesh.push", queue, queue, "task"]);
    }
    stored.mesh.number_from(DISKLESS);
    stored.start(Table::new());
    let record = |node| {
        let mut member = member(node);
        if node == DISKLESS {
            member.set_role(Role::new(false, Some(Standby::Weightless), 0));
        }
        member.encode().into()
    };
    for node in stored.mesh.ids() {
        let mut view = topology(node, &stored.mesh.ids(), &[2, DISKLESS].into());
        if node == 1 {
            view.record = record(node);
            for peer in &mut view.peers {
                peer.record = record(peer.instance.0);
            }
        }
        stored.mesh.input(node, Input::Topology(view));
    }
    stored.pass(10);
    let [table, ..] = [1, 2, DISKLESS].map(|it| stored.kill(it));
    let node = stored.boot(table);
    stored.pass(30);
    assert_eq!(stored.mesh.nodes[&node].queues().stats().ready, 8);
}
