//! Links show that a member is alive if gossip does not reach it.

use std::collections::BTreeMap;
use std::time::Duration;

use zmesh_gossip::{Event, State};

use crate::network::{Network, host, ms, secs};

fn report_activity(net: &mut Network, nodes: &[usize], nonce: u64) {
    for &i in nodes {
        let ago = BTreeMap::from([(nonce, ms(0))]);
        net.with(i, |machine, now| machine.handle_link_activity(ago, now));
    }
}

/// Simulates this period. The links of these nodes receive data from the last of five nodes, and
/// the nodes report this at the normal interval.
fn run_with_activity(net: &mut Network, nodes: &[usize], time: Duration) {
    let nonce = net.node(4).machine.me().nonce;
    let mut passed = Duration::ZERO;
    while passed < time {
        report_activity(net, nodes, nonce);
        net.run(ms(250));
        passed += ms(250);
    }
}

/// Whether another node has suspected the last one.
fn suspected(net: &Network) -> bool {
    let suspects = |e: &Event| matches!(e, Event::Suspected { name } if name == "n4");
    (0..4).any(|i| net.node(i).saw(suspects))
}

fn mute(net: &mut Network) {
    net.cut(|from, _, _| from == host(4));
}

#[test]
fn a_member_is_not_suspected_while_its_link_delivers_data() {
    let mut net = Network::started(31, 5);
    mute(&mut net);
    run_with_activity(&mut net, &[0, 1, 2, 3], secs(8));
    assert!(!suspected(&net), "{}", net.describe());
    net.heal();
    run_with_activity(&mut net, &[0, 1, 2, 3], secs(10));
    mute(&mut net);
    run_with_activity(&mut net, &[0, 1, 2, 3], secs(8));
    assert!(!suspected(&net), "the patience was not renewed");
}

#[test]
fn a_node_without_gossip_is_finally_declared_dead_despite_its_links() {
    let mut net = Network::started(32, 5);
    let nonce = net.node(4).machine.me().nonce;
    net.run(secs(5));
    mute(&mut net);
    // Nodes that send indirect probes also get these reports in time.
    for _ in 0..800 {
        report_activity(&mut net, &[0, 1, 2, 3], nonce);
        net.run(ms(50));
    }
    let dead = |i| net.node(i).state_of("n4") == Some(State::Dead);
    assert!((0..4).all(dead), "{}", net.describe());
}

#[test]
fn one_other_node_with_a_working_link_is_sufficient() {
    let mut net = Network::started(33, 5);
    mute(&mut net);
    run_with_activity(&mut net, &[1, 2, 3], secs(6));
    assert!(!suspected(&net), "{}", net.describe());
}

#[test]
fn a_reported_death_is_believed_later_if_the_link_delivers_data() {
    let mut net = Network::started(34, 5);
    let mut claim = net.node(0).record_of("n4").unwrap();
    claim.state = State::Dead;
    run_with_activity(&mut net, &[1, 2, 3], ms(250));
    net.with(0, |machine, now| machine.handle_record(claim, now));
    run_with_activity(&mut net, &[1, 2, 3], secs(3));
    assert!(net.agree(5), "{}", net.describe());
    let died = |e: &Event| matches!(e, Event::Died { .. });
    assert!((1..4).all(|i| !net.node(i).saw(died)));
    assert!(net.node(0).saw(died));
}

#[test]
fn a_process_that_refuses_connections_is_not_spared() {
    let mut net = Network::started(35, 5);
    let nonce = net.node(4).machine.me().nonce;
    net.run(secs(2));
    net.kill(4);
    // The links deliver data until shortly before each probe, and between a probe and its refusal.
    for _ in 0..1200 {
        report_activity(&mut net, &[0, 1, 2, 3], nonce);
        net.run(ms(1));
    }
    let dead = |i| net.node(i).state_of("n4") == Some(State::Dead);
    assert!((0..4).all(dead), "{}", net.describe());
}

/// The median is 2.4 s, and one run in a hundred takes 3.6 s. A suspicion that waited for
/// confirmations from the other side would take longer.
#[test]
fn both_sides_of_a_partition_are_detected_without_waiting_for_confirmations() {
    let mut times = Vec::new();
    for seed in 0..60 {
        let mut net = Network::started(seed, 5);
        net.run(secs(2) + ms(seed * 37));
        let side = |address: &str| address < "10.0.0.3:1";
        net.cut(move |from, to, _| side(from) != side(to));
        let took = net.run_until(secs(5), |net| {
            let three = (0..3).all(|i| net.node(i).view.len() == 3);
            three && (3..5).all(|i| net.node(i).view.len() == 2)
        });
        times.push(took);
    }
    times.sort_unstable();
    assert!(times[times.len() / 2] <= ms(2900), "{times:?}");
}
