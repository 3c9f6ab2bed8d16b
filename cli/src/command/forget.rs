//! `zmesh forget NAME`: removes a member that is gone for good.

use anyhow::Result;
use zmesh_node::report::current::Forgotten;

use super::ask::AskArgs;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::{self, printable};
use crate::stderr;

const HELP: &str = "\
Examples:
  zmesh members                        lists the dead members
  zmesh forget node3                   removes one of them

Afterwards, no node lists the member, and no disk waits for it. It can still join again, and its
data is merged then. If data may be missing without it, first restore your last backup, and run
`zmesh accept-loss`.

Exit code 1 means that the mesh has refused, or that some nodes have not confirmed it.";

/// `zmesh forget`
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct ForgetArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// The name of a dead member
    name: String,
}

/// Makes the mesh forget a member. The outcome is negative unless all nodes confirm.
pub(crate) fn run(args: &ForgetArgs) -> Result<Outcome> {
    let node = args.ask.target.node();
    let body = match http::post(node, "forget", &[("name", &args.name)])? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => {
            stderr::print(&printable(&reason));
            return Ok(Outcome::Negative);
        }
    };

    let Forgotten { name, silent, .. } = http::read(node, &body)?;
    output::print(&if args.ask.json {
        body
    } else {
        format!("{} is forgotten", printable(&name))
    })?;
    if silent.is_empty() {
        return Ok(Outcome::Done);
    }

    let silent = printable(&silent.join(", "));
    stderr::print(&format!(
        "not confirmed by {silent}: run `zmesh check`, and try again"
    ));
    Ok(Outcome::Negative)
}
