//! `zmesh queue QUEUE`: one queue in detail, with its workers and its settings.

use anyhow::Result;
use zmesh_node::report::current::Queue;

use super::{disks, find_queue, unusual_state};
use crate::command::ask::AskArgs;
use crate::command::ask::settings::{self, Subject};
use crate::exit::Outcome;
use crate::output::Align::Left;
use crate::output::{self, Table, thousands};

/// Prints a queue. The outcome is negative if it does not exist, or data may be missing.
pub(super) fn print(args: &AskArgs, name: &str) -> Result<Outcome> {
    let Some((report, absent)) = find_queue(args, name)? else {
        return Ok(Outcome::Negative);
    };

    // A node of 0.2.2 does not show its settings.
    let owner = &report.queues[0].owner;
    let applied = settings::fetch_from_owner(args.target.node(), owner, Subject::Queue(name)).ok();
    output::print(&match (args.json, applied) {
        (true, None) => serde_json::to_string(&report)?,
        (true, Some(applied)) => {
            let mut json = serde_json::to_value(&report)?;
            json["settings"] = serde_json::to_value(applied.settings)?;
            json.to_string()
        }
        (false, None) => describe(&report.queues),
        (false, Some(applied)) => describe(&report.queues) + "\n\n" + &settings::table(&applied),
    })?;
    Ok(absent.report())
}

/// The counters and the workers of each queue, one per line.
fn describe(queues: &[Queue]) -> String {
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
        let text = describe(&[queue]);
        assert!(text.contains("c, complete"), "{text}");
    }
}
