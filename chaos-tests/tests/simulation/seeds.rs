//! Random runs with fixed seeds.

use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::search::{Found, check};
use chaos_tests::sim::swarm::run;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::trial::{Defect, Operation};
use clap::ValueEnum;

use super::first_seed;

/// This many seeds run in any case, one for each trial. Later ones run if they have a kind of fault
/// that is missing.
const SEEDS: u64 = Defect::ALL.len() as u64;

/// Among this many seeds, each kind of fault occurs often.
const CANDIDATES: u64 = 300;

#[test]
fn fixed_seeds_have_every_kind_of_fault_and_no_violation() {
    let (first, mut tables, mut found) = (first_seed(), Tables::default(), Found::default());
    let mut missing = Fault::value_variants().to_vec();
    for seed in (0..CANDIDATES).map(|it| first.wrapping_add(it)) {
        let faults = Plan::of_seed(seed, None).faults;
        if found.seeds < SEEDS || faults.iter().any(|(it, _)| missing.contains(it)) {
            found.add(check(run, seed, None, &mut tables));
            missing.retain(|it| !found.counts.faults.contains_key(it));
        }
    }
    println!("{found}");
    assert!(found.broken.is_empty(), "\n{}\n", found.broken.join("\n"));
    assert_eq!(missing, [], "these faults were never injected");
    let it = &found.counts;
    assert!(![it.delivered, it.tasks, it.requests, it.writes, it.gets].contains(&0));
    assert!(it.judged.keys().eq(&Operation::ALL), "{:?}", it.judged);
    assert!(it.survived_losses > it.promised_runs && it.promised_runs > 0);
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

#[test]
fn followers_get_each_message_or_a_gap() {
    let (mut tables, mut gaps, mut messages) = (Tables::default(), 0, 0);
    for seed in (0..12).map(|it| first_seed().wrapping_add(it)) {
        let outcome = run(Plan::of_seed(seed, Some(4)).with_followers(), &mut tables);
        assert_eq!(
            outcome.violations,
            [],
            "sim --followers --nodes 4 --seed {seed}"
        );
        for page in outcome.history.followers.iter().flat_map(|it| &it.pages) {
            (gaps, messages) = (
                gaps + usize::from(page.is_gap),
                messages + page.values.len(),
            );
        }
    }
    assert!(
        gaps > 0 && messages > gaps,
        "{gaps} gaps, {messages} messages"
    );
}
