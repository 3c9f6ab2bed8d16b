//! Pings to dead members. They must be frequent enough to detect the end of a network partition
//! soon, but not more frequent.

use std::cell::Cell;
use std::rc::Rc;

use zmesh_gossip::{Body, State};

use crate::network::{Network, host, ms, secs};

/// Number of pings to a lost host within the next minute.
fn pings_in_a_minute(net: &mut Network, lost: String) -> u32 {
    let pings = Rc::new(Cell::new(0));
    let counter = Rc::clone(&pings);
    net.cut(move |_, to, body| {
        let is_ping = to == lost && matches!(body, Body::Ping { .. });
        counter.set(counter.get() + u32::from(is_ping));
        false
    });
    net.run(secs(60));
    pings.get()
}

#[test]
fn all_nodes_together_ping_a_dead_member_once_a_second_and_later_less_often() {
    for count in [3, 5, 30] {
        let mut net = Network::started(41, count);
        let last = count - 1;
        net.vanish(last);
        net.run_until(secs(10), |net| {
            let mut states = net
                .nodes
                .values()
                .map(|it| it.state_of(&format!("n{last}")));
            states.all(|state| state == Some(State::Dead))
        });
        for (minutes, expected) in [(0, 40..=75), (10, 40..=75), (50, 8..=22)] {
            net.run(secs(60 * minutes));
            let pings = pings_in_a_minute(&mut net, host(last));
            assert!(
                expected.contains(&pings),
                "{pings} pings among {count}, after {minutes} more minutes"
            );
        }
    }
}

#[test]
fn a_node_of_another_mesh_at_the_address_of_a_dead_member_is_not_joined() {
    // Two meshes can use the same names.
    for name in ["other", "n1"] {
        let mut net = Network::started(43, 2);
        net.kill(1);
        net.run(secs(10));
        net.start(2, &[]);
        net.start_as(name, &host(1), 1_800_000_000_000, &[&host(2)]);
        net.run(secs(120));
        assert_eq!(net.node(0).view.len(), 1, "{}", net.describe());
        assert_eq!(net.node(2).view.len(), 2, "{}", net.describe());
        assert_eq!(net.node(2).state_of("n0"), None);
    }
}

#[test]
fn nodes_that_restart_in_a_partition_return_through_a_load_balancer() {
    let (mut net, balancer) = (Network::started(44, 4), host(9));
    let is_inside = |address: &str| address == host(2) || address == host(3);
    net.cut(move |from, to, _| is_inside(from) != is_inside(to));
    let lead = |net: &mut Network, from, to| {
        net.balanced.insert((host(from), host(9)), host(to));
    };
    for (node, other) in [(2, 3), (3, 2)] {
        net.vanish(node);
        lead(&mut net, node, other);
    }
    for node in [2, 3] {
        net.start(node, &[&balancer]);
    }
    net.run(secs(60));
    assert_eq!(net.node(2).view.len(), 2);
    net.heal();
    lead(&mut net, 2, 0);
    net.run_until(secs(60), |net| net.agree(4));
}

#[test]
fn a_seed_that_restarts_at_once_and_meets_only_new_nodes_is_found_again() {
    let mut net = Network::started(45, 4);
    net.start(4, &[]);
    net.cut(|from, to, _| (from == host(0) || to == host(0)) && from != host(4) && to != host(4));
    net.vanish(0);
    net.start(0, &[&host(4)]);
    net.run(ms(20));
    net.heal();
    net.run_until(secs(30), |net| net.agree(5));
}
