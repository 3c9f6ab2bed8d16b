//! A node that leaves, and starts again while its seed is gone.

use std::cell::Cell;
use std::rc::Rc;

use crate::network::{Network, host, secs};

fn leave(net: &mut Network, node: usize) {
    net.with(node, |it, now| it.leave(now));
    net.run_until(secs(1), |net| net.node(node).departed);
    net.kill(node);
    net.run(secs(5));
}

/// Of four nodes, the seed and `n1` have left.
fn without_seed() -> Network {
    let mut net = Network::started(61, 4);
    leave(&mut net, 0);
    leave(&mut net, 1);
    net
}

#[test]
fn it_rejoins_with_the_same_seeds_even_if_its_clock_went_back() {
    for (minutes, epoch) in [(0, 1_800_000_000_000), (50, 1_800_000_000_000), (0, 1)] {
        let mut net = without_seed();
        net.run(secs(60 * minutes));
        net.start_as("n1", &host(1), epoch, &[&host(0), &host(0)]);
        net.run_until(secs(10), |net| net.agree(3));
    }
}

#[test]
fn it_stays_out_with_other_seeds_without_seeds_or_with_another_name() {
    let (old, new) = (host(0), host(9));
    for (name, seeds) in [("n1", vec![&*new]), ("n1", vec![]), ("other", vec![&*old])] {
        let mut net = without_seed();
        net.start_as(name, &host(1), 1_800_000_000_000, &seeds);
        net.run(secs(60));
        assert_eq!([1, 2].map(|it| net.node(it).view.len()), [1, 2]);
        assert_eq!(net.node(1).state_of("n2"), None);
    }
}

#[test]
fn it_stays_in_a_new_mesh_that_it_has_found_at_its_seed() {
    let mut net = without_seed();
    let is_old = |address: &str| address == host(2) || address == host(3);
    net.cut(move |from, to, _| is_old(from) != is_old(to));
    net.start(0, &[]);
    net.start(1, &[&host(0)]);
    net.run(secs(5));
    net.cut(move |from, to, _| is_old(from) && to == host(0));
    net.run(secs(60));
    assert_eq!([1, 2].map(|it| net.node(it).view.len()), [2, 2]);
}

#[test]
fn the_members_ping_its_address_once_a_second_for_an_hour() {
    let mut net = without_seed();
    for (minutes, expected) in [(0, 40..=75), (60, 0..=0)] {
        net.run(secs(60 * minutes));
        let packets = Rc::new(Cell::new(0));
        let counter = Rc::clone(&packets);
        net.cut(move |_, to, _| {
            counter.set(counter.get() + u32::from(to == host(1)));
            false
        });
        net.run(secs(60));
        assert!(expected.contains(&packets.get()), "{packets:?}");
    }
}
