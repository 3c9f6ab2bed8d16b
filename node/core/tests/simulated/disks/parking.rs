//! A disk keeps what its node hands off to nodes without disks.

use zmesh_core::core::Input;
use zmesh_gossip::{Role, Standby};

use super::{DISKLESS, Stored, Table};
use crate::support::{member, topology};

#[test]
fn tasks_stay_parked_while_a_withdrawn_node_without_a_disk_is_in_the_ring() {
    let mut stored = Stored::new(2);
    stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
    stored.mesh.number_from(DISKLESS);
    stored.start(Table::new());
    let mut record = member(DISKLESS);
    record.set_role(Role::new(false, Some(Standby::Weightless), 0));
    for node in stored.mesh.ids() {
        let mut view = topology(node, &stored.mesh.ids(), &[2, DISKLESS].into());
        for peer in view
            .peers
            .iter_mut()
            .filter(|it| node == 1 && it.instance.0 == DISKLESS)
        {
            peer.record = record.encode().into();
        }
        stored.mesh.input(node, Input::Topology(view));
    }
    stored.pass(10);
    let [table, ..] = [1, 2, DISKLESS].map(|it| stored.kill(it));
    let node = stored.boot(table);
    stored.pass(30);
    assert_eq!(stored.mesh.nodes[&node].queues().stats().ready, 1);
}
