//! What a hub reports about edges that come, go, or share a name.

use zmesh_core::core::Input;
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::EdgeChange::{self, Duplicate, Offline, Online};
use zmesh_core::output::Output;

use super::limits::{ALIASES, HELLO, OPEN, PING, SESSION, TOPICS, send};
use super::{A, Client, ClientKind, HUB, World};

/// What each node of the hub has reported since the last call.
fn changes(world: &mut World) -> Vec<Vec<EdgeChange>> {
    let hub = world.mesh(HUB);
    let outputs = Vec::from_iter(
        hub.outputs
            .extract_if(.., |it| matches!(it.1, Output::Edge(..))),
    );
    let of = |node| {
        let own = outputs.iter().filter_map(|it| match it {
            (at, Output::Edge(change, _)) if *at == node => Some(*change),
            _ => None,
        });
        own.collect()
    };
    hub.ids().into_iter().map(of).collect()
}

/// An edge of version 1 with this id, and the names of its nodes.
fn connect(world: &mut World, hub: u64, id: u8, names: &[&str]) -> Client {
    let allowed = Input::ClientAllowed(ClientId(world.last_client + 1), None);
    world.mesh(HUB).input(hub, allowed);
    let edge = world.open(hub, ClientKind::Uplink);
    send(world, edge, (HELLO, 1_u8, names[0], "1"));
    send(world, edge, (ALIASES, &names[1..]));
    let session = (5000 + edge.1.0, 1_u8);
    send(world, edge, (SESSION, session, OPEN, TOPICS, [id, 0]));
    ping(world, &[edge]);
    edge
}

fn ping(world: &mut World, edges: &[Client]) {
    for edge in edges.repeat(2) {
        send(world, edge, (PING, 0_u8, false));
        world.pass(1);
    }
}

#[test]
fn every_member_reports_an_edge_that_comes_and_goes() {
    let mut world = World::new(&[2, 1]);
    assert_eq!(changes(&mut world), [[Online]; 2]);
    world.cut(A);
    world.pass(1);
    world.connect(A, HUB);
    world.pass(3);
    assert_eq!(changes(&mut world), [[Offline, Online]; 2]);
    world.kill(HUB);
    world.pass(1);
    assert_eq!(changes(&mut world), [[Offline]]);
}

#[test]
fn an_edge_that_moves_to_another_node_stays_online_and_single() {
    let mut world = World::new(&[2]);
    let old = connect(&mut world, HUB, 1, &["a"]);
    let new = connect(&mut world, HUB + 1, 1, &["a"]);
    ping(&mut world, &[new, old]);
    world.close(old);
    world.pass(2);
    assert_eq!(changes(&mut world), [[Online]; 2]);
    assert!(world.core(HUB).known_edges()[0].is_online);
}

#[test]
fn an_edge_with_rare_pings_stays_online_also_for_a_new_member() {
    const PINGS: u8 = 8;
    let mut world = World::new(&[1]);
    let edge = connect(&mut world, HUB, 1, &["a"]);
    send(&mut world, edge, (PINGS, Time::from_secs(60)));
    world.pass(1);
    world.sites[0].start(Default::default());
    world.pass(35);
    assert_eq!(changes(&mut world), [[Online]; 2]);
}

#[test]
fn an_edge_that_restarts_beside_its_silent_uplinks_is_single() {
    let mut world = World::new(&[2]);
    for id in 1..4 {
        connect(&mut world, HUB + u64::from(id % 2), id, &["a"]);
    }
    assert_eq!(changes(&mut world), [[Online]; 2]);
}

#[test]
fn edges_with_one_name_are_reported_until_one_is_left() {
    for other_hub in [HUB, HUB + 1] {
        let mut world = World::new(&[2]);
        let edges = [(HUB + 1, 3), (other_hub, 1), (HUB, 2)];
        let edges = edges.map(|(hub, id)| connect(&mut world, hub, id, &["a"]));
        ping(&mut world, &edges);
        assert_eq!(changes(&mut world), [[Online, Duplicate]; 2]);
        assert_eq!(world.core(HUB).duplicate_edges(), ["a"]);
        edges[1..].iter().for_each(|it| world.close(*it));
        world.pass(1);
        assert!(world.core(HUB).duplicate_edges().is_empty());
        assert_eq!(changes(&mut world), [[]; 2]);
    }
}

#[test]
fn a_copy_of_an_edge_is_reported_after_that_has_resumed_its_sessions() {
    let mut world = World::new(&[1, 1]);
    world.cut(A);
    world.connect(A, HUB);
    let copy = connect(&mut world, HUB, 1, &["site1"]);
    (0..6).for_each(|_| ping(&mut world, &[copy]));
    assert_eq!(world.core(HUB).duplicate_edges(), ["site1"]);
}

#[test]
fn edges_whose_nodes_have_the_same_names_are_reported() {
    let mut world = World::new(&[2]);
    let one = connect(&mut world, HUB, 1, &["a", "b"]);
    let other = connect(&mut world, HUB + 1, 2, &["b", "a"]);
    ping(&mut world, &[one, other]);
    assert_eq!(world.core(HUB).duplicate_edges(), ["a", "b"]);
    assert!(!changes(&mut world).concat().contains(&Offline));
}
