//! Nodes whose seeds are gone: they say so, and find each other again with what they have stored.

use crate::network::{Joined, Network, host, secs};

fn leave(net: &mut Network, node: usize) -> Vec<u8> {
    net.with(node, |it, now| it.leave(now));
    net.run_until(secs(1), |net| net.node(node).departed);
    let stored = net.node(node).machine.to_stored().unwrap();
    net.kill(node);
    net.run(secs(1));
    stored
}

/// The seed `n0` has left three nodes.
fn without_seed() -> Network {
    let mut net = Network::started(81, 4);
    leave(&mut net, 0);
    net
}

/// Stops these three at once. Returns what each has stored, by its number.
fn stop_all(net: &mut Network) -> Vec<Vec<u8>> {
    let stored = |it| net.nodes.get(&host(it))?.machine.to_stored();
    let stored = (0..4).map(|it| stored(it).unwrap_or_default()).collect();
    net.nodes.clear();
    net.run(secs(1));
    stored
}

fn restart(net: &mut Network, node: usize, seeds: &[&str], stored: &[u8]) {
    net.start(node, seeds);
    net.with(node, |it, now| it.restore(stored, now));
}

#[test]
fn nodes_that_restart_together_meet_before_any_is_alone() {
    let mut net = without_seed();
    for _ in 0..2 {
        let stored = stop_all(&mut net);
        (1..4).for_each(|it| restart(&mut net, it, &[&host(0)], &stored[it]));
        net.run_until(secs(3), |net| net.agree(3));
        assert!(
            net.nodes
                .values()
                .all(|it| it.joined == Some(Joined::WithOthers))
        );
    }
}

#[test]
fn nodes_that_have_left_in_turn_meet_in_any_order() {
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [3, 1, 2]] {
        let mut net = without_seed();
        let stored = [1, 2, 3].map(|it| leave(&mut net, it));
        for node in order {
            restart(&mut net, node, &[&host(0)], &stored[node - 1]);
            net.run(secs(20));
        }
        assert!(net.agree(3), "{order:?}: {}", net.describe());
    }
}

#[test]
fn a_node_that_restarts_alone_still_remembers_the_others() {
    let mut net = without_seed();
    let first = leave(&mut net, 1);
    let mut stored = stop_all(&mut net);
    stored[1] = first;
    for _ in 0..20 {
        restart(&mut net, 1, &[&host(0)], &stored[1]);
        net.run(secs(3));
        stored[1] = stop_all(&mut net).swap_remove(1);
    }
    (1..4).for_each(|it| restart(&mut net, it, &[&host(0)], &stored[it]));
    net.run_until(secs(10), |net| net.agree(3));
}

#[test]
fn a_copy_at_another_address_or_with_other_seeds_stays_out() {
    let (old, new) = (host(0), host(9));
    for (address, seeds) in [(8, vec![&*old]), (1, vec![&*new]), (1, vec![])] {
        let mut net = without_seed();
        let stored = leave(&mut net, 1);
        net.start_as("n1", &host(address), 1_800_000_000_000, &seeds);
        net.with(address, |it, now| it.restore(&stored, now));
        net.run(secs(20));
        assert_eq!([address, 2].map(|it| net.node(it).view.len()), [1, 2]);
        assert_eq!(net.node(address).machine.to_stored(), None);
    }
}

#[test]
fn a_first_node_without_seeds_seeks_nobody() {
    let mut net = Network::started(82, 2);
    let stored = leave(&mut net, 0);
    net.with(1, |it, now| it.set_seeds(Vec::new(), now))
        .unwrap();
    restart(&mut net, 0, &[], &stored);
    net.run(secs(20));
    assert_eq!(net.node(0).view.len(), 1);
}

#[test]
fn another_mesh_with_the_same_names_and_addresses_is_not_joined() {
    let mut net = without_seed();
    let stored = stop_all(&mut net);
    restart(&mut net, 1, &[&host(0)], &stored[1]);
    net.start(2, &[]);
    net.start(3, &[&host(9)]);
    net.run(secs(30));
    assert!(
        net.nodes
            .values()
            .all(|it| it.machine.members().count() == 1)
    );
}

#[test]
fn members_that_have_left_or_are_forgotten_are_not_sought() {
    let mut net = without_seed();
    leave(&mut net, 2);
    net.kill(3);
    net.run(secs(10));
    net.with(1, |it, now| it.forget("n3", now));
    let own = stop_all(&mut net).swap_remove(1);
    restart(&mut net, 1, &[&host(0)], &own);
    net.cut(|_, to, _| to == host(0) || unreachable!("a packet to {to}"));
    net.run(secs(20));
}

#[test]
fn damaged_bytes_are_ignored() {
    let mut net = without_seed();
    let stored = stop_all(&mut net).swap_remove(1);
    for length in 0..stored.len() {
        restart(&mut net, 1, &[&host(0)], &stored[..length]);
        assert_eq!(net.node(1).machine.to_stored(), None);
    }
}

#[test]
fn seeds_are_gone_while_no_other_live_member_is_behind_them() {
    let mut net = Network::new(83);
    let (first, name) = (host(0), "mesh.example:1");
    net.names.insert(name.into(), vec![host(0), host(2)]);
    net.start(0, &[]);
    net.start(1, &[&first, &host(1)]);
    net.start(2, &[name]);
    net.start(3, &[name, &first]);
    net.start(4, &["balancer.example:1"]);
    net.names.insert("balancer.example:1".into(), vec![host(9)]);
    net.aliases.insert(host(9), host(0));
    net.run_until(secs(10), |net| net.agree(5));
    let gone = |net: &Network| [1, 2, 3, 4].map(|it| net.node(it).machine.gone_seeds().join(" "));
    assert_eq!(gone(&net), ["", "", "", ""]);
    assert!(net.node(0).machine.gone_seeds().is_empty());
    leave(&mut net, 0);
    // The second node is the last one behind the name.
    assert_eq!(gone(&net), [&*first, "", "", "balancer.example:1"]);
    net.start(0, &[]);
    net.run_until(secs(10), |net| gone(net) == ["", "", "", ""]);
}
