//! `zmesh queue QUEUE`: one queue in detail, with its workers and its settings.

use anyhow::Result;
use serde_json::json;
use zmesh_core::names::groups;
use zmesh_node::report::current::{Group, Queue};

use super::{disks, find_queue, unusual_state};
use crate::command::ask::AskArgs;
use crate::command::ask::settings::{self, Subject};
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::Align::Left;
use crate::output::{self, Table, printable, thousands};

/// Prints a queue. The outcome is negative if it does not exist, or data may be missing.
pub(super) fn print(args: &AskArgs, name: &str) -> Result<Outcome> {
    let found = find_queue(args, name)?;
    let group = fetch_group(args, name);
    let Some((report, absent)) = found else {
        // A group without consumers and messages has no queue.
        if let Some(group) = group.filter(|it| it.collecting || it.state == "expired") {
            output::print(&if args.json {
                json!({ "group": group }).to_string()
            } else {
                format!("collecting  {}", printable(&collecting(&group)))
            })?;
        }
        return Ok(Outcome::Negative);
    };

    // A node of 0.2.2 does not show its settings.
    let owner = &report.queues[0].owner;
    let applied = settings::fetch_from_owner(args.target.node(), owner, Subject::Queue(name)).ok();
    if args.json {
        let mut json = serde_json::to_value(&report)?;
        if let Some(applied) = applied {
            json["settings"] = serde_json::to_value(applied.settings)?;
        }
        if let Some(group) = group {
            json["group"] = serde_json::to_value(group)?;
        }
        output::print(&json.to_string())?;
    } else {
        let mut parts = vec![describe(&report.queues, group.as_ref())];
        parts.extend(applied.as_ref().map(settings::table));
        output::print(&parts.join("\n\n"))?;
    }

    Ok(absent.report())
}

/// The state of the group that has this queue. `None` for a work queue, or if the node does not
/// tell, as one of 0.2.2.
fn fetch_group(args: &AskArgs, name: &str) -> Option<Group> {
    groups::parts(name.as_bytes())?;
    let node = args.target.node();
    match http::get(node, "group", &[("queue", name)]).ok()? {
        Answer::Body(body) => http::read(node, &body).ok(),
        Answer::Refused(_) => None,
    }
}

/// The counters and the workers of each queue, one per line.
fn describe(queues: &[Queue], group: Option<&Group>) -> String {
    let mut lines = Vec::new();
    for queue in queues {
        let replica = match (&queue.copy, queue.copied) {
            (None, _) if queue.disks > 0 => "none: there is no other node".into(),
            (None, _) => {
                "none: there is no other node, and its tasks are lost with this one".into()
            }
            (Some(replica), true) => format!("{replica}, complete"),
            (Some(replica), false) => format!("{replica}, incomplete"),
        };

        let mut table = Table::new(&[("", Left), ("", Left)]);
        let number = |count: u64| thousands(count);
        for (what, value) in [
            ("owner", queue.owner.clone()),
            ("replica", replica),
            ("disks", disks(queue)),
            ("waiting", number(queue.ready)),
            ("delayed", number(queue.delayed)),
            ("in flight", number(queue.given)),
            ("dead letters", number(queue.dead)),
            ("uncommitted", number(queue.untaken)),
            ("delivered", number(queue.given_total)),
            ("redelivered", number(queue.again_total)),
            ("done", number(queue.done_total)),
        ] {
            table.row([what.into(), value]);
        }

        if let Some(state) = unusual_state(queue) {
            table.row(["state".into(), state]);
        }
        if let Some(group) = group {
            table.row(["collecting".into(), collecting(group)]);
        }
        lines.push(table.to_string().trim_start().to_string());

        for worker in &queue.workers {
            lines.push(format!(
                "worker {} at {}: {} of {} in flight",
                worker.id, worker.node, worker.outstanding, worker.credit
            ));
        }
    }
    lines.join("\n")
}

/// Whether a group's queue gets new messages, and for how long.
fn collecting(group: &Group) -> String {
    match (group.collecting, group.state.as_str()) {
        (true, "absent") => format!("yes, without a consumer {}", absence_left(group)),
        (true, _) => "yes".into(),
        (false, "covered") => "no: a shorter prefix of the group gets its messages".into(),
        (false, "expired") => "no: its absence is over. Start a consumer".into(),
        (false, _) => "no: start a consumer".into(),
    }
}

fn absence_left(group: &Group) -> String {
    let left = group.absence_left_seconds.map(output::age);
    let silent = group.silent.join(", ");
    match (left, silent.is_empty()) {
        (Some(left), true) => format!("for another {left}"),
        (Some(left), false) => format!("for at least another {left} (no answer from {silent})"),
        (None, true) => "until its absence ends".into(),
        (None, false) => format!("until its absence ends (no answer from {silent})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_replica_is_named() {
        let queue = Queue {
            copy: Some("c".into()),
            copied: true,
            ..Queue::default()
        };
        let text = describe(&[queue], None);
        assert!(text.contains("c, complete"), "{text}");
        assert!(!text.contains("collecting"), "{text}");
    }

    /// What the last line of a group's queue says.
    fn shown(state: &str, left: Option<f64>, silent: &[&str]) -> String {
        let mut group = Group::default();
        group.collecting = matches!(state, "attended" | "absent");
        group.state = state.into();
        group.absence_left_seconds = left;
        group.silent = silent.iter().map(|it| it.to_string()).collect();
        let text = describe(&[Queue::default()], Some(&group));
        let (_, value) = text.split_once("\ncollecting").expect(&text);
        value.trim().into()
    }

    #[test]
    fn a_group_shows_whether_it_collects() {
        for (state, expected) in [
            ("attended", "yes"),
            ("expired", "no: its absence is over. Start a consumer"),
            ("unknown", "no: start a consumer"),
        ] {
            assert_eq!(shown(state, None, &[]), expected);
        }
        assert!(shown("covered", None, &[]).starts_with("no: a shorter prefix"));
    }

    #[test]
    fn the_rest_of_an_absence_is_exact_only_if_all_nodes_answer() {
        assert_eq!(
            shown("absent", Some(90.5), &[]),
            "yes, without a consumer for another 1m 30s"
        );
        assert_eq!(
            shown("absent", Some(9.0), &["b"]),
            "yes, without a consumer for at least another 9s (no answer from b)"
        );
        assert_eq!(
            shown("absent", None, &["b"]),
            "yes, without a consumer until its absence ends (no answer from b)"
        );
    }
}
