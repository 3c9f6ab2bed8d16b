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

/// The manual asks for a `drain-timeout` of the longest request plus 5 s.
#[test]
fn a_requester_goes_on_if_only_one_of_its_requests_fits_into_a_drain() {
    let (plan, work) = (Plan::of_seed(first_seed(), Some(3)), Time::from_secs(24));
    let outcome = plain::run_slow_calls(plan, work, &mut Tables::default());
    assert_eq!(outcome.violations, []);
    assert!(outcome.counts.requests > 0);
}
