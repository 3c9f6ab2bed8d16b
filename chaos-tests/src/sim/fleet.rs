//! Meshes of hundreds of members with the settings of `zmesh init`: what each node sends, and
//! whether the mesh recovers from events that hit many nodes at once.

mod costs;
mod storms;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clap::Args;

pub use self::costs::Costs;
pub use self::storms::{Recovery, Storm};
use super::Time;
use super::network::HostId;
use super::plan::Plan;
use super::swarm::CONVERGENCE;
use super::tables::Tables;
use super::world::World;

/// What an idle node may send in a second, in IP bytes.
const MAX_IDLE_BYTES: f64 = 25_000.0;

/// The arguments of `chaos-tests fleet`.
#[derive(Debug, Args)]
pub struct FleetArgs {
    /// Sizes of the meshes whose costs are measured
    #[arg(long, value_delimiter = ',', default_value = "24,125,250")]
    members: Vec<usize>,
    /// Sizes of the meshes that carry acked data through events that hit many nodes
    #[arg(long, value_delimiter = ',', default_value = "250")]
    storms: Vec<usize>,
    /// The seed of all random choices
    #[arg(long, default_value_t = 0)]
    seed: u64,
}

/// Prints the simulated tables of docs/design/performance.md. A size of 0 is skipped.
///
/// # Errors
/// If a mesh costs too much, does not recover in time, or breaks a guarantee.
pub fn run(args: &FleetArgs) -> Result<()> {
    println!("| members | idle node | messages for a join | a drain | a death |");
    println!("|---|---|---|---|---|");
    let mut measured = BTreeMap::new();
    for members in args.members.iter().filter(|it| **it > 0) {
        let it = Costs::measure(args.seed, *members)?;
        println!(
            "| {members} | {:.1} kB/s | {:.0} | {:.0} | {:.0} |",
            it.idle_bytes / 1000.0,
            it.join,
            it.drain,
            it.death
        );
        ensure!(
            it.idle_bytes <= MAX_IDLE_BYTES,
            "an idle node sends too much"
        );
        let half = measured.get(&(members / 2));
        ensure!(
            half.is_none_or(|half| it.is_about_twice(*half)),
            "changes cost too much"
        );
        measured.insert(*members, it);
    }

    println!("\n| members | event | one view after | dials of a node in a second |");
    println!("|---|---|---|---|");
    for members in args.storms.iter().filter(|it| **it > 0) {
        let outcome = storms::run(args.seed, *members, &Storm::ALL, |storm, it| {
            let seconds = it.time.as_secs_f64();
            println!("| {members} | {storm} | {seconds:.1} s | {:.0} |", it.dials);
        });
        ensure!(outcome.violations.is_empty(), "{:#?}", outcome.violations);

        let history = &outcome.history;
        let tasks = history.tasks.iter().filter(|it| it.sent.acked.is_some());
        let values = history.writes.iter().filter(|it| it.sent.acked.is_some());
        let (tasks, values) = (tasks.count(), values.count());
        println!("\nNone of {tasks} acked tasks and {values} acked values is lost.");
    }
    Ok(())
}

/// A world without processes, in one data centre.
fn world(seed: u64, members: usize) -> World {
    let mut plan = Plan::calm(seed, members).with_init().within_promise();
    plan.latency = (Time::ZERO, Time::from_millis(1));
    plan.tasks.has_jobs = true;
    World::new(plan, Tables::default())
}

/// Starts the nodes of all hosts at the same moment.
fn start_all(world: &mut World) {
    for host in 0..world.plan.nodes as u16 {
        world.restart(HostId(host), false);
    }
}

/// Runs until this many nodes are ready and agree on the members.
fn settle(world: &mut World, members: usize) -> Result<()> {
    let is_settled = |it: &mut World| {
        it.ready().len() == members && it.processes.len() == members && it.is_one_mesh().is_none()
    };
    ensure!(
        world.run_until(CONVERGENCE, is_settled),
        "{members} members have not formed one mesh"
    );
    Ok(())
}
