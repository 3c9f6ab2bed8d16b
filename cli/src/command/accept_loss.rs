//! `zmesh accept-loss`: stops waiting for absent members that may have the last copies of data.

use anyhow::{Result, bail};
use zmesh_node::report::current::AcceptedLoss;

use super::ask::AskArgs;
use crate::confirm::Confirm;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::{self, printable};
use crate::stderr;

const HELP: &str = "\
Examples:
  zmesh check                          names the members whose data may be missing
  zmesh accept-loss                    continues without them

While data may be missing, gets, lists and purges fail for up to ten minutes. This command ends that
at once. It removes nothing: if the members return, their data is merged. It also ends the warnings
about members that have returned without their data.

Exit code 1 means that some nodes have not confirmed it.";

/// `zmesh accept-loss`
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct AcceptLossArgs {
    #[command(flatten)]
    ask: AskArgs,
    #[command(flatten)]
    confirm: Confirm,
}

/// Tells the mesh to stop waiting for absent members, if the user agrees. The outcome is negative
/// unless all nodes confirm.
pub(crate) fn run(args: &AcceptLossArgs) -> Result<Outcome> {
    if !args
        .confirm
        .ask("Continue without the data of absent members?")?
    {
        return Ok(Outcome::Negative);
    }

    let node = args.ask.target.node();
    let body = match http::post(node, "accept-loss", &[])? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    };
    let AcceptedLoss {
        members, silent, ..
    } = http::read(node, &body)?;
    output::print(&match &members[..] {
        _ if args.ask.json => body,
        [] => "no member was awaited".into(),
        _ => format!("no longer waiting for {}", printable(&members.join(", "))),
    })?;
    if silent.is_empty() {
        return Ok(Outcome::Done);
    }

    let silent = printable(&silent.join(", "));
    stderr::print(&format!("not confirmed by {silent}: try again"));
    Ok(Outcome::Negative)
}
