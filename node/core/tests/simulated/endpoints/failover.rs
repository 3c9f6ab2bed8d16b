//! Several nodes have an endpoint with the same address, and one of them connects.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IteratorRandom;
use zmesh_core::core::{Core, Input};
use zmesh_gossip::{Role, Standby};

use super::joined;
use crate::each_seed;
use crate::mesh::Mesh;
use crate::support::{member, topology};

const FEED: &str = "tcp://feed:5000";

/// The nodes that connect now.
fn holders(mesh: &mut Mesh<Core>) -> Vec<u64> {
    let ids = mesh.ids().into_iter();
    ids.filter(|node| mesh.at(*node, |it, now| it.endpoints(now).may_connect(FEED)))
        .collect()
}

/// Lets a second pass, in which at most one node connects at a time. Returns that of its end.
fn settle(mesh: &mut Mesh<Core>) -> Option<u64> {
    for _ in 0..10 {
        assert!(holders(mesh).len() <= 1, "two nodes connect");
        mesh.pass(Duration::from_millis(100));
    }
    holders(mesh).first().copied()
}

#[test]
fn one_candidate_connects_and_stays_until_it_resigns_or_dies() {
    each_seed(|seed| {
        let mut mesh = joined(seed, 5, 10);
        let (mut candidates, mut holder) = (BTreeSet::new(), None);
        for _ in 0..8 {
            // Several changes come at once, before their announcements have arrived.
            let mut resigned = Vec::new();
            for _ in 0..mesh.rng.random_range(1..4) {
                let node = mesh.ids().into_iter().choose(&mut mesh.rng).unwrap();
                if mesh.nodes.len() > 2 && mesh.rng.random_bool(0.1) {
                    mesh.end(node);
                    candidates.remove(&node);
                } else if candidates.insert(node) {
                    mesh.at(node, |it, now| it.endpoints(now).stand(FEED));
                } else {
                    candidates.remove(&node);
                    resigned.push(node);
                    mesh.at(node, |it, now| it.endpoints(now).resign(FEED));
                }
                assert!(holders(&mut mesh).len() <= 1, "two nodes connect");
            }
            let stays = holder.filter(|it| candidates.contains(it) && !resigned.contains(it));
            holder = settle(&mut mesh);
            assert_eq!(holder.is_some(), !candidates.is_empty());
            assert!(
                stays.is_none() || holder == stays,
                "{holder:?} has replaced {stays:?}"
            );
        }
    });
}

#[test]
fn one_of_two_holders_gives_way_after_a_network_partition() {
    let mut mesh = joined(0, 2, 10);
    for node in [1, 2] {
        mesh.at(node, |it, now| it.endpoints(now).stand(FEED));
    }
    assert!(settle(&mut mesh).is_some());
    mesh.view_of(1, &[1], &[1]);
    mesh.view_of(2, &[2], &[2]);
    assert_eq!(holders(&mut mesh), [1, 2]);
    mesh.update_views();
    mesh.pass(Duration::from_millis(100));
    assert_eq!(holders(&mut mesh).len(), 1);
}

#[test]
fn an_unreachable_holder_leaves_the_address_to_another_candidate() {
    for candidates in [1, 2] {
        let mut mesh = joined(0, 2, 10);
        for node in 1..=candidates {
            mesh.at(node, |it, now| it.endpoints(now).stand(FEED));
            assert_eq!(settle(&mut mesh), Some(1));
        }
        let (mut view, mut own) = (topology(1, &mesh.ids(), &[2].into()), member(1));
        own.set_role(Role::new(false, Some(Standby::Unreachable), 0));
        view.record = own.encode().into();
        mesh.input(1, Input::Topology(view));
        assert_eq!(holders(&mut mesh).contains(&1), candidates == 1);
    }
}

/// A mesh of candidates, in which this one connects.
fn held_by(holder: u64, count: u64) -> Mesh<Core> {
    let mut mesh = joined(0, count, 10);
    for node in (holder..=count).chain(1..holder) {
        mesh.at(node, |it, now| it.endpoints(now).stand(FEED));
        assert_eq!(settle(&mut mesh), Some(holder));
    }
    mesh
}

#[test]
fn nodes_try_in_turn_until_one_reaches_the_program() {
    let mut mesh = held_by(1, 3);
    for reaches in [Some(2), None, Some(3), Some(1)] {
        let mut holder = None;
        for _ in 0..10 {
            holder = settle(&mut mesh);
            mesh.at(holder.unwrap(), |it, now| match holder == reaches {
                true => it.endpoints(now).note_connected(FEED),
                false => it.endpoints(now).note_failure(FEED),
            });
        }
        assert!(reaches.is_none() || holder == reaches);
        let is_unreached = mesh.at(1, |it, now| it.endpoints(now).is_unreached(FEED));
        assert_eq!(is_unreached, reaches.is_none());
    }
}

#[test]
fn a_paused_holder_publishes_its_backlog_only_if_nobody_has_replaced_it() {
    for (paused, other, is_replaced) in [(1, 2, true), (2, 1, true), (1, 2, false)] {
        let mut mesh = held_by(paused, 2);
        let core = mesh.nodes.remove(&paused).unwrap();
        if is_replaced {
            mesh.update_view(other);
        }
        for _ in 0..2 {
            assert_eq!(settle(&mut mesh), is_replaced.then_some(other));
        }
        mesh.nodes.insert(paused, core);
        let may_publish = |it: &mut Core, now| it.endpoints(now).may_publish(FEED);
        assert_eq!(mesh.at(paused, may_publish), None);
        mesh.update_view(other);
        holders(&mut mesh);
        mesh.pass(Duration::from_secs(3));
        assert_eq!(mesh.at(paused, may_publish), Some(!is_replaced));
        assert_eq!(
            settle(&mut mesh),
            Some(if is_replaced { other } else { paused })
        );
    }
}
