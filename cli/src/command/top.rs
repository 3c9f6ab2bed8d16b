//! `zmesh top`: shows nodes, links, topics, clients, services and work queues of the whole mesh
//! live in the terminal.

mod app;
mod draw;
mod feed;
mod grid;
mod sample;
mod screen;
mod work;

use std::io::{self, IsTerminal};
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::exit::Outcome;
use crate::output;
use crate::target::Target;

use grid::{Grid, Section};
use sample::{History, Sample, Selection};

/// Interval between two snapshots of the mesh.
const INTERVAL: Duration = Duration::from_secs(1);

const HELP: &str = "\
Examples:
  zmesh top                             live, of the mesh of the node at 127.0.0.1:5555
  zmesh top --once                      prints the state once as plain text, as without a terminal
  zmesh top --json | jq '.nodes[].name'

Keys:
  1-6 or Tab         nodes, links, topics, clients, services, queues
  left, right        sort by another column
  r                  reverse the order
  up, down           select a row
  Enter              clients of the selected node
  n, p               links and clients of the next or previous node
  q, Esc or Ctrl-C   quit

The worst findings are below the first line. PUB/s and DELIV/s are published and delivered messages.
Rates are averages of the last second; those of topics, of about the last ten seconds. Topics are
the 20 busiest of each node that routes them. P99 is the time from receiving a message until all
subscribers' nodes have acked it. TASKS are tasks that wait for a worker, at the owner of their
queue. BUFFER is what waits for subscribers.";

/// `zmesh top`
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    target: Target,
    /// Print the state once as plain text, after a second
    #[arg(long)]
    once: bool,
    /// Print the state of the whole mesh as JSON
    #[arg(long, conflicts_with = "once")]
    json: bool,
}

/// Runs the interactive screen. With `--json`, `--once` or no terminal, it prints once instead.
pub(crate) fn run(args: &TopArgs) -> Result<Outcome> {
    let node = args.target.node();
    if args.json {
        output::print(&sample::mesh_text(node)?)?;
    } else if args.once || !io::stdout().is_terminal() {
        let first = Sample::take(node, &Selection::everything())?;
        thread::sleep(INTERVAL);
        let mut history = History::new(first);
        history.push(Sample::take(node, &Selection::everything())?);
        output::print(&format_all_sections(&history))?;
    } else {
        screen::run(node)?;
    }
    Ok(Outcome::Done)
}

/// All sections, one below the other.
fn format_all_sections(history: &History) -> String {
    let mut parts = vec![output::printable(&sample::headline(history))];
    let findings: Vec<_> = history.findings().iter().map(sample::line).collect();
    parts.push(if findings.is_empty() {
        "Findings\nnone".into()
    } else {
        format!("Findings\n{}", findings.join("\n"))
    });

    for section in Section::ALL {
        let mut grid = Grid::of(section, history);
        grid.sort(section.first_order());
        let title = output::printable(&section.title(history));
        let table = if grid.rows.is_empty() {
            "none".into()
        } else {
            grid.to_table().to_string()
        };
        parts.push(format!("{title}\n{table}"));
    }

    parts.join("\n\n")
}
