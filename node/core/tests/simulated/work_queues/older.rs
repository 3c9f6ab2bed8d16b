//! Queues in a mesh with a node that does not merge copies. Each node takes all others for such.

use std::collections::BTreeSet;
use std::time::Duration;

use zmesh_core::names::groups;
use zmesh_core::queues::Limits;
use zmesh_core::wire::queues::{Change, Message};

use super::net::{Net, nodes, owners};
use crate::mesh::Machine;
use crate::support::topology;

/// Tells all nodes that these are the members of the ring, and that all others are older.
fn view_as_older(net: &mut Net, members: &BTreeSet<u64>) {
    for node in net.ids() {
        let mut topology = topology(node, &net.ids(), members);
        topology.peers.iter_mut().for_each(|it| it.protocol = 9);
        net.at(node, |it, now| it.handle_topology(topology, now));
    }
    net.pass(Duration::from_secs(1));
}

#[test]
fn older_nodes_get_only_messages_that_they_know_and_lose_nothing() {
    let (mut net, group) = (Net::new(3, Limits::default()), groups::name(b"g", b""));
    net.intercept = |_, _, message| {
        let is_new = match &*message {
            Message::Replicate { change, .. } => {
                matches!(change, Change::Merge(_) | Change::Done(_))
            }
            other => matches!(other, Message::Tasks { .. } | Message::Handoff { .. }),
        };
        assert!(!is_new, "{message:?}");
    };
    view_as_older(&mut net, &nodes(3));
    let [owner, next, other] = owners("$group.g", &nodes(3))[..] else {
        panic!("three nodes")
    };
    (0..10).for_each(|id| net.publish_once(other, &group, id));
    net.push(other, 1, "jobs", b"a");
    net.send(other, 7, &["$zmesh.work", "jobs", "1"]);
    assert_eq!(net.finish_all(other, 7).len(), 1);
    for (leaving, stay) in [(owner, [next, other].into()), (next, [other].into())] {
        if leaving == owner {
            view_as_older(&mut net, &stay);
            assert!(net.nodes[&owner].is_drained());
        }
        net.nodes.remove(&leaving);
        view_as_older(&mut net, &stay);
        (0..10).for_each(|id| net.publish_once(other, &group, id));
        net.carry_all();
        assert_eq!(net.tasks(), 10);
    }
}
