//! `zmesh edges`: the edges of a hub.

use anyhow::Result;
use zmesh_node::findings::words::{uplink_state, waited};
use zmesh_node::report::Edges;

use super::{AskArgs, query_and_print};
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::Align::*;
use crate::output::{Table, age, printable, thousands};
use crate::stderr;

const COLUMNS: &str = "\
RULE           the [[client]] rule with its permissions
NODE           the node of the hub that it was last connected to
CONTACT        the time since its last ping
TASKS, VALUES  what waited for the hub then
REFUSED        tasks, values and messages that the hub does not accept
MESSAGES       other messages that wait for the hub
OLDEST         the age of the oldest item that waits in either direction
WHY            offline; line (too slow); hub (has not committed it); refused; paused (its queue)";

/// `zmesh edges`
#[derive(Debug, clap::Args)]
#[command(after_help = COLUMNS)]
pub(crate) struct EdgesArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// Remove an offline edge from the list, which ends its alert. It may still return
    #[arg(long, value_name = "NAME")]
    forget: Option<String>,
}

pub(crate) fn run(args: &EdgesArgs) -> Result<Outcome> {
    let node = args.ask.target.node();
    if let Some(name) = &args.forget
        && let Answer::Refused(reason) = http::delete(node, "edges", &[("name", name)])?
    {
        stderr::print(&format!("{node}: {}", printable(&reason)));
        return Ok(Outcome::Negative);
    }
    query_and_print(&args.ask, "edges", &[], table)
}

/// A row for each edge of a hub. At an edge, it describes the uplink instead.
fn table(report: &Edges) -> String {
    if let Some(uplink) = &report.uplink {
        let state = format!("this is the edge {}: {}", uplink.name, uplink_state(uplink));
        let lines = [state]
            .into_iter()
            .chain(uplink.waiting.iter().skip(1).map(waited));
        return lines
            .map(|it| printable(&it))
            .collect::<Vec<_>>()
            .join("\n");
    }
    if report.edges.is_empty() {
        return "there are no edges: start one with `zmesh node --uplink HOST:PORT`".into();
    }

    let mut table = Table::new(&[
        ("EDGE", Left),
        ("STATE", Left),
        ("VERSION", Left),
        ("RULE", Left),
        ("NODE", Left),
        ("CONTACT", Right),
        ("TASKS", Right),
        ("VALUES", Right),
        ("REFUSED", Right),
        ("MESSAGES", Right),
        ("OLDEST", Right),
        ("WHY", Left),
    ]);
    for edge in report.edges.iter().cloned() {
        let texts = [
            edge.name,
            edge.state,
            edge.version,
            edge.client.unwrap_or_default(),
            edge.node,
            age(edge.last_contact_seconds),
        ];

        let counts = [
            edge.backlog.tasks,
            edge.backlog.values,
            edge.backlog.refused,
            edge.backlog.messages,
        ];

        let oldest = edge
            .waiting
            .first()
            .map(|wait| {
                [
                    age(wait.seconds),
                    format!("{}: {} for the {}", wait.reason, wait.kind, wait.to),
                ]
            })
            .unwrap_or_default();
        table.row(texts.into_iter().chain(counts.map(thousands)).chain(oldest));
    }

    table.to_string()
}
