//! Random runs with fixed seeds: their faults and their excuses.

use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::search::{Found, check};
use chaos_tests::sim::swarm::run;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::trial::{Defect, Operation};
use chaos_tests::sim::watch::Excuse;
use clap::ValueEnum;

use super::first_seed;

/// This many seeds run in any case, one for each trial. Later ones run if they have a kind of fault
/// that is missing.
const SEEDS: u64 = Defect::ALL.len() as u64;

/// Among this many seeds, each kind of fault occurs often.
const CANDIDATES: u64 = 300;

/// How often an excuse may apply with the seeds from 0. These are two to four times the actual
/// counts, because each change of the protocol gives other runs.
fn bound(excuse: Excuse) -> u64 {
    match excuse {
        Excuse::UnackedMessageLost => 700,
        Excuse::UnackedMessageApart => 120_000,
        Excuse::AckedMessageApart => 240,
        Excuse::UnackedMessageDropped => 400,
        Excuse::AckedMessageDropped => 300,
        Excuse::AckBeforeDelivery => 140,
        Excuse::ResentOutOfOrder => 60,
        Excuse::BackPressure => 1_000,
        Excuse::ErrorDuringFaults => 10_000,
        Excuse::ServiceBusy => 2_500,
        Excuse::UncommittedTaskLost => 2_000,
        Excuse::UnackedTaskLost => 3_000,
        Excuse::AckedTaskLost => 600,
        Excuse::Redelivery => 110_000,
        Excuse::TaskOnBothSides => 160,
        // Includes the writes that a full `kept-size` refuses.
        Excuse::UnackedValueLost => 70,
        Excuse::AckedValueLost => 90,
        Excuse::ConcurrentValue => 60,
        Excuse::GetWhileApart => 40,
        Excuse::ClockJumped => 20,
        Excuse::SessionEnded => 600,
        Excuse::LateRefutation => 30,
        _ => 10,
    }
}

#[test]
fn fixed_seeds_have_every_kind_of_fault_no_violation_and_few_excuses() {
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
    if first != 0 {
        return println!("no bounds apply to these seeds: one run can lose thousands of messages");
    }
    for &excuse in Excuse::value_variants() {
        let (times, most) = (found.tally.times(excuse), bound(excuse));
        assert!(
            times <= most,
            "{excuse:?} applied {times} times, above {most}"
        );
    }
}

#[test]
fn the_manual_names_each_excuse() {
    let page = include_str!("../../../docs/reliability.md");
    let excuses = Excuse::value_variants()
        .iter()
        .map(|it| format!("`{it:?}`"));
    for entry in excuses {
        assert!(page.contains(&entry), "docs/reliability.md lacks {entry}");
    }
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

/// These runs once had faults that no directed test covers. They can only find such a fault while
/// they take the same path, so replace each by a script when its protocol changes.
#[test]
fn nightly_runs_whose_faults_have_no_directed_test_have_no_violation() {
    let mut tables = Tables::default();
    for (seed, cause) in [
        (50_000_295, "two owners handed off tasks to each other"),
        (70_001_163, "a node got messages that it had given up on"),
        (90_000_406, "an owner took tasks after its replica was gone"),
        (122_700_055, "a new subscriber got a value twice"),
        (122_700_376, "catching up repeated earlier messages"),
        (122_701_997, "a node met another at the end of its drain"),
        (123_900_744, "an owner's ack was lost in a partition"),
        (124_000_861, "a paused owner trusted a forgotten replica"),
        (900_001_224, "a draining node erased what only one disk had"),
        (900_002_049, "a refusal overtook an ack waiting for disks"),
    ] {
        // Disks and jobs would change the runs of seeds that failed without them.
        let mut plan = match seed {
            900_000_000.. => Plan::in_memory(seed, None).with_disks(),
            _ => Plan::in_memory(seed, None),
        };
        plan.tasks.has_jobs &= seed >= 124_000_000;
        plan.tasks.control = None;
        assert_eq!(run(plan, &mut tables).violations, [], "{seed}: {cause}");
    }
}

/// A node runs for a moment between two pauses, and a group gets a member. Depends on its path.
#[test]
fn a_second_pause_does_not_end_the_wait_for_subscriptions() {
    let plan = Plan::of_seed(605_033, None);
    assert_eq!(run(plan, &mut Tables::default()).violations, []);
}

/// No script reaches this situation. Like the runs above, this one depends on its path.
#[test]
fn a_node_without_a_ring_delivers_nothing_from_its_disk() {
    let plan = Plan::in_memory(900_011_106, None).with_disks();
    assert_eq!(run(plan, &mut Tables::default()).violations, []);
}

/// Both replicas hang, and a page of values waits at a paused node. Depends on its path.
#[test]
fn a_page_from_before_a_pause_deletes_no_values() {
    let plan = Plan::of_seed(605_125, None);
    assert_eq!(run(plan, &mut Tables::default()).violations, []);
}
