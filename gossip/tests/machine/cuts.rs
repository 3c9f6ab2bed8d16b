//! Cuts that leave a way through a third member: nobody is suspected, and records stay current.

use zmesh_gossip::{Event, Kind, State};

use crate::network::{Network, Node, host, ms, secs};

/// Whether packets from one node to another are lost. Node 0 always reaches all.
type Cut = fn(usize, usize) -> bool;

fn apply(net: &mut Network, cut: Cut, rejects: bool) {
    let number = |address: &str| address.split(['.', ':']).nth(3).unwrap().parse().unwrap();
    net.rejects = rejects;
    net.cut(move |from, to, _| {
        let (from, to) = (number(from), number(to));
        from != 0 && to != 0 && cut(from, to)
    });
}

fn suspicions(net: &Network) -> usize {
    let events = net.nodes.values().flat_map(|node| &node.events);
    events
        .filter(|it| matches!(it, Event::Suspected { .. } | Event::Died { .. }))
        .count()
}

fn check(cut: Cut) {
    for (count, rejects) in [3, 5, 40]
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        println!("{count} nodes, rejects: {rejects}");
        let mut net = Network::started(count as u64, count);
        net.run(secs(2));
        apply(&mut net, cut, rejects);
        net.run(secs(12));
        net.with(1, |machine, now| machine.set_leaving(now));
        net.run_until(secs(3), |net| {
            net.nodes.values().all(|node| node.view.len() == count - 1)
        });
        assert_eq!(suspicions(&net), 0);
        net.vanish(2);
        net.run_until(secs(8), |net| {
            net.nodes.values().all(|node| node.view.len() == count - 2)
        });
        let is_right = |node: &Node| node.state_of("n2") == Some(State::Dead);
        assert!(net.nodes.values().all(is_right));
    }
}

#[test]
fn a_cut_between_two_members_harms_nobody() {
    check(|from, to| from + to == 3);
    check(|from, to| (from, to) == (1, 2));
}

#[test]
fn one_member_that_reaches_all_others_keeps_the_mesh_whole() {
    check(|_, _| true);
    check(|from, to| from < to);
}

#[test]
fn one_member_joins_two_halves() {
    check(|from, to| from % 2 != to % 2);
}

#[test]
fn a_member_that_only_one_other_reaches_stays_alive() {
    check(|from, to| from == 1 || to == 1);
    check(|_, to| to == 1);
    check(|from, _| from == 1);
}

#[test]
fn only_an_overloaded_node_in_a_large_mesh_asks_fewer_helpers() {
    // The requests for help that a node sends when nobody answers it.
    let requests = |count, lag| {
        let mut net = Network::started(1, count);
        net.run(secs(2));
        net.cut(|from, _, _| from == host(1));
        let before = net.with(1, |machine, _| {
            machine.set_lag(lag);
            machine.stats()
        });
        net.run(secs(2));
        let after = net.with(1, |machine, _| machine.stats());
        after.sent[Kind::PingReq as usize] - before.sent[Kind::PingReq as usize]
    };
    assert_eq!(requests(20, secs(1)), requests(20, ms(0)));
    let (overloaded, idle) = (requests(60, secs(1)), requests(60, ms(0)));
    assert!(2 * overloaded < idle, "{overloaded} and {idle}");
}

#[test]
fn a_node_joins_although_it_reaches_only_its_seed() {
    let cuts: [Cut; 2] = [|from, to| from == 20 || to == 20, |_, _| true];
    for (cut, rejects) in cuts.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut net = Network::started(1, 20);
        apply(&mut net, cut, rejects);
        net.start(20, &[&host(0)]);
        net.run_until(secs(4), |net| net.agree(21));
        net.run(secs(12));
        assert_eq!(suspicions(&net), 0);
    }
}

#[test]
fn another_helper_replaces_one_that_is_lost() {
    for rejects in [false, true] {
        let mut net = Network::started(2, 20);
        apply(&mut net, |_, _| true, rejects);
        net.run(secs(12));
        apply(&mut net, |from, to| from != 1 && to != 1, rejects);
        net.run(secs(1));
        net.vanish(0);
        net.run_until(secs(10), |net| net.agree(19));
        let is_wrong = |it: &Event| matches!(it, Event::Died { name } if name != "n0");
        assert!(!net.nodes.values().any(|node| node.saw(is_wrong)));
    }
}

#[test]
fn a_known_helper_ends_the_search() {
    let mut net = Network::started(3, 20);
    apply(&mut net, |_, _| true, false);
    net.run(ms(2000));
    let before = net.node(1).machine.stats();
    net.run(secs(10));
    let (after, kind) = (net.node(1).machine.stats(), Kind::PingReq as usize);
    assert!(after.sent[kind] - before.sent[kind] <= 3 * (after.probes - before.probes + 1));
}

#[test]
fn a_crash_costs_requests_in_proportion_to_the_members() {
    let mut net = Network::started(4, 60);
    net.run(secs(2));
    net.kill(1);
    for node in (0..60).filter(|it| *it != 1) {
        net.with(node, |machine, now| machine.handle_refused(&host(1), now));
    }
    net.run_until(secs(2), |net| net.agree(59));
    let sent = |it: &Node| it.machine.stats().sent[Kind::PingReq as usize];
    let requests: u64 = net.nodes.values().map(sent).sum();
    assert!(requests <= 25 * 59, "{requests}");
}
