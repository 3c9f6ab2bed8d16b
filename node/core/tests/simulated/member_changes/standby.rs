//! The values of a node that leaves the ring and returns, without draining.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_core::core::{Core, Input};
use zmesh_core::disk::Rows;
use zmesh_core::mesh::Time;
use zmesh_core::wire::Carried;
use zmesh_core::wire::values::Message;
use zmesh_gossip::{Role, Standby};

use super::{CLIENT, SECOND, TOPICS, costs, expect_acks, expect_values, joined, keeping, publish};
use crate::mesh::{Mesh, START};
use crate::support::{member, topology};

/// The node that withdraws, and one that stays.
const WEAK: u64 = 1;
const FIT: u64 = 2;

fn announce(mesh: &mut Mesh<Core>, reason: Option<Standby>) {
    let record = |node| {
        let (mut member, reason) = (member(node), reason.filter(|_| node == WEAK));
        member.set_role(Role::new(reason.is_none(), reason, 0));
        member
    };
    let owners = BTreeSet::from_iter(mesh.ids().into_iter().filter(|it| record(*it).ready));
    for node in mesh.ids() {
        let mut view = topology(node, &mesh.ids(), &owners);
        view.record = record(node).encode().into();
        for peer in &mut view.peers {
            peer.record = record(peer.instance.0).encode().into();
        }
        mesh.input(node, Input::Topology(view));
    }
}

fn with_disks(count: u64) -> Mesh<Core> {
    let mut mesh = Mesh::of_seed(0, count, |me| {
        let mut core = keeping(me);
        core.open_disk(Rows::default(), START);
        core
    });
    mesh.accept_links();
    mesh
}

fn set(mesh: &mut Mesh<Core>, node: u64, value: &str) {
    publish(mesh, node, value);
    mesh.pass(SECOND);
    expect_acks(mesh, node);
}

fn topics_at(mesh: &Mesh<Core>, node: u64) -> usize {
    mesh.nodes[&node].values().stats().topics
}

#[test]
fn a_node_on_standby_keeps_copies_only_as_the_last_replica_and_delays_no_backup() {
    for (count, copies) in [(3, 0), (2, TOPICS)] {
        let mut mesh = joined(0, count);
        set(&mut mesh, FIT, "old");
        announce(&mut mesh, Some(Standby::Weightless));
        set(&mut mesh, WEAK, "new");
        expect_values(&mut mesh, WEAK, "new", SECOND);
        assert_eq!(topics_at(&mesh, WEAK), copies);
        assert_eq!(mesh.at(WEAK, |it, now| it.backup_size(now)), Some(0));
        announce(&mut mesh, None);
        expect_values(&mut mesh, FIT, "new", SECOND);
    }
}

#[test]
fn nobody_waits_for_an_unreachable_node_and_it_does_not_keep_sending_its_copies() {
    let mut mesh = joined(0, 3);
    set(&mut mesh, FIT, "old");
    mesh.separated.extend([(2, WEAK), (3, WEAK)]);
    announce(&mut mesh, Some(Standby::Unreachable));
    expect_values(&mut mesh, FIT, "old", SECOND / 2);
    set(&mut mesh, FIT, "new");
    mesh.send_frames(FIT, CLIENT, &[b"$zmesh.request-all", b"1", b"echo"]);
    mesh.carry_all();
    assert_eq!(mesh.read(FIT, CLIENT)[0][0], b"$zmesh.replied");
    assert!(mesh.at(FIT, |it, now| it.backup_size(now)).is_some());
    let costs = costs(&mut mesh, |it| it.pass(8 * SECOND));
    let is_idle = |kind: &String| kind == "Clock" || kind == "Begin";
    assert!(costs.keys().all(is_idle), "{costs:?}");
    mesh.separated.clear();
    announce(&mut mesh, Some(Standby::Flapping));
    expect_values(&mut mesh, WEAK, "new", 4 * SECOND);
    assert_eq!(topics_at(&mesh, WEAK), 0);
    announce(&mut mesh, None);
    expect_values(&mut mesh, FIT, "new", SECOND);
}

#[test]
fn a_node_hands_its_values_off_without_its_failing_disk() {
    let pass = |mesh: &mut Mesh<Core>| {
        for _ in 0..30 {
            mesh.pass(SECOND / 10);
            for node in mesh.ids() {
                if mesh.at(node, |it, now| it.take_batch(now)).is_some() && node != WEAK {
                    mesh.at(node, |it, now| it.handle_synced(now));
                }
            }
        }
    };
    for count in [2, 3] {
        let mut mesh = with_disks(count);
        pass(&mut mesh);
        (1..=count).for_each(|node| mesh.input(node, Input::Joined));
        publish(&mut mesh, FIT, "x");
        pass(&mut mesh);
        assert!(
            !mesh.nodes[&FIT].values().is_drained(),
            "acks wait for the disk"
        );
        announce(&mut mesh, Some(Standby::DiskFailing));
        pass(&mut mesh);
        if count == 2 {
            assert!(mesh.read(FIT, CLIENT).is_empty(), "one copy gets no ack");
            continue;
        }
        expect_acks(&mut mesh, FIT);
        expect_values(&mut mesh, WEAK, "x", SECOND);
        assert_eq!(topics_at(&mesh, WEAK), 0);
    }
}

#[test]
fn the_keys_of_values_expire_beside_an_unreachable_node() {
    let mut mesh = joined(0, 3);
    announce(&mut mesh, Some(Standby::Unreachable));
    set(&mut mesh, FIT, "old");
    mesh.pass(130 * SECOND);
    mesh.intercept = |_, _, message| {
        if let Carried::Values(Message::Merge(piece)) = message {
            assert_eq!(piece.contents.keys, []);
        }
    };
    announce(&mut mesh, None);
    mesh.pass(5 * SECOND);
    assert!(topics_at(&mesh, WEAK) > 0);
}

#[test]
fn a_hand_off_ends_although_a_sync_takes_longer_than_its_repetitions() {
    const PUSHER: u64 = 3;
    for sync in [SECOND * 11 / 10, 3 * SECOND, 6 * SECOND] {
        let (mut mesh, mut synced_at) = (with_disks(3), BTreeMap::new());
        let mut pass = |mesh: &mut Mesh<Core>, seconds: u32, syncs: [Time; 3]| {
            for _ in 0..10 * seconds {
                mesh.pass(SECOND / 10);
                for (node, sync) in [WEAK, FIT, PUSHER].into_iter().zip(syncs) {
                    if mesh.at(node, |it, now| it.take_batch(now)).is_some() {
                        synced_at.insert(node, mesh.now + sync);
                    }
                    if synced_at.get(&node).is_some_and(|at| *at <= mesh.now) {
                        synced_at.remove(&node);
                        mesh.at(node, |it, now| it.handle_synced(now));
                    }
                }
            }
        };
        pass(&mut mesh, 3, [Time::ZERO; 3]);
        (1..=3).for_each(|node| mesh.input(node, Input::Joined));
        pass(&mut mesh, 3, [Time::ZERO; 3]);
        publish(&mut mesh, FIT, "x");
        for queue in b'a'..=b'z' {
            mesh.send_frames(
                PUSHER,
                CLIENT,
                &[b"$zmesh.push", &[queue], &[queue], b"task"],
            );
        }
        let syncs = [3600 * SECOND, sync, Time::ZERO];
        pass(&mut mesh, 1, syncs);
        announce(&mut mesh, Some(Standby::DiskFailing));
        pass(&mut mesh, 28, syncs);
        let answers = mesh.read(PUSHER, CLIENT);
        let acks = answers.iter().filter(|it| it[0] == b"$zmesh.pushed");
        assert_eq!(acks.count(), 26, "{sync:?}");
        assert_eq!(topics_at(&mesh, WEAK), 0, "{sync:?}");
        expect_acks(&mut mesh, FIT);
    }
}
