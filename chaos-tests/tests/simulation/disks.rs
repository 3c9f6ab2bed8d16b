//! Tasks and values on disks, and planted bugs for their checks.

use std::time::Duration;

use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::patterns::tasks::TaskPlan;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::watch::{Kind, Planted};

use super::scripts::Mesh;
use super::state::{survives, values, waiting_tasks};
use super::{finds, little_traffic, with};

fn disks(plan: &mut Plan) {
    plan.disks = DiskPlan::everywhere(plan.hosts);
}

fn power_failures(plan: &mut Plan) {
    little_traffic(plan);
    disks(plan);
    with(Fault::PowerFailure)(plan);
    plan.longest_fault = Duration::from_secs(2);
}

#[test]
fn tasks_and_values_survive_a_stop_of_the_whole_mesh() {
    let stops = with(Fault::StopAll);
    survives(&[0], &[&values, &waiting_tasks, &disks, &stops]);
}

#[test]
fn an_ack_before_the_sync_is_found() {
    let bugs = [
        (Planted::EarlySync, Kind::TaskLost),
        (Planted::EarlySync, Kind::ValueLost),
    ];
    finds(&bugs, |plan| {
        power_failures(plan);
        values(plan);
        waiting_tasks(plan);
        plan.tasks.has_jobs = true;
        plan.disks.sync = Duration::from_secs(3);
    });
}

#[test]
fn a_disk_that_brings_back_finished_tasks_is_found() {
    finds(&[(Planted::LostEnds, Kind::TaskReturned)], |plan| {
        power_failures(plan);
        plan.tasks = TaskPlan::calm();
        plan.tasks.work = Duration::from_millis(200);
    });
}

#[test]
fn a_task_that_leaves_its_last_disk_is_found() {
    finds(&[(Planted::FakeDisk, Kind::Erased)], |plan| {
        little_traffic(plan);
        waiting_tasks(plan);
        plan.tasks.has_jobs = true;
        with(Fault::Leave)(plan);
        plan.disks = DiskPlan::everywhere(2);
    });
}

#[test]
fn a_restart_misses_a_drained_member_only_if_it_stopped_with_the_others() {
    for (seconds, awaited) in [(5.0, 1), (15.0, 0)] {
        let mut mesh = Mesh::start(3, 3);
        mesh.0.leave(ProcessId(3));
        mesh.run(seconds);
        mesh.0.ids().into_iter().for_each(|it| mesh.0.kill(it));
        let [first, _] = [0, 1].map(|it| mesh.0.start(HostId(it), false));
        mesh.run(15.0);
        assert_eq!(mesh.node(first).core.absences().awaited().len(), awaited);
    }
}
