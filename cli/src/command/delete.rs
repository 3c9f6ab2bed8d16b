//! `zmesh delete PREFIX`: deletes last values.

use anyhow::{Result, bail};
use zmesh_node::report::current::Deleted;

use super::ask::AskArgs;
use crate::confirm::Confirm;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::missing::Missing;
use crate::output::{self, counted, printable};

const EXAMPLES: &str = "\
Examples:
  zmesh get STATE.door.                shows what would be deleted
  zmesh delete STATE.door.             deletes the values of all topics that begin like this

Subscribers receive a deletion for each topic. `zmesh queue delete` deletes a work queue.";

/// `zmesh delete`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    ask: AskArgs,
    #[command(flatten)]
    confirm: Confirm,
    /// The beginning of the topics; '' for all
    prefix: String,
}

pub(crate) fn run(args: &DeleteArgs) -> Result<Outcome> {
    crate::text::hint_at_wildcard(&args.prefix);
    let question = match &args.prefix[..] {
        "" => "Delete all last values?".into(),
        prefix => format!("Delete the last values of {}…?", printable(prefix)),
    };
    if !args.confirm.ask(&question)? {
        return Ok(Outcome::Negative);
    }
    let (node, mut all) = (args.ask.target.node(), Deleted::default());
    let mut missing = Missing::default();
    loop {
        let mut query = vec![("prefix", args.prefix.as_str())];
        query.extend(all.next.as_deref().map(|after| ("after", after)));
        let page: Deleted = match http::delete(node, "values", &query)? {
            Answer::Yes(body) => {
                missing.add(&body);
                http::read(node, &body)?
            }
            Answer::No(reason) => {
                let deleted = counted(all.topics, "topic");
                bail!("{node}: {} (after {deleted})", printable(&reason))
            }
        };
        all.topics += page.topics;
        all.next = page.next;
        if all.next.is_none() {
            break;
        }
    }
    output::print(&match args.ask.json {
        true => serde_json::to_string(&all)?,
        false => format!("deleted the values of {}", counted(all.topics, "topic")),
    })?;
    Ok(missing.report())
}
