//! A thin line is shared by all queues and services, and carries nothing needless.

use zmesh_core::disk::Rows;
use zmesh_core::mesh::Time;

use super::losses::{restart, write};
use super::site::MAX_MESSAGE;
use super::{A, HUB, NOTHING, STEP, World, split};
use crate::disks::{self, Table};
use crate::recorded::unhex;

/// More than a new session sends before its first ack.
fn large() -> String {
    // Digits of a simple generator, so that compression does not help.
    let numbers = (0..MAX_MESSAGE as u64 / 20).map(|it| it.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    numbers.map(|it| format!("{it:016x}")).collect()
}

/// The lengths of the last frames.
fn lengths(messages: &[String]) -> Vec<usize> {
    let last = messages.iter().filter_map(|it| it.rsplit(' ').next());
    last.map(str::len).collect()
}

#[test]
fn a_large_task_delays_only_its_own_queue() {
    for (from, to) in [(A, HUB), (HUB, A)] {
        let (mut world, large) = (World::new(&[1, 1]), large());
        let worker = world.dealer(to, "$zmesh.work photos 2");
        world.send(worker, "$zmesh.work alarms 1");
        world.pass(2);
        world.line(A).is_stalled = [true; 2];
        for (id, task) in [&format!("photos {large}"), "photos 22", "alarms 1"]
            .into_iter()
            .enumerate()
        {
            world.ask(from, &format!("$zmesh.push {id} {task}"));
        }
        world.line(A).is_stalled = [false; 2];
        // At an edge, the parts for a worker are taken as it reads.
        let tasks = Vec::from_iter((0..4).flat_map(|_| world.receive(worker)));
        assert_eq!(lengths(&tasks), [1, large.len(), 2]);
    }
}

#[test]
fn a_large_request_or_reply_delays_no_other_service() {
    for (from, to) in [(A, HUB), (HUB, A)] {
        for is_reply in [false, true] {
            let (mut world, large) = (World::new(&[1, 1]), large());
            let worker = world.dealer(to, "$zmesh.serve scan 1");
            world.send(worker, "$zmesh.serve ping 1");
            world.pass(2);
            let body = if is_reply { "22" } else { &large };
            let caller = world.dealer(from, &format!("$zmesh.request 1 scan {body}"));
            world.send(caller, "$zmesh.request 2 ping 1");
            let mut requests = world.receive(worker);
            if !is_reply {
                assert_eq!(lengths(&requests), [1, large.len()]);
                continue;
            }
            requests.sort_by_key(|it| it.ends_with(" 1"));
            for (request, body) in requests.iter().zip([&large, "1"]) {
                world.send(worker, &format!("{} {body}", split(request).0));
            }
            assert_eq!(lengths(&world.receive(caller)), [1, large.len()]);
        }
    }
}

fn price(number: u64) -> String {
    let digits = (1..=6).map(|it| (it * number).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let digits = String::from_iter(digits.map(|it| format!("{it:016x}")));
    format!("v{number} {digits}")
}

#[test]
fn after_a_break_only_changed_values_and_deletions_cross() {
    for (count, restarts) in [(20, false), (500, false), (500, true)] {
        let (mut world, mut edge) = (World::new(&[2, 1]), A);
        let mut subscriber = world.subscriber(edge, &["v", "h"]);
        let publisher = world.open(HUB, zmesh_core::core::ClientKind::Publisher);
        let values = Vec::from_iter((1..=count).map(price).chain(["h1 a".into(), "h1 b".into()]));
        values.iter().for_each(|it| world.send(publisher, it));
        world.pass(2);
        assert_eq!(world.receive(subscriber).len(), values.len());
        world.cut(edge);
        if restarts {
            edge = restart(&mut world, edge);
            subscriber = world.subscriber(edge, &["v", "h"]);
            assert_eq!(world.receive(subscriber).len(), values.len());
        }
        let changes = ["h1 c", "v0 new", "v1 changed", "v2 "];
        changes.iter().for_each(|it| world.send(publisher, it));
        world.pass(1);
        world.bytes = [0; 2];
        world.connect(edge, HUB + 1);
        world.pass(2);
        let mut received = world.receive(subscriber);
        received.sort();
        assert_eq!(received, changes);
        let (size, cost) = (values.concat().len(), world.bytes.iter().sum::<usize>());
        assert!(cost < 1000.max(size / 10), "{cost} of {size} bytes");
        assert_eq!(world.get(edge, "v"), world.get(HUB, "v"));
    }
}

#[test]
fn a_value_that_changes_at_any_step_of_a_comparison_arrives() {
    let (mut world, count) = (World::new(&[2, 1]), 40);
    let subscriber = world.subscriber(A, &["v"]);
    (0..count).for_each(|it| world.publish(HUB, &format!("v{it} old")));
    world.pass(2);
    world.cut(A);
    world.connect(A, HUB + 1);
    world.read(subscriber);
    let changes = Vec::from_iter((10..26).map(|it| format!("v{it} {}", ["new", ""][it % 2])));
    for change in &changes {
        world.publish(HUB, change);
        world.step(STEP);
    }
    let mut received = world.receive(subscriber);
    received.sort();
    assert_eq!(received, changes);
    assert_eq!(world.receive(subscriber), NOTHING);
}

fn backup(world: &mut World) -> Rows {
    let (mut table, mut rows, mut next) = (Table::new(), Rows::default(), Some(Vec::new()));
    while let Some(cursor) = next {
        let page = world
            .mesh(HUB)
            .at(HUB, |it, now| it.read_backup(&cursor, None, now).unwrap());
        disks::write(&mut table, &page.rows);
        next = page.next;
    }
    table.iter().for_each(|it| rows.read(it.0, it.1).unwrap());
    rows
}

#[test]
fn a_value_that_is_offered_again_keeps_its_time() {
    for restarts in [false, true] {
        let (mut world, mut edge) = (World::new(&[1, 2]), A);
        for message in ["v1 100", "v2 100"] {
            write(&mut world, edge, message);
        }
        world.cut(edge);
        write(&mut world, HUB, "v2 900");
        let rows = backup(&mut world);
        world.kill(HUB);
        // The second hub takes the next write, and loses it.
        let hub = world.sites[0].start(Default::default());
        world.pass(3);
        world.connect(edge, hub);
        write(&mut world, edge, "v1 900");
        world.pass(2);
        world.kill(hub);
        if restarts {
            edge = restart(&mut world, edge);
        }
        let hub = world.sites[0].start(Default::default());
        world.pass(3);
        world.connect(edge, hub);
        world.pass(6);
        assert_eq!(world.get(hub, "v"), ["v1 900", "v2 100"]);
        for part in rows.into_parts() {
            world
                .mesh(HUB)
                .at(hub, |it, now| it.add_backup(part, false, now));
        }
        world.pass(2);
        let all = [hub, edge].map(|it| world.get(it, "v"));
        assert_eq!(all, [["v1 900", "v2 900"]; 2]);
    }
}

#[test]
fn both_limits_of_silence_follow_the_time_between_pings() {
    let mut world = World::apart(&[2, 1]);
    let every = Time::from_secs(40);
    world.mesh(A).at(A, |it, _| it.set_uplink_ping(every));
    world.connect(A, HUB);
    world.pass(8);
    let pass = |world: &mut World, seconds| (0..2 * seconds).for_each(|_| world.step(4 * STEP));
    world.bytes = [0; 2];
    pass(&mut world, 30);
    assert_eq!(world.bytes, [0; 2]);
    assert!(world.core(HUB + 1).known_edges()[0].is_online);
    world.line(A).is_stalled = [true; 2];
    pass(&mut world, 80);
    assert!(!world.lines.is_empty());
    pass(&mut world, 10);
    assert!(world.lines.is_empty());
}

#[test]
fn a_hub_of_version_1_gets_its_pings_whatever_the_setting() {
    let mut world = World::apart(&[1, 1]);
    let every = Time::from_secs(60);
    world.mesh(A).at(A, |it, _| it.set_uplink_ping(every));
    let (_, hub) = world.open(A, zmesh_core::core::ClientKind::Uplink);
    let recorded = include_str!("../recorded/uplinks-1-hub.txt").lines();
    for line in recorded.filter(|it| !it.starts_with('#')).take(2) {
        world.mesh(A).send_chunk(A, hub, &unhex(line));
    }
    world.pass(1);
    assert!(world.core(A).uplink().unwrap().route.is_some());
    world.mesh(A).read(A, hub);
    world.pass(10);
    let packets = world.mesh(A).read(A, hub).concat();
    assert_eq!(packets.iter().filter(|it| it[0] == 3).count(), 2);
}
