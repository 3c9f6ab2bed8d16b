//! For how long a member that has gone is listed: until it returns, is forgotten or expires.

use zmesh_gossip::State;

use crate::network::{Network, host, secs};

/// Of five nodes, `n4` is dead. Tombstones leave the syncs after 2 minutes, and expire after 4.
fn with_dead_member() -> Network {
    let mut net = Network::new(71);
    (net.config.tombstone_spread, net.config.tombstone_keep) = (secs(120), secs(240));
    (0..5).for_each(|it| start(&mut net, it));
    net.run_until(secs(10), |net| net.agree(5));
    net.kill(4);
    net.run_until(secs(10), |net| all_list(net, "n4", Some(State::Dead)));
    net
}

fn start(net: &mut Network, node: usize) {
    let seed = host(0);
    net.start(node, &[seed.as_str()][..node.min(1)]);
}

fn all_list(net: &Network, name: &str, state: Option<State>) -> bool {
    net.nodes.values().all(|it| it.state_of(name) == state)
}

fn leave(net: &mut Network, node: usize) {
    net.with(node, |it, now| it.leave(now));
    net.run_until(secs(1), |net| net.node(node).departed);
    net.kill(node);
}

/// The first node has no seeds.
fn restart_in_turn(net: &mut Network, stop: fn(&mut Network, usize)) {
    for node in 0..4 {
        stop(net, node);
        start(net, node);
        net.run_until(secs(20), |net| net.agree(4));
        net.run(secs(2));
    }
}

#[test]
fn a_dead_member_outlasts_a_restart_of_all_others_until_it_expires() {
    for (age, stop) in [
        (0, leave as fn(&mut _, _)),
        (140, leave),
        (140, Network::kill),
    ] {
        let mut net = with_dead_member();
        net.run(secs(age));
        restart_in_turn(&mut net, stop);
        assert!(all_list(&net, "n4", Some(State::Dead)), "{age}");
        net.run_until(secs(260 - age), |net| all_list(net, "n4", None));
    }
}

#[test]
fn the_mark_of_replaced_data_outlasts_them_too_and_ends_with_a_return() {
    let mut net = with_dead_member();
    let nonce = net.node(1).record_of("n4").unwrap().nonce;
    net.with(1, |it, now| it.mark_replaced(nonce, now));
    net.run(secs(2));
    restart_in_turn(&mut net, leave);
    let is_marked = |net: &Network, node| net.node(node).record_of("n4").unwrap().is_replaced();
    assert!((0..4).all(|it| is_marked(&net, it)));
    start(&mut net, 4);
    net.run_until(secs(10), |net| net.agree(5));
    net.kill(4);
    net.run_until(secs(10), |net| all_list(net, "n4", Some(State::Dead)));
    assert!(!is_marked(&net, 0));
}

#[test]
fn a_forgotten_member_stays_unlisted_until_it_starts_again() {
    let mut net = with_dead_member();
    net.with(1, |it, now| it.forget("n4", now));
    net.run_until(secs(2), |net| all_list(net, "n4", None));
    restart_in_turn(&mut net, leave);
    assert!(all_list(&net, "n4", None));
    assert_eq!(net.node(3).machine.forgotten().count(), 1);
    start(&mut net, 4);
    net.run_until(secs(10), |net| net.agree(5));
    assert_eq!(net.node(3).machine.forgotten().count(), 0);
}

#[test]
fn a_node_that_was_away_forgets_it_too() {
    // An old death, and an absence that outlasts the syncs of the new mark.
    for (age, away) in [(0, 30), (140, 30), (0, 150)] {
        let mut net = with_dead_member();
        net.run(secs(age));
        net.freeze(3, secs(away));
        net.cut(|_, to, _| to == host(3));
        net.with(1, |it, now| it.forget("n4", now));
        net.run(secs(away));
        net.heal();
        net.run_until(secs(20), |net| {
            assert_eq!(net.node(0).state_of("n4"), None);
            net.agree(4) && all_list(net, "n4", None)
        });
    }
}

#[test]
fn a_member_that_was_only_cut_off_returns_although_it_is_forgotten() {
    let mut net = Network::started(72, 3);
    net.with(0, |it, now| it.forget("n2", now));
    assert_eq!(net.node(0).state_of("n2"), Some(State::Alive));
    net.cut(|from, to, _| from == host(2) || to == host(2));
    net.run(secs(30));
    net.with(0, |it, now| it.forget("n2", now));
    net.run_until(secs(2), |net| net.node(1).state_of("n2").is_none());
    net.heal();
    net.run_until(secs(20), |net| all_list(net, "n2", Some(State::Alive)));
}

#[test]
fn a_node_that_has_missed_a_leave_makes_no_other_list_that_member_as_dead() {
    for away in [30, 150] {
        let mut net = with_dead_member();
        net.freeze(3, secs(away));
        net.cut(|_, to, _| to == host(3));
        leave(&mut net, 2);
        net.run(secs(away));
        net.heal();
        net.run_until(secs(20), |net| {
            assert_eq!(net.node(0).state_of("n2"), Some(State::Left));
            net.agree(3) && all_list(net, "n2", Some(State::Left))
        });
    }
}
