//! Runs clients of all kinds on three nodes for half an hour, and pauses each node in turn.

mod account;
mod client;
mod clients;
mod plan;
mod verdict;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;

use crate::live::Mesh;
use crate::live::mesh::wait_subscribed;
use crate::live::namespace::monotonic;
use crate::sim::dice::Dice;
use clients::Clients;
use verdict::Outcome;

/// Nodes of the mesh.
const NODES: usize = 3;

/// With fewer clients, some kinds would be missing.
const LEAST_CLIENTS: usize = 40;

/// Size of each subscriber's queue, in bytes for each second of the longest pause and of the time
/// until a node is reported dead. This is twice the size that a working subscriber needs after a
/// pause of its node. The queue of a hung subscriber soon fills up.
const QUEUE_RATE: f64 = 256.0 * 1024.0;
const DETECTION_SECONDS: f64 = 5.0;

/// Settings with long deadlines, because the machine can be busy.
const SERVICES: [&str; 3] = [
    "service.dealer:deadline=30s",
    "service.majordomo:deadline=30s",
    "service.rep:deadline=30s:rep-port=0",
];

/// Interval of the memory measurements.
const SAMPLE: Duration = Duration::from_secs(1);

/// `soak`
#[derive(Clone, Debug, Args)]
pub struct SoakArgs {
    /// Duration of the load, in minutes
    #[arg(long, default_value_t = 30.0)]
    pub minutes: f64,
    /// Number of clients. A tenth of them hangs, and a tenth connects and disconnects repeatedly
    #[arg(long, default_value_t = 200)]
    pub clients: usize,
    /// Longest pause of a node, in seconds
    #[arg(long, default_value_t = 60.0)]
    pub pause: f64,
    /// Determines the pauses, and the actions of short-lived clients [default: TEST_SEED, or 0]
    #[arg(long)]
    pub seed: Option<u64>,
}

/// A pause of a node.
#[derive(Clone, Copy, Debug)]
struct Pause {
    node: usize,
    /// From SIGSTOP until all subscriptions are ready again.
    from: u64,
    in_force: u64,
}

/// The pauses and the memory use of the nodes.
#[derive(Debug)]
struct Timeline {
    /// The beginning of the load, on the monotonic clock. All times use this clock.
    began: u64,
    pauses: Vec<Pause>,
    /// Memory use of each node in bytes, once a second.
    memory: Vec<[u64; NODES]>,
}

/// Runs the test, and prints the results.
///
/// # Errors
/// If there is a violation.
pub fn run(args: &SoakArgs) -> Result<()> {
    let SoakArgs {
        minutes,
        clients,
        pause,
        seed,
    } = *args;
    ensure!(
        clients >= LEAST_CLIENTS,
        "--clients {clients}: it takes {LEAST_CLIENTS} at least"
    );
    let least = pause * (NODES as f64 * 4.0 / 3.0 + 1.0) / 60.0;
    ensure!(
        pause >= 1.0 && minutes >= least,
        "--pause {pause} --minutes {minutes}: a pause takes 1 second at least, and each node has \
         one within {least:.1} minutes"
    );
    let seed = seed.unwrap_or_else(crate::seed::seed);
    println!("soak --minutes {minutes} --clients {clients} --pause {pause} --seed {seed}");
    let length = Duration::try_from_secs_f64(minutes * 60.0)?;
    let longest = Duration::try_from_secs_f64(pause)?;
    let logs = tempfile::Builder::new().prefix("soak-").tempdir()?;
    let mesh = start(
        logs.path(),
        ((pause + DETECTION_SECONDS) * QUEUE_RATE) as u64,
    );
    let mut clients = Clients::connect(&mesh.nodes, clients, seed);
    let timeline = thread::scope(|scope| {
        let timeline = scope.spawn(|| Timeline::run(&mesh, length, longest, seed));
        clients.load_until(|| timeline.is_finished());
        timeline.join().expect("the nodes recover from each pause")
    });
    clients.finish(&mesh.nodes);
    let checks = Outcome::of(&mesh.nodes, &clients.accounts(), &timeline).checks();
    checks.iter().for_each(|it| print!("{it}"));
    if checks.iter().any(|it| !it.problems.is_empty()) {
        anyhow::bail!(
            "there are violations; the logs of the nodes are in {}",
            logs.keep().display()
        );
    }
    Ok(())
}

fn start(logs: &Path, queue_size: u64) -> Mesh {
    Mesh::start_each(NODES, |_, mut options| {
        options = options.flags(&["--queue-size", &queue_size.to_string()]);
        options = options.flags(&["--work-queue", "tasks.pull:pull-port=0"]);
        for service in SERVICES {
            options = options.flags(&["--service", service]);
        }
        options.log_file = Some(logs.join(&options.name));
        options
    })
}

impl Timeline {
    /// Pauses each node in turn. The first pauses have the maximum length, the others a random one.
    fn run(mesh: &Mesh, length: Duration, longest: Duration, seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let mut timeline = Self {
            began: monotonic(),
            pauses: Vec::new(),
            memory: Vec::new(),
        };
        let (end, between) = (Instant::now() + length, longest / 3);
        for node in (0..NODES).cycle() {
            let is_first = timeline.pauses.len() < NODES;
            let least = if is_first { longest } else { Duration::ZERO };
            let time = dice.time(least, longest);
            if Instant::now() + between + time + between > end {
                break;
            }
            timeline.hold(mesh, between);
            timeline.pause(mesh, node, time);
        }
        timeline.hold(mesh, end.saturating_duration_since(Instant::now()));
        timeline
    }

    fn pause(&mut self, mesh: &Mesh, node: usize, time: Duration) {
        let from = monotonic();
        mesh.nodes[node].signal("STOP");
        self.hold(mesh, time);
        mesh.nodes[node].signal("CONT");
        let to = monotonic();
        mesh.settle();
        wait_subscribed(&mesh.nodes.iter().collect::<Vec<_>>());
        let in_force = monotonic();
        let [begin, end, again] = [from, to, in_force].map(|at| self.seconds(at));
        println!(
            "n{} paused from {begin:.1} to {end:.1} s, subscriptions ready again at {again:.1} s",
            node + 1
        );
        self.pauses.push(Pause {
            node,
            from,
            in_force,
        });
    }

    /// Waits for this time, and measures the memory use of the nodes.
    fn hold(&mut self, mesh: &Mesh, time: Duration) {
        let until = Instant::now() + time;
        while Instant::now() < until {
            let memory = std::array::from_fn(|node| mesh.nodes[node].memory());
            self.memory.push(memory);
            thread::sleep(SAMPLE.min(until.saturating_duration_since(Instant::now())));
        }
    }

    /// Seconds since the beginning of the load.
    fn seconds(&self, at: u64) -> f64 {
        (at as f64 - self.began as f64) / 1e9
    }
}
