//! Gets at nodes that were new or paused when others went, or that saw them return only briefly.

use std::collections::BTreeSet;
use std::time::Duration;

use chaos_tests::oracle::Kind;
use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::network::{Firewall, HostId};
use chaos_tests::sim::patterns::Socket;
use chaos_tests::sim::patterns::state::WritePlan;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::world::World;
use zmesh_core::mesh::Coverage;

use super::{FIRST, Mesh, NAMES, coverages, get, start, with_values};
use crate::{first_seed, little_traffic};

fn pause(mesh: &mut Mesh, ids: &[u32], seconds: u64) {
    for id in ids {
        mesh.0.stall(ProcessId(*id), Duration::from_secs(seconds));
    }
}

/// The first node acks values while these are paused. Others die before the pause ends.
fn ack_and_die(mesh: &mut Mesh, paused: &[u32], killed: &[u32]) {
    // A node that loses several peers at once takes itself for isolated, and acks nothing.
    for (later, id) in paused.iter().enumerate().rev() {
        pause(mesh, &[*id], 13 + 6 * later as u64);
        mesh.run(6.0);
    }
    mesh.send_to_all("$zmesh.publish", "value");
    killed.iter().for_each(|it| mesh.0.kill(ProcessId(*it)));
}

#[test]
fn a_node_that_joins_before_two_others_are_reported_dead_awaits_them() {
    for disks in [0, 3] {
        let mut mesh = with_values(3, disks);
        match disks {
            0 => pause(&mut mesh, &[2, 3], 60),
            _ => (2..=3).for_each(|it| mesh.0.kill(ProcessId(it))),
        }
        start(&mut mesh, &[3]);
        mesh.0.kill(FIRST);
        mesh.run(10.0);
        assert_eq!(coverages(&mesh).pop(), Some(Coverage::Partial), "{disks}");
    }
}

#[test]
fn a_later_node_stops_waiting_when_its_peer_does() {
    let mut mesh = with_values(3, 0);
    pause(&mut mesh, &[2], 25);
    pause(&mut mesh, &[3], 60);
    mesh.run(8.0);
    start(&mut mesh, &[3]);
    assert_eq!(coverages(&mesh).pop(), Some(Coverage::Partial));
    mesh.run(15.0);
    assert_eq!(get(&mut mesh), Ok(NAMES));
}

#[test]
fn a_disk_that_goes_while_all_others_are_paused_is_awaited() {
    for paused in [&[2][..], &[2, 3]] {
        let mut mesh = Mesh::start(1 + paused.len(), 3);
        ack_and_die(&mut mesh, paused, &[1]);
        mesh.run(15.0);
        assert_eq!(get(&mut mesh), Err(0), "{paused:?}");
        start(&mut mesh, &[0]);
        assert_eq!(get(&mut mesh), Ok(NAMES));
    }
}

#[test]
fn a_paused_node_relies_on_one_that_has_kept_running() {
    let mut mesh = Mesh::start(3, 3);
    ack_and_die(&mut mesh, &[2], &[1]);
    mesh.run(15.0);
    assert_eq!(get(&mut mesh), Ok(NAMES));
}

#[test]
fn a_paused_zone_has_no_replicas() {
    let mut mesh = Mesh::start_with(3, |plan| {
        (plan.site.zones, plan.disks) = (2, DiskPlan::everywhere(3));
    });
    ack_and_die(&mut mesh, &[2], &[1, 3]);
    mesh.run(15.0);
    assert_eq!(get(&mut mesh), Err(0));
}

/// Two owners in one zone, and a node with weight 0 in another, which has owned before them.
#[test]
fn a_zone_on_standby_has_no_replicas() {
    let mut mesh = Mesh::start_with(1, |plan| {
        (plan.site.zones, plan.disks) = (2, DiskPlan::everywhere(4));
        plan.site.weightless = [HostId(0)].into();
    });
    start(&mut mesh, &[1, 3]);
    mesh.send_to_all("$zmesh.publish", "value");
    mesh.kill_all_but_first();
    mesh.run(15.0);
    assert_eq!(get(&mut mesh), Err(0));
    start(&mut mesh, &[1, 3]);
    assert_eq!(get(&mut mesh), Ok(NAMES));
}

#[test]
fn a_node_that_continues_only_for_a_moment_stays_awaited() {
    let mut mesh = with_values(3, 3);
    let second = mesh.node(ProcessId(2)).core.mesh().me();
    pause(&mut mesh, &[2], 12);
    mesh.0.kill(ProcessId(3));
    mesh.run(11.0);
    let end = mesh.0.now + Duration::from_secs(20);
    while !mesh.node(FIRST).core.mesh().is_answering(second) {
        assert!(mesh.0.step(end));
    }
    mesh.0.kill(ProcessId(2));
    mesh.run(10.0);
    assert!(get(&mut mesh).is_err());
}

#[test]
fn a_paused_node_does_not_rely_on_one_that_has_started_later() {
    let mut mesh = Mesh::start(2, 3);
    pause(&mut mesh, &[2], 25);
    mesh.run(6.0);
    mesh.send_to_all("$zmesh.publish", "value");
    mesh.0.lose_host(FIRST);
    start(&mut mesh, &[2]);
    mesh.run(15.0);
    assert_eq!(get(&mut mesh), Err(0));
}

#[test]
fn readers_wait_while_returned_values_arrive_over_a_slow_link() {
    let mut mesh = Mesh::start_with(4, |plan| {
        plan.window = 32 << 10;
    });
    let client = mesh.0.connect(FIRST, Socket::Dealer);
    for (prefix, bytes) in [("v.large", 5000), ("v.little", 1)] {
        for name in (0..100).map(|it| format!("{prefix}{it}")) {
            mesh.0.send(
                client,
                &["$zmesh.publish", &name, &name, &"x".repeat(bytes)],
            );
            mesh.run(0.02);
        }
    }
    pause(&mut mesh, &[3], 12);
    mesh.0.kill(ProcessId(4));
    // It will own some of the missing values.
    mesh.0.start(HostId(4), false);
    mesh.run(11.0);
    mesh.0.net.path(HostId(2), HostId(4)).bandwidth = 40_000;
    let ask = |_| mesh.command(ProcessId(2), &[b"$zmesh.get", b"v.little"]);
    let readers = Vec::from_iter((0..60).map(ask));
    mesh.run(5.0);
    let ends = readers
        .into_iter()
        .filter_map(|it| mesh.0.receive(it).pop());
    let counts = ends
        .filter(|it| it[0] == "$zmesh.end")
        .map(|it| it[2].clone());
    assert_eq!(Vec::from_iter(BTreeSet::from_iter(counts)), ["100"]);
}

#[test]
fn no_get_lacks_values_after_a_short_return_between_two_pauses() {
    for seconds in [12.01, 12.1, 12.4, 13.2] {
        let mut mesh = with_values(3, 3);
        pause(&mut mesh, &[2], 12);
        mesh.0.kill(ProcessId(3));
        mesh.run(seconds);
        pause(&mut mesh, &[2], 30);
        mesh.run(15.0);
        assert_eq!(get(&mut mesh).unwrap_or(NAMES), NAMES, "{seconds}");
    }
}

#[test]
fn a_subscriber_gets_its_values_when_its_node_becomes_reachable() {
    let (mut mesh, host) = (with_values(2, 0), HostId(2));
    let world = &mut mesh.0;
    (world.net).close_port(host, Firewall::Drop, world.now, &mut world.agenda);
    let new = world.start(host, false);
    mesh.run(25.0);
    let client = mesh.0.connect_subscriber(new, &["v."]);
    mesh.run(65.0);
    assert_eq!(mesh.0.receive(client).len(), 0);
    mesh.0.net.open_port(host);
    mesh.run(20.0);
    assert_eq!(mesh.0.receive(client).len(), NAMES);
}

/// Ordinary runs have few gets, so they rarely meet a short gap.
#[test]
fn nightly_frequent_gets_at_every_node_lack_no_value() {
    let (first, mut tables, mut broken) = (first_seed(), Tables::default(), Vec::new());
    for seed in (0..30).map(|it| first.wrapping_add(it)) {
        let mut plan = Plan::of_seed(seed, Some(2 + seed as usize % 3));
        little_traffic(&mut plan);
        plan.writes = WritePlan::calm();
        plan.writes.every *= 5;
        for (fault, mean) in [(Fault::Stall, 12), (Fault::Kill, 25)] {
            plan.faults.push((fault, Duration::from_secs(mean)));
        }
        let (mut world, mut reading) = (World::new(plan, tables), BTreeSet::new());
        assert!(world.begin());
        world.begin_trouble();
        world.run_until(world.plan.trouble, |world| {
            for id in world.ready().into_iter().filter(|it| reading.insert(*it)) {
                world.open_getter(id, Duration::from_millis(500));
            }
            false
        });
        // The mesh is not idle, so the other verdicts do not count.
        world.watch.judge();
        let mut found = world.watch.verdict.violations.into_iter();
        broken.extend(
            found
                .find(|it| it.0 == Kind::ValueLost)
                .map(|it| (seed, it)),
        );
        tables = world.tables;
    }
    assert_eq!(broken, []);
}

#[test]
fn a_node_that_nobody_could_link_to_awaits_the_last_member() {
    let mut mesh = with_values(1, 2);
    let world = &mut mesh.0;
    (world.net).close_port(HostId(1), Firewall::Reject, world.now, &mut world.agenda);
    start(&mut mesh, &[1]);
    mesh.0.kill(FIRST);
    mesh.0.net.open_port(HostId(1));
    mesh.run(20.0);
    assert_eq!(coverages(&mesh), [Coverage::Partial]);
    start(&mut mesh, &[0]);
    assert_eq!(get(&mut mesh), Ok(NAMES));
}
