//! Unchanged programs, while their nodes restart.

use chaos_tests::sim::plan::Plan;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::{Time, plain};

use super::first_seed;

#[test]
fn plain_programs_lose_nothing_and_never_hang() {
    let tables = &mut Tables::default();
    for seed in (first_seed()..).take(12) {
        let outcome = plain::run(Plan::of_seed(seed, None), tables);
        assert_eq!(outcome.violations, [], "sim --plain --seed {seed}");
        assert!(outcome.counts.tasks > 0 && outcome.counts.requests > 0);
    }
}

#[test]
fn a_queue_keeps_its_order_while_the_nodes_disagree_on_its_owner() {
    // A push reaches the former owner after its last piece, and a consumer leaves it first.
    for seed in [9_230_131, 9_230_116] {
        let outcome = plain::run(Plan::of_seed(seed, None), &mut Tables::default());
        assert_eq!(outcome.violations, [], "sim --plain --seed {seed}");
    }
}

/// No second request of 24 s fits into the drain.
#[test]
fn a_requester_goes_on_if_only_one_of_its_requests_fits_into_a_drain() {
    let (plan, work) = (Plan::of_seed(first_seed(), Some(3)), Time::from_secs(24));
    let outcome = plain::run_slow_calls(plan, work, &mut Tables::default());
    assert_eq!(outcome.violations, []);
    assert!(outcome.counts.requests > 0);
}
