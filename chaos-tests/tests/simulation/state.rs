//! Tasks and values under one kind of fault at a time.

use std::time::Duration;

use chaos_tests::oracle::{Delivery, Effect, Task};
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::patterns::acked::AckedPlan;
use chaos_tests::sim::patterns::groups::GroupPlan;
use chaos_tests::sim::patterns::state::WritePlan;
use chaos_tests::sim::patterns::tasks::TaskPlan;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::swarm::Outcome;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::watch::node_of;

use super::{holds, little_traffic, with};

const SECOND: Duration = Duration::from_secs(1);

/// Checks that a mesh of three nodes has no violations with these seeds.
#[track_caller]
pub(super) fn survives(seeds: &[u64], changes: &[&dyn Fn(&mut Plan)]) {
    let mut tables = Tables::default();
    for seed in seeds {
        holds(plan_of(*seed, changes), &mut tables);
    }
}

/// Checks one seed after another, until the situation that a test is about has occurred.
#[track_caller]
fn survives_until(has_occurred: impl Fn(&Outcome) -> bool, changes: &[&dyn Fn(&mut Plan)]) {
    let mut tables = Tables::default();
    let mut outcomes = (0..20).map(|seed| holds(plan_of(seed, changes), &mut tables));
    assert!(
        outcomes.any(|it| has_occurred(&it)),
        "the situation has never occurred"
    );
}

fn plan_of(seed: u64, changes: &[&dyn Fn(&mut Plan)]) -> Plan {
    let mut plan = Plan::calm(seed, 3);
    little_traffic(&mut plan);
    changes.iter().for_each(|change| change(&mut plan));
    plan
}

/// Whether a message of a group was resent while the group's owner was paused, and still waited
/// when that owner died.
fn has_resend_outlived_owner(run: &Outcome) -> bool {
    run.targets.iter().any(|target| {
        let mut crashes = run
            .history
            .faults
            .iter()
            .filter(|it| it.effect == Effect::Crash);
        let Some(crash) = crashes.find(|it| it.nodes == [target.owner.0]) else {
            return false;
        };
        run.history.tasks.iter().any(|task| {
            let sent = &task.sent;
            is_in_group(task, &target.queue)
                && (target.at..target.at + SECOND / 2).contains(&sent.at)
                && sent
                    .resent
                    .and(sent.acked)
                    .is_some_and(|at| at < crash.from)
                && task.finished > Some(crash.from)
        })
    })
}

/// Whether a message belongs to a queue, whose name has the form `$group.NAME PREFIX`.
fn is_in_group(task: &Task, queue: &str) -> bool {
    task.sent
        .name
        .starts_with(queue.trim_start_matches("$group."))
}

/// Whether a task of an isolated owner was first finished at another node, with the mark of a
/// takeover.
fn is_task_finished_behind_cut(run: &Outcome) -> bool {
    run.counts.false_deaths > 0
        && run.targets.iter().any(|target| {
            let tasks = run.history.tasks.iter();
            let mut waiting =
                tasks.filter(|it| it.sent.name == target.queue && it.sent.at < target.at);
            waiting.any(|task| {
                let is_taken_over = |it: &Delivery| {
                    it.is_marked == Some(true)
                        && node_of(it.worker) != target.owner
                        && target.at < it.at
                        && Some(it.at) <= task.finished
                };
                task.deliveries.iter().any(is_taken_over)
            })
        })
}

/// Whether a node has started without a running seed, so that its subscriber had to wait for a
/// value from before that start.
fn has_subscriber_awaited_join(run: &Outcome) -> bool {
    let history = &run.history;
    let joins = history.faults.iter().filter(|it| it.effect == Effect::Join);
    let mut lonely = joins.filter(|it| history.had(&[Effect::Cut], it.from, it.from));
    lonely.any(|join| {
        let is_earlier = |id| {
            history.writes[id as usize]
                .sent
                .acked
                .is_some_and(|at| at < join.from)
        };
        let mut watchers = history.watchers.iter().filter(|it| join.nodes == [it.node]);
        watchers.any(|watcher| {
            let first = watcher
                .changes
                .iter()
                .find(|it| it.value.is_some_and(is_earlier));
            first.is_some_and(|it| it.at > watcher.from + SECOND)
        })
    })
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
    survives_until(
        has_resend_outlived_owner,
        &[&resends, &with(Fault::PauseThenKill)],
    );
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
    survives_until(
        is_task_finished_behind_cut,
        &[&slow_workers, &with(Fault::Isolate)],
    );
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
    survives_until(
        has_subscriber_awaited_join,
        &[&values, &with(Fault::Join), &lost_seed],
    );
}

#[test]
fn tasks_and_values_survive_the_loss_of_a_zone() {
    let has_lost_both_owners = |run: &Outcome| run.targets.iter().any(|it| it.includes_successor);
    survives_until(
        has_lost_both_owners,
        &[&values, &waiting_tasks, &failing_zones],
    );
}
