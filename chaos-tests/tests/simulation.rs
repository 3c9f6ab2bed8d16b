//! Runs the simulation with fixed seeds, and tests each check with a planted bug.

#[path = "simulation/absences.rs"]
mod absences;
#[path = "simulation/disks.rs"]
mod disks;
#[path = "simulation/edges.rs"]
mod edges;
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

use chaos_tests::sim::keys::KeyPlan;
use chaos_tests::sim::network::Firewall;
use chaos_tests::sim::patterns::acked::AckedPlan;
use chaos_tests::sim::patterns::groups::GroupPlan;
use chaos_tests::sim::patterns::requests::RequestPlan;
use chaos_tests::sim::patterns::state::WritePlan;
use chaos_tests::sim::patterns::tasks::TaskPlan;
use chaos_tests::sim::patterns::values::ValuePlan;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::swarm::run;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::trial::{self, Defect, Operation};
use chaos_tests::sim::watch::{Excuse, Kind, Planted};

/// The first of the fixed seeds. It is printed, so that a failure can be repeated.
fn first_seed() -> u64 {
    let seed = chaos_tests::seed::seed();
    println!("first seed: {seed}");
    seed
}

/// Checks that a run injects each of its faults, and has no violation and no drain that times out.
#[track_caller]
fn holds(plan: Plan, tables: &mut Tables) {
    let (seed, faults) = (plan.seed, plan.faults.clone());
    let outcome = run(plan, tables);
    assert_eq!(outcome.violations, [], "seed {seed}");
    for (fault, _) in faults {
        assert!(
            outcome.counts.faults.contains_key(&fault),
            "seed {seed} has no {fault:?}"
        );
    }
    for excuse in [
        Excuse::DrainWaitsForClients,
        Excuse::DrainWithoutSuccessor,
        Excuse::DrainHindered,
    ] {
        assert_eq!(outcome.tally.times(excuse), 0, "seed {seed}: {excuse:?}");
    }
}

/// Checks that each planted bug causes its violation, and that there is none without a bug.
#[track_caller]
fn finds(bugs: &[(Planted, Kind)], change: impl Fn(&mut Plan)) {
    let mut tables = Tables::default();
    let mut plan = Plan::calm(0, 4);
    change(&mut plan);
    let mut missed = bugs.to_vec();
    // Some bugs show only if a fault hits the right node.
    for seed in 0..4 {
        (plan.seed, plan.planted, plan.stop_at) = (seed, None, None);
        let violations = run(plan.clone(), &mut tables).violations;
        assert_eq!(violations, [], "seed {seed} without a planted bug");
        missed.retain(|&(planted, kind)| {
            (plan.planted, plan.stop_at) = (Some(planted), Some(kind));
            let violations = run(plan.clone(), &mut tables).violations;
            violations.iter().all(|(found, _)| *found != kind)
        });
        if missed.is_empty() {
            return;
        }
    }
    panic!("not found: {missed:?}");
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
fn bugs_in_a_calm_mesh_are_found() {
    let bugs = [
        (Planted::WentBack, Kind::WentBack),
        (Planted::Resurrection, Kind::Resurrected),
        (Planted::RaisedByOther, Kind::RaisedByOther),
        (Planted::WrongTable, Kind::Tables),
        (Planted::Duplicate, Kind::Duplicated),
        (Planted::Loss, Kind::Lost),
        (Planted::Swap, Kind::Reordered),
        (Planted::SwapTopics, Kind::Reordered),
        (Planted::LostReady, Kind::NotConverged),
        (Planted::Damage, Kind::Damaged),
        (Planted::OwnOrder, Kind::TopicOrder),
        (Planted::Miscount, Kind::Miscounted),
        (Planted::LostBegin, Kind::Rejected),
        (Planted::LastingCut, Kind::NotConverged),
        (Planted::LostDone, Kind::NotConverged),
        (Planted::LateCut, Kind::PassedOver),
        (Planted::LostTask, Kind::TaskLost),
        (Planted::TaskSwap, Kind::TaskOrder),
        (Planted::MuteWorker, Kind::Redelivered),
        (Planted::WrongId, Kind::Refused),
        (Planted::SecondOutcome, Kind::Outcomes),
        (Planted::MixedAnswer, Kind::WrongAnswer),
        (Planted::ForgedAnswer, Kind::WrongWorker),
        (Planted::NoAnswer, Kind::Unanswered),
        (Planted::LostAnswer, Kind::AnswerCount),
        (Planted::WrongNumber, Kind::Unpublished),
        (Planted::OldValue, Kind::OldValue),
        (Planted::MissedValue, Kind::OtherValue),
        (Planted::OldStamp, Kind::SkippedValue),
    ];
    finds(&bugs, |plan| plan.trouble = Duration::from_secs(4));
}

#[test]
fn an_isolated_node_that_declares_deaths_too_early_is_found() {
    finds(
        &[(Planted::IsolatedVerdict, Kind::IsolatedVerdict)],
        |plan| {
            little_traffic(plan);
            with(Fault::Isolate)(plan);
            plan.trouble = Duration::from_secs(120);
        },
    );
}

#[test]
fn bugs_of_small_budgets_are_found() {
    let bugs = [
        (Planted::BudgetIgnored, Kind::Unbounded),
        (Planted::SharedBudget, Kind::HeldBack),
        (Planted::LostWake, Kind::NotConverged),
    ];
    finds(&bugs, |plan| {
        // Publishers are often throttled.
        plan.latency = (Duration::from_millis(40), Duration::from_millis(20));
        plan.publish_every = Duration::from_millis(2);
        plan.burst = 12;
        plan.connection_budget = 400;
        plan.node_budget = 1200;
        // With small budgets, messages of acked publishers would soon be refused.
        plan.acked.publishers = 0;
    });
}

#[test]
fn bugs_of_failures_and_acks_are_found() {
    let bugs = [
        (Planted::LostMark, Kind::Unmarked),
        (Planted::LongDeadline, Kind::Overdue),
        (Planted::LostAcks, Kind::NotConverged),
    ];
    finds(&bugs, |plan| {
        plan.tasks.failures = 0.2;
        plan.requests.late = 0.3;
        // Acked publishers would report another violation first.
        plan.acked.publishers = 0;
    });
}

#[test]
fn bugs_of_jobs_are_found() {
    let bugs = [
        (Planted::SecondTask, Kind::Unmarked),
        (Planted::EarlyTask, Kind::EarlyTask),
        (Planted::LateTask, Kind::TaskOrder),
        (Planted::LostProgress, Kind::JobRepeated),
        (Planted::LostPurge, Kind::TaskReturned),
    ];
    finds(&bugs, |plan| {
        little_traffic(plan);
        plan.tasks = TaskPlan {
            has_jobs: true,
            time: Duration::from_secs(2),
            ..TaskPlan::calm()
        };
        plan.trouble = Duration::from_secs(40);
    });
}

#[test]
fn bugs_of_outages_pauses_and_time_limits_are_found() {
    use chaos_tests::sim::patterns::job_control::Control;
    for (control, planted, kind) in [
        (Control::Outages, Planted::MissedOutage, Kind::FastRetries),
        (Control::Pauses, Planted::LostPause, Kind::PauseIgnored),
        (Control::TimeLimits, Planted::EndlessJob, Kind::JobOverran),
    ] {
        finds(&[(planted, kind)], |plan| {
            little_traffic(plan);
            plan.tasks = TaskPlan {
                has_jobs: true,
                control: Some(control),
                time: Duration::from_secs(2),
                ..TaskPlan::calm()
            };
            plan.trouble = Duration::from_secs(40);
        });
    }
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
fn a_key_that_is_removed_too_early_is_found() {
    finds(&[(Planted::EarlyRemoval, Kind::NotConverged)], |plan| {
        plan.keys = KeyPlan::too_early();
    });
}

#[test]
fn uncounted_losses_are_found() {
    // New subscribers miss the messages of a node that is cut off.
    finds(&[(Planted::LostCount, Kind::Uncounted)], |plan| {
        little_traffic(plan);
        with(Fault::Isolate)(plan);
        plan.faults.push((Fault::Churn, Duration::from_secs(1)));
    });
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
    finds(
        &[(Planted::StuckDrain, Kind::Undrained)],
        with(Fault::Leave),
    );
}

#[test]
fn a_request_delivered_to_two_workers_is_found() {
    finds(&[(Planted::Idempotent, Kind::DeliveredTwice)], |plan| {
        only_requests(plan);
        with(Fault::Kill)(plan);
        plan.requests.work = Duration::from_millis(900);
        plan.trouble = Duration::from_secs(80);
    });
}

#[test]
fn a_drain_ends_although_clients_keep_sending_requests() {
    let mut tables = Tables::default();
    for seed in 0..5 {
        let mut plan = Plan::calm(seed, 4);
        only_requests(&mut plan);
        with(Fault::Leave)(&mut plan);
        // There is almost always a request in flight.
        plan.requests.ask_every = Duration::from_millis(50);
        plan.requests.work = Duration::from_millis(200);
        holds(plan, &mut tables);
    }
}

#[test]
fn bugs_of_groups_are_found() {
    let bugs = [
        (Planted::LostShare, Kind::Ungrouped),
        (Planted::LostTask, Kind::TaskLost),
        (Planted::TaskSwap, Kind::TaskOrder),
        (Planted::LostMark, Kind::Unmarked),
        (Planted::SplitTopic, Kind::SplitTopic),
    ];
    finds(&bugs, |plan| {
        // Only groups create tasks.
        plan.tasks = TaskPlan::none();
        // With this number, each node has members for every seed.
        plan.groups.members = 5;
        plan.groups.failures = 0.2;
        // Each member has several messages in flight.
        plan.groups.work = Duration::from_millis(100);
    });
}

/// Publishers resend before an ack can arrive.
fn impatient(plan: &mut Plan) {
    plan.latency = (Duration::from_millis(40), Duration::from_millis(20));
    plan.acked.patience = Duration::from_millis(100);
}

#[test]
fn bugs_of_resent_messages_are_found() {
    let bugs = [
        (Planted::FreshKey, Kind::Duplicated),
        (Planted::EarlyAck, Kind::EarlyAck),
    ];
    finds(&bugs, impatient);
}
