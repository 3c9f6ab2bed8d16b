//! Unchanged programs, while their nodes restart.

use chaos_tests::sim::plain;
use chaos_tests::sim::plan::Plan;
use chaos_tests::sim::tables::Tables;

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
