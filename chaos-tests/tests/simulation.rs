//! Runs the simulation with fixed seeds, and step by step in rare situations.

#[path = "simulation/absences.rs"]
mod absences;
#[path = "simulation/backlogs.rs"]
mod backlogs;
#[path = "simulation/disks.rs"]
mod disks;
#[path = "simulation/edges.rs"]
mod edges;
#[path = "simulation/fleet.rs"]
mod fleet;
#[path = "simulation/half_broken.rs"]
mod half_broken;
#[path = "simulation/libraries.rs"]
mod libraries;
#[path = "simulation/min_copies.rs"]
mod min_copies;
#[path = "simulation/plain.rs"]
mod plain;
#[path = "simulation/resends.rs"]
mod resends;
#[path = "simulation/scripts.rs"]
mod scripts;
#[path = "simulation/seeds.rs"]
mod seeds;
#[path = "simulation/shortages.rs"]
mod shortages;
#[path = "simulation/stamps.rs"]
mod stamps;
#[path = "simulation/state.rs"]
mod state;

use std::time::Duration;

use chaos_tests::oracle::Kind;
use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::keys::KeyPlan;
use chaos_tests::sim::network::Firewall;
use chaos_tests::sim::patterns::acked::AckedPlan;
use chaos_tests::sim::patterns::groups::GroupPlan;
use chaos_tests::sim::patterns::requests::RequestPlan;
use chaos_tests::sim::patterns::state::WritePlan;
use chaos_tests::sim::patterns::tasks::TaskPlan;
use chaos_tests::sim::patterns::values::ValuePlan;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::swarm::{Outcome, run};
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::trial::{self, Defect, Operation};
use chaos_tests::sim::watch::Planted;

/// The first of the fixed seeds. It is printed, so that a failure can be repeated.
fn first_seed() -> u64 {
    let seed = chaos_tests::seed::seed();
    println!("first seed: {seed}");
    seed
}

/// Checks that a run injects each of its faults, and has no violation and no drain that times out.
/// It stays within the promise, so nothing acked may be lost.
#[track_caller]
fn holds(plan: Plan, tables: &mut Tables) -> Outcome {
    let seed = plan.seed;
    let faults = Vec::from_iter(plan.faults.iter().map(|it| it.0).chain(plan.last_fault));
    let outcome = run(plan.within_promise(), tables);
    assert_eq!(outcome.violations, [], "seed {seed}");
    for fault in faults {
        assert!(
            outcome.counts.faults.contains_key(&fault),
            "seed {seed} has no {fault:?}"
        );
    }
    assert_eq!(outcome.counts.promised_runs, 1, "seed {seed}");
    assert_eq!(outcome.allowed.get(&Kind::Undrained), None, "seed {seed}");
    outcome
}

/// Adds a frequent fault.
fn with(fault: Fault) -> impl Fn(&mut Plan) {
    move |plan| {
        plan.trouble = Duration::from_secs(40);
        plan.longest_fault = Duration::from_secs(30);
        plan.faults = vec![(fault, Duration::from_secs(8))];
    }
}

/// Only publishers and subscribers without acks, with few messages.
fn little_traffic(plan: &mut Plan) {
    plan.publish_every = Duration::from_millis(500);
    plan.tasks = TaskPlan::none();
    plan.groups = GroupPlan::none();
    plan.values = ValuePlan::none();
    plan.acked = AckedPlan::none();
    plan.writes = WritePlan::none();
    (plan.requests.requesters, plan.requests.workers) = (0, 0);
}

fn only_requests(plan: &mut Plan) {
    little_traffic(plan);
    plan.requests = RequestPlan::calm();
}

#[test]
fn a_calm_mesh_needs_no_exception() {
    let mut plan = Plan::calm(first_seed(), 4);
    (plan.tasks.has_jobs, plan.groups.silent) = (true, 0.0);
    let mut outcome = run(plan, &mut Tables::default());
    assert_eq!(outcome.violations, []);
    // Requesters begin before their workers are known.
    outcome.allowed.retain(|it, _| *it != Kind::Unanswered);
    assert_eq!(Vec::from_iter(outcome.allowed), []);
}

#[test]
fn groups_get_what_a_node_acks_while_it_is_cut_off_for_minutes() {
    let mut plan = Plan::calm(first_seed(), 3);
    little_traffic(&mut plan);
    (plan.groups, plan.acked) = (GroupPlan::calm(), AckedPlan::calm());
    plan.groups.long_cut = Some(Duration::from_secs(120));
    holds(plan, &mut Tables::default());
}

#[test]
fn long_jobs_run_once_while_nodes_are_killed() {
    let mut tables = Tables::default();
    for seed in 0..4 {
        let mut plan = Plan::calm(seed, 4);
        little_traffic(&mut plan);
        with(Fault::Kill)(&mut plan);
        plan.tasks = TaskPlan {
            has_jobs: true,
            ..TaskPlan::calm()
        };
        holds(plan, &mut tables);
    }
}

#[test]
fn a_mesh_is_secured_and_its_key_replaced_while_it_runs() {
    let mut tables = Tables::default();
    for (keys, changes) in [(KeyPlan::securing(), 2), (KeyPlan::rotation(), 3)] {
        let plan = Plan {
            keys,
            ..Plan::calm(1, 4)
        };
        let hosts = plan.hosts as u64;
        let outcome = run(plan, &mut tables);
        assert_eq!(outcome.violations, []);
        assert_eq!(outcome.counts.key_changes, changes * hosts);
    }
}

#[test]
fn a_fault_that_is_not_detected_or_harms_other_nodes_is_found() {
    let mut tables = Tables::default();
    let mut violations = |seed, planted| {
        let mut plan = Plan::calm(seed, 3);
        (plan.planted, plan.latency) = (planted, Default::default());
        plan.trial = Some(Defect::Closed(Firewall::Drop));
        trial::run(plan, &mut tables).violations
    };
    assert_eq!(violations(0, None), []);
    let unnoticed = violations(0, Some(Planted::UnnoticedFault));
    assert_eq!(unnoticed[0].0, Kind::Undetected);
    // Some operations fail only if the bad node owns their name.
    let mut missed = Operation::ALL.to_vec();
    let are_all_found = (0..12).any(|seed| {
        for (_, text) in violations(seed, Some(Planted::IgnoredFault)) {
            missed.retain(|it| !text.contains(&format!("{it:?} has failed")));
        }
        missed.is_empty()
    });
    assert!(are_all_found, "not found: {missed:?}");
}

#[test]
fn a_stuck_drain_is_found() {
    let mut mesh = scripts::Mesh::start_with(3, |plan| plan.planted = Some(Planted::StuckDrain));
    mesh.0.leave(scripts::FIRST);
    mesh.run(31.0);
    assert_eq!(mesh.0.watch.verdict.violated[&Kind::Undrained], 1);
}

#[test]
fn a_drain_ends_although_clients_keep_sending_requests() {
    let mut tables = Tables::default();
    for seed in 0..5 {
        let mut plan = Plan::calm(seed, 4);
        only_requests(&mut plan);
        with(Fault::Leave)(&mut plan);
        // Without disks, overlapping drains would count as losses of data.
        plan.disks = DiskPlan::everywhere(plan.hosts);
        // There is almost always a request in flight.
        plan.requests.ask_every = Duration::from_millis(50);
        plan.requests.work = Duration::from_millis(200);
        holds(plan, &mut tables);
    }
}
