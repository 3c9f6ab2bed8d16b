//! Where replicas belong: in another zone, else on another host, else at any reachable node.

use std::collections::BTreeSet;

use zmesh_core::mesh::{Instance, LinkEvent, Mesh, Time};
use zmesh_gossip::{Member, Role, Standby};
use zmesh_partition::Partition;

use crate::support::{member, topology};

/// The mesh of the first of these nodes. Each has a zone and a host.
fn mesh(sites: &[(&str, &str)]) -> Mesh {
    with_ring(sites, sites.len() as u64, |_| {})
}

/// The same, with only the first nodes in the ring, and with changed records.
fn with_ring(sites: &[(&str, &str)], ring: u64, change: fn(&mut Member)) -> Mesh {
    let record = |node: u64| {
        let (zone, host) = sites[node as usize - 1];
        let mut member = member(node);
        (member.zone, member.link) = (zone.into(), format!("{host}:{node}"));
        change(&mut member);
        member.encode().into()
    };
    let all = (1..=sites.len() as u64).collect();
    let mut topology = topology(1, &all, &(1..=ring).collect());
    topology.record = record(1);
    let mut mesh = Mesh::new(Instance(1));
    for peer in &mut topology.peers {
        peer.record = record(peer.instance.0);
        mesh.handle_link(peer.instance, LinkEvent::Up, Time::ZERO);
        mesh.handle_link(peer.instance, LinkEvent::Accepted, Time::ZERO);
    }
    mesh.handle_topology(&topology, Time::ZERO);
    mesh
}

fn partitions() -> impl Iterator<Item = Partition> {
    (0..500).filter_map(Partition::new)
}

/// The nodes that have some of the first node's replicas.
fn replicas(mesh: &Mesh) -> Vec<u64> {
    let replicas = partitions().filter_map(|it| mesh.replica_of(it));
    Vec::from_iter(replicas.map(|it| it.0).collect::<BTreeSet<_>>())
}

const SITES: [(&str, &str); 7] = [
    ("east", "a"),
    ("east", "a"),
    ("east", "a"),
    ("east", "b"),
    ("east", "[::1]"),
    ("west", "c"),
    ("", "d"),
];

#[test]
fn a_replica_goes_to_another_zone_or_else_to_another_host() {
    let cases: [(usize, &[u64]); 4] = [(7, &[6, 7]), (5, &[4, 5]), (3, &[2, 3]), (1, &[])];
    for (count, expected) in cases {
        assert_eq!(replicas(&mesh(&SITES[..count])), expected);
    }
}

#[test]
fn a_node_with_a_broken_link_loses_its_replicas_unless_no_other_is_reachable() {
    let mut mesh = mesh(&SITES[..4]);
    let mut after = |node, event, seconds| {
        mesh.handle_link(Instance(node), event, Time::from_secs(seconds));
        mesh.handle_timeout(Time::from_secs(seconds + 4));
        let before = replicas(&mesh);
        mesh.handle_timeout(Time::from_secs(seconds + 5));
        [before, replicas(&mesh)]
    };
    assert_eq!(after(4, LinkEvent::Closed, 0), [vec![4], vec![2, 3]]);
    assert_eq!(after(3, LinkEvent::Down, 10), [vec![2, 3], vec![2]]);
    assert_eq!(after(2, LinkEvent::Heard, 20), [vec![2], vec![4]]);
}

#[test]
fn a_node_that_was_alone_replicates_before_its_ring_has_the_others() {
    assert_eq!(replicas(&with_ring(&SITES[..4], 1, |_| {})), [4]);
    let leaving = with_ring(&SITES[..4], 1, |it| it.leaving = true);
    assert_eq!(replicas(&leaving), [0; 0]);
}

#[test]
fn a_node_on_standby_is_the_replica_only_if_it_is_reachable_and_no_other_can_be() {
    fn withdraw(member: &mut Member, first: u64, reason: Standby) {
        if member.nonce >= first {
            member.set_role(Role::new(false, Some(reason), 0));
        }
    }
    let of = |ring, change| replicas(&with_ring(&SITES[..6], ring, change));
    assert_eq!(of(2, |it| withdraw(it, 3, Standby::Weightless)), [2]);
    assert_eq!(of(1, |it| withdraw(it, 2, Standby::Weightless)), [6]);
    assert_eq!(of(1, |it| withdraw(it, 2, Standby::DiskFailing)), [6]);
    assert_eq!(of(1, |it| withdraw(it, 2, Standby::Unreachable)), [0; 0]);
}
