//! Tasks and values on disks.

use std::time::Duration;

use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::process::ProcessId;

use super::scripts::Mesh;
use super::state::{survives, values, waiting_tasks};
use super::with;

fn disks(plan: &mut Plan) {
    plan.disks = DiskPlan::everywhere(plan.hosts);
}

#[test]
fn tasks_and_values_survive_a_stop_of_the_whole_mesh() {
    let stops = with(Fault::StopAll);
    survives(&[0, 1, 2], &[&values, &waiting_tasks, &disks, &stops]);
}

#[test]
fn tasks_and_values_survive_power_failures_with_slow_syncs() {
    let slow_syncs = |plan: &mut Plan| {
        with(Fault::PowerFailure)(plan);
        (plan.longest_fault, plan.disks.sync) = (Duration::from_secs(2), Duration::from_secs(1));
    };
    survives(&[0], &[&values, &waiting_tasks, &disks, &slow_syncs]);
}

#[test]
fn a_restart_misses_a_drained_member_only_if_it_stopped_with_the_others() {
    for (drained, awaited) in [(1..=3, 1), (3..=3, 0)] {
        let mut mesh = Mesh::start(3, 3);
        drained.for_each(|it| _ = mesh.0.leave(ProcessId(it)));
        mesh.run(5.0);
        mesh.0.ids().into_iter().for_each(|it| mesh.0.kill(it));
        let [first, _] = [0, 1].map(|it| mesh.0.start(HostId(it), false));
        mesh.run(15.0);
        assert_eq!(mesh.node(first).core.absences().awaited().len(), awaited);
    }
}
