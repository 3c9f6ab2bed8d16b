//! `zmesh bench`: throughput and latency of a mesh, measured at ordinary ZeroMQ sockets.

mod bare;
mod disk;
mod ends;
mod jetstream;
mod latency;
mod limits;
mod nats;
mod plan;
mod queue;
mod report;
mod request;
mod route;
mod rust;
mod session;
mod spread;
mod started;
mod systems;
mod throughput;

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use clap::ValueEnum;

use crate::address::Address;
use crate::exit::Outcome;
use crate::flags::{duration, size};
use crate::target::Target;
use crate::{access, output, stderr};
use plan::{Path, Plan};
use report::Report;
use started::{Layout, Started};

const EXAMPLES: &str = "\
Examples:
  zmesh bench --from 127.0.0.1:5555 --to 127.0.0.1:5575      messages a second through the mesh
  zmesh bench --direct                                       the same without a node
  zmesh bench latency --from 127.0.0.1:5555 --to 127.0.0.1:5575 --rate 10000
  zmesh bench compare --from 127.0.0.1:5555 --to 127.0.0.1:5575
                                                             both in turn, and the ratio
  zmesh bench compare --start                                the same with three nodes that it
                                                             starts, and with NATS if installed
  zmesh bench compare --start --rust                         also with the crate zmesh-client
  zmesh bench compare --start --subscribers 1000 --topic-per-subscriber
                                                             each message goes to one of them
  zmesh bench compare --start --nodes 11 --subscribers 10    one subscriber at each of ten nodes
  zmesh bench request --from 127.0.0.1:5555 --to 127.0.0.1:5575 --in-flight 1
                                                             requests, and those of a libzmq proxy
  zmesh bench request --start --rust                         also with zmesh-client and NATS
  zmesh bench queue --from 127.0.0.1:5555 --to 127.0.0.1:5575
                                                             tasks of a work queue
  zmesh bench disk                                           acked pushes to nodes that it starts,
                                                             in memory and on disk, and JetStream

Publishers and subscribers are libzmq sockets in threads of this program; a message is two frames,
topic and payload. Messages a second count each message once, however many subscribers get it.
Requests are measured with the service's owner at the requester's node, at the worker's and at a
third one, and also with bare TCP clients, like those for NATS.
Latency is measured from the time at which a message was due. Exit code 1 if a message was lost.
With a key, the clients of the mesh are those of zmesh-client, because this libzmq has no CURVE.";

/// `zmesh bench`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BenchArgs {
    /// throughput, latency, compare, request, queue or disk
    #[arg(value_enum, hide_possible_values = true, default_value_t = Mode::Throughput)]
    mode: Mode,
    #[command(flatten)]
    target: Target,
    /// Node of the publishers, requesters or pushers [default: --node]
    #[arg(long, value_name = "HOST:PORT")]
    from: Option<Address>,
    /// Node of the subscribers or workers; repeat it to spread the subscribers [default: --node]
    #[arg(long, value_name = "HOST:PORT")]
    to: Vec<Address>,
    /// Connect subscribers and publishers directly, without a node
    #[arg(long, conflicts_with_all = ["from", "to"])]
    direct: bool,
    /// Also measure the mesh with the crate zmesh-client, in alternating runs
    #[arg(long, conflicts_with = "direct")]
    rust: bool,
    /// Also measure messages with bare TCP clients, like those for NATS
    #[arg(long, conflicts_with = "direct")]
    bare: bool,
    /// With compare or request: start three nodes for this, and three NATS servers if nats-server
    /// is installed
    #[arg(long, conflicts_with_all = ["from", "to"])]
    start: bool,
    /// With --start: number of nodes. The publishers use one, the subscribers all others
    /// [default: 3, with all subscribers at one]
    #[arg(long, value_name = "N", requires = "start", conflicts_with_all = ["from", "to"])]
    #[arg(value_parser = clap::value_parser!(u16).range(2..=MAX_NODES))]
    nodes: Option<u16>,
    /// Size of the payload
    #[arg(long, default_value = "128", value_parser = size)]
    size: u64,
    /// Number of messages, tasks or requests in each run [default: 1000000, request and disk:
    /// 100000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=MAX_COUNT))]
    count: Option<u64>,
    /// With queue: also measure acked pushes, in alternating runs
    #[arg(long)]
    ack: bool,
    /// With disk: where the nodes store their data
    #[arg(long, value_name = "FOLDER", default_value = ".")]
    folder: PathBuf,
    /// Number of requests or pushes in flight [default: 100, disk: 1000]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1000))]
    in_flight: Option<u64>,
    /// Number of publishers
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=MAX_CLIENTS))]
    publishers: u16,
    /// Number of subscribers; each gets every message, except with --topic-per-subscriber
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=MAX_CLIENTS))]
    subscribers: u16,
    /// Give each subscriber a topic of its own; the publishers alternate between these topics
    #[arg(long, conflicts_with = "topics")]
    topic_per_subscriber: bool,
    /// Number of topics that the publishers alternate between
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=10_000))]
    topics: u16,
    /// The first topic, which is also the prefix of the others
    #[arg(long, default_value = "bench")]
    topic: String,
    /// Messages per second in a latency run, of all publishers together
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=MAX_RATE))]
    rate: u64,
    /// Length of a latency run, in seconds
    #[arg(long, value_name = "N", default_value_t = 5)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Number of runs [default: 1, compare, request and disk: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    runs: Option<u16>,
    /// Maximum time until all sockets are connected
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    timeout: Duration,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    // Messages a second at full speed.
    Throughput,
    // Latency at a fixed rate.
    Latency,
    // Throughput and latency, with and without the mesh in turn.
    Compare,
    // Requests through the mesh and through a libzmq proxy in turn.
    Request,
    // Tasks of a work queue.
    Queue,
    // Acked pushes without disks, with disks and with JetStream in turn.
    Disk,
}

/// Highest rate of a latency run, in messages a second.
const MAX_RATE: u64 = 1_000_000;
/// Maximum number of messages of a run.
const MAX_COUNT: u64 = 100_000_000;
/// Maximum payload: by default, nodes refuse larger messages.
const MAX_SIZE: u64 = 64 << 20;
/// Maximum number of publishers, and of subscribers. Each is a thread, with a histogram of 270 kB
/// in a latency run.
const MAX_CLIENTS: i64 = 2000;
/// Maximum number of nodes to start, as for `zmesh dev`.
const MAX_NODES: i64 = 64;

/// Runs the chosen benchmark, and prints its report.
pub(crate) fn run(args: &BenchArgs) -> Result<Outcome> {
    anyhow::ensure!(args.size <= MAX_SIZE, "--size must be at most 64MiB");
    let plan = |path| args.plan(path);
    if let Some(text) = other_patterns(args)? {
        output::print(&text)?;
        return Ok(Outcome::Done);
    }

    anyhow::ensure!(
        args.mode == Mode::Compare || !args.start,
        "--start goes with compare and request; for other runs start a mesh with `zmesh dev`"
    );
    anyhow::ensure!(
        args.mode != Mode::Compare || !args.direct,
        "compare measures direct connections anyway: leave --direct out"
    );

    let (_started, paths) = if args.direct {
        Default::default()
    } else {
        args.paths()?
    };
    let direct = (args.direct || args.mode == Mode::Compare).then_some(Path::Direct);
    let plans: Vec<_> = direct.into_iter().chain(paths).map(plan).collect();
    limits::check(&plans)?;
    for route in plans.iter().filter_map(route::describe) {
        stderr::print(&format!("route: {route}"));
    }

    let report = measure(args, &plans)?;
    output::print(&if args.json {
        report.to_json()
    } else {
        report.to_string()
    })?;

    match report.lost() {
        0 => Ok(Outcome::Done),
        lost => {
            let lost = output::counted(lost, "message");
            stderr::print(&format!(
                "lost: {lost}; `zmesh status` and `zmesh connections` show where"
            ));
            Ok(Outcome::Negative)
        }
    }
}

impl BenchArgs {
    fn plan(&self, path: Path) -> Plan {
        Plan {
            path,
            size: self.size as usize,
            publishers: self.publishers.into(),
            subscribers: self.subscribers.into(),
            topics: if self.topic_per_subscriber {
                plan::disjoint_topics(&self.topic, self.subscribers.into())
            } else {
                plan::topics(&self.topic, self.topics.into())
            },
            topic_per_subscriber: self.topic_per_subscriber,
            timeout: self.timeout,
        }
    }

    fn layout(&self) -> Layout {
        self.nodes.map_or(Layout::THREE_NODES, |nodes| Layout {
            nodes: nodes.into(),
            receivers: self.subscribers.min(nodes - 1).into(),
        })
    }

    /// The paths through servers. That of the mesh is the first.
    fn paths(&self) -> Result<(Started, Vec<Path>)> {
        let (started, mut paths) = if self.start {
            Started::all(self.layout())?
        } else {
            (Started::default(), vec![self.mesh_path()?])
        };
        if self.rust
            && let Path::Mesh { from, to } = paths[0].clone()
        {
            paths.push(Path::Rust {
                from,
                to,
                is_encrypted: false,
            });
        }

        if self.bare {
            let Path::Mesh { from, to } = paths[0].clone() else {
                anyhow::bail!("the clients of --bare have no encryption: use a mesh without a key");
            };
            paths.push(Path::Bare { from, to });
        }
        Ok((started, paths))
    }

    fn mesh_path(&self) -> Result<Path> {
        let nodes = self.to.len();
        anyhow::ensure!(
            nodes <= self.subscribers.into(),
            "--to names {nodes} nodes, and each needs a subscriber: give --subscribers {nodes}"
        );

        let from = self.from.as_ref().unwrap_or(self.target.node());
        let to = match nodes {
            0 => std::slice::from_ref(self.target.node()),
            _ => &self.to,
        };
        let reach = |end: &Address| end.reach(self.timeout);
        let from = reach(from)?;
        let to = to.iter().map(reach).collect::<Result<_>>()?;
        Ok(match access::keys() {
            Some(_) => Path::Rust {
                from,
                to,
                is_encrypted: true,
            },
            None => Path::Mesh { from, to },
        })
    }

    fn count(&self) -> u64 {
        let default = match self.mode {
            Mode::Request | Mode::Disk => 100_000,
            _ => 1_000_000,
        };
        self.count.unwrap_or(default)
    }
}

/// Measures requests or tasks, if the mode says so. Returns the text to print.
fn other_patterns(args: &BenchArgs) -> Result<Option<String>> {
    let is_queue = matches!(args.mode, Mode::Queue);
    anyhow::ensure!(is_queue || !args.ack, "--ack is for `zmesh bench queue`");
    anyhow::ensure!(
        !args.rust || !matches!(args.mode, Mode::Queue | Mode::Disk),
        "--rust is for messages and requests: leave it out"
    );
    anyhow::ensure!(
        !args.bare || !matches!(args.mode, Mode::Request | Mode::Queue | Mode::Disk),
        "--bare is for messages: leave it out"
    );
    if args.mode == Mode::Disk {
        let plan = disk::Plan {
            size: args.size as usize,
            count: args.count(),
            in_flight: args.in_flight.unwrap_or(1000),
            runs: args.runs.unwrap_or(5),
        };
        return disk::run(&plan, &args.folder, args.json).map(Some);
    }
    if !matches!(args.mode, Mode::Request | Mode::Queue) {
        return Ok(None);
    }

    anyhow::ensure!(
        !args.direct,
        "requests and tasks go through a node: leave --direct out"
    );
    anyhow::ensure!(
        args.to.len() <= 1,
        "requests and tasks go to a worker at one node: give --to once"
    );

    let size = args.size as usize;
    let count = args.count();
    let timeout = args.timeout;
    let text = match args.mode {
        Mode::Request => {
            let (_started, paths) = args.paths()?;
            let plan = request::Plan {
                paths,
                size,
                count,
                in_flight: args.in_flight.unwrap_or(100),
                runs: args.runs.unwrap_or(5),
                timeout,
            };
            request::run(&plan, args.json)?
        }
        _ => {
            let plan = queue::Plan {
                path: args.mesh_path()?,
                size,
                count,
                runs: args.runs.unwrap_or(1),
                timeout,
                with_acks: args.ack,
            };
            queue::run(&plan, args.json)?
        }
    };
    Ok(Some(text))
}

/// A unique name.
fn unique() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let nanos = since.map_or(0, |it| it.as_nanos());
    format!("{}.{nanos}", std::process::id())
}

/// Runs the plans in turn, `--runs` times, so that other load on the machine affects all of them
/// equally.
fn measure(args: &BenchArgs, plans: &[Plan]) -> Result<Report> {
    let runs = args
        .runs
        .unwrap_or(if args.mode == Mode::Compare { 5 } else { 1 });
    let mut report = Report::new(args, plans);
    if args.mode != Mode::Latency {
        for run in 1..=runs {
            for (plan, results) in plans.iter().zip(&mut report.throughput) {
                let result = throughput::run(plan, args.count())?;
                let speed = output::thousands(result.messages_per_second() as u64);
                stderr::print(&format!(
                    "throughput {run}/{runs} {}: {speed} messages/s",
                    plan.path
                ));
                results.runs.push(result);
            }
        }
    }

    if args.mode != Mode::Throughput {
        for run in 1..=runs {
            for (plan, results) in plans.iter().zip(&mut report.latency) {
                let result = latency::run(plan, args.rate, args.seconds)?;
                stderr::print(&format!(
                    "latency {run}/{runs} {}: p50 {:.1} µs",
                    plan.path, result.p50_us
                ));
                results.runs.push(result);
            }
        }
    }

    Ok(report)
}
