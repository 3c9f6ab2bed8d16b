//! Runs clients of all kinds on three nodes for half an hour, and pauses each node in turn.

mod client;
mod clients;
mod memory;
mod plan;
mod record;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;

use crate::live::Mesh;
use crate::live::mesh::wait_subscribed;
use crate::oracle::{History, Kind, Time, Verdict};
use crate::sim::dice::Dice;
use clients::Clients;
use record::Record;

/// Nodes of the mesh.
const NODES: usize = 3;

/// With fewer clients, some kinds would be missing.
const LEAST_CLIENTS: usize = 40;

/// Size of each subscriber's queue, in bytes for each second of the longest pause and of the time
/// until a node is reported dead. This is twice the size that a working subscriber needs after a
/// pause of its node. The queue of a hung subscriber soon fills up.
const QUEUE_RATE: f64 = 256.0 * 1024.0;
const DETECTION_SECONDS: f64 = 5.0;

/// The services, and their deadline. The deadline is long, because the machine can be busy.
const SERVICES: [&str; 3] = [
    "service.dealer",
    "service.majordomo",
    "service.rep:rep-port=0",
];
const DEADLINE: Time = Time::from_secs(30);

/// Interval of the memory measurements.
const SAMPLE: Duration = Duration::from_secs(1);

/// Maximum number of printed violations of each kind.
const PRINTED: usize = 10;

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
    from: Time,
    in_force: Time,
}

/// The pauses and the memory use of the nodes.
#[derive(Debug, Default)]
struct Timeline {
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
    let verdict = judge(clients.finish(&mesh.nodes), &mesh, &timeline);
    for kind in verdict.violated.keys() {
        let found = verdict.violations.iter().filter(|it| it.0 == *kind);
        found
            .take(PRINTED)
            .for_each(|it| println!("{kind:?}: {}", it.1));
    }
    println!(
        "allowed: {:?}\nviolated: {:?}",
        verdict.allowed, verdict.violated
    );
    if !verdict.violated.is_empty() {
        anyhow::bail!(
            "there are violations; the logs of the nodes are in {}",
            logs.keep().display()
        );
    }
    Ok(())
}

/// Prints the figures of a run, and returns its violations.
fn judge(record: Record, mesh: &Mesh, timeline: &Timeline) -> Verdict {
    let mut dropped = BTreeMap::new();
    for (reason, count) in mesh
        .nodes
        .iter()
        .flat_map(|it| it.status().dropped_messages)
    {
        *dropped.entry(reason).or_default() += count;
    }
    let History {
        messages,
        requests,
        tasks,
        ..
    } = &record.history;
    let dead = tasks.iter().filter(|it| it.is_dead).count();
    let (messages, requests, tasks) = (messages.len(), requests.len(), tasks.len());
    println!("{messages} messages, {requests} requests, {tasks} tasks, {dead} dead letters");
    println!("dropped: {dropped:?}");
    let mut verdict = record.judge(&timeline.pauses, &dropped);
    for node in 0..NODES {
        let samples = Vec::from_iter(timeline.memory.iter().map(|it| it[node]));
        let (is_constant, summary) = memory::check(&samples);
        let text = format!("memory of n{}: {summary}", node + 1);
        println!("{text}");
        if !is_constant {
            verdict.report(Kind::Unbounded, || text);
        }
    }
    verdict
}

fn start(logs: &Path, queue_size: u64) -> Mesh {
    Mesh::start_each(NODES, |_, mut options| {
        options = options.flags(&["--queue-size", &queue_size.to_string()]);
        options = options.flags(&["--work-queue", "tasks.pull:pull-port=0"]);
        for service in SERVICES {
            options = options.flags(&["--service", &format!("{service}:deadline={DEADLINE:?}")]);
        }
        options.log_file = Some(logs.join(&options.name));
        options
    })
}

impl Timeline {
    /// Pauses each node in turn. The first pauses have the maximum length, the others a random one.
    fn run(mesh: &Mesh, length: Duration, longest: Duration, seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let mut timeline = Self::default();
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
        let from = now();
        mesh.nodes[node].signal("STOP");
        self.hold(mesh, time);
        mesh.nodes[node].signal("CONT");
        let to = now();
        mesh.settle();
        wait_subscribed(&mesh.nodes.iter().collect::<Vec<_>>());
        let in_force = now();
        let [begin, end, again] = [from, to, in_force].map(|at| at.as_secs_f64());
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
}

/// The time since the first client has connected.
fn now() -> Time {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}
