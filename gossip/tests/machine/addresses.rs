//! A node changes its address only if it must, and its seeds can be replaced.

use std::net::IpAddr;

use zmesh_gossip::Gossip;

use crate::network::{Joined, Network, host, secs};

/// The address that the routes of a host lead through.
const OTHER: &str = "10.0.1.1:1";

/// Runs while node `i` has the address `OTHER`, too. Returns how often it has moved.
fn run_with_route(net: &mut Network, i: usize, keeps_old: bool, seconds: u64) -> usize {
    net.aliases.insert(OTHER.into(), host(i));
    let (end, mut moves) = (net.now + secs(seconds), 0);
    while net.now < end {
        net.run(Gossip::ADDRESS_CHECK);
        moves += usize::from(net.with(i, |machine, now| {
            let is_assigned = keeps_old || machine.me().gossip == OTHER;
            machine.check_address(is_assigned, &|_| Some(IpAddr::from([10, 0, 1, 1])), now)
        }));
    }
    moves
}

fn assert_moved(net: &Network, name: &str) {
    assert!(net.agree(net.nodes.len()), "{}", net.describe());
    for record in net.nodes.values().map(|it| it.record_of(name).unwrap()) {
        let addresses = [record.client, record.gossip, record.link];
        assert_eq!(addresses, ["10.0.1.1:5555", OTHER, "10.0.1.1:5557"]);
    }
}

#[test]
fn a_node_that_its_seed_cannot_reach_moves_before_it_starts_alone() {
    for seed in [&host(0), "seed.example:1"] {
        let mut net = Network::started(1, 2);
        net.names.insert("seed.example:1".into(), vec![host(0)]);
        net.cut(|_, to, _| to == host(2));
        net.start(2, &[seed]);
        assert_eq!(run_with_route(&mut net, 2, true, 7), 1);
        assert_eq!(net.node(2).joined, Some(Joined::WithOthers));
        assert_moved(&net, "n2");
    }
}

#[test]
fn a_first_node_moves_to_where_joining_nodes_reach_it() {
    let mut net = Network::started(2, 1);
    net.cut(|_, to, _| to == host(0));
    net.start(1, &[OTHER]);
    assert_eq!(run_with_route(&mut net, 0, true, 8), 1);
    assert_moved(&net, "n0");
}

#[test]
fn a_reachable_node_keeps_its_address_while_its_peers_are_away() {
    let mut net = Network::new(3);
    net.start(1, &[&host(0)]);
    let mut moves = run_with_route(&mut net, 1, true, 20);
    net.start(0, &[]);
    moves += run_with_route(&mut net, 1, true, 20);
    net.cut(|_, _, _| true);
    moves += run_with_route(&mut net, 1, true, 20);
    // Old connections recover later than new ones open.
    net.cut(|_, to, _| to == host(1));
    moves += run_with_route(&mut net, 1, true, 8);
    net.heal();
    moves += run_with_route(&mut net, 1, true, 20);
    assert!(moves == 0 && net.agree(2));
}

#[test]
fn a_member_follows_the_new_address_of_its_host() {
    for (i, offline) in [(0, 0), (2, 0), (0, 5), (2, 5), (0, 60), (2, 60)] {
        for (keeps_old, seconds) in [(false, 8), (true, 22)] {
            let mut net = Network::started(offline, 3);
            net.cut(move |from, to, _| from == host(i) || to == host(i));
            net.run(secs(offline));
            net.cut(move |_, to, _| to == host(i));
            assert_eq!(run_with_route(&mut net, i, keeps_old, seconds), 1);
            assert_moved(&net, &format!("n{i}"));
        }
    }
}

#[test]
fn a_host_without_a_network_keeps_its_address() {
    let mut net = Network::started(4, 2);
    for route in [None, Some(IpAddr::from([127, 0, 0, 1]))] {
        assert!(!net.with(1, |machine, now| machine.check_address(
            false,
            &|_| route,
            now
        )));
    }
}

#[test]
fn new_seeds_are_asked_at_once_and_removed_ones_no_longer() {
    let mut net = Network::started(5, 1);
    net.start(1, &[&host(2)]);
    net.run(secs(3));
    let mut set = |seed: &str| net.with(1, |it, now| it.set_seeds(vec![seed.into()], now));
    assert!(set(&host(0)).is_ok() && set("no port").is_err());
    net.run_until(secs(1), |net| net.agree(2));
    net.start(2, &[]);
    net.run(secs(20));
    assert_eq!(net.node(2).machine.members().count(), 1);
}
