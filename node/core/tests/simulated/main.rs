//! Tests of the cores in memory. Services and work queues have random faults, which a seed
//! determines. `chaos-tests/src/sim` simulates whole nodes.

mod dead_nodes;
mod dialing;
mod disks;
mod edges;
mod endpoints;
mod jobs;
mod life;
mod many_subscribers;
mod member_changes;
mod mesh;
mod placement;
mod plain_programs;
mod pubsub;
mod recorded;
mod requests;
mod rights;
mod rules;
mod services;
mod slow_links;
mod subscriber_queues;
mod support;
mod tunnels;
mod values;
mod work_queues;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Number of seeds of each test. After a change of a protocol, run more with `TEST_SEEDS`, as
/// `make test-long` does.
const SEEDS: u64 = 40;

fn seeds() -> Range<u64> {
    let number = |name| std::env::var(name).ok()?.parse().ok();
    let first = number("TEST_SEED").unwrap_or(0);
    first..first + number("TEST_SEEDS").unwrap_or(SEEDS)
}

/// Runs each seed. A failure prints the command that repeats the run.
fn each_seed<T>(run: impl Fn(u64) -> T) -> Vec<T> {
    let one = |seed| {
        let result = catch_unwind(AssertUnwindSafe(|| run(seed)));
        result.unwrap_or_else(|_| {
            let thread = std::thread::current();
            let test = thread.name().unwrap_or_default();
            panic!(
                "TEST_SEED={seed} TEST_SEEDS=1 cargo test --workspace --test simulated \
                 -- {test}"
            )
        })
    };
    seeds().map(one).collect()
}
