//! The order in which the only subscriber of a group gets the messages of several prefixes.

use std::ops::Range;

use rand::seq::SliceRandom;
use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::Time;
use zmesh_partition::Partition;

use super::{At, NAME, World};
use crate::endpoints::seconds;
use crate::support::ring;

const PREFIXES: [&str; 3] = ["raised", "cleared", "noted"];

impl World {
    pub(super) fn member(&mut self, prefixes: &[&str]) -> At {
        let member = self.open(self.far, ClientKind::Member(NAME.into()));
        prefixes.iter().for_each(|it| self.subscribe(member, it));
        member
    }

    pub(super) fn subscribe(&mut self, (node, client): At, prefix: &str) {
        self.mesh.subscribe(node, client, prefix.as_bytes());
        self.mesh.carry_all();
    }

    /// Creates the group, whose subscriber then ends.
    pub(super) fn found_group(&mut self, prefixes: &[&str]) {
        let member = self.member(prefixes);
        self.mesh.pass(seconds(5));
        self.leave(member);
    }

    /// Reads until nothing more comes, without any time passing.
    pub(super) fn read_numbers(&mut self, member: At) -> Vec<usize> {
        let mut numbers = Vec::new();
        loop {
            self.mesh.carry_all();
            let bodies = self.read(member);
            if bodies.is_empty() {
                return numbers;
            }
            numbers.extend(bodies.iter().map(|it| it.parse::<usize>().unwrap()));
        }
    }

    pub(super) fn read_numbers_for(&mut self, member: At, time: Time) -> Vec<usize> {
        let (end, mut numbers) = (self.mesh.now + time, self.read_numbers(member));
        while self.mesh.now < end {
            self.mesh.pass(Time::from_millis(100));
            numbers.extend(self.read_numbers(member));
        }
        numbers
    }

    /// Subscribes to one prefix a second, and returns all that arrives.
    fn start_slowly(&mut self, prefixes: &[&str]) -> Vec<usize> {
        let member = self.member(&[]);
        let mut numbers = Vec::new();
        for prefix in prefixes {
            self.subscribe(member, prefix);
            numbers.extend(self.read_numbers_for(member, seconds(1)));
        }
        numbers
    }

    /// Publishes without waiting for the links.
    fn publish(&mut self, (node, client): At, numbers: Range<usize>) {
        for number in numbers {
            let frames = [prefix_of(number).to_owned(), number.to_string()];
            (self.mesh).send_frames(node, client, &frames.each_ref().map(|it| it.as_bytes()));
        }
    }
}

/// The prefixes come in runs of different lengths.
fn prefix_of(number: usize) -> &'static str {
    PREFIXES[number * number / 7 % PREFIXES.len()]
}

fn with_backlog(count: usize) -> World {
    let mut world = World::new(0);
    world.found_group(&PREFIXES);
    let publisher = world.open(world.near, ClientKind::Publisher);
    world.publish(publisher, 0..count);
    world.mesh.pass(seconds(1));
    world
}

#[test]
fn each_publisher_keeps_its_order_across_prefixes() {
    let mut world = World::new(0);
    let member = world.member(&PREFIXES);
    world.mesh.pass(seconds(1));
    let nodes = world.mesh.ids().into_iter();
    let publishers = Vec::from_iter(nodes.map(|it| world.open(it, ClientKind::Publisher)));
    for step in (0..1000).step_by(50) {
        for (index, publisher) in publishers.iter().enumerate() {
            let first = 1000 * index + step;
            world.publish(*publisher, first..first + 50);
        }
        (0..40).for_each(|_| _ = world.mesh.deliver());
    }

    let mut numbers = world.read_numbers_for(member, seconds(2));
    numbers.sort_by_key(|it| it / 1000);
    assert_eq!(numbers, Vec::from_iter(0..4000));
}

#[test]
fn the_order_holds_in_whichever_order_the_nodes_learn_of_a_new_owner() {
    for seed in 0..50 {
        let mut world = World::new(seed);
        let member = world.member(&PREFIXES);
        world.mesh.pass(seconds(5));
        let publisher = world.open(world.near, ClientKind::Publisher);
        let (all, mut staying) = (world.mesh.ids(), world.mesh.ids());
        let partition = Partition::of_topic(format!("$group.{NAME}").as_bytes());
        staying.remove(&ring(&all).owner(partition).unwrap().0);

        let mut sent = 0;
        for members in [&staying, &all] {
            let mut nodes = Vec::from_iter(all.iter().copied());
            nodes.shuffle(&mut world.mesh.rng);
            let (first, mut numbers) = (sent, Vec::new());
            for node in nodes {
                world.mesh.view_of(node, &all, members);
                world.publish(publisher, sent..sent + 20);
                sent += 20;
                numbers.extend(world.read_numbers_for(member, Time::from_millis(200)));
            }
            numbers.extend(world.read_numbers_for(member, seconds(3)));
            assert_eq!(numbers, Vec::from_iter(first..sent), "seed {seed}");
        }
    }
}

#[test]
fn a_backlog_waits_for_the_prefixes_that_a_program_renews_one_by_one() {
    let mut world = with_backlog(1000);
    assert_eq!(world.start_slowly(&PREFIXES), Vec::from_iter(0..1000));
}

#[test]
fn starts_that_fail_between_two_subscriptions_do_not_upset_the_order() {
    let mut world = with_backlog(1000);
    for _ in 0..5 {
        let (node, client) = world.member(&["cleared"]);
        world.mesh.pass(Time::from_millis(500));
        world.mesh.input(node, Input::ClientClosed(client));
        world.mesh.pass(seconds(10));
    }
    assert_eq!(world.start_slowly(&PREFIXES), Vec::from_iter(0..1000));
}

#[test]
fn a_backlog_does_not_move_to_a_shorter_prefix_while_its_own_may_be_renewed() {
    let mut world = World::new(0);
    let prefixes = ["", "cleared"];
    world.found_group(&prefixes);
    let publisher = world.open(world.near, ClientKind::Publisher);
    world.publish(publisher, 0..1000);
    world.mesh.pass(seconds(60));
    assert_eq!(world.start_slowly(&prefixes), Vec::from_iter(0..1000));
}

#[test]
fn a_short_program_gets_its_backlog_in_the_end_although_it_omits_a_prefix() {
    let mut world = with_backlog(100);
    let mut starts = (0..7).map(|_| {
        let member = world.member(&PREFIXES[1..]);
        let numbers = world.read_numbers_for(member, seconds(1));
        world.leave(member);
        numbers
    });
    assert_eq!(starts.position(|it| !it.is_empty()), Some(6));
}

#[test]
fn a_prefix_that_was_given_up_delays_only_one_start() {
    let mut world = with_backlog(100);
    let wanted = |all: Range<usize>| Vec::from_iter(all.filter(|it| prefix_of(*it) != "raised"));
    let member = world.member(&PREFIXES[1..]);
    assert!(world.read_numbers_for(member, seconds(2)).is_empty());
    assert_eq!(world.read_numbers_for(member, seconds(2)), wanted(0..100));
    world.leave(member);

    let publisher = world.open(world.near, ClientKind::Publisher);
    world.publish(publisher, 100..200);
    let member = world.member(&PREFIXES[1..]);
    let numbers = world.read_numbers_for(member, Time::from_millis(500));
    assert_eq!(numbers, wanted(100..200));
}

/// A deployment changes the prefixes while 40 messages a second are published for a minute.
fn change_prefixes(old: &[&str], new: &[&str], backlog: usize) -> Vec<usize> {
    let mut world = World::new(0);
    world.found_group(old);
    let publisher = world.open(world.near, ClientKind::Publisher);
    world.publish(publisher, 0..backlog);
    world.mesh.pass(seconds(1));

    let member = world.member(new);
    world.mesh.pass(seconds(1));
    let mut numbers = Vec::new();
    for first in (backlog..backlog + 2400).step_by(20) {
        world.publish(publisher, first..first + 20);
        numbers.extend(world.read_numbers_for(member, Time::from_millis(500)));
    }
    numbers
}

#[test]
fn a_deployment_that_widens_the_prefixes_keeps_the_order() {
    let numbers = change_prefixes(&PREFIXES[1..], &[""], 100);
    let wanted = (0..2500).filter(|it| *it >= 100 || prefix_of(*it) != "raised");
    assert_eq!(numbers, Vec::from_iter(wanted));
}

#[test]
fn a_deployment_that_narrows_the_prefixes_keeps_the_order() {
    let numbers = change_prefixes(&[""], &PREFIXES[1..], 10_000);
    let wanted = (0..12_400).filter(|it| prefix_of(*it) != "raised");
    assert_eq!(numbers, Vec::from_iter(wanted));
}

#[test]
fn a_running_consumer_does_not_wait_for_the_lost_consumer_of_a_longer_prefix() {
    let mut world = World::new(0);
    let general = world.member(&[""]);
    world.found_group(&["cleared"]);
    let publisher = world.open(world.near, ClientKind::Publisher);
    world.publish(publisher, 0..100);
    let numbers = world.read_numbers_for(general, seconds(2));
    let wanted = (0..100).filter(|it| prefix_of(*it) != "cleared");
    assert_eq!(numbers, Vec::from_iter(wanted));
}

/// The group's only consumer has widened its prefix so long ago that the former queue is dormant.
fn widened_long_ago() -> (World, At) {
    let mut world = World::new(0);
    world.found_group(&["cleared"]);
    let member = world.member(&[""]);
    world.mesh.pass(seconds(700));
    (world, member)
}

#[test]
fn a_quiet_former_prefix_keeps_its_place_in_the_order() {
    let (mut world, member) = widened_long_ago();
    let publisher = world.open(world.near, ClientKind::Publisher);
    world.publish(publisher, 0..100);
    let numbers = world.read_numbers_for(member, seconds(2));
    assert_eq!(numbers, Vec::from_iter(0..100));
}

#[test]
fn a_new_owner_does_not_wait_again_for_a_former_prefix() {
    let (mut world, member) = widened_long_ago();
    world.mesh.end(world.owner);
    world.mesh.pass(seconds(4));
    let publisher = world.open(world.near, ClientKind::Publisher);
    world.publish(publisher, 0..100);
    let numbers = world.read_numbers_for(member, seconds(2));
    assert_eq!(numbers, Vec::from_iter(0..100));
}
