//! Tight budgets and full disks.

use std::time::Duration;

use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::tables::Tables;

use super::scripts::{FIRST, Mesh, NAMES};
use super::state::{survives, values, waiting_tasks};
use super::{first_seed, holds, little_traffic, with};

#[test]
fn no_value_with_the_rule_refuse_is_evicted() {
    survives(
        &[0],
        &[&values, &|plan| plan.budgets.kept_size = Some(2000)],
    );
}

#[test]
fn tasks_and_values_move_between_overfull_nodes() {
    let budgets = |plan: &mut Plan| {
        (plan.budgets.task_bytes, plan.budgets.squeezes) = (Some(3000), true);
    };
    survives(
        &[0],
        &[&values, &waiting_tasks, &budgets, &with(Fault::Join)],
    );
}

#[test]
fn tasks_and_values_survive_power_failures_with_full_disks() {
    let full_disks = |plan: &mut Plan| {
        with(Fault::PowerFailure)(plan);
        plan.faults.push((Fault::FillDisk, Duration::from_secs(5)));
        plan.longest_fault = Duration::from_secs(2);
        plan.disks = DiskPlan::everywhere(plan.hosts);
    };
    survives(&[0], &[&values, &waiting_tasks, &full_disks]);
}

#[test]
fn a_node_that_restarts_on_a_full_disk_hands_off_at_once() {
    let (mut mesh, host) = (Mesh::start(3, 3), HostId(2));
    mesh.0.limit_disk(host, Some(isize::MIN));
    let client = mesh.send_without_acks(FIRST, "$zmesh.push", "first");
    mesh.run(2.5);
    let acked = mesh.0.receive(client).len();
    assert!(acked < NAMES);
    mesh.run(2.5);
    assert_eq!(acked + mesh.0.receive(client).len(), NAMES);
    mesh.run(15.0);
    mesh.0.kill(mesh.0.process_at(host).unwrap());
    mesh.0.start(host, false);
    // No push waits for the 3 s of the first hand-off.
    for round in 0..6 {
        let client = mesh.send_without_acks(FIRST, "$zmesh.push", &round.to_string());
        mesh.run(1.5);
        let answers = mesh.0.receive(client);
        let acks = answers.iter().filter(|it| it[0] == "$zmesh.pushed");
        assert_eq!(acks.count(), NAMES, "round {round}");
    }
}

/// A round trip takes as long as a writer needs to use up its budget, so origins accumulate values.
#[test]
fn values_of_throttled_publishers_survive_faults() {
    let (ms, mut tables) = (Duration::from_millis, Tables::default());
    let faults = [
        Fault::Kill,
        Fault::Leave,
        Fault::Join,
        Fault::Stall,
        Fault::Split,
    ];
    for (fault, seed) in faults.into_iter().zip(0..) {
        let mut plan = Plan::calm(first_seed().wrapping_add(seed), 4);
        little_traffic(&mut plan);
        (plan.values.writers, plan.values.every) = (1, ms(10));
        (plan.connection_budget, plan.latency) = (1200, (ms(10), ms(5)));
        (plan.trouble, plan.longest_fault) = (ms(8000), ms(6000));
        plan.faults = vec![(fault, ms(1500))];
        holds(plan, &mut tables);
    }
}
