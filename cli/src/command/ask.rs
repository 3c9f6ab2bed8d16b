//! Commands that query one node over HTTP. They print a table, or the node's JSON with `--json`.

pub(crate) mod connections;
pub(crate) mod edges;
pub(crate) mod members;
pub(crate) mod owner;
pub(crate) mod queues;
pub(crate) mod ring;
pub(crate) mod services;
mod settings;
pub(crate) mod status;

use anyhow::Result;
use serde::de::DeserializeOwned;

use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::missing::Missing;
use crate::output;
use crate::stderr;
use crate::target::Target;

const EXAMPLES: &str = "\
Examples:
  zmesh members                              ask the node at 127.0.0.1:5555
  zmesh status --node 10.0.0.7:5555          ask another
  zmesh connections --json | jq .            for scripts

The variable ZMESH_NODE sets the address for all commands.";

/// `zmesh members`, `ring`, `status`, `connections` and `services`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AskArgs {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Print the node's response as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// `zmesh owner`
#[derive(Debug, clap::Args)]
#[command(after_help = OWNER_EXAMPLES)]
pub(crate) struct OwnerArgs {
    #[command(flatten)]
    pub(crate) ask: AskArgs,
    /// Name of the topic
    pub(crate) topic: String,
}

const OWNER_EXAMPLES: &str = "\
Examples:
  zmesh owner STOCK.AAPL
  zmesh owner STOCK.AAPL --json | jq -r .owner";

/// Queries the node, and prints its JSON or the result of `table`.
pub(super) fn query_and_print<T: DeserializeOwned>(
    args: &AskArgs,
    path: &str,
    query: &[(&str, &str)],
    table: impl FnOnce(&T) -> String,
) -> Result<Outcome> {
    let node = args.target.node();
    let body = match http::get(node, path, query)? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => {
            stderr::print(&format!("{node}: {}", output::printable(&reason)));
            return Ok(Outcome::Negative);
        }
    };
    let report: T = http::read(node, &body)?;
    let missing = Missing::of(&body);
    output::print(&if args.json { body } else { table(&report) })?;
    Ok(missing.report())
}
