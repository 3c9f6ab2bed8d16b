//! `zmesh trace --request ID`: shows the steps of a request.

use anyhow::Result;
use zmesh_node::report::current::{RequestStep, RequestTrace};

use super::TraceArgs;
use crate::exit::Outcome;
use crate::http::Answer;
use crate::output::Align::*;
use crate::output::{Table, printable, thousands};
use crate::{http, output, stderr};

/// Prints the steps of a request. The outcome is negative if no node remembers any.
pub(super) fn run(args: &TraceArgs, id: &str) -> Result<Outcome> {
    let node = args.ask.target.node();
    let body = match http::get(node, "request", &[("id", id)])? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => {
            stderr::print(&format!("{node}: {}", printable(&reason)));
            return Ok(Outcome::Negative);
        }
    };

    let report: RequestTrace = http::read(node, &body)?;
    if report.steps.is_empty() {
        stderr::print(&format!(
            "no node remembers {}: each knows its last 16,384 steps",
            printable(id)
        ));
    }

    let is_known = !report.steps.is_empty() || !report.errors.is_empty();
    if args.ask.json {
        output::print(&body)?;
    } else if is_known {
        output::print(&format_trace(&report))?;
    }

    Ok(if report.steps.is_empty() {
        Outcome::Negative
    } else {
        Outcome::Done
    })
}

/// The steps as a table, with times relative to the moment when the request was made.
fn format_trace(report: &RequestTrace) -> String {
    let mut table = Table::new(&[("AFTER", Right), ("NODE", Left), ("STEP", Left), ("", Left)]);
    let start = report
        .steps
        .iter()
        .find(|step| step.what == "asked")
        .map_or(0, |step| step.at_us);
    for step in &report.steps {
        let after = match step.at_us.checked_sub(start) {
            Some(after) => format!("{} µs", thousands(after)),
            None => format!("-{} µs", thousands(start - step.at_us)),
        };
        table.row([after, step.node.clone(), step.what.clone(), detail(step)]);
    }

    let mut lines = vec![
        format!("request {}", printable(&report.id)),
        table.to_string(),
    ];
    let errors = report.errors.iter();
    lines.extend(
        errors.map(|(name, error)| {
            format!("{} was not asked: {}", printable(name), printable(error))
        }),
    );
    lines.join("\n")
}

fn detail(step: &RequestStep) -> String {
    let again = match step.attempt {
        0 => String::new(),
        attempt => format!("attempt {}: ", u32::from(attempt) + 1),
    };
    let what = match step.what.as_str() {
        "asked" if step.to == step.node => "this node chooses the way itself".into(),
        "asked" => format!("the owner of the service, {}", step.to),
        "waits" => "no worker is free".into(),
        "given" => format!("to a worker at {}", step.to),
        "handed" => "to the worker's program".into(),
        "answered" => "by the worker's program".into(),
        "done" => "the requester has its reply".into(),
        _ => "the requester got this error".into(),
    };
    again + &what
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_shows_the_time_since_the_request_was_sent() {
        let step = |node: &str, what: &str, at_us, attempt, to: &str| RequestStep {
            node: node.into(),
            what: what.into(),
            at_us,
            attempt,
            to: to.into(),
        };
        let report = RequestTrace {
            id: "0000000000000001-7".into(),
            steps: vec![
                step("n1", "asked", 1000, 0, "n2"),
                step("n2", "given", 1200, 1, "n3"),
                step("n1", "timeout", 6000, 1, ""),
            ],
            ..RequestTrace::default()
        };
        let shown = format_trace(&report);
        let lines: Vec<&str> = shown.lines().collect();
        assert_eq!(lines[0], "request 0000000000000001-7");
        assert_eq!(
            lines[3],
            "  200 µs  n2    given    attempt 2: to a worker at n3"
        );
        assert!(lines[4].ends_with("timeout  attempt 2: the requester got this error"));
    }
}
