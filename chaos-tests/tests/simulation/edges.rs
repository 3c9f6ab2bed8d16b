//! Runs with a hub and its edges: fixed seeds, and a planted bug for each check.

use std::time::Duration;

use chaos_tests::oracle::Kind;
use chaos_tests::sim::edges::{FAULTS, execute, plan_of, run};
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::search::{Found, check};
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::watch::Planted;

use super::first_seed;

fn plan(seed: u64) -> Plan {
    plan_of(&Plan::of_seed(seed, None))
}

/// A short run with so many nodes in each mesh.
fn small(sizes: &[usize]) -> Plan {
    let fits =
        |it: &Plan| it.edges.sizes == sizes && !it.edges.overlaps && it.longest_fault.as_secs() < 5;
    (0..10_000).map(plan).find(fits).unwrap()
}

#[test]
fn fixed_seeds_have_every_kind_of_fault_and_no_violation() {
    let (first, mut tables, mut found) = (first_seed(), Tables::default(), Found::default());
    let mut missing = FAULTS.to_vec();
    for seed in (0..300).map(|it| first.wrapping_add(it)) {
        if found.seeds < 4 || plan(seed).faults.iter().any(|it| missing.contains(&it.0)) {
            found.add(check(run, seed, None, &mut tables));
            missing.retain(|it| !found.counts.faults.contains_key(it));
        }
    }
    assert!(
        found.broken.is_empty(),
        "with --edges:\n{}\n",
        found.broken.join("\n")
    );
    assert_eq!(missing, [], "these faults were never injected");
    let it = &found.counts;
    assert!(
        ![
            it.published,
            it.tasks,
            it.writes,
            it.gets,
            it.failed_requests
        ]
        .contains(&0),
        "{found}"
    );
    assert!(
        it.delivered > it.published && it.requests > 2 * it.failed_requests,
        "{found}"
    );
}

#[test]
fn a_node_that_returns_to_its_edge_sends_nothing_back_or_again() {
    for fault in [Fault::Stall, Fault::Isolate] {
        let mut plan = small(&[1, 2]);
        plan.trouble = Duration::from_secs(60);
        plan.faults = vec![(fault, Duration::from_secs(4))];
        let outcome = execute(plan, &mut Tables::default());
        assert_eq!(outcome.violations, [], "{fault:?}");
        assert!(outcome.counts.false_deaths > 0, "{fault:?}");
    }
}

#[test]
fn each_check_finds_a_planted_bug() {
    let (mut plan, mut tables) = (small(&[1, 1]), Tables::default());
    plan.faults.clear();
    let [one, other] = [(); 2].map(|()| execute(plan.clone(), &mut tables));
    assert_eq!((one.violations, one.trace), (vec![], other.trace));
    for (bug, kinds) in [
        (
            Planted::Duplicate,
            &[
                Kind::Duplicated,
                Kind::DeliveredTwice,
                Kind::Outcomes,
                Kind::Unmarked,
                Kind::Redelivered,
            ][..],
        ),
        (
            Planted::Loss,
            &[
                Kind::Lost,
                Kind::Overdue,
                Kind::StaleValue,
                Kind::Unanswered,
            ],
        ),
        (Planted::Swap, &[Kind::Reordered]),
        (Planted::Damage, &[Kind::Refused]),
        (Planted::LostTask, &[Kind::TaskLost]),
        (Planted::TaskSwap, &[Kind::TaskOrder]),
        (Planted::LostDeletion, &[Kind::ValueLost]),
        (Planted::OldValue, &[Kind::OldValue]),
        (Planted::MixedAnswer, &[Kind::WrongAnswer]),
        (Planted::ForgedAnswer, &[Kind::WrongWorker]),
    ] {
        plan.planted = Some(bug);
        let found = execute(plan.clone(), &mut tables).violations;
        for kind in kinds {
            assert!(
                found.iter().any(|it| it.0 == *kind),
                "{bug:?} causes no {kind:?}"
            );
        }
    }
}
