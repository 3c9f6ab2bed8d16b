//! Runs many seeds in parallel, and reports the violations.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::plan::Plan;
use super::swarm::Outcome;
use super::tables::Tables;
use super::watch::Counts;
use crate::oracle::Kind;

/// Executes a plan, or only its trial.
pub type Runner = fn(Plan, &mut Tables) -> Outcome;

/// The seeds to run.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// The first seed.
    pub first: u64,
    /// Maximum number of seeds.
    pub seeds: u64,
    /// Maximum time.
    pub time: Option<Duration>,
    /// Number of nodes. By default, each seed determines it.
    pub nodes: Option<usize>,
    /// Number of parallel runs.
    pub threads: usize,
    /// What runs for each seed.
    pub runner: Runner,
}

/// The results of many seeds.
#[derive(Debug, Default)]
pub struct Found {
    /// Number of seeds that were run.
    pub seeds: u64,
    /// The sum of their statistics.
    pub counts: Counts,
    /// How many outcomes of each kind only an exception of the manual has allowed.
    pub allowed: BTreeMap<Kind, u64>,
    /// The longest recovery of a mesh.
    pub slowest: Duration,
    /// For each seed with a violation, the command that repeats the run.
    pub broken: Vec<String>,
}

/// Runs one seed.
pub fn check(run: Runner, seed: u64, nodes: Option<usize>, tables: &mut Tables) -> Found {
    let plan = Plan::of_seed(seed, nodes);
    let mut found = Found {
        seeds: 1,
        ..Found::default()
    };
    let broken = match catch_unwind(AssertUnwindSafe(|| run(plan, tables))) {
        Ok(outcome) => {
            let broken = summary(&outcome);
            (found.counts, found.allowed) = (outcome.counts, outcome.allowed);
            found.slowest = outcome.converged_after;
            broken
        }
        Err(_) => Some("panicked".into()),
    };
    let nodes = nodes.map_or(String::new(), |nodes| format!(" --nodes {nodes}"));
    let command = format!("cargo run --release -p chaos-tests -- sim --seed {seed}{nodes}");
    found
        .broken
        .extend(broken.map(|it| format!("{command}  # {it}")));
    found
}

fn summary(outcome: &Outcome) -> Option<String> {
    let (kind, text) = outcome.violations.first()?;
    let kinds: BTreeSet<_> = outcome.violations.iter().map(|(it, _)| it).collect();
    let count = outcome.violations.len();
    let is_promised = outcome.counts.promised_runs > 0;
    let promise = if is_promised {
        " within the promise"
    } else {
        ""
    };
    Some(format!("{count} of {kinds:?}{promise}. {kind:?}: {text}"))
}

/// Runs seeds until all are done or the time is over. Passes each violation to `report`.
pub fn search(search: Search, report: impl Fn(&str) + Sync) -> Found {
    let found = Mutex::new(Found::default());
    let next = AtomicU64::new(search.first);
    let over = AtomicBool::new(false);
    let begun = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..search.threads.max(1) {
            scope.spawn(|| {
                let mut tables = Tables::default();
                while !over.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= search.first.saturating_add(search.seeds) {
                        return;
                    }
                    let result = check(search.runner, seed, search.nodes, &mut tables);
                    for line in &result.broken {
                        report(line);
                    }
                    if let Ok(mut found) = found.lock() {
                        found.add(result);
                    }
                    if search.time.is_some_and(|time| begun.elapsed() >= time) {
                        over.store(true, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    found.into_inner().unwrap_or_default()
}

impl Found {
    /// Adds the results of other seeds.
    pub fn add(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.counts.add(&other.counts);
        for (kind, count) in other.allowed {
            *self.allowed.entry(kind).or_default() += count;
        }
        self.slowest = self.slowest.max(other.slowest);
        self.broken.extend(other.broken);
    }
}

impl std::fmt::Display for Found {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let it = &self.counts;
        write!(
            f,
            "{} seeds, {} with violations; {} within the promise, with {} losses of a node's data\n\
             {} faults injected, {} messages published, {} delivered; {} tasks, {} dead letters; \
             {} values written, {} gets; {} requests, {} failed; {} false deaths; {} events; \
             longest recovery {:.1} s\n\
             {} operations judged beside a bad node or link: {:?}\n\
             words of the libraries: {:?}\n\
             shortages: {:?}\nallowed by the manual: {:?}",
            self.seeds,
            self.broken.len(),
            it.promised_runs,
            it.survived_losses,
            it.faults.values().sum::<u64>(),
            it.published,
            it.delivered,
            it.tasks,
            it.dead_tasks,
            it.writes,
            it.gets,
            it.requests,
            it.failed_requests,
            it.false_deaths,
            it.events,
            self.slowest.as_secs_f64(),
            it.judged.values().sum::<u64>(),
            it.judged,
            it.words,
            it.strains,
            self.allowed,
        )
    }
}
