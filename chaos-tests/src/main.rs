//! The program `chaos-tests`: simulation, tests with real processes, measurements, and generated
//! documentation.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use chaos_tests::boards::{metrics_page, read_all};
use chaos_tests::console::Console;
use chaos_tests::live_chaos::{self, LiveArgs};
use chaos_tests::oracle;
use chaos_tests::overload::{self, OverloadArgs};
use chaos_tests::performance::{self, PerformanceArgs};
use chaos_tests::power::{self, PowerArgs};
use chaos_tests::sim::plain;
use chaos_tests::sim::plan::{BACKLOG_NODES, Fault, Plan};
use chaos_tests::sim::search::{Runner, Search, search};
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::{edges, swarm, trial};
use chaos_tests::soak::{self, SoakArgs};
use chaos_tests::upgrade::{self, UpgradeArgs};
use clap::{Args, Parser, Subcommand};

/// Test zmesh with faults, and generate parts of its documentation.
#[derive(Debug, Parser)]
#[command(name = "chaos-tests")]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Simulate whole nodes in virtual time, with random faults
    Sim(Sim),
    /// Run real nodes and clients on virtual hosts, with faults
    Live(LiveArgs),
    /// Run clients of all kinds on three real nodes, and pause each node in turn
    Soak(SoakArgs),
    /// Overload three real nodes with little memory, beside healthy clients
    Overload(OverloadArgs),
    /// Kill all nodes of a mesh with disks under load, and restart them in a random order
    Power(PowerArgs),
    /// Measure followers beside subscribers, and the memory of nodes with 1000 followers
    Followers,
    /// Upgrade a mesh node by node under load, from an older program to this one
    Upgrade(UpgradeArgs),
    /// Print the violations in a history of clients. The exit code is 1 if there are any
    Judge {
        /// The history as JSON [default: standard input]
        file: Option<PathBuf>,
    },
    /// Measure failure detection in virtual time, for docs/design/results-detection.md
    Detect(chaos_tests::sim::detect::Detect),
    /// Take a screenshot of the console, with a mesh under load
    Console(Console),
    /// Compare the speed with ZeroMQ and NATS, for docs/design/results-performance.md
    Performance(PerformanceArgs),
    /// Measure the idle cost, a join, a drain and a death in meshes of real nodes
    Growth(chaos_tests::growth::GrowthArgs),
    /// Simulate meshes of hundreds of members: their costs, and events that hit many nodes
    Fleet(chaos_tests::sim::fleet::FleetArgs),
    /// Print docs/metrics.md: all metrics, and the boards that show them
    Metrics,
    /// Rewrite docs/configuration.md, docs/limits.md and docs/http-api.md, from the code
    References,
    /// Rewrite the generated rules in dashboards/rules, from the findings
    Alerts,
}

#[derive(Debug, Args)]
struct Sim {
    /// Run this seed, and print its plan, statistics and violations
    #[arg(long)]
    seed: Option<u64>,
    /// Print the faults of the run, and what becomes of each task and value
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Also print the messages about queues, last values and requests that arrive on links
    #[arg(long, requires = "trace")]
    links: bool,
    /// Run only the trial of each seed: a mesh with one bad node or link
    #[arg(long)]
    trial: bool,
    /// Simulate a hub with edges instead of one mesh
    #[arg(long, conflicts_with_all = ["trial", "nodes"])]
    edges: bool,
    /// Let cuts drop only full packets, and firewalls only new connections
    #[arg(long, conflicts_with_all = ["trial", "edges"])]
    partial: bool,
    /// Give each run a backlog that takes a minute to move, and at most five nodes
    #[arg(long, conflicts_with_all = ["trial", "edges", "partial"])]
    backlog: bool,
    /// Let a cut of two minutes be the only fault, while few nodes have members of each group
    #[arg(long, conflicts_with_all = ["trial", "edges", "partial", "backlog"])]
    long_cut: bool,
    /// Let the only fault be an owner without a disk that is cut off and then lost
    #[arg(long, conflicts_with_all = ["trial", "edges", "partial", "backlog", "long_cut"])]
    lost_owner: bool,
    /// Replace most clients by followers, which read topics from a cursor
    #[arg(long, conflicts_with_all = [
        "trial", "edges", "partial", "backlog", "long_cut", "lost_owner",
    ])]
    followers: bool,
    /// Restart nodes under unchanged programs, with a model of libzmq's buffers
    #[arg(long, conflicts_with_all = [
        "trial", "edges", "partial", "backlog", "long_cut", "lost_owner", "followers",
    ])]
    plain: bool,
    /// Number of nodes at the start [default: depends on the seed]
    #[arg(long)]
    nodes: Option<usize>,
    /// Maximum duration in minutes
    #[arg(long)]
    minutes: Option<u64>,
    /// First seed [default: depends on the time]
    #[arg(long)]
    first: Option<u64>,
    /// Number of seeds
    #[arg(long)]
    seeds: Option<u64>,
    /// Number of parallel runs
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

fn main() -> ExitCode {
    match Cli::parse().verb {
        Verb::Sim(sim) => sim.run(),
        Verb::Live(live) => ended(live_chaos::run(&live)),
        Verb::Soak(soak) => ended(soak::run(&soak)),
        Verb::Overload(args) => ended(overload::run(&args)),
        Verb::Power(args) => ended(power::run(&args)),
        Verb::Followers => ended(chaos_tests::followers::run()),
        Verb::Upgrade(args) => ended(upgrade::run(&args)),
        Verb::Judge { file } => ended(judge(file.as_deref())),
        Verb::Detect(detect) => detect.run(),
        Verb::Console(console) => {
            console.run();
            ExitCode::SUCCESS
        }
        Verb::Performance(args) => ended(performance::run(&args)),
        Verb::Growth(args) => ended(chaos_tests::growth::run(&args)),
        Verb::Fleet(args) => ended(chaos_tests::sim::fleet::run(&args)),
        Verb::Alerts => ended(chaos_tests::alerts::write()),
        Verb::References => ended(chaos_tests::references::write()),
        Verb::Metrics => ended(read_all().map(|boards| print!("{}", metrics_page::page(&boards)))),
    }
}

fn ended(done: anyhow::Result<()>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn judge(file: Option<&Path>) -> anyhow::Result<()> {
    let json = match file {
        Some(file) => std::fs::read_to_string(file).with_context(|| file.display().to_string())?,
        None => std::io::read_to_string(std::io::stdin())?,
    };
    let verdict = oracle::judge(&serde_json::from_str(&json).context("invalid history")?);
    for (kind, text) in &verdict.violations {
        println!("{kind:?}: {text}");
    }
    ensure!(
        verdict.violated.is_empty(),
        "violations: {:?}",
        verdict.violated
    );
    Ok(())
}

fn with_backlog(drawn: &Plan) -> Plan {
    Plan {
        trial: None,
        is_traced: drawn.is_traced,
        traces_links: drawn.traces_links,
        ..Plan::of_seed(drawn.seed, Some(drawn.nodes.min(BACKLOG_NODES))).with_backlog()
    }
}

fn with_long_cut(drawn: &Plan) -> Plan {
    let mut plan = Plan::calm(drawn.seed, drawn.nodes);
    (plan.is_traced, plan.traces_links) = (drawn.is_traced, drawn.traces_links);
    (plan.groups.members, plan.groups.silent) = (1, 0.0);
    plan.groups.long_cut = Some(Duration::from_secs(120));
    plan
}

fn with_lost_owner(drawn: &Plan) -> Plan {
    let mut plan = Plan::calm(drawn.seed, drawn.nodes).within_promise();
    (plan.is_traced, plan.traces_links) = (drawn.is_traced, drawn.traces_links);
    plan.last_fault = Some(Fault::CutThenLose);
    // A calm round gives the partitions their replicas. The cut must outlast the wait of acks for
    // subscribers behind it. Writes are rare, so that few of them hide a loss.
    (plan.rounds, plan.trouble) = (2, Duration::from_secs(30));
    (plan.writes.writers, plan.writes.repeats) = (1, 0.0);
    (plan.writes.every, plan.writes.timeout) = (Duration::from_secs(2), Duration::from_secs(60));
    plan.publish_every = Duration::from_secs(1);
    (plan.requests.requesters, plan.groups.members) = (0, 0);
    plan
}

impl Sim {
    fn run(&self) -> ExitCode {
        match self.seed {
            Some(seed) => self.replay(seed),
            None => self.search(),
        }
    }

    fn runner(&self) -> Runner {
        match (self.edges, self.trial) {
            (true, _) => edges::run,
            (_, true) => trial::run,
            _ if self.partial => |mut plan, tables| {
                (plan.has_partial_faults, plan.trial) = (true, None);
                swarm::run(plan, tables)
            },
            _ if self.backlog => |plan, tables| swarm::run(with_backlog(&plan), tables),
            _ if self.long_cut => |plan, tables| swarm::run(with_long_cut(&plan), tables),
            _ if self.lost_owner => |plan, tables| swarm::run(with_lost_owner(&plan), tables),
            _ if self.followers => |plan, tables| swarm::run(plan.with_followers(), tables),
            _ if self.plain => plain::run,
            _ => swarm::run,
        }
    }

    fn replay(&self, seed: u64) -> ExitCode {
        let mut plan = Plan::of_seed(seed, self.nodes);
        (plan.is_traced, plan.traces_links) = (self.trace, self.links);
        if self.edges {
            plan = edges::plan_of(&plan);
        } else if self.backlog {
            plan = with_backlog(&plan);
        } else if self.long_cut {
            plan = with_long_cut(&plan);
        } else if self.lost_owner {
            plan = with_lost_owner(&plan);
        } else if self.followers {
            plan = plan.with_followers();
        } else if self.plain {
            plan = plain::plan_of(&plan);
        }
        println!("{plan:#?}");
        let outcome = self.runner()(plan, &mut Tables::default());
        println!("{:#?}\nallowed: {:?}", outcome.counts, outcome.allowed);
        println!("recovery: {:.3?}", outcome.converged_after);
        println!("trace: {}", outcome.trace);
        for (kind, text) in &outcome.violations {
            println!("violation {kind:?}: {text}");
        }
        if outcome.violations.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        }
    }

    fn search(&self) -> ExitCode {
        let clock = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let now = clock.map_or(0, |since| since.as_secs());
        let first = self.first.unwrap_or(now * 1000);
        let limited = self.minutes.is_some();
        let what = Search {
            first,
            seeds: self.seeds.unwrap_or(if limited { u64::MAX } else { 1000 }),
            time: self
                .minutes
                .map(|minutes| Duration::from_secs(60 * minutes)),
            nodes: self.nodes,
            threads: self.threads,
            runner: self.runner(),
        };
        println!("first seed: {first}");
        let verb = match self {
            Self { edges: true, .. } => " sim --edges ",
            Self { backlog: true, .. } => " sim --backlog ",
            Self { long_cut: true, .. } => " sim --long-cut ",
            Self {
                lost_owner: true, ..
            } => " sim --lost-owner ",
            _ if self.followers => " sim --followers ",
            _ if self.plain => " sim --plain ",
            _ if self.partial => " sim --partial ",
            _ => " sim ",
        };
        let found = search(what, |line| println!("{}", line.replacen(" sim ", verb, 1)));
        println!("{found}");
        if found.broken.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        }
    }
}
