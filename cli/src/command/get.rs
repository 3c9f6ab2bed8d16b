//! `zmesh get PREFIX`: prints the kept messages of topics.

use std::time::Duration;

use anyhow::Result;
use zmesh_core::text;
use zmesh_node::report::current::{Value, Values};

use super::ask::AskArgs;
use crate::exit::Outcome;
use crate::http::Answer;
use crate::missing::Missing;
use crate::values::ValueReader;
use crate::{access, http, output, stderr};

/// Timeout of the node's answers.
const TIMEOUT: Duration = Duration::from_secs(10);

const EXAMPLES: &str = "\
Examples:
  zmesh get STATE.                     the last values of all topics that begin with STATE.
  zmesh get STATE.door --json | jq -r '.values[0].messages[-1][1]'

Each line is a message: its frames, separated by tabs. Messages are kept only for topics with a
rule, such as `zmesh node --topic STATE.=keep=1`.";

/// `zmesh get`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// The beginning of the topics; without it, all topics
    #[arg(default_value = "")]
    prefix: String,
}

pub(crate) fn run(args: &GetArgs) -> Result<Outcome> {
    crate::text::hint_at_wildcard(&args.prefix);
    if access::is_client() {
        return read_as_client(args);
    }
    let node = args.ask.target.node();
    let mut all = Values::default();
    let mut after: Option<String> = None;
    let mut missing = Missing::default();
    loop {
        let mut query = vec![("prefix", args.prefix.as_str())];
        query.extend(after.as_deref().map(|after| ("after", after)));
        let body = match http::get(node, "values", &query)? {
            Answer::Yes(body) => body,
            Answer::No(reason) => {
                stderr::print(&format!("{node}: {}", output::printable(&reason)));
                return Ok(Outcome::Negative);
            }
        };
        let page: Values = http::read(node, &body)?;
        missing.add(&body);
        after = page.next;
        all.silent.extend(page.silent);
        all.values.extend(page.values);
        if after.is_none() {
            break;
        }
    }
    all.silent.sort_unstable();
    all.silent.dedup();
    if args.ask.json {
        output::print(&format!("{}\n", serde_json::to_string(&all)?))?;
    } else if all.silent.is_empty() || !missing.is_empty() {
        // A part is only printed if asking again would not complete it.
        output::print(&lines(&all.values))?;
    }
    if all.silent.is_empty() || !missing.is_empty() {
        return Ok(missing.report());
    }
    let silent = output::printable(&all.silent.join(", "));
    stderr::print(&format!(
        "some topics are missing, because these nodes did not answer: {silent}; try again"
    ));
    Ok(Outcome::Negative)
}

/// Reads the values that this client may subscribe to. The HTTP API does not know clients.
fn read_as_client(args: &GetArgs) -> Result<Outcome> {
    let reader = ValueReader::connect(&args.ask.target, TIMEOUT)?;
    let mut kept = reader.ask(&text::bytes(&args.prefix))?;
    let mut messages = Vec::new();
    let end = loop {
        match reader.next(&mut kept) {
            Ok(Some(frames)) => messages.push(frames),
            Err(error) if messages.is_empty() => return Err(error),
            end => break end,
        }
    };
    let all = Values::of_messages(&messages);
    output::print(&match args.ask.json {
        true => format!("{}\n", serde_json::to_string(&all)?),
        false => lines(&all.values),
    })?;
    end.map(|_| Outcome::Done)
}

fn lines(values: &[Value]) -> String {
    let mut lines = String::new();
    for message in values.iter().flat_map(|value| &value.messages) {
        let frames: Vec<_> = message.iter().map(|it| output::printable(it)).collect();
        lines += &frames.join("\t");
        lines.push('\n');
    }
    lines
}
