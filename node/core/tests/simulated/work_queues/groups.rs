//! Groups whose members or owner are lost with a node.

use std::time::Duration;
use zmesh_core::wire::queues::Affinity;

use bytes::Bytes;
use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::queues::Limits;

use super::net::{Net, nodes, owners};
use crate::mesh::{Mesh, START};
use crate::support::wide_limits;

const PUBLISHER: ClientId = ClientId(1);
const MEMBER: ClientId = ClientId(2);
const QUEUE: &str = "$group.g A";

/// A mesh whose group has one member, and the nodes in the group's row. The member is at the last.
fn with_member() -> (Mesh<Core>, [u64; 3]) {
    let mut mesh = Mesh::of_seed(0, 3, |me| Core::new(me, wide_limits(), START));
    for node in mesh.ids() {
        mesh.input(node, Input::Joined);
        mesh.open(node, PUBLISHER, ClientKind::Publisher);
        mesh.open(node, MEMBER, ClientKind::Dealer);
    }
    mesh.pass(Duration::from_secs(5));
    let roles = owners(QUEUE, &nodes(3));
    assert_eq!(join(&mut mesh, roles[2]), 0);
    (mesh, [roles[0], roles[1], roles[2]])
}

/// Subscribes at a node, and returns how many messages arrive.
fn join(mesh: &mut Mesh<Core>, node: u64) -> usize {
    mesh.send_frames(node, MEMBER, &[b"$zmesh.subscribe", b"A", b"g", b"10"]);
    mesh.pass(Duration::from_secs(5));
    let messages = mesh.read(node, MEMBER).into_iter();
    messages.filter(|it| it[it.len() - 1] == b"body").count()
}

#[test]
fn a_group_gets_messages_for_a_while_after_the_node_of_its_last_member_has_ended() {
    for (seconds, expected) in [(5, 1), (35, 0)] {
        let (mut mesh, [owner, next, other]) = with_member();
        for node in [owner, next] {
            mesh.input(node, Input::LinkRefused(Instance(other)));
        }
        mesh.end(other);
        mesh.pass(Duration::from_secs(seconds));
        mesh.send_frames(next, PUBLISHER, &[b"A", b"body"]);
        mesh.pass(Duration::from_secs(1));
        assert_eq!(join(&mut mesh, next), expected);
    }
}

#[test]
fn a_group_keeps_its_messages_while_its_members_are_cut_off() {
    let (mut mesh, [owner, next, other]) = with_member();
    let side = [owner, next];
    mesh.cut_off(other, &side, Time::MAX);
    side.iter().for_each(|it| mesh.view_of(*it, &side, &side));
    mesh.view_of(other, &[other], &[other]);
    mesh.send_frames(next, PUBLISHER, &[b"A", b"body"]);
    mesh.pass(Duration::from_secs(100));
    assert_eq!(join(&mut mesh, next), 1);
}

#[test]
fn a_new_owner_waits_for_a_replica_at_a_third_node() {
    let (mut net, group) = (Net::new(3, Limits::default()), Bytes::from(QUEUE));
    let [owner, replica, third] = owners(QUEUE, &nodes(3))[..] else {
        panic!("three nodes")
    };
    net.at(third, |it, now| {
        it.handle_member(MEMBER, group.clone(), Some(10), Affinity::None, now)
    });
    net.publish_once(third, &group, 7);
    net.pass(Duration::from_secs(1));
    assert_eq!(net.finish_all(third, MEMBER.0).len(), 1);
    net.nodes.remove(&owner);
    let (live, ring) = (&[replica, third][..], &[third][..]);
    net.view_of(third, live, ring);
    net.publish_once(third, &group, 7);
    net.pass(Duration::from_secs(1));
    net.view_of(replica, live, ring);
    assert_eq!(net.finish_all(third, MEMBER.0).len(), 0);
}
