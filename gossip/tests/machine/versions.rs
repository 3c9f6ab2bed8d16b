//! Nodes without a common version of the link protocol keep apart.

use zmesh_gossip::{Body, Member, Output, Packet, Refusal, State, decode, encode};

use crate::network::{Network, host, secs};

/// The versions of this release, of the previous one, and of one that is too old.
const NEW: (u16, u16) = (13, 13);
const PREVIOUS: (u16, u16) = (8, 13);
const OLD: (u16, u16) = (8, 12);

fn start(net: &mut Network, node: usize, versions: (u16, u16), seeds: &[&str]) {
    let epoch = net.now.as_millis() as u64;
    let mut me = net.me(&format!("n{node}"), &host(node), epoch);
    me.versions = versions;
    net.start_me(me, seeds);
}

/// The first of these nodes is the seed.
fn mesh(all: &[(u16, u16)]) -> Network {
    let mut net = Network::new(1);
    for (node, versions) in all.iter().enumerate() {
        start(&mut net, node, *versions, &[&host(0)]);
    }
    net.run_until(secs(20), |net| net.agree(all.len()));
    net
}

fn refusals(net: &Network, node: usize) -> Vec<Refusal> {
    let reasons = net.node(node).notices.iter().filter_map(|it| match it {
        Output::Refused { reason, .. } | Output::RefusedOther { reason, .. } => Some(reason),
        _ => None,
    });
    reasons.cloned().collect()
}

/// Released nodes refuse nobody: they announce themselves, and then report all others as dead.
#[test]
fn an_old_node_that_knows_the_members_changes_nothing() {
    let mut net = mesh(&[NEW, NEW]);
    net.recorded = Some(Vec::new());
    start(&mut net, 2, OLD, &[&host(0)]);
    net.run(secs(1));
    let join = net.recorded.take().unwrap().into_iter();
    let mut packets = join.map(|it| decode(&it).unwrap());
    let join = packets.rfind(|it| matches!(it.body, Body::Join { .. }));
    let join = join.unwrap();
    let old = net.node(2).machine.me().clone();
    let accused = Member {
        state: State::Dead,
        ..net.node(1).machine.me().clone()
    };
    for records in [vec![old], vec![accused]] {
        let packet = encode(&Packet {
            body: Body::Gossip,
            records,
            ..join.clone()
        });
        net.with(0, |it, now| it.handle_packet(&packet, now));
    }
    assert_eq!(net.node(0).state_of("n1"), Some(State::Alive));
    assert_eq!(net.node(0).state_of("n2"), None);
    let reason = Refusal::Version {
        joiner: 12,
        seed: 13,
    };
    assert_eq!(refusals(&net, 0), std::slice::from_ref(&reason));

    net.recorded = Some(Vec::new());
    net.with(0, |it, now| it.handle_packet(&encode(&join), now));
    let answer = decode(&net.recorded.take().unwrap()[0]).unwrap();
    let (via, verdict) = (host(0), zmesh_gossip::Verdict::Refuse(reason));
    assert_eq!(answer.body, Body::JoinAck { via, verdict });
}

#[test]
fn a_node_joins_no_mesh_with_an_old_member() {
    for members in [[OLD, OLD], [PREVIOUS, OLD]] {
        let mut net = mesh(&members);
        start(&mut net, 2, NEW, &[&host(0)]);
        net.run(secs(40));
        let reason = Refusal::Version {
            joiner: 13,
            seed: 12,
        };
        assert_eq!(refusals(&net, 2), [reason.clone(), reason]);
        assert_eq!(net.node(2).machine.members().count(), 1);
        assert!((0..2).all(|it| net.node(it).state_of("n2").is_none()));
    }
}

#[test]
fn an_old_node_that_joins_through_the_previous_release_is_no_member_here() {
    let mut net = mesh(&[PREVIOUS, NEW]);
    start(&mut net, 2, OLD, &[]);
    net.run(secs(1));
    // Unlike a released node, this one would refuse the seed's table.
    let old = net.node(2).machine.me().clone();
    net.with(0, |it, now| it.handle_record(old, now));
    net.run(secs(20));
    assert_eq!(net.node(0).state_of("n2"), Some(State::Alive));
    assert_eq!(net.node(1).state_of("n2"), None);
    assert_eq!(net.node(1).view.len(), 2);
    assert_eq!(refusals(&net, 1).len(), 1);
}

#[test]
fn an_old_member_that_has_died_is_no_obstacle() {
    let mut net = mesh(&[PREVIOUS, OLD]);
    net.kill(1);
    net.run_until(secs(20), |net| net.agree(1));
    start(&mut net, 2, NEW, &[&host(0)]);
    net.run_until(secs(5), |net| net.agree(2));
    assert_eq!(net.node(2).state_of("n1"), Some(State::Dead));
    assert_eq!(refusals(&net, 2), []);
}

#[test]
fn a_node_replaces_its_old_process_before_that_is_reported_dead() {
    let mut net = mesh(&[PREVIOUS, OLD]);
    net.vanish(1);
    start(&mut net, 1, NEW, &[&host(0)]);
    net.run_until(secs(3), |net| net.agree(2));
    assert_eq!(refusals(&net, 1), []);
}
