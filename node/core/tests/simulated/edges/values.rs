//! Last values across uplinks. The wall clocks of the edges are wrong by a day.

use zmesh_core::core::{ClientKind, Input};

use super::site::DAY;
use super::{A, B, HUB, NOTHING, STEP, World, assert_error};

#[test]
fn each_write_reaches_each_subscriber_once() {
    let mut world = World::new(&[2, 2, 1]);
    world.publish(HUB, "v1 old");
    let nodes = [HUB, A, A + 1, B];
    let subscribers = nodes.map(|it| world.subscriber(it, &["v", "$zmesh.ready"]));
    world.pass(2);
    subscribers
        .into_iter()
        .for_each(|it| assert_eq!(world.read(it), ["v1 old", "$zmesh.ready v"]));
    for node in nodes {
        let writes = ["v1 1", "v1 1", "v1 ", "v1 2"];
        writes.into_iter().for_each(|it| world.publish(node, it));
        world.pass(3);
        subscribers
            .into_iter()
            .for_each(|it| assert_eq!(world.read(it), writes, "{node} to {it:?}"));
    }
}

#[test]
fn an_edge_is_slowed_while_the_hub_lacks_the_memory_for_its_keys() {
    let mut world = World::new(&[1, 1]);
    // The budget holds 1000 keys.
    world.mesh(HUB).input(HUB, Input::Memory(Some(600_000)));
    let publisher = world.open(A, ClientKind::Dealer);
    for id in 0..2000 {
        world.send(publisher, &format!("$zmesh.publish {id} v{id} a"));
        if id % 50 == 49 {
            world.step(STEP);
        }
    }
    world.pass(1);
    let arrived = |world: &World| world.core(HUB).values().stats().topics;
    assert!(arrived(&world) < 1500, "{}", arrived(&world));
    world.pass(30);
    assert_eq!(arrived(&world), 2000);
}

#[test]
fn offline_writes_and_deletions_merge_by_their_time() {
    for (edge, restarts) in [(A, false), (B, false), (A, true), (B, true)] {
        let (mut world, mut edge) = (World::new(&[1, 1, 1]), edge);
        (1..=6).for_each(|it| world.publish(HUB, &format!("v{it} old")));
        world.subscriber(edge, &["v"]);
        world.pass(3);
        world.cut(edge);
        if restarts {
            edge = world.restart(edge);
            world.pass(2);
            world.subscriber(edge, &["v"]);
        }
        for (node, writes) in [
            (edge, &["v1 edge", "v2 ", "v3 edge"][..]),
            (HUB, &["v1 hub", "v2 hub", "v3 ", "v4 hub", "v5 hub", "v6 "]),
            (edge, &["v4 edge", "v5 "]),
        ] {
            writes.iter().for_each(|it| world.publish(node, it));
            world.pass(1);
        }
        assert_eq!(
            world.get(edge, "v"),
            ["v1 edge", "v3 edge", "v4 edge", "v6 old"]
        );
        world.connect(edge, HUB);
        world.pass(4);
        assert_eq!(
            [HUB, edge].map(|it| world.get(it, "v")),
            [["v1 hub", "v2 hub", "v4 edge"]; 2]
        );
    }
}

#[test]
fn a_stamp_from_the_future_counts_as_the_present() {
    let mut world = World::new(&[1, 1]);
    world.kill(HUB);
    world.ask(A, "$zmesh.publish 1 v1 future");
    world.sites[0].wall -= 10 * DAY;
    let hub = world.sites[0].start(Default::default());
    world.pass(2);
    let clock = world.core(hub).values().clock_start();
    world.connect(A, hub);
    world.pass(3);
    assert_eq!(world.get(hub, "v"), ["v1 future"]);
    assert!(world.core(hub).values().clock_start().get() < clock.get() + 1000);
}

#[test]
fn a_get_asks_the_hub_for_what_the_edge_does_not_keep() {
    let mut world = World::new(&[1, 2]);
    world.subscriber(A, &["va"]);
    [(HUB, "va 1"), (HUB, "vb 2"), (A, "vc 3"), (A, "vlocal 4")]
        .into_iter()
        .for_each(|it| world.publish(it.0, it.1));
    world.pass(2);
    assert_eq!(world.get(A + 1, "v"), ["va 1", "vb 2", "vc 3"]);
    world.publish(HUB, "vc 5");
    world.pass(1);
    world.cut(A);
    for node in [A, A + 1] {
        assert_eq!(
            ["va", "vc", "vlocal"].map(|it| world.get(node, it)),
            [["va 1"], ["vc 5"], ["vlocal 4"]]
        );
        assert_error(&world.ask(node, "$zmesh.get v"), "timeout");
    }
}

#[test]
fn a_long_outage_keeps_only_the_last_writes_and_repeats_no_value() {
    let mut world = World::new(&[1, 1]);
    let subscriber = world.subscriber(A, &["h1", "v1"]);
    ["h1 a", "h1 b", "v1 a"]
        .into_iter()
        .for_each(|it| world.publish(HUB, it));
    assert_eq!(world.receive(subscriber).len(), 3);
    world.cut(A);
    world.pass(31);
    (0..100).for_each(|it| {
        ["v2", "h2"]
            .into_iter()
            .for_each(|topic| world.publish(A, &format!("{topic} {it}")))
    });
    world.publish(HUB, "h1 c");
    assert_eq!(world.receive(subscriber), NOTHING);
    assert_eq!(world.core(A).uplink().unwrap().backlog.values, 4);
    world.connect(A, HUB);
    assert_eq!(world.receive(subscriber), ["h1 c"]);
    assert_eq!(world.get(HUB, "h2"), ["h2 97", "h2 98", "h2 99"]);
}

#[test]
fn writes_that_cross_end_equal_and_a_history_keeps_both() {
    let mut world = World::new(&[1, 1]);
    world.subscriber(A, &[""]);
    world.pass(2);
    for (first, second) in [(A, HUB), (HUB, A)] {
        for node in [first, second] {
            ["v", "h"]
                .into_iter()
                .for_each(|it| world.publish(node, &format!("{it}{first} {node}")));
            world.step(STEP);
        }
        world.pass(2);
        assert_eq!(
            [A, HUB].map(|it| world.get(it, &format!("v{first}")).remove(0)),
            [0; 2].map(|_| format!("v{first} {second}"))
        );
    }
    assert_eq!(world.get(HUB, "h").len(), 4);
}

#[test]
fn values_from_before_the_first_contact_fill_only_gaps() {
    let mut world = World::apart(&[1, 1]);
    world.subscriber(A, &["v"]);
    [(HUB, "vown1 hub"), (A, "vown1 edge"), (A, "vown2 edge")]
        .into_iter()
        .for_each(|it| world.publish(it.0, it.1));
    world.connect(A, HUB);
    world.pass(4);
    assert_eq!(
        [HUB, A].map(|it| world.get(it, "v")),
        [["vown1 hub", "vown2 edge"]; 2]
    );
}

#[test]
fn a_get_at_the_hub_follows_the_writes_of_all_nodes() {
    let mut world = World::new(&[1, 2]);
    world.sites[0].are_disks_stuck = true;
    world.ask(A, "$zmesh.publish 1 v1 acked");
    let readers = [A, A + 1].map(|it| world.dealer(it, "$zmesh.get v"));
    world.pass(6);
    for reader in readers {
        assert_error(&world.read(reader), "timeout earlier writes");
    }
    world.sites[0].are_disks_stuck = false;
    assert_eq!([A, A + 1].map(|it| world.get(it, "v")), [["v1 acked"]; 2]);
}

#[test]
fn a_get_of_one_topic_returns_no_other_at_hub_or_edge() {
    let mut world = World::new(&[2, 1]);
    let hub = world.open(HUB, zmesh_core::core::ClientKind::Dealer);
    // A space within the first frame keeps a longer topic in the same partition.
    for topic in ["v1", "v1 b", "v10"] {
        let frames = ["$zmesh.publish", topic, topic, "x"].map(str::as_bytes);
        world.mesh(HUB).send_frames(HUB, hub.1, &frames);
    }
    world.pass(2);
    for node in [HUB, HUB + 1, A] {
        assert_eq!(
            world.ask(node, "$zmesh.get-topic v1"),
            ["$zmesh.value v1 x", "$zmesh.end v1 1"]
        );
        assert_eq!(world.ask(node, "$zmesh.get-topic v2"), ["$zmesh.end v2 0"]);
    }
}

#[test]
fn an_edge_that_stops_after_its_subscriber_answers_gets_offline() {
    let mut world = World::new(&[1, 1]);
    world.publish(HUB, "v1 a");
    let subscriber = world.subscriber(A, &["v"]);
    assert_eq!(world.receive(subscriber), ["v1 a"]);
    world.close(subscriber);
    world.pass(2);
    // It also starts before its programs.
    let edge = world.restart(A);
    world.pass(4);
    world.connect(edge, HUB);
    world.publish(HUB, "v1 b");
    world.pass(3);
    let edge = world.restart(edge);
    world.pass(4);
    assert_eq!(world.get(edge, "v"), ["v1 b"]);
    world.connect(edge, HUB);
    (0..1250).for_each(|_| world.step(4 * STEP));
    world.cut(edge);
    assert_error(&world.ask(edge, "$zmesh.get v"), "timeout");
}

#[test]
fn a_snapshot_at_an_edge_waits_for_the_values_of_the_hub() {
    let mut world = World::new(&[1, 1]);
    world.publish(HUB, "v1 old");
    world.line(A).is_stalled = [true; 2];
    let watcher = world.subscriber(A, &["$zmesh.current", "v"]);
    world.pass(6);
    assert_eq!(
        world.read(watcher),
        ["$zmesh.current begin", "$zmesh.current pending"]
    );
    world.line(A).is_stalled = [false; 2];
    world.pass(2);
    let snapshot = ["$zmesh.current begin", "v1 old", "$zmesh.current complete"];
    assert_eq!(world.read(watcher)[1..], snapshot);
}
