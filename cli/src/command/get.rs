//! `zmesh get PREFIX`: prints the kept messages of topics.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Deserialize;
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
    /// Begin each line with the time since its topic's last message
    #[arg(long)]
    age: bool,
}

/// The field that the released type of values lacks.
#[derive(Deserialize)]
struct Aged {
    topic: String,
    age_seconds: Option<f64>,
}

#[derive(Deserialize)]
struct AgedPage {
    values: Vec<Aged>,
}

/// The seconds since each topic's last message.
type Ages = BTreeMap<String, Option<f64>>;

/// Fetches all pages of the last values under a prefix, and prints them.
pub(crate) fn run(args: &GetArgs) -> Result<Outcome> {
    crate::text::hint_at_wildcard(&args.prefix);
    if access::is_client() {
        ensure!(!args.age, "--age needs the secret key of the mesh");
        return read_as_client(args);
    }

    let node = args.ask.target.node();
    let mut all = Values::default();
    let mut after: Option<String> = None;
    let mut missing = Missing::default();
    let mut ages = Ages::new();
    loop {
        let mut query = vec![("prefix", args.prefix.as_str())];
        query.extend(after.as_deref().map(|after| ("after", after)));
        if args.age {
            query.push(("ages", "true"));
        }

        let body = match http::get(node, "values", &query)? {
            Answer::Body(body) => body,
            Answer::Refused(reason) => {
                stderr::print(&format!("{node}: {}", output::printable(&reason)));
                return Ok(Outcome::Negative);
            }
        };

        let page: Values = http::read(node, &body)?;
        if args.age {
            let AgedPage { values } = http::read(node, &body)?;
            ages.extend(values.into_iter().map(|it| (it.topic, it.age_seconds)));
        }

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
    // A partial result is printed as text only if asking again would not complete it.
    let is_final = all.silent.is_empty() || !missing.is_empty();
    if args.ask.json || is_final {
        print(args, &all, &ages)?;
    }
    if is_final {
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
    print(args, &all, &Ages::new())?;
    end.map(|_| Outcome::Done)
}

fn print(args: &GetArgs, all: &Values, ages: &Ages) -> Result<()> {
    if args.ask.json && args.age {
        let mut json = serde_json::to_value(all)?;
        for (index, value) in all.values.iter().enumerate() {
            json["values"][index]["age_seconds"] = ages[&value.topic].into();
        }
        output::print(&json.to_string())
    } else if args.ask.json {
        output::print(&serde_json::to_string(all)?)
    } else if all.values.is_empty() {
        let prefix = output::printable(&args.prefix);
        stderr::print(&format!(
            "no topic that begins with \"{prefix}\" has a value"
        ));
        Ok(())
    } else {
        output::print(&format_values(&all.values, ages))
    }
}

fn format_values(values: &[Value], ages: &Ages) -> String {
    let mut lines = String::new();
    for value in values {
        let age = ages.get(&value.topic);
        let age = age.map(|it| it.map_or("-".into(), output::age));
        for message in &value.messages {
            let frames = message.iter().map(|it| output::printable(it));
            lines += &age
                .iter()
                .cloned()
                .chain(frames)
                .collect::<Vec<_>>()
                .join("\t");
            lines.push('\n');
        }
    }
    lines
}
