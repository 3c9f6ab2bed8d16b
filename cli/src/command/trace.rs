//! `zmesh trace TOPIC`: sends one marked message, which no client receives, and prints its path.

mod request;

use anyhow::Result;
use zmesh_node::report::current::{Hop, Trace};

use super::ask::AskArgs;
use super::explain::other_receivers;
use crate::exit::Outcome;
use crate::http::Answer;
use crate::output::Align::*;
use crate::output::{Table, printable, thousands};
use crate::{http, output, stderr};

const EXAMPLES: &str = "\
Examples:
  zmesh trace STOCK.AAPL                           from the node at 127.0.0.1:5555
  zmesh trace STOCK.AAPL --node 10.0.0.7:5555      from another
  zmesh trace STOCK.AAPL --json | jq .done_us
  zmesh trace --request 5be1c07a3f4d9e21-17-7353
                                     the steps of a request, by the id in its error

The message takes the same path as any other, but no client receives it. Its steps:
  published  the node that you ask has received it
  routed     this node, or the owner if the topic has one order, has sent it on
  delivered  a node with subscribers has received it
  done       all these nodes have acked it
Exit code 1: it was not done within 5 seconds, or no node remembers the request.";

/// `zmesh trace`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TraceArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// Name of the topic
    #[arg(required_unless_present = "request", conflicts_with = "request")]
    topic: Option<String>,
    /// Id of a request, which its worker and its error message show
    #[arg(long, value_name = "ID")]
    request: Option<String>,
}

/// Sends a trace message and prints its hops, or prints the steps of a request with `--request`.
pub(crate) fn run(args: &TraceArgs) -> Result<Outcome> {
    if let Some(id) = &args.request {
        return request::run(args, id);
    }

    let node = args.ask.target.node();
    let topic = args.topic.as_deref().unwrap_or_default();
    let body = match http::post(node, "trace", &[("topic", topic)])? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => {
            stderr::print(&format!("{node}: {}", printable(&reason)));
            return Ok(Outcome::Negative);
        }
    };

    let report: Trace = http::read(node, &body)?;
    output::print(&if args.ask.json {
        body
    } else {
        format_trace(&report) + &groups_and_followers_note(args, topic).unwrap_or_default()
    })?;
    Ok(if report.done {
        Outcome::Done
    } else {
        Outcome::Negative
    })
}

/// A line on the groups and followers of a topic, if it has any.
fn groups_and_followers_note(args: &TraceArgs, topic: &str) -> Option<String> {
    let node = args.ask.target.node();
    let Answer::Body(body) = http::get(node, "explain", &[("topic", topic)]).ok()? else {
        return None;
    };
    let others = other_receivers(&http::read(node, &body).ok()?).join(", ");
    let others = printable(&others);
    if others.is_empty() {
        return None;
    }
    Some(format!(
        "\nreal messages also go to {others}; a trace goes only to subscribers"
    ))
}

/// The hops as a table, with times relative to the moment when the message was taken.
fn format_trace(report: &Trace) -> String {
    let mut table = Table::new(&[("AFTER", Right), ("NODE", Left), ("STEP", Left), ("", Left)]);
    let start = report
        .hops
        .iter()
        .find(|hop| hop.what == "taken")
        .map_or(0, |hop| hop.at_us);
    for hop in &report.hops {
        let after = match hop.at_us.checked_sub(start) {
            Some(after) => format!("{} µs", thousands(after)),
            None => format!("-{} µs", thousands(start - hop.at_us)),
        };
        let detail = detail(hop, report);
        table.row([after, hop.node.clone(), step(hop).into(), detail]);
    }

    let mut lines = vec![
        format!(
            "topic {}, partition {}",
            printable(&report.topic),
            thousands(report.partition.into())
        ),
        table.to_string(),
    ];
    lines.extend(closing_lines(report));

    let errors = report.errors.iter();
    lines.extend(
        errors.map(|(name, error)| {
            format!("{} was not asked: {}", printable(name), printable(error))
        }),
    );
    lines.join("\n")
}

/// The JSON keeps its released names.
fn step(hop: &Hop) -> &str {
    match hop.what.as_str() {
        "taken" => "published",
        "served" => "routed",
        other => other,
    }
}

fn detail(hop: &Hop, report: &Trace) -> String {
    match hop.what.as_str() {
        "taken" if hop.to.is_empty() => "kept while its partition moves to another owner".into(),
        "taken" if hop.to == [hop.node.as_str()] => "at this node".into(),
        "taken" => format!("and sent to the owner, {}", hop.to.join(", ")),
        "served" if hop.to.is_empty() => "there are no subscribers".into(),
        "served" => format!("to {}", hop.to.join(", ")),
        "delivered" if hop.clients == 1 => "to 1 subscriber".into(),
        "delivered" => format!("to {} subscribers", thousands(hop.clients.into())),
        "done" if has_reached_nobody(report) => "no subscriber has received it".into(),
        "done" => "all subscribers have it".into(),
        _ => String::new(),
    }
}

/// A node that was not asked may have delivered the message.
fn has_reached_nobody(report: &Trace) -> bool {
    let is_delivery = |hop: &Hop| hop.what == "delivered" && hop.clients > 0;
    report.errors.is_empty() && !report.hops.iter().any(is_delivery)
}

/// The result, and how to read the times.
fn closing_lines(report: &Trace) -> Vec<String> {
    let origin = report
        .hops
        .iter()
        .find(|hop| hop.what == "taken")
        .map_or("the first node", |hop| hop.node.as_str());
    let origin = printable(origin);
    let clocks = "the times above are by the clock of each node";
    match report.done_us.filter(|_| report.done) {
        Some(micros) => vec![format!(
            "done after {} µs by the clock of {origin}; {clocks}",
            thousands(micros)
        )],
        None => {
            let (wait, missing) = stalled_step(report);
            vec![
                format!("NOT DONE in time: {wait}{}", printable(&missing)),
                clocks.into(),
            ]
        }
    }
}

/// The step at which the message stopped, according to the hops.
fn stalled_step(report: &Trace) -> (&'static str, String) {
    let hop = |what: &str| report.hops.iter().find(|hop| hop.what == what);
    let delivered = |name: &String| {
        report
            .hops
            .iter()
            .any(|hop| hop.what == "delivered" && hop.node == *name)
    };
    match (hop("taken"), hop("served")) {
        (None, _) => ("it was not published", String::new()),
        (Some(taken), None) if taken.to.is_empty() => {
            let text = "its partition is moving to another owner; trace it again";
            (text, String::new())
        }
        (Some(taken), None) => ("not routed yet by ", taken.to.join(", ")),
        (Some(_), Some(served)) => {
            let undelivered: Vec<&str> = served
                .to
                .iter()
                .filter(|name| !delivered(name))
                .map(String::as_str)
                .collect();
            if undelivered.is_empty() {
                ("delivered, but not acked", String::new())
            } else {
                ("not delivered yet at ", undelivered.join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hop(node: &str, what: &str, at_us: u64, to: &[&str]) -> Hop {
        Hop {
            node: node.into(),
            what: what.into(),
            at_us,
            to: to.iter().map(|name| (*name).into()).collect(),
            clients: 2,
        }
    }

    #[test]
    fn every_hop_shows_the_time_since_the_message_was_accepted() {
        let report = Trace {
            topic: "T".into(),
            done: true,
            done_us: Some(1200),
            hops: vec![
                hop("n2", "served", 990, &["n3"]),
                hop("n1", "taken", 1000, &["n2"]),
                hop("n3", "delivered", 1400, &[]),
                hop("n1", "done", 2200, &[]),
            ],
            ..Trace::default()
        };
        let shown = format_trace(&report);
        let lines: Vec<&str> = shown.lines().collect();
        assert_eq!(lines[2], "  -10 µs  n2    routed     to n3", "{shown}");
        assert_eq!(
            lines[5],
            "1,200 µs  n1    done       all subscribers have it"
        );
        assert!(lines[6].starts_with("done after 1,200 µs by the clock of n1"));
    }

    #[test]
    fn a_trace_without_subscribers_claims_no_delivery() {
        let report = Trace {
            done: true,
            hops: vec![hop("n1", "served", 10, &[]), hop("n1", "done", 20, &[])],
            ..Trace::default()
        };
        let shown = format_trace(&report);
        assert!(shown.contains("no subscriber has received it"), "{shown}");
    }

    #[test]
    fn the_trace_of_an_unfinished_message_shows_where_it_is_stuck() {
        let mut report = Trace {
            hops: vec![hop("n1", "taken", 1000, &["n2"])],
            ..Trace::default()
        };
        assert!(format_trace(&report).contains("not routed yet by n2"));
        report.hops[0].to.clear();
        assert!(format_trace(&report).contains("published  kept while its partition moves"));
        assert!(format_trace(&report).contains("NOT DONE in time: its partition is moving"));
        report.hops[0].to.push("n2".into());
        report.hops.push(hop("n2", "served", 1010, &["n1", "n3"]));
        report.hops.push(hop("n1", "delivered", 1020, &[]));
        assert!(format_trace(&report).contains("not delivered yet at n3"));
    }
}
