//! `zmesh delete PREFIX`: deletes last values.

use anyhow::{Result, bail};
use zmesh_node::report::current::{Deleted, Values};

use super::ask::AskArgs;
use crate::confirm::Confirm;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::missing::Missing;
use crate::output::{self, counted, printable};
use crate::stderr;

const EXAMPLES: &str = "\
Examples:
  zmesh get STATE.door.                shows what would be deleted
  zmesh delete STATE.door.             deletes the values of all topics that begin like this

Subscribers receive a deletion for each topic. `zmesh queue delete` deletes a work queue.";

/// How many topics the question names.
const EXAMPLES_SHOWN: usize = 3;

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

/// Deletes the last values under a prefix, page by page, if the user agrees.
pub(crate) fn run(args: &DeleteArgs) -> Result<Outcome> {
    crate::text::hint_at_wildcard(&args.prefix);
    let found = find(args);
    if let Some(found) = &found
        && let Some(warning) = overmatch_warning(&args.prefix, found)
    {
        stderr::print(&warning);
    }

    if !args
        .confirm
        .ask(&confirmation_question(&args.prefix, found.as_ref()))?
    {
        return Ok(Outcome::Negative);
    }
    let node = args.ask.target.node();
    let mut all = Deleted::default();
    let mut missing = Missing::default();
    loop {
        let mut query = vec![("prefix", args.prefix.as_str())];
        query.extend(all.next.as_deref().map(|after| ("after", after)));
        let page: Deleted = match http::delete(node, "values", &query)? {
            Answer::Body(body) => {
                missing.add(&body);
                http::read(node, &body)?
            }
            Answer::Refused(reason) => {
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

    output::print(&if args.ask.json {
        serde_json::to_string(&all)?
    } else {
        format!("deleted the values of {}", counted(all.topics, "topic"))
    })?;
    Ok(missing.report())
}

/// The first page of the topics. The deletion itself reports any error.
fn find(args: &DeleteArgs) -> Option<Values> {
    let node = args.ask.target.node();
    match http::get(node, "values", &[("prefix", &args.prefix)]).ok()? {
        Answer::Body(body) => http::read(node, &body).ok(),
        Answer::Refused(_) => None,
    }
}

/// A warning if the prefix is the whole name of a topic, and others begin with it.
fn overmatch_warning(prefix: &str, found: &Values) -> Option<String> {
    let [first, second, ..] = &found.values[..] else {
        return None;
    };
    let prefix = printable(prefix);
    let other = printable(&second.topic);
    (printable(&first.topic) == prefix).then(|| {
        format!(
            "warning: {prefix} is a prefix, and also matches {other}. To delete only that topic, \
             run `zmesh pub '{prefix}' '' --ack`"
        )
    })
}

fn confirmation_question(prefix: &str, found: Option<&Values>) -> String {
    let Some(found) = found.filter(|it| !it.values.is_empty()) else {
        return match prefix {
            "" => "Delete all last values?".into(),
            _ => format!("Delete the last values of {}…?", printable(prefix)),
        };
    };
    let over = if found.next.is_some() { "over " } else { "" };
    let count = counted(found.values.len() as u64, "topic");
    let first = found.values.iter().take(EXAMPLES_SHOWN);
    let mut names: Vec<_> = first.map(|it| printable(&it.topic)).collect();
    if found.values.len() > EXAMPLES_SHOWN {
        names.push("…".into());
    }
    format!(
        "Delete the last values of {over}{count} ({})?",
        names.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_counts_the_topics_and_a_whole_name_gets_a_warning() {
        let topics = ["USER.1", "USER.10", "USER.11", "USER.12"];
        let found = Values::of_messages(&topics.map(|it| vec![it.into(), "x".into()]));
        assert_eq!(
            confirmation_question("USER.1", Some(&found)),
            "Delete the last values of 4 topics (USER.1, USER.10, USER.11, …)?"
        );
        assert!(overmatch_warning("USER.1", &found).is_some_and(|it| it.contains("USER.10")));
        assert_eq!(overmatch_warning("USER.", &found), None);
    }
}
