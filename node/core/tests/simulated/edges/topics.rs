//! Topics across uplinks.

use super::{A, B, HUB, NOTHING, STEP, World};

pub(super) const GAP: &str = "$zmesh.dropped 0 uplink 0 ";

/// Text that hardly compresses.
pub(super) fn noise(seed: usize, bytes: usize) -> String {
    let part = |it: usize| blake3::hash(&(seed << 16 | it).to_le_bytes()).to_string();
    (0..bytes / 64).map(part).collect()
}

#[test]
fn messages_cross_once_in_order_and_never_back() {
    let mut world = World::new(&[2, 2, 1]);
    let nodes = [HUB, HUB + 1, A, A + 1, B];
    let subscribers = nodes.map(|it| world.subscriber(it, &["t"]));
    world.pass(2);
    for node in nodes {
        ["t 1", "t 2"]
            .into_iter()
            .for_each(|it| world.publish(node, it));
        world.pass(1);
        subscribers
            .into_iter()
            .for_each(|it| assert_eq!(world.read(it), ["t 1", "t 2"], "{node} to {it:?}"));
    }
}

#[test]
fn only_what_the_other_side_subscribes_to_crosses() {
    let mut world = World::new(&[1, 1]);
    let (here, there) = (
        world.subscriber(A, &["a", "l"]),
        world.subscriber(HUB, &["b", "local"]),
    );
    let gone = [A, HUB].map(|it| world.subscriber(it, &["a", "b"]));
    world.pass(2);
    gone.into_iter().for_each(|it| world.close(it));
    world.pass(2);
    world.bytes = [0; 2];
    for (node, topic) in [(A, "a"), (A, "local"), (HUB, "b")] {
        world.publish(node, &format!("{topic} {}", noise(0, 5000)));
    }
    world.publish(HUB, "local 1");
    assert_eq!([world.receive(here).len(), world.read(there).len()], [2, 2]);
    assert!(world.bytes.iter().all(|it| *it < 100), "{:?}", world.bytes);
}

#[test]
fn four_subscribing_nodes_cost_the_line_one_copy_and_text_is_compressed() {
    let mut world = World::new(&[1, 4]);
    let subscribers = [0, 1, 2, 3].map(|it| world.subscriber(A + it, &["t"]));
    world.pass(2);
    for (is_noise, most) in [(true, 70_000), (false, 7000)] {
        world.bytes = [0; 2];
        let body = |it| {
            if is_noise {
                noise(it, 640)
            } else {
                "x".repeat(640)
            }
        };
        (0..100).for_each(|it| world.publish(HUB, &format!("t {}", body(it))));
        world.pass(2);
        assert_eq!(subscribers.map(|it| world.read(it).len()), [100; 4]);
        assert!(world.bytes[0] + world.bytes[1] < most, "{:?}", world.bytes);
    }
}

#[test]
fn a_ready_subscriber_gets_the_next_message_of_the_hub() {
    let mut world = World::new(&[2, 2]);
    let subscriber = world.subscriber(A + 1, &["t", "$zmesh.ready"]);
    let ready = (0..16).find(|_| {
        world.step(STEP);
        world.read(subscriber) == ["$zmesh.ready t"]
    });
    world.publish(HUB + 1, "t 1");
    assert_eq!(ready.map(|_| world.receive(subscriber)).unwrap(), ["t 1"]);
}

#[test]
fn a_short_break_loses_nothing_and_another_node_reports_the_gap() {
    let mut world = World::new(&[2, 2]);
    let (here, there) = (
        world.subscriber(A + 1, &["down", "$zmesh.dropped"]),
        world.subscriber(HUB, &["up", "$zmesh.dropped"]),
    );
    world.pass(2);
    for (node, down, up) in [
        (HUB, &["down 1", "down 2"][..], &["up 1", "up 2"][..]),
        (HUB + 1, &[GAP], &[GAP]),
    ] {
        for number in 1..=2 {
            world.publish(HUB, &format!("down {number}"));
            world.publish(A, &format!("up {number}"));
            world.step(STEP);
            world.cut(A);
        }
        world.publish(A, "down local");
        assert_eq!(world.receive(here), ["down local"]);
        world.connect(A, node);
        assert_eq!(world.receive(here), down);
        assert_eq!(world.read(there), up);
    }
}

#[test]
fn another_node_of_the_edge_takes_over() {
    let mut world = World::new(&[1, 2]);
    let subscriber = world.subscriber(A, &["t"]);
    world.pass(2);
    world.cut(A);
    world.connect(A + 1, HUB);
    assert_eq!(world.receive(subscriber), NOTHING);
    world.publish(HUB, "t 1");
    world.publish(A, "t 2");
    assert_eq!(world.receive(subscriber), ["t 2", "t 1"]);
}

#[test]
fn more_prefixes_than_the_hub_allows_are_shortened() {
    let mut world = World::new(&[1, 1]);
    let subscribers =
        Vec::from_iter((100..400).map(|it| world.subscriber(A, &[&format!("t{it}")])));
    world.pass(2);
    world.publish(HUB, "t399 1");
    assert_eq!(world.receive(subscribers[299]), ["t399 1"]);
}

#[test]
fn the_hub_learns_of_a_gap_before_the_first_contact_and_after_a_restart() {
    let mut world = World::apart(&[1, 1]);
    let subscriber = world.subscriber(HUB, &["up", "$zmesh.dropped"]);
    world.publish(A, "up 1");
    world.connect(A, HUB);
    assert_eq!(world.receive(subscriber), [GAP]);
    let edge = world.restart(A);
    world.pass(2);
    world.connect(edge, HUB);
    assert_eq!(world.receive(subscriber), [GAP]);
    world.kill(edge);
    let wiped = world.sites[1].start(Default::default());
    world.pass(4);
    world.connect(wiped, HUB);
    assert_eq!(world.receive(subscriber), [GAP]);
}

#[test]
fn a_message_during_the_move_to_another_node_arrives_or_is_reported() {
    for steps in 0..12 {
        let mut world = World::new(&[2, 1]);
        let subscriber = world.subscriber(HUB, &["up", "$zmesh.dropped"]);
        world.pass(2);
        world.cut(A);
        world.connect(A, HUB + 1);
        (0..steps).for_each(|_| world.step(STEP));
        world.read(subscriber);
        world.publish(A, "up 1");
        assert_ne!(world.receive(subscriber), NOTHING, "after {steps} steps");
    }
}

#[test]
fn a_node_that_was_reported_dead_misses_no_message_of_the_hub() {
    let mut world = World::new(&[1, 2]);
    let subscriber = world.subscriber(A + 1, &["t"]);
    world.pass(2);
    world.mesh(A).view_of(A, &[A], &[A]);
    world.pass(2);
    world.publish(HUB, "t 1");
    world.pass(1);
    world.mesh(A).update_view(A);
    assert_eq!(world.receive(subscriber), ["t 1"]);
}

#[test]
fn a_backlog_fills_a_slow_line() {
    const BYTES_PER_STEP: usize = 2500;
    let mut world = World::new(&[1, 1]);
    let subscriber = world.subscriber(A, &["t"]);
    world.pass(2);
    world.line(A).is_stalled[1] = true;
    let (mut credit, mut carried, mut on_line) = (0, 0, std::collections::VecDeque::new());
    for step in 0..1000 {
        // A small message first shows the delay of an empty line.
        let size = if step < 100 { 64 } else { 3000 };
        world.publish(HUB, &format!("t {}", noise(step, size)));
        world.step(zmesh_core::mesh::Time::from_millis(10));
        let (line, mut sent) = (world.line(A), Vec::new());
        credit = line.in_flight[1]
            .front()
            .map_or(0, |_| credit + BYTES_PER_STEP);
        while line.in_flight[1]
            .front()
            .is_some_and(|it| it.len() <= credit)
        {
            sent.extend(
                line.in_flight[1]
                    .pop_front()
                    .inspect(|it| credit -= it.len()),
            );
        }
        on_line.push_back(sent);
        let edge = line.ends[0].1;
        for packet in on_line.drain(..on_line.len().saturating_sub(13)).flatten() {
            carried += packet.len();
            world.mesh(A).send_chunk(A, edge, &packet);
        }
        world.read(subscriber);
    }
    assert!(carried > 800 * BYTES_PER_STEP, "{carried}");
}

#[test]
fn a_hub_publishes_nothing_that_has_waited_through_its_long_pause() {
    let mut world = World::new(&[1, 1]);
    let subscriber = world.subscriber(HUB, &["t"]);
    world.pass(2);
    world.publish(A, "t late");
    world.step(super::STEP);
    world.step(160 * super::STEP);
    assert_eq!(world.receive(subscriber), super::NOTHING);
}
