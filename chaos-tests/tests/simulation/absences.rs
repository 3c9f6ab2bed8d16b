//! What clients and operators see while data may be missing, and that they see it only then.

#[path = "absences/copies.rs"]
mod copies;
#[path = "absences/followers.rs"]
mod followers;
#[path = "absences/losses.rs"]
mod losses;
#[path = "absences/restarts.rs"]
mod restarts;
#[path = "absences/witnesses.rs"]
mod witnesses;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::faults::Absence;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::process::ProcessId;
use zmesh_core::mesh::Coverage;

use super::scripts::{FIRST, Mesh, NAMES};

fn with_values(nodes: usize, disks: usize) -> Mesh {
    let mut mesh = Mesh::start(nodes, disks);
    mesh.send_to_all("$zmesh.publish", "value");
    mesh
}

/// The number of values: as an error if a timeout follows them.
fn get(mesh: &mut Mesh) -> Result<usize, usize> {
    let client = mesh.command(mesh.0.ids()[0], &[b"$zmesh.get", b"v."]);
    let mut messages = mesh.0.receive(client);
    let end = messages.pop().unwrap();
    if end[0] == "$zmesh.end" {
        return Ok(messages.len());
    }
    assert_eq!(end[1], "timeout");
    Err(messages.len())
}

fn start(mesh: &mut Mesh, hosts: &[u16]) {
    for host in hosts {
        mesh.0.start(HostId(*host), false);
    }
    mesh.run(15.0);
}

fn accept_loss(mesh: &mut Mesh) {
    (mesh.0).with_data(FIRST, |data, now, _| data.core.accept_loss(now));
}

/// The last of four nodes with disks, and the number of its values.
fn survivor() -> (Mesh, usize) {
    let mut mesh = with_values(4, 4);
    mesh.kill_all_but_first();
    let found = get(&mut mesh).unwrap_err();
    assert!((1..NAMES).contains(&found));
    (mesh, found)
}

#[test]
fn a_get_returns_what_there_is_and_fails_until_the_disks_are_back() {
    let (mut mesh, _) = survivor();
    start(&mut mesh, &[1, 2, 3]);
    assert_eq!(get(&mut mesh), Ok(NAMES));
    assert!(mesh.node(FIRST).core.absences().disks().is_empty());
}

#[test]
fn ten_minutes_or_a_command_end_the_wait_and_the_disks_stay_named() {
    for end in [accept_loss, |mesh: &mut Mesh| mesh.run(590.0)] {
        let (mut mesh, found) = survivor();
        end(&mut mesh);
        assert_eq!(get(&mut mesh), Ok(found));
        assert_eq!(mesh.node(FIRST).core.absences().disks().len(), 3);
    }
}

#[test]
fn a_paged_get_that_has_missed_values_fails_even_after_the_wait() {
    let page = |mesh: &mut Mesh, next: &[u8]| -> Vec<Bytes> {
        let client = mesh.command(FIRST, &[b"", b"$zmesh.get", b"v.new", next]);
        mesh.0.receive(client).remove(0)
    };
    let (mut mesh, _) = survivor();
    mesh.command(FIRST, &[b"$zmesh.publish", b"id", b"v.new", b"17"]);
    let first = page(&mut mesh, b"");
    assert_eq!(first[3..], ["1", "2", "v.new", "17"]);
    accept_loss(&mut mesh);
    assert_eq!(page(&mut mesh, &first[2])[2], "timeout");
}

#[test]
fn a_later_node_learns_who_is_awaited() {
    let (mut mesh, _) = survivor();
    start(&mut mesh, &[1]);
    mesh.0.leave(FIRST);
    mesh.run(15.0);
    assert!(get(&mut mesh).is_err());
}

#[test]
fn a_node_that_has_not_met_its_mesh_fails_gets() {
    for disks in [0, 3] {
        let mut mesh = with_values(3, disks);
        mesh.0.ids().into_iter().for_each(|it| mesh.0.kill(it));
        start(&mut mesh, &[0]);
        assert!(get(&mut mesh).is_err());
        start(&mut mesh, &[1]);
        assert_eq!(get(&mut mesh).is_err(), disks > 0);
        start(&mut mesh, &[2]);
        assert_eq!(get(&mut mesh), Ok(NAMES * disks / 3));
    }
}

#[test]
fn nodes_without_disks_are_awaited_only_if_they_may_still_run() {
    let mut mesh = with_values(4, 0);
    for host in [2, 3] {
        (mesh.0).take_away(HostId(host), Absence::Cut, Duration::from_secs(20));
    }
    mesh.0.enter_script();
    mesh.run(15.0);
    assert!(get(&mut mesh).unwrap_err() > 0);
    mesh.run(30.0);
    assert_eq!(get(&mut mesh), Ok(NAMES));
    mesh.kill_all_but_first();
    assert!(get(&mut mesh).is_ok());
}

#[test]
fn one_dead_node_and_a_rolling_restart_raise_no_doubt() {
    let watch = |mesh: &mut Mesh| {
        let end = mesh.0.now + Duration::from_secs(6);
        while mesh.0.step(end) {
            let mut nodes = mesh.0.processes.values().flat_map(|it| &it.data);
            assert!(nodes.all(|it| it.core.mesh().coverage() == Coverage::Complete));
        }
    };
    let mut mesh = with_values(4, 4);
    mesh.0.kill(ProcessId(4));
    for (host, id) in (0..).zip(mesh.0.ids()) {
        mesh.0.leave(id);
        while mesh.0.ids().contains(&id) {
            watch(&mut mesh);
        }
        mesh.0.start(HostId(host), false);
        watch(&mut mesh);
    }
    assert_eq!(get(&mut mesh), Ok(NAMES));
}

#[test]
fn nodes_that_stop_together_report_their_values_unless_they_have_disks() {
    for disks in [0, 3] {
        let mut mesh = with_values(3, disks);
        mesh.0.ids().into_iter().for_each(|it| _ = mesh.0.leave(it));
        let (end, mut reported) = (mesh.0.now + Duration::from_secs(40), BTreeMap::new());
        while mesh.0.step(end) {
            for id in mesh.0.ids() {
                reported.insert(id, mesh.node(id).core.values().topics_abandoned());
            }
        }
        let reported: usize = reported.values().sum();
        assert_eq!(reported.min(NAMES), NAMES * usize::from(disks == 0));
    }
}

/// Kills the nodes from this position on, and empties the disks of some hosts.
fn crash(mesh: &mut Mesh, first: usize, emptied: &[u16]) {
    let ids = mesh.0.ids().into_iter().skip(first);
    ids.for_each(|it| mesh.0.kill(it));
    mesh.0.disks.retain(|host, _| !emptied.contains(&host.0));
    mesh.run(5.0);
}

/// What each node thinks.
fn coverages(mesh: &Mesh) -> Vec<Coverage> {
    let ids = mesh.0.ids().into_iter();
    ids.map(|it| mesh.node(it).core.mesh().coverage()).collect()
}

#[test]
fn a_node_that_remembers_nobody_does_not_end_the_wait() {
    for disks in [2, 3] {
        let mut mesh = with_values(3, disks);
        crash(&mut mesh, 0, &[2]);
        start(&mut mesh, &[2]);
        start(&mut mesh, &[0]);
        assert_eq!(coverages(&mesh), [Coverage::Partial; 2]);
        start(&mut mesh, &[1]);
        // If it had a disk, it may have run alone.
        let expected = if disks == 3 { Err(NAMES) } else { Ok(NAMES) };
        assert_eq!(get(&mut mesh), expected);
    }
}

#[test]
fn a_node_that_returns_to_a_running_mesh_waits_for_nobody() {
    let mut mesh = with_values(4, 4);
    for id in [4, 3] {
        mesh.0.kill(ProcessId(id));
        mesh.run(15.0);
    }
    // No process that has seen them go is left, and no disk.
    for (host, id) in (0..).zip(mesh.0.ids()) {
        mesh.0.kill(id);
        mesh.0.disks.remove(&HostId(host));
        start(&mut mesh, &[host]);
    }
    start(&mut mesh, &[3]);
    assert_eq!(coverages(&mesh), [Coverage::Complete; 3]);
}

#[test]
fn the_loss_of_both_copies_is_named_until_it_is_accepted() {
    for (disks, first) in [(3, 0), (3, 1), (2, 0), (2, 1)] {
        let mut mesh = with_values(3, disks);
        let named = |mesh: &Mesh, id| mesh.node(id).core.absences().disks().len();
        crash(&mut mesh, first, &[1, 2]);
        start(&mut mesh, &[0, 1, 2][first..]);
        assert_eq!(coverages(&mesh), [Coverage::Partial; 3], "{disks} {first}");
        assert!(get(&mut mesh).is_err());
        for id in mesh.0.ids() {
            assert_eq!(named(&mesh, id), disks - 1);
            (mesh.0).with_data(id, |data, now, _| data.core.accept_loss(now));
        }
        crash(&mut mesh, 2, &[]);
        start(&mut mesh, &[2]);
        assert_eq!(coverages(&mesh), [Coverage::Complete; 3]);
        assert!(mesh.0.ids().into_iter().all(|id| named(&mesh, id) == 0));
    }
}

#[test]
fn a_disk_brings_its_groups_to_a_node_that_has_started_empty() {
    let mut mesh = Mesh::start(2, 2);
    mesh.command(FIRST, &[b"$zmesh.subscribe", b"v.", b"desk", b"1"]);
    crash(&mut mesh, 0, &[0]);
    start(&mut mesh, &[0]);
    start(&mut mesh, &[1]);
    let client = mesh.command(
        mesh.0.ids()[0],
        &[b"$zmesh.publish", b"id", b"v.new", b"17"],
    );
    assert_eq!(mesh.0.receive(client)[0], ["$zmesh.published", "id", "1"]);
}

#[test]
fn a_loss_stays_named_when_reads_work_again() {
    let mut mesh = with_values(3, 3);
    crash(&mut mesh, 1, &[1, 2]);
    start(&mut mesh, &[1, 2]);
    mesh.run(600.0);
    assert!(get(&mut mesh).is_ok());
    assert_eq!(mesh.node(FIRST).core.absences().disks().len(), 2);
}

/// Runs until a process is in the ring of another, and for no longer.
fn await_entry(mesh: &mut Mesh, at: ProcessId, of: ProcessId) {
    let (end, id) = (
        mesh.0.now + Duration::from_secs(20),
        mesh.0.processes[&of].node,
    );
    while !mesh.node(at).view.membership.view.contains(&id) {
        assert!(mesh.0.step(end));
    }
}

#[test]
fn a_zone_that_has_just_joined_has_no_replicas_yet() {
    let mut mesh = Mesh::start_with(1, |plan| {
        (plan.site.zones, plan.disks) = (2, DiskPlan::everywhere(3));
    });
    start(&mut mesh, &[2]);
    mesh.send_to_all("$zmesh.publish", "value");
    let (old, new) = (mesh.0.ids(), mesh.0.start(HostId(1), false));
    await_entry(&mut mesh, new, new);
    old.into_iter().for_each(|it| mesh.0.kill(it));
    mesh.run(15.0);
    assert!(get(&mut mesh).is_err());
}

#[test]
fn a_disk_that_goes_again_just_after_a_restart_is_awaited() {
    let mut mesh = with_values(2, 1);
    mesh.0.ids().into_iter().for_each(|it| mesh.0.kill(it));
    let [disk, other] = [0, 1].map(|it| mesh.0.start(HostId(it), false));
    await_entry(&mut mesh, other, disk);
    mesh.0.kill(disk);
    mesh.run(15.0);
    assert!(get(&mut mesh).is_err());
    start(&mut mesh, &[0]);
    assert_eq!(get(&mut mesh), Ok(NAMES));
}

/// Runs until a process has heard that another has a disk, and for no longer.
fn await_status(mesh: &mut Mesh, at: ProcessId, of: ProcessId) {
    let (end, of) = (
        mesh.0.now + Duration::from_secs(20),
        mesh.node(of).core.mesh().me(),
    );
    while !mesh.node(at).core.mesh().has_disk(of) {
        assert!(mesh.0.step(end));
    }
}

#[test]
fn a_disk_that_goes_again_before_it_has_joined_is_awaited() {
    let mut mesh = with_values(2, 2);
    crash(&mut mesh, 0, &[1]);
    let [disk, other] = [0, 1].map(|it| mesh.0.start(HostId(it), false));
    await_status(&mut mesh, other, disk);
    mesh.0.kill(disk);
    mesh.run(15.0);
    assert!(get(&mut mesh).is_err());
    start(&mut mesh, &[0]);
    // The node with the empty folder may have run alone.
    assert_eq!(get(&mut mesh), Err(NAMES));
    let absences = mesh.node(other).core.absences();
    assert_eq!((absences.awaited().len(), absences.disks().len()), (1, 1));
}

#[test]
fn the_only_node_is_awaited_if_it_goes_while_another_joins() {
    let mut mesh = with_values(1, 1);
    let new = mesh.0.start(HostId(1), false);
    await_status(&mut mesh, new, FIRST);
    mesh.0.kill(FIRST);
    mesh.run(15.0);
    assert_eq!(get(&mut mesh), Err(0));
}

#[test]
fn an_awaited_disk_that_returns_only_for_a_moment_stays_awaited() {
    let mut mesh = with_values(3, 3);
    crash(&mut mesh, 1, &[]);
    start(&mut mesh, &[1]);
    let last = mesh.0.start(HostId(2), false);
    await_entry(&mut mesh, FIRST, last);
    mesh.0.kill(last);
    mesh.run(15.0);
    assert!(get(&mut mesh).is_err());
}

#[test]
fn a_node_that_starts_while_the_mesh_stops_awaits_the_stopped_disks() {
    let mut mesh = with_values(4, 4);
    // This delays the drains.
    mesh.0.stall_disk(ProcessId(4), Duration::from_secs(8));
    mesh.0.ids().into_iter().for_each(|it| _ = mesh.0.leave(it));
    let end = mesh.0.now + Duration::from_secs(30);
    while mesh.0.ids().len() > 1 {
        assert!(mesh.0.step(end));
    }
    assert_eq!(coverages(&mesh), [Coverage::Complete]);
    // Any node can be the last, and its data folder is still in use.
    let mut hosts = [0, 1, 2, 3];
    hosts.sort_by_key(|it| HostId(*it) == mesh.0.processes[&mesh.0.ids()[0]].host);
    start(&mut mesh, &hosts[..1]);
    assert!(get(&mut mesh).is_err());
    start(&mut mesh, &hosts[1..]);
    assert_eq!(get(&mut mesh), Ok(NAMES));
}

#[test]
fn a_new_node_answers_claims_as_soon_as_it_has_merged_its_disk() {
    let mut mesh = with_values(3, 4);
    // The new node waits for the status of the second one.
    mesh.0.net.path(HostId(1), HostId(3)).latency = Duration::from_millis(100);
    let before = mesh.node(FIRST).core.values().owned().clone();
    let new = mesh.0.start(HostId(3), false);
    await_status(&mut mesh, FIRST, new);
    mesh.0.leave(ProcessId(3));
    let end = mesh.0.now + Duration::from_secs(20);
    while mesh.node(new).core.is_restoring() {
        assert!(mesh.0.step(end));
    }
    assert!(*mesh.node(FIRST).core.values().owned() == before);
    mesh.run(0.01);
    assert!(*mesh.node(FIRST).core.values().owned() != before);
}
