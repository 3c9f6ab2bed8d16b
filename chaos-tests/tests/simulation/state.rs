//! Tasks and values under one kind of fault at a time.

use std::time::Duration;

use chaos_tests::sim::network::HostId;
use chaos_tests::sim::patterns::acked::AckedPlan;
use chaos_tests::sim::patterns::groups::GroupPlan;
use chaos_tests::sim::patterns::state::WritePlan;
use chaos_tests::sim::patterns::tasks::TaskPlan;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::tables::Tables;

use super::{holds, little_traffic, with};

/// Checks that a mesh of three nodes has no violations with these seeds.
#[track_caller]
pub(super) fn survives(seeds: &[u64], changes: &[&dyn Fn(&mut Plan)]) {
    let mut tables = Tables::default();
    for seed in seeds {
        let mut plan = Plan::calm(*seed, 3);
        little_traffic(&mut plan);
        changes.iter().for_each(|change| change(&mut plan));
        holds(plan, &mut tables);
    }
}

/// Values that are written and deleted. No acked write is resent.
pub(super) fn values(plan: &mut Plan) {
    plan.writes = WritePlan {
        repeats: 0.0,
        timeout: Duration::from_secs(60),
        ..WritePlan::calm()
    };
}

/// Tasks that wait until the faults are over.
pub(super) fn waiting_tasks(plan: &mut Plan) {
    plan.tasks = TaskPlan::calm();
    plan.tasks.has_jobs = true;
    plan.tasks.make_backlog();
}

/// Messages of groups that wait until the faults are over.
fn waiting_messages(plan: &mut Plan) {
    plan.groups = GroupPlan::calm();
    plan.groups.make_backlog();
}

/// Two zones, which fail in turn.
fn failing_zones(plan: &mut Plan) {
    with(Fault::LoseZone)(plan);
    // In this mesh, some queues have their owner and its successor in one zone.
    (plan.nodes, plan.hosts, plan.site.zones) = (6, 6, 2);
    (plan.rounds, plan.trouble) = (3, Duration::from_secs(10));
}

#[test]
fn values_survive_the_return_of_an_isolated_node() {
    survives(&[0], &[&values, &with(Fault::Isolate)]);
}

#[test]
fn tasks_survive_a_drain_during_a_join() {
    survives(
        &[0, 1, 2, 3, 4, 5],
        &[&waiting_tasks, &|plan| {
            plan.latency = (Duration::ZERO, Duration::from_millis(1));
            (plan.nodes, plan.seeds) = (4, 4);
            plan.last_fault = Some(Fault::DrainDuringJoin);
            plan.trouble = Duration::from_secs(4);
        }],
    );
}

#[test]
fn resent_messages_of_a_group_survive_a_pause_and_a_death_of_its_owner() {
    let resends = |plan: &mut Plan| {
        waiting_messages(plan);
        plan.acked = AckedPlan::calm();
        plan.acked.patience = Duration::from_millis(500);
    };
    survives(&[5], &[&resends, &with(Fault::PauseThenKill)]);
}

#[test]
fn resent_ids_change_no_value() {
    survives(&[0], &[&|plan| plan.writes = WritePlan::calm()]);
}

#[test]
fn a_resent_value_does_not_reach_a_subscriber_that_has_read_it() {
    let resends = |plan: &mut Plan| plan.writes = WritePlan::calm();
    survives(&[0], &[&resends, &with(Fault::Join)]);
}

#[test]
fn values_survive_nodes_without_their_rule() {
    let lacking = |plan: &mut Plan| plan.site.rules = (3..6).map(|it| (HostId(it), None)).collect();
    survives(&[0], &[&values, &with(Fault::Join), &lacking]);
}

#[test]
fn finished_tasks_do_not_return_with_an_isolated_owner() {
    let slow_workers = |plan: &mut Plan| {
        plan.tasks = TaskPlan::calm();
        (plan.tasks.workers, plan.tasks.work) = (2, Duration::from_millis(400));
        plan.tasks.push_every *= 2;
    };
    survives(&[1, 8], &[&slow_workers, &with(Fault::Isolate)]);
}

#[test]
fn subscribers_end_with_the_current_values_after_an_overflow() {
    let overflows = |plan: &mut Plan| (plan.slow_subscribers, plan.queue.bytes) = (1.0, 2000);
    survives(&[0, 1], &[&values, &overflows]);
}

#[test]
fn subscribers_get_the_values_when_their_node_joins_late() {
    let lost_seed = |plan: &mut Plan| {
        plan.seeds = 1;
        plan.faults.push((Fault::Kill, Duration::from_secs(8)));
    };
    survives(&[1, 6], &[&values, &with(Fault::Join), &lost_seed]);
}

#[test]
fn tasks_and_values_survive_the_loss_of_a_zone() {
    survives(&[2], &[&values, &waiting_tasks, &failing_zones]);
}
