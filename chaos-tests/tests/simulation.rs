//! Runs the simulation with fixed and new seeds, and tests each check with a planted bug.

#[path = "simulation/disks.rs"]
mod disks;
#[path = "simulation/state.rs"]
mod state;

use std::time::Duration;

use chaos_tests::sim::keys::KeyPlan;
use chaos_tests::sim::patterns::acked::AckedPlan;
use chaos_tests::sim::patterns::groups::GroupPlan;
use chaos_tests::sim::patterns::state::WritePlan;
use chaos_tests::sim::patterns::tasks::TaskPlan;
use chaos_tests::sim::patterns::values::ValuePlan;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::search::{Search, search};
use chaos_tests::sim::swarm::run;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::watch::{Kind, Planted};

/// Number of fixed seeds, and the time for new ones.
const FIXED: u64 = 60;
const FRESH: Duration = Duration::from_secs(40);

#[track_caller]
fn holds(what: Search) {
    println!("first seed: {}", what.first);
    let found = search(what, |line| println!("{line}"));
    println!("{found}");
    assert!(found.broken.is_empty(), "\n{}\n", found.broken.join("\n"));
    assert!(found.counts.published > 0 && found.counts.faults > 0);
}

fn seeds(first: u64, seeds: u64, time: Option<Duration>) -> Search {
    Search {
        first,
        seeds,
        time,
        nodes: None,
        threads: 2,
    }
}

#[test]
fn no_fixed_seed_has_violations() {
    holds(seeds(0, FIXED, None));
}

/// The first of the following seeds whose run can have disks.
const WITH_DISKS: u64 = 900_000_000;

/// Seeds that once had violations, with the cause.
const FAILED_BEFORE: &[(u64, &str)] = &[
    (90, "the owner of kept messages had lost some"),
    (
        208,
        "a node had not received the groups since its last session",
    ),
    (1013, "a resent value reached a subscriber that had read it"),
    (1057, "a dropped resend had overwritten a later value"),
    (5294, "the last member of a group was at a node that left"),
    (20_000_987, "its node left, too"),
    (31_000_037, "the session with that node ended"),
    (40_000_019, "publishers resent more than a node reads"),
    (50_000_295, "two owners handed off tasks to each other"),
    (
        60_000_102,
        "an owner sent messages again after a session had ended",
    ),
    (
        60_000_111,
        "a greeting was resent after its session had ended",
    ),
    (
        70_001_163,
        "messages reached a node that had stopped to wait for them",
    ),
    (
        80_000_707,
        "an owner sent messages again to one that missed them",
    ),
    (
        80_000_948,
        "the hand-off from a former owner arrived too late",
    ),
    (
        83_008_146,
        "a member had left its group while its node was cut off",
    ),
    (
        90_000_406,
        "a new owner accepted tasks after their replica was gone",
    ),
    (
        91_000_442,
        "an origin with unacked messages paused for 51 s",
    ),
    (91_000_803, "a node subscribed while an owner was cut off"),
    (
        92_001_476,
        "a group's messages had moved to a shorter prefix",
    ),
    (92_003_609, "a queue was forgotten before a part was acked"),
    (122_600_013, "a value was resent after its copies were lost"),
    (122_700_055, "a new subscriber got a value twice"),
    (122_700_208, "repeated offers kept a lost claim open"),
    (122_700_376, "catching up repeated earlier messages"),
    (122_700_697, "a new subscriber read from an empty owner"),
    (
        122_701_997,
        "a node met another one at the end of its drain",
    ),
    (122_800_798, "a crashed node was reported alive once more"),
    (123_000_954, "a resend reached a node that had met no other"),
    (123_001_731, "a new subscriber read from a former owner"),
    (123_001_809, "an owner's list deleted the only replica"),
    (123_101_332, "an owner missed its death in a one-way cut"),
    (123_300_588, "a node acked alone before its ring had grown"),
    (123_400_969, "a second owner's stamp beat a later message"),
    (300_000_054, "a new owner stored kept messages again"),
    (
        506_000_070,
        "members belonged to two meshes that had never met",
    ),
    (
        840_000_087,
        "a node asked for the same page of kept messages without end",
    ),
    (123_600_708, "a slow node believed a reported death late"),
    (123_601_146, "a restarted seed answered as a stranger"),
    (123_800_203, "a replica was promoted beside its owner"),
    (123_001_692, "catching up repeated a deletion"),
    (123_804_528, "a delayed record overwrote a later value"),
    (123_900_744, "an owner's ack was lost in a partition"),
    (
        123_904_371,
        "a merge undid a value that a queue had dropped",
    ),
    (124_000_006, "the backlog of a stall arrived slowly"),
    (124_000_429, "the check overlooked delayed tasks"),
    (124_000_861, "a paused owner trusted a forgotten replica"),
    (124_020_511, "a task overtook one held after a pause"),
    (124_022_024, "a job timed out before its host was missed"),
    (900_001_224, "a draining node erased what only one disk had"),
    (900_001_333, "later drains prolonged an earlier one"),
    (
        900_002_049,
        "a refusal overtook an ack that waited for disks",
    ),
    (900_011_106, "a node without a ring delivered from its disk"),
    (900_031_209, "a parked value ended without its successor"),
    (900_033_269, "a resend reached a node without the rule"),
    (900_033_397, "a resent deletion was stored twice"),
    (900_033_400, "nodes without disks stopped with the mesh"),
    (900_033_481, "only the replica received a claim"),
    (900_033_694, "a claim was the first report"),
    (900_042_229, "a resend won a merge, and was dropped later"),
    (900_044_086, "the last nodes left before others joined"),
    (900_044_402, "a merge undid several dropped values"),
    (900_047_956, "a value of a slow clock lost after a pause"),
    (900_048_261, "parked tasks had lost their message ids"),
    (900_053_801, "a queue came back too late for a stale disk"),
];

#[test]
fn no_seed_that_failed_before_has_violations() {
    let mut tables = Tables::default();
    for &(seed, cause) in FAILED_BEFORE {
        // Disks and jobs would change the runs of seeds that failed without them.
        let mut plan = match seed {
            WITH_DISKS.. => Plan::of_seed(seed, None),
            _ => Plan::in_memory(seed, None),
        };
        plan.tasks.has_jobs &= seed >= 124_000_000;
        assert_eq!(run(plan, &mut tables).violations, [], "{seed}: {cause}");
    }
}

#[test]
fn no_new_seed_has_violations() {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let first = now.unwrap_or_default().as_secs() * 1000;
    holds(seeds(first, u64::MAX, Some(FRESH)));
}

/// In the runs of these seeds, there are clients of all kinds.
const VARIED: [u64; 2] = [116, 176];

#[test]
fn the_same_seed_gives_the_same_run() {
    let mut tables = Tables::default();
    let mut trace = |seed| run(Plan::of_seed(seed, None), &mut tables).trace;
    let [one, other] = VARIED.map(|seed| {
        let first = trace(seed);
        assert_eq!(first, trace(seed), "seed {seed}");
        first
    });
    assert_ne!(one, other);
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
    ];
    finds(&bugs, |_| {});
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
        (Planted::LostProgress, Kind::JobRepeated),
        (Planted::LostPurge, Kind::TaskReturned),
    ];
    finds(&bugs, |plan| {
        little_traffic(plan);
        plan.tasks = TaskPlan {
            has_jobs: true,
            has_delays: true,
            time: Duration::from_secs(2),
            ..TaskPlan::calm()
        };
        plan.trouble = Duration::from_secs(40);
    });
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
            has_delays: true,
            ..TaskPlan::calm()
        };
        assert_eq!(run(plan, &mut tables).violations, [], "seed {seed}");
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
    // The partition must be long enough that messages are lost.
    finds(&[(Planted::LostCount, Kind::Uncounted)], |plan| {
        little_traffic(plan);
        with(Fault::CutPair)(plan);
        plan.trouble = Duration::from_secs(120);
        plan.longest_fault = Duration::from_secs(60);
    });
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
        with(Fault::Leave)(&mut plan);
        // There is almost always a request in flight.
        plan.requests.ask_every = Duration::from_millis(50);
        plan.requests.work = Duration::from_millis(200);
        let violations = run(plan, &mut tables).violations;
        assert_eq!(violations, [], "seed {seed}");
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
