//! The later write wins, whatever delays, merges and clocks suggest.

use zmesh_core::core::Input;

use super::losses::{restart, write};
use super::site::DAY;
use super::{A, B, HUB, STEP, World};

fn write_all(world: &mut World, writes: &[(u64, &str)]) {
    writes.iter().for_each(|it| write(world, it.0, it.1));
}

#[test]
fn a_late_first_ping_or_pong_misdates_no_write() {
    for direction in 0..2 {
        let mut world = World::new(&[1, 1]);
        let edge = restart(&mut world, A);
        world.connect(edge, HUB);
        world.line(A).is_stalled[direction] = true;
        write_all(&mut world, &[(HUB, "v1 old"), (edge, "v1 new")]);
        write_all(&mut world, &[(edge, "v2 old"), (HUB, "v2 new")]);
        world.line(A).is_stalled[direction] = false;
        world.pass(4);
        assert_eq!(world.get(HUB, "v"), ["v1 new", "v2 new"], "{direction}");
    }
}

#[test]
fn waiting_writes_keep_their_place_when_the_hub_restarts_with_another_clock() {
    for (days, writer) in [(19_990, A), (20_010, A), (19_990, A + 1), (20_010, A + 1)] {
        let mut world = World::new(&[1, 2]);
        world.cut(A);
        write_all(
            &mut world,
            &[(writer, "v1 old"), (HUB, "v1 new"), (HUB, "v2 old")],
        );
        let disk = world.kill(HUB);
        world.pass(10);
        write_all(&mut world, &[(writer, "v2 new"), (writer, "v3 old")]);
        world.sites[0].wall = days * DAY;
        let hub = world.sites[0].start(disk);
        world.pass(3);
        write_all(
            &mut world,
            &[(hub, "v3 new"), (hub, "v4 old"), (writer, "v4 new")],
        );
        write_all(&mut world, &[(writer, "v5 old"), (hub, "v5 new")]);
        world.connect(A, hub);
        world.pass(4);
        let expected = [1, 2, 3, 4, 5].map(|it| format!("v{it} new"));
        assert_eq!(world.get(hub, "v"), expected, "{days} {writer}");
    }
}

#[test]
fn two_edges_keep_the_order_of_their_writes_when_the_hub_loses_its_downtime() {
    for (first, second) in [(A, B), (B, A)] {
        let mut world = World::new(&[1, 1, 1]);
        write(&mut world, HUB, "v0 stored");
        let disk = world.kill(HUB);
        write_all(&mut world, &[(first, "v1 old"), (second, "v1 new")]);
        world.sites[0].wall = 19_990 * DAY;
        let hub = world.sites[0].start(disk);
        world.pass(3);
        for edge in [A, B] {
            // The two get differently rounded times.
            world.step(STEP / 500);
            world.connect(edge, hub);
            world.pass(2);
        }
        assert_eq!(world.get(hub, "v1"), ["v1 new"], "{first}");
    }
}

#[test]
fn writes_on_the_line_are_redated_when_the_hubs_clock_steps() {
    let mut world = World::new(&[1, 1]);
    let hub = world.restart(HUB);
    while world.core(hub).is_restoring() {
        world.step(STEP);
    }
    world.connect(A, hub);
    (0..20).for_each(|_| world.step(STEP / 20));
    world.line(A).is_stalled = [true; 2];
    // A node follows its wall clock for a second after its start.
    let before = world.core(hub).values().clock_start();
    world.mesh(hub).input(hub, Input::Clock(20_010 * DAY));
    assert!(world.core(hub).values().clock_start() > before);
    write_all(&mut world, &[(hub, "v1 old"), (A, "v1 new")]);
    world.line(A).is_stalled = [false; 2];
    world.pass(8);
    assert_eq!(world.get(hub, "v"), ["v1 new"]);
}

#[test]
fn nodes_that_start_together_share_their_clock_before_they_join() {
    let mut world = World::new(&[2]);
    let nodes = [HUB, HUB + 1].map(|it| world.kill(it)).map(|disk| {
        world.sites[0].wall += DAY;
        world.sites[0].start(disk)
    });
    world.sites[0].joining.clear();
    let may_join = |world: &World, it| {
        !world.core(it).is_restoring() && world.core(it).router().may_join(world.sites[0].mesh.now)
    };
    while !nodes.iter().any(|it| may_join(&world, *it)) {
        world.step(STEP);
    }
    let [one, other] = nodes.map(|it| world.core(it).values().clock_start());
    assert_eq!(one, other);
}

#[test]
fn an_edge_follows_its_own_write_after_both_sides_have_lost_their_clocks() {
    let mut world = World::new(&[1, 1]);
    write(&mut world, A, "v1 old");
    let disk = world.kill(HUB);
    world.sites.iter_mut().for_each(|it| it.wall = DAY);
    let edge = restart(&mut world, A);
    write(&mut world, edge, "v1 new");
    world.pass(20);
    let hub = world.sites[0].start(disk);
    world.pass(3);
    world.connect(edge, hub);
    world.pass(4);
    assert_eq!(world.get(hub, "v"), ["v1 new"]);
}

#[test]
fn a_short_contact_dates_the_waiting_writes_for_good() {
    let mut world = World::new(&[1, 1]);
    world.sites[1].wall += DAY;
    let edge = restart(&mut world, A);
    write_all(&mut world, &[(edge, "v1 old"), (HUB, "v1 new")]);
    world.connect(edge, HUB);
    while world.core(edge).uplink().unwrap().route.is_none() {
        world.step(STEP);
    }
    world.cut(edge);
    world.pass(1);
    let edge = restart(&mut world, edge);
    world.connect(edge, HUB);
    world.pass(4);
    assert_eq!(world.get(HUB, "v"), ["v1 new"]);
}

#[test]
fn nodes_that_restart_in_turn_pass_on_the_age_of_a_write() {
    let mut world = World::new(&[1, 2]);
    let disks = [A, A + 1].map(|it| world.kill(it));
    world.sites[1].wall += DAY;
    let mut nodes = disks.map(|it| world.sites[1].start(it));
    world.pass(8);
    write_all(&mut world, &[(nodes[0], "v1 old"), (HUB, "v1 new")]);
    for node in [0, 1, 0] {
        nodes[node] = restart(&mut world, nodes[node]);
    }
    world.connect(nodes[0], HUB);
    world.pass(5);
    assert_eq!(world.get(HUB, "v"), ["v1 new"]);
}

#[test]
fn a_waiting_write_replaces_no_later_value_whose_nodes_are_away() {
    let mut world = World::new(&[3, 1]);
    let values = |value| Vec::from_iter((10..30).map(|it| format!("v{it} {value}")));
    let subscriber = world.subscriber(HUB, &["v"]);
    world.cut(A);
    values("old").iter().for_each(|it| write(&mut world, A, it));
    for value in values("new") {
        write(&mut world, HUB, &value);
    }
    let disks = [HUB + 1, HUB + 2].map(|it| world.kill(it));
    world.pass(5);
    // The node that has taken the later values also passes on the earlier ones.
    world.connect(A, HUB);
    world.pass(5);
    assert_eq!(world.read(subscriber), values("new"));
    // The hub forgets the keys of the writes.
    world.pass(15 * 60);
    for disk in disks {
        world.sites[0].start(disk);
        world.pass(5);
    }
    world.pass(15);
    let got = world.ask(HUB, "$zmesh.get v");
    assert_eq!(got.iter().filter(|it| it.ends_with(" new")).count(), 20);
}

#[test]
fn the_order_in_the_outbox_does_not_decide() {
    for (first, second) in [(A, A + 1), (A + 1, A)] {
        let mut world = World::new(&[1, 2]);
        world.cut(A);
        world.mesh(A).separated.insert((first, second));
        for (node, value) in [(first, "old"), (second, "new")] {
            world.publish(node, &format!("v1 {value}"));
            world.step(STEP);
        }
        world.mesh(A).separated.clear();
        world.pass(3);
        world.connect(A, HUB);
        world.pass(4);
        assert_eq!(world.get(HUB, "v"), ["v1 new"]);
    }
}

#[test]
fn a_value_of_the_hub_replaces_no_later_write_that_is_on_its_way() {
    for (keeper, writer) in [(A, A + 1), (A + 1, A)] {
        let mut world = World::apart(&[1, 2]);
        world.connect(keeper, HUB);
        let subscriber = world.subscriber(writer, &["v"]);
        world.pass(4);
        world.mesh(A).separated.insert((keeper, writer));
        for (node, value) in [(HUB, "old"), (writer, "new")] {
            (0..10).for_each(|it| world.publish(node, &format!("v{it} {value}")));
            (0..3).for_each(|_| world.step(STEP));
        }
        world.mesh(A).separated.clear();
        let messages = world.receive(subscriber);
        for topic in (0..10).map(|it| format!("v{it} ")) {
            let values = messages.iter().filter_map(|it| it.strip_prefix(&topic));
            let values = Vec::from_iter(values.skip_while(|it| *it == "old"));
            assert_eq!(values, ["new"], "{topic}at {writer}");
        }
    }
}

#[test]
fn an_edge_of_several_nodes_gets_each_message_of_a_burst() {
    let mut world = World::new(&[1, 2]);
    let subscriber = world.subscriber(A, &["v"]);
    world.pass(2);
    let messages = Vec::from_iter((0..100).map(|it| format!("v1 {it:0300}")));
    messages.iter().for_each(|it| world.publish(HUB, it));
    assert_eq!(world.receive(subscriber), messages);
}

#[test]
fn a_handoff_that_reorders_the_outbox_erases_no_waiting_write() {
    let all = [A, A + 1, A + 2];
    for writer in all {
        let mut world = World::new(&[1, 3]);
        world.cut(A);
        // The outbox is compacted once the session has ended.
        world.pass(40);
        write(&mut world, HUB, "v1 old");
        write(&mut world, writer, "v1 first");
        // Only the writer takes itself for the owner, so the keeper goes on.
        world.mesh(A).view_of(writer, &all[..], &[writer]);
        world.publish(writer, "v2 second");
        world.pass(2);
        world.mesh(A).view_of(writer, &all, &all);
        world.pass(8);
        world.connect(A, HUB);
        world.pass(5);
        assert_eq!(world.get(HUB, "v"), ["v1 first", "v2 second"], "{writer}");
    }
}
