//! Members that return without the data of their disks.

use std::time::Duration;

use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::faults::Absence;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::process::ProcessId;
use zmesh_core::mesh::Coverage;

use super::{FIRST, Mesh, NAMES, await_status, coverages, crash, get, start, with_values};

#[track_caller]
fn assert_losses(mesh: &Mesh, count: usize) {
    for (id, coverage) in mesh.0.ids().into_iter().zip(coverages(mesh)) {
        let named = mesh.node(id).core.absences().disks().len();
        assert_eq!((named, coverage == Coverage::Complete), (count, count == 0));
    }
}

#[test]
fn an_empty_folder_is_a_loss_if_its_node_may_have_run_alone() {
    for nodes in [2, 3] {
        let mut mesh = Mesh::start(nodes, nodes);
        crash(&mut mesh, 1, &[]);
        mesh.send_to_all("$zmesh.publish", "value");
        crash(&mut mesh, 0, &[0]);
        start(&mut mesh, &[0, 1, 2][..nodes]);
        assert_losses(&mesh, 1);
        for id in mesh.0.ids() {
            (mesh.0).with_data(id, |data, now, _| data.core.accept_loss(now));
        }
        mesh.run(5.0);
        assert_losses(&mesh, 0);
    }
}

#[test]
fn an_empty_folder_does_not_end_the_wait_after_a_restart() {
    let mut mesh = with_values(3, 3);
    crash(&mut mesh, 0, &[0]);
    start(&mut mesh, &[1, 2]);
    start(&mut mesh, &[0]);
    assert_losses(&mesh, 1);
}

#[test]
fn the_restart_of_another_node_does_not_hide_a_loss() {
    let mut mesh = with_values(3, 3);
    crash(&mut mesh, 0, &[2]);
    mesh.0.plan.disks.hosts.retain(|it| *it != HostId(2));
    start(&mut mesh, &[2, 0, 1]);
    assert_losses(&mesh, 1);
    crash(&mut mesh, 2, &[]);
    start(&mut mesh, &[1]);
    assert_losses(&mesh, 1);
}

/// Its folder was new at its start, and the others take their restart for that of the whole mesh.
#[test]
fn a_node_that_is_paused_while_all_others_restart_has_lost_nothing() {
    let mut mesh = with_values(3, 3);
    mesh.0.stall(FIRST, Duration::from_secs(45));
    mesh.run(5.0);
    crash(&mut mesh, 1, &[]);
    start(&mut mesh, &[1]);
    start(&mut mesh, &[2]);
    mesh.run(20.0);
    assert_losses(&mesh, 0);
    assert_eq!(get(&mut mesh), Ok(NAMES));
}

#[test]
fn a_node_that_was_paused_does_not_vouch_for_another_that_returns_empty() {
    let mut mesh = with_values(4, 4);
    mesh.0.stall(FIRST, Duration::from_secs(45));
    crash(&mut mesh, 2, &[]);
    crash(&mut mesh, 1, &[1]);
    start(&mut mesh, &[2]);
    start(&mut mesh, &[3]);
    mesh.run(20.0);
    start(&mut mesh, &[1]);
    assert_losses(&mesh, 1);
}

#[test]
fn a_zone_that_returns_empty_is_a_loss_if_the_other_was_on_standby() {
    let mut mesh = Mesh::start_with(1, |plan| {
        (plan.site.zones, plan.disks) = (2, DiskPlan::everywhere(4));
        plan.site.weightless = [HostId(0)].into();
    });
    start(&mut mesh, &[1, 3]);
    mesh.send_to_all("$zmesh.publish", "value");
    crash(&mut mesh, 1, &[1, 3]);
    // So the first node does not return to its standby.
    mesh.0.plan.site.weightless = [0, 1, 3].map(HostId).into();
    start(&mut mesh, &[1, 3]);
    assert_losses(&mesh, 2);
}

#[test]
fn the_only_copy_is_lost_beside_a_running_node() {
    let mut mesh = with_values(1, 1);
    let new = mesh.0.start(HostId(1), false);
    await_status(&mut mesh, new, FIRST);
    mesh.0.kill(FIRST);
    crash(&mut mesh, 1, &[0]);
    start(&mut mesh, &[0]);
    assert_losses(&mesh, 1);
}

#[test]
fn nodes_without_their_disks_are_a_loss_until_these_are_back() {
    for (nodes, first, emptied) in [(3, 1, &[][..]), (3, 0, &[]), (2, 0, &[]), (3, 1, &[2])] {
        let mut mesh = with_values(nodes, nodes);
        crash(&mut mesh, first, emptied);
        mesh.0.plan.disks = DiskPlan::everywhere(1);
        start(&mut mesh, &[0, 1, 2][first..nodes]);
        assert_losses(&mesh, nodes - 1);
        crash(&mut mesh, 1, &[]);
        mesh.0.plan.disks = DiskPlan::everywhere(nodes);
        start(&mut mesh, &[0, 1, 2][1..nodes]);
        assert_losses(&mesh, emptied.len());
        assert_eq!(get(&mut mesh).ok(), emptied.is_empty().then_some(NAMES));
    }
}

#[test]
fn disks_are_added_replaced_and_removed_one_by_one_without_a_loss() {
    for is_drained in [false, true] {
        let mut mesh = with_values(2, 0);
        for disks in [2, 2, 0] {
            mesh.0.plan.disks = DiskPlan::everywhere(disks);
            for (host, id) in (0..).zip(mesh.0.ids()) {
                stop(&mut mesh, id, is_drained);
                mesh.0.disks.clear();
                start(&mut mesh, &[host]);
                assert_losses(&mesh, 0);
                assert_eq!(emptied(&mesh), 0);
            }
        }
        assert_eq!(get(&mut mesh), Ok(NAMES));
    }
}

fn stop(mesh: &mut Mesh, id: ProcessId, is_drained: bool) {
    match is_drained {
        true => _ = mesh.0.leave(id),
        false => mesh.0.kill(id),
    }
    while mesh.0.ids().contains(&id) {
        mesh.run(1.0);
    }
}

#[test]
fn a_member_that_never_had_a_disk_loses_none_in_a_restart() {
    for disks in [1, 2] {
        let mut mesh = with_values(2, 1);
        crash(&mut mesh, 0, &[]);
        mesh.0.plan.disks = DiskPlan::everywhere(disks);
        start(&mut mesh, &[0]);
        start(&mut mesh, &[1]);
        assert_losses(&mesh, 0);
    }
}

#[test]
fn a_node_without_a_disk_is_named_only_if_it_may_have_run_alone() {
    for was_alone in [false, true] {
        let mut mesh = with_values(2, 0);
        let other = mesh.0.ids()[1];
        if was_alone {
            mesh.0.stall(other, Duration::from_secs(40));
        }
        mesh.run(35.0);
        mesh.0.kill(FIRST);
        mesh.run(10.0);
        start(&mut mesh, &[0]);
        let named = mesh.node(other).core.absences().emptied().len();
        assert_eq!(named, usize::from(was_alone));
    }
}

fn emptied(mesh: &Mesh) -> usize {
    mesh.node(mesh.0.ids()[0]).core.absences().emptied().len()
}

#[test]
fn a_node_that_ends_behind_a_cut_is_named_unless_its_disk_returns() {
    let cases = [
        (0, &[][..], 20, 1),
        (3, &[2], 20, 1),
        (3, &[], 20, 0),
        (3, &[2], 620, 1),
    ];
    for (disks, wiped, seconds, named) in cases {
        let mut mesh = with_values(3, disks);
        (mesh.0).take_away(HostId(2), Absence::Cut, Duration::from_secs(20));
        mesh.0.enter_script();
        mesh.run(15.0);
        crash(&mut mesh, 2, wiped);
        mesh.run(seconds.into());
        start(&mut mesh, &[2]);
        assert_eq!(emptied(&mesh), named, "{disks} {wiped:?} {seconds}");
        assert_eq!(get(&mut mesh), Ok(NAMES));
        super::accept_loss(&mut mesh);
        assert_eq!(emptied(&mesh), 0);
    }
}

#[test]
fn a_cut_that_has_healed_does_not_make_a_crash_a_loss() {
    let mut mesh = with_values(3, 0);
    (mesh.0).take_away(HostId(2), Absence::Cut, Duration::from_secs(15));
    mesh.0.enter_script();
    mesh.run(45.0);
    crash(&mut mesh, 2, &[]);
    start(&mut mesh, &[2]);
    assert_eq!(emptied(&mesh), 0);
}

#[test]
fn nodes_that_crash_together_are_named_only_if_they_have_had_data() {
    for (mut mesh, named) in [(Mesh::start(3, 0), 0), (with_values(3, 0), 2)] {
        crash(&mut mesh, 1, &[]);
        start(&mut mesh, &[1, 2]);
        assert_eq!(emptied(&mesh), named);
    }
}
