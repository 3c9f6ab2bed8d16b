//! `zmesh check`: the health of the mesh, as one line and an exit code for monitoring programs.

mod format;

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use zmesh_node::findings::catalogue::NODE_SILENT;
use zmesh_node::findings::{self, Finding, Level};
use zmesh_node::report::current::Mesh;

use crate::address::Address;
use crate::exit::Outcome;
use crate::flags::duration;
use crate::http::Answer;
use crate::target::Target;
use crate::{http, output};

/// A node that keeps coming and going must not delay the result for ever.
const MAX_EXTRA_SNAPSHOTS: usize = 2;

const HELP: &str = "\
Examples:
  zmesh check --members 3                                   for Nagios, Icinga, Sensu
  zmesh check --format json | jq .status
  zmesh check --format prometheus > zmesh.prom.new; mv zmesh.prom.new zmesh.prom
                                                            for node_exporter's textfile collector

It checks twice, --interval apart. It reports what it finds both times, and drops in between.
A member that is missing the second time always counts. If one has appeared, it looks again.
It warns while data is copied to a new owner or replica: wait for OK before you stop the next node.
`zmesh check --list` shows all findings and their levels.
To accept one, give the nodes the setting mute = [\"FINDING:SUBJECT\"]; --json shows both parts.

CRITICAL  programs fail, or data is at risk: for example, the node does not respond, a member is
          dead, a link is down, a disk fails, or all requests of a service fail
WARNING   the mesh works, but needs attention: for example, clients are refused, a subscriber is
          slow, a queue is full, or tasks wait without workers
OK        there are no findings, or only minor ones, such as dead letters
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
    /// List all findings that exist, with their levels and alerts, and ask no node
    #[arg(long, conflicts_with_all = ["members", "interval", "format"])]
    list: bool,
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

/// Two snapshots, or why there are none.
type Snapshots = Result<(Mesh, Mesh), Box<Finding>>;

/// The result of the checks.
struct Checked {
    target: String,
    level: Level,
    findings: Vec<Finding>,
    /// The second snapshot, if the node responded.
    mesh: Option<Mesh>,
    /// Messages dropped between the two snapshots.
    dropped: u64,
}

pub(crate) fn run(args: &CheckArgs) -> Result<Outcome> {
    if args.list {
        output::print(&format::catalogue(args.json)?)?;
        return Ok(Outcome::Done);
    }
    let node = args.target.node();
    let snapshots = take_snapshots(|| take_snapshot(node), || thread::sleep(args.interval));
    report(args, snapshots)
}

/// Takes two snapshots. A finding counts only if both have it. So another snapshot is taken if the
/// first lacks a node, as happens while the queried node is still joining.
fn take_snapshots(
    mut snapshot: impl FnMut() -> Result<Mesh, Box<Finding>>,
    wait: impl Fn(),
) -> Snapshots {
    let mut first = snapshot()?;
    wait();
    let mut second = snapshot()?;
    for _ in 0..MAX_EXTRA_SNAPSHOTS {
        if answering(&second).is_subset(&answering(&first)) {
            break;
        }
        wait();
        first = std::mem::replace(&mut second, snapshot()?);
    }
    Ok((first, second))
}

fn answering(mesh: &Mesh) -> BTreeSet<&str> {
    mesh.nodes
        .iter()
        .filter(|it| it.error.is_none())
        .map(|it| it.name.as_str())
        .collect()
}

/// Reports an error that prevents the check.
pub(crate) fn report_unknown(args: &CheckArgs, error: &anyhow::Error) -> Result<Outcome> {
    report(
        args,
        Err(no_snapshot_finding(
            args.target.node(),
            Level::Unknown,
            format!("{error:#}"),
        )),
    )
}

fn report(args: &CheckArgs, snapshots: Snapshots) -> Result<Outcome> {
    let checked = check(args, snapshots);
    let format = if args.json { Format::Json } else { args.format };
    output::print(&match format {
        Format::Nagios => format::nagios(&checked),
        Format::Prometheus => format::prometheus(&checked),
        Format::Json => format::json(&checked)?,
    })?;
    Ok(Outcome::Level(checked.level.code()))
}

fn check(args: &CheckArgs, snapshots: Snapshots) -> Checked {
    let (findings, mesh, dropped) = match snapshots {
        Err(finding) => (vec![*finding], None, 0),
        Ok((first, second)) => {
            let found = findings::lasting(&first, &second, args.members);
            let dropped = findings::dropped_between(&first, &second);
            (found, Some(second), dropped.values().sum())
        }
    };

    let has_level = |level| findings.iter().any(|finding| finding.level == level);
    // A known critical problem matters more than an unknown state.
    let levels = [Level::Critical, Level::Unknown, Level::Warning];
    let level = levels.into_iter().find(|level| has_level(*level));
    Checked {
        target: args.target.node().to_string(),
        level: level.unwrap_or(Level::Minor),
        findings,
        mesh,
        dropped,
    }
}

/// Takes a snapshot of the mesh. The error is the finding that explains the failure.
fn take_snapshot(node: &Address) -> Result<Mesh, Box<Finding>> {
    let body = match http::get(node, "mesh", &[]) {
        Ok(Answer::Body(body)) => body,
        Ok(Answer::Refused(reason)) => {
            return Err(no_snapshot_finding(
                node,
                Level::Critical,
                format!("{node} has no answer: {reason}"),
            ));
        }
        Err(error) => {
            // If a program answers there, it is not a zmesh node of this version. Otherwise the
            // node is down.
            let level = if !error.is::<http::Hung>() && node.is_there() {
                Level::Unknown
            } else {
                Level::Critical
            };
            return Err(no_snapshot_finding(node, level, format!("{error:#}")));
        }
    };
    http::read(node, &body)
        .map_err(|error| no_snapshot_finding(node, Level::Unknown, format!("{error:#}")))
}

/// The node that was asked gives no snapshot.
fn no_snapshot_finding(node: &Address, level: Level, text: String) -> Box<Finding> {
    let remedy = match level {
        Level::Unknown => "correct the arguments of this command",
        _ => NODE_SILENT.remedy,
    };
    let mut finding = NODE_SILENT.found(&node.to_string(), text);
    finding.level = level;
    finding.status = level.status().into();
    finding.check = "node".into();
    finding.remedy = remedy.into();
    Box::new(finding)
}

#[cfg(test)]
mod tests {
    use zmesh_node::report::current::MeshNode;

    use super::*;

    #[test]
    fn a_snapshot_that_has_missed_a_node_is_replaced() {
        for (sizes, compared) in [
            (&[3, 3][..], (3, 3)),
            (&[3, 2], (3, 2)),
            (&[1, 3, 3], (3, 3)),
            (&[1, 2, 3, 4], (3, 4)),
        ] {
            let mut meshes = sizes.iter().map(|size| {
                let nodes = (0..*size).map(|number| MeshNode {
                    name: format!("n{number}"),
                    ..MeshNode::default()
                });
                Mesh {
                    nodes: nodes.collect(),
                    ..Mesh::default()
                }
            });
            let (first, second) = take_snapshots(|| Ok(meshes.next().unwrap()), || ()).unwrap();
            assert_eq!((first.nodes.len(), second.nodes.len()), compared);
        }
    }
}
