//! `zmesh check`: the health of the mesh, as one line and an exit code for monitoring programs.

mod format;

use std::thread;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use zmesh_node::check::{Finding, Level, Snapshot, findings};
use zmesh_node::report::current::{Drain, Mesh};

use crate::address::Address;
use crate::args::{Target, duration};
use crate::exit::Outcome;
use crate::http::Answer;
use crate::output::printable;
use crate::{http, output};

const HELP: &str = "\
Examples:
  zmesh check --members 3                                   for Nagios, Icinga, Sensu
  zmesh check --format json | jq .status
  zmesh check --format prometheus > zmesh.prom.new; mv zmesh.prom.new zmesh.prom
                                                            for node_exporter's textfile collector

It checks twice, --interval apart. It reports what it finds both times, and drops in between.

CRITICAL  the node does not respond, is not ready, or is alone although it has seeds; fewer members
          than --members, or without this flag, a dead member; views differ; a member does not
          respond to the node; a link is down; messages were lost between nodes during the check; a
          drain has exceeded --drain-timeout; a disk fails, or a sync has taken 5 s; a member is on
          standby because of its link port or its disk; data may be missing; a TLS certificate has
          expired
WARNING   more members than --members; a suspect member; a joining member; a subscriber whose queue
          is full, or dropped messages within the last minute; messages dropped during the check
          because of a client's fault or a queue's policy; tasks in a work queue without workers;
          a work queue that is paused, or whose tasks all fail;
          new dead letters during the check; a work queue without a complete replica for a minute;
          a drain that has used half of --drain-timeout; [[topic]] rules, [[work-queue]] rules or
          kept-size that differ between members; an endpoint that is down; a node without a data-dir
          beside nodes with one; a disk that is almost full; a file that a node has set aside; a
          relayed link; a member that is on standby because it flaps; an absent disk; a TLS
          certificate that expires within a week
UNKNOWN   the address is not that of a zmesh node of this version, the arguments are invalid, or a
          key file cannot be read

Exit codes are those of Nagios, unlike those of the other commands: 0 OK, 1 WARNING, 2 CRITICAL,
3 UNKNOWN. They are the same with every --format.";

/// `zmesh check`
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    target: Target,
    /// Expected number of members. Without it, a dead member is an error
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    members: Option<u32>,
    /// Time between the two checks, at least 1s
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = interval)]
    interval: Duration,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Nagios)]
    format: Format,
    /// Short for --format json
    #[arg(long, conflicts_with = "format")]
    json: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = duration(text)?;
    if interval < Duration::from_secs(1) {
        return Err("must be at least 1s: the two snapshots would be identical".into());
    }
    Ok(interval)
}

/// The format of the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// One line, with performance data
    Nagios,
    /// Text for node_exporter's textfile collector
    Prometheus,
    /// One JSON object
    Json,
}

/// The result of the checks.
struct Checked {
    target: String,
    level: Level,
    /// The problems found.
    findings: Vec<Finding>,
    /// The second snapshot, if the node responded.
    mesh: Option<Mesh>,
    /// Messages dropped between the two snapshots.
    dropped: u64,
}

pub(crate) fn run(args: &CheckArgs) -> Result<Outcome> {
    let node = args.target.node();
    let seen = snapshot(node).and_then(|first| {
        thread::sleep(args.interval);
        Ok((first, snapshot(node)?))
    });
    report(args, seen)
}

/// Reports an error that prevents the check.
pub(crate) fn unknown(args: &CheckArgs, error: &anyhow::Error) -> Result<Outcome> {
    let text = format!("{error:#}");
    report(args, Err(Finding::new("node", Level::Unknown, "", text)))
}

fn report(args: &CheckArgs, seen: Result<(Snapshot, Snapshot), Finding>) -> Result<Outcome> {
    let checked = check(args, seen);
    let format = if args.json { Format::Json } else { args.format };
    output::print(&match format {
        Format::Nagios => format::nagios(&checked),
        Format::Prometheus => format::prometheus(&checked),
        Format::Json => format::json(&checked)?,
    })?;
    Ok(Outcome::Level(checked.level.code()))
}

fn check(args: &CheckArgs, seen: Result<(Snapshot, Snapshot), Finding>) -> Checked {
    let (findings, mesh, dropped) = match seen {
        Err(finding) => (vec![finding], None, 0),
        Ok((first, second)) => {
            let found = findings::both(&first, &second, args.members);
            let dropped = findings::dropped_between(&first.mesh, &second.mesh);
            (found, Some(second.mesh), dropped.values().sum())
        }
    };
    let worst = |level| findings.iter().any(|finding| finding.level == level);
    // A known critical problem matters more than an unknown state.
    let levels = [Level::Critical, Level::Unknown, Level::Warning];
    let level = levels.into_iter().find(|level| worst(*level));
    Checked {
        target: args.target.node().to_string(),
        level: level.unwrap_or(Level::Ok),
        findings,
        mesh,
        dropped,
    }
}

/// Takes a snapshot of the mesh. The error is the finding that explains the failure.
fn snapshot(node: &Address) -> Result<Snapshot, Finding> {
    let body = match http::get(node, "mesh", &[]) {
        Ok(Answer::Yes(body)) => body,
        Ok(Answer::No(reason)) => {
            let text = format!("{node} has no answer: {}", printable(&reason));
            return Err(Finding::new("node", Level::Critical, "", text));
        }
        Err(error) => {
            // If a program listens there, it is not a zmesh node of this version. Otherwise the
            // node is down.
            let level = match node.is_there() {
                true => Level::Unknown,
                false => Level::Critical,
            };
            return Err(Finding::new("node", level, "", format!("{error:#}")));
        }
    };
    let unknown = |error| Finding::new("node", Level::Unknown, "", format!("{error:#}"));
    let mesh: Mesh = http::read(node, &body).map_err(unknown)?;
    let leaving = mesh.nodes.iter().filter_map(|it| it.overview.as_ref());
    let leaving = leaving.filter(|it| it.node.state == "leaving");
    let drains = leaving.filter_map(|it| drain(&it.node.client)).collect();
    Ok(Snapshot { mesh, drains })
}

/// The progress of a node's drain, from the node itself.
fn drain(client: &str) -> Option<Drain> {
    let address: Address = client.parse().ok()?;
    match http::get(&address, "drain", &[]) {
        Ok(Answer::Yes(body)) => serde_json::from_str(&body).ok(),
        _ => None,
    }
}
