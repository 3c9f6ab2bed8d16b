//! `zmesh queues` and `zmesh queue`: the work queues and their tasks.

mod actions;
mod bulk;
mod change;
mod save;
mod show;
mod tasks;

use std::collections::BTreeSet;
use std::io::IsTerminal;

use anyhow::{Result, bail, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use zmesh_node::report::current::{Queue, Queues};

use self::actions::Action;
pub(crate) use self::actions::{QueueArgs, valid_everywhere};
use self::change::Removal;
use self::tasks::{dead_table, running_table, waiting_table};
use super::AskArgs;
use super::settings::{self, Subject};
use crate::exit::Outcome;
use crate::http::Answer;
use crate::missing::Missing;
use crate::output::Align::*;
use crate::output::{Table, printable, thousands};
use crate::{http, output, stderr};

/// What the table of all queues shows.
pub(crate) const COLUMNS: &str = "\
OWNER      the node that has the queue
REPLICA    the node that has the replica, and takes over if the owner dies
WAITING    tasks that wait for a worker
IN FLIGHT  tasks at workers
DEAD       dead letters: tasks that failed too often
DONE       tasks completed since the owner has had the queue
AT         the nodes of the workers
DISKS      how many of the owner and the replica store it; only shown if some queue is on a disk
STATE      paused, in an outage because all tasks fail, or with uncommitted tasks and no replica;
           only shown if some queue is

A queue named `$group.NAME PREFIX` contains the messages of a group.";

pub(crate) fn run(args: &AskArgs) -> Result<Outcome> {
    print_list(args, "queues", &[], table)
}

/// The members that have not contributed to a list.
#[derive(Deserialize)]
struct Silent {
    #[serde(default)]
    silent: Vec<String>,
}

/// Prints a list, and then fails if it may be incomplete.
fn print_list<T: DeserializeOwned>(
    args: &AskArgs,
    path: &str,
    query: &[(&str, &str)],
    table: fn(&T) -> String,
) -> Result<Outcome> {
    let node = args.target.node();
    let body = match http::get(node, path, query)? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => {
            stderr::print(&format!("{node}: {}", printable(&reason)));
            return Ok(Outcome::Negative);
        }
    };

    let report: T = http::read(node, &body)?;
    let Silent { silent } = http::read(node, &body)?;
    let absent = Missing::of(&body);
    output::print(&if args.json { body } else { table(&report) })?;
    if absent.is_empty() && !silent.is_empty() {
        let silent = printable(&silent.join(", "));
        stderr::print(&format!(
            "the list is incomplete without {silent}: try again"
        ));
        return Ok(Outcome::Negative);
    }
    Ok(absent.report())
}

/// `zmesh queue`: shows or changes one queue.
pub(crate) fn one(args: &QueueArgs) -> Result<Outcome> {
    let (name, action) = args.request()?;
    let ask = &args.ask;
    let name = name.as_str();
    let is_for_one_letter = matches!(&action, Some(Action::Save(task)) if task.id.is_some());
    ensure!(
        is_for_one_letter || !args.raw,
        "--raw is for one dead letter: `zmesh queue save QUEUE ID --raw`"
    );

    match action {
        // A queue can be called `list` or `ls`. A script that asks for it must not get all queues.
        None if matches!(name, "list" | "ls") && !ask.json && !is_listed(ask, name)? => run(ask),
        None => show::print(ask, name),
        Some(Action::Settings(_)) => show_settings(ask, name),
        Some(Action::Purge(_)) => change::remove(args, name, Removal::WaitingTasks),
        Some(Action::Delete(_)) => change::remove(args, name, Removal::Queue),
        Some(action) => match action.id()? {
            Some(id) => act_on_task(args, name, id, &action),
            None if exists(ask, name)? => act_on_queue(args, name, &action),
            None => Ok(Outcome::Negative),
        },
    }
}

fn act_on_task(args: &QueueArgs, name: &str, id: &str, action: &Action) -> Result<Outcome> {
    match action {
        Action::Save(_) => save::one(args, name, id),
        Action::Cancel(_) => change::cancel(args, name, id),
        _ => change::dead_letter(args, name, id, matches!(action, Action::Retry { .. })),
    }
}

fn act_on_queue(args: &QueueArgs, name: &str, action: &Action) -> Result<Outcome> {
    let ask = &args.ask;
    let reason = action.reason();
    let query = bulk::query(name, reason);
    match action {
        Action::Tasks(_) => print_list(ask, "tasks", &query, waiting_table),
        Action::InFlight(_) | Action::Running(_) => {
            print_list(ask, "running-tasks", &query, running_table)
        }
        Action::Dead { .. } => {
            if reason.is_some() && bulk::count_dead(ask, name, reason)? == 0 {
                stderr::print("found no reason with this text. The search is case-sensitive");
            }
            print_list(ask, "dead-tasks", &query, dead_table)
        }
        Action::Save(_) => save::all(args, name),
        Action::Pause(_) => change::pause_or_resume(args, name, "pause"),
        Action::Resume(_) => change::pause_or_resume(args, name, "resume"),
        Action::Retry { failed, .. } => bulk::retry(ask, name, reason, *failed),
        Action::Discard { .. } => bulk::discard(args, name, reason),
        Action::Settings(_) | Action::Cancel(_) | Action::Purge(_) | Action::Delete(_) => {
            unreachable!("the caller has handled these")
        }
    }
}

fn show_settings(args: &AskArgs, name: &str) -> Result<Outcome> {
    let (report, _) = fetch_queues(args)?;
    if !report.queues.iter().any(|it| it.name == name) {
        hint_at_group(&report, name);
    }
    settings::print(args, Subject::Queue(name))
}

fn fetch_queues(args: &AskArgs) -> Result<(Queues, Missing)> {
    let node = args.target.node();
    let body = match http::get(node, "queues", &[])? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    };
    Ok((http::read(node, &body)?, Missing::of(&body)))
}

/// Names the queues of the group with this name, if there is one.
fn hint_at_group(report: &Queues, name: &str) {
    let start = format!("$group.{name} ");
    let queues: Vec<_> = report
        .queues
        .iter()
        .filter(|it| it.name.starts_with(&start))
        .map(|it| format!("'{}'", printable(&it.name)))
        .collect();
    if !queues.is_empty() {
        let name = printable(name);
        let queues = queues.join(" or ");
        stderr::print(&format!("for the group {name}, write {queues}"));
    }
}

fn is_listed(args: &AskArgs, name: &str) -> Result<bool> {
    let (report, _) = fetch_queues(args)?;
    Ok(report.queues.iter().any(|it| it.name == name))
}

/// The state of a queue. If it does not exist, the reason is printed.
fn find_queue(args: &AskArgs, name: &str) -> Result<Option<(Queues, Missing)>> {
    let (mut report, absent) = fetch_queues(args)?;
    if !report.queues.iter().any(|it| it.name == name) {
        hint_at_group(&report, name);
        let name = printable(name);
        match name.strip_prefix("$group.").filter(|it| !it.contains(' ')) {
            Some(group) => stderr::print(&format!(
                "the queue of a group has its prefix behind a space: '$group.{group} PREFIX', or \
                 '$group.{group} ' if it has all topics"
            )),
            None if !absent.is_empty() => {
                absent.report();
            }
            None if !report.silent.is_empty() => {
                let silent = printable(&report.silent.join(", "));
                bail!("no answer from {silent}, which may have the queue {name}: ask again");
            }
            None if Action::exists(&name) => stderr::print(&format!(
                "name the queue: `zmesh queue {name} QUEUE` (there is none that is called {name})"
            )),
            None if name.starts_with("$group.") => stderr::print(&format!(
                "there is no queue {name}: a group has one only while it has messages or consumers"
            )),
            None => stderr::print(&format!(
                "there is no queue {name}: it has no tasks and no workers. `zmesh queues` lists all"
            )),
        }

        return Ok(None);
    }

    report.queues.retain(|it| it.name == name);
    Ok(Some((report, absent)))
}

fn exists(args: &AskArgs, name: &str) -> Result<bool> {
    Ok(find_queue(args, name)?.is_some())
}

/// Why the queue does not deliver as usual.
fn unusual_state(queue: &Queue) -> Option<String> {
    if queue.paused {
        Some("paused".into())
    } else if let Some(seconds) = queue.outage_for_seconds {
        Some(format!("outage for {}", output::age(seconds)))
    } else if queue.untaken > 0 && queue.copy.is_none() {
        Some(format!("{} uncommitted", thousands(queue.untaken)))
    } else {
        None
    }
}

fn disks(queue: &Queue) -> String {
    match queue.disks {
        0 => "none: only in memory".into(),
        disks if queue.copy.is_some() => format!("{disks} of 2"),
        disks => format!("{disks} of 1"),
    }
}

fn table(report: &Queues) -> String {
    let mut text = if report.queues.is_empty() {
        "no work queues: a PUSH socket sends [queue, body…]".into()
    } else {
        rows(&report.queues)
    };
    // Scripts that read the table do not expect this line.
    let is_in_memory = report.queues.iter().map(|it| it.disks).max() == Some(0);
    if is_in_memory && std::io::stdout().is_terminal() {
        text += "\nAll queues are only in memory. To store them, start the nodes with --data-dir.";
    }
    if !report.silent.is_empty() {
        let silent = report.silent.join(", ");
        text += &format!("\nno response from {silent}: their queues are missing");
    }
    text
}

/// A row for each queue. The columns for disks and states appear only if a queue has some.
fn rows(queues: &[Queue]) -> String {
    let has_disks = queues.iter().any(|it| it.disks > 0);
    let mut columns = vec![
        ("QUEUE", Left),
        ("OWNER", Left),
        ("REPLICA", Left),
        ("WAITING", Right),
        ("IN FLIGHT", Right),
        ("DEAD", Right),
        ("DONE", Right),
        ("WORKERS", Right),
        ("AT", Left),
    ];
    if has_disks {
        columns.push(("DISKS", Left));
    }

    let has_states = queues.iter().any(|it| unusual_state(it).is_some());
    if has_states {
        columns.push(("STATE", Left));
    }
    let mut table = Table::new(&columns);
    for queue in queues {
        let nodes: BTreeSet<&str> = queue.workers.iter().map(|it| it.node.as_str()).collect();
        let nodes: Vec<&str> = nodes.into_iter().collect();
        let replica = queue.copy.as_deref().unwrap_or("-");
        let replica = if queue.copied || queue.copy.is_none() {
            replica.to_string()
        } else {
            format!("{replica} (incomplete)")
        };
        let mut cells = vec![
            queue.name.clone(),
            queue.owner.clone(),
            replica,
            match queue.delayed {
                0 => thousands(queue.ready),
                delayed => format!(
                    "{} (+{} delayed)",
                    thousands(queue.ready),
                    thousands(delayed)
                ),
            },
            thousands(queue.given),
            thousands(queue.dead),
            thousands(queue.done_total),
            thousands(queue.workers.len() as u64),
            nodes.join(", "),
        ];

        if has_disks {
            cells.push(disks(queue));
        }
        if has_states {
            cells.push(unusual_state(queue).unwrap_or("-".into()));
        }
        table.row(cells);
    }

    table.to_string()
}

/// A line about nodes that did not answer, if there are any.
fn silent_nodes_note(silent: &[String], what: &str) -> String {
    match silent {
        [] => String::new(),
        _ => format!(
            "\nno response from {}: their {what} are missing",
            printable(&silent.join(", "))
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::current::{DeadTasks, Worker};

    #[test]
    fn dead_letters_of_silent_nodes_are_reported_as_missing() {
        let report = DeadTasks {
            silent: vec!["d".into()],
            ..DeadTasks::default()
        };
        assert_eq!(
            dead_table(&report),
            "no dead letters\nno response from d: their dead letters are missing"
        );
    }

    #[test]
    fn each_queue_has_a_row_and_silent_nodes_are_named() {
        let queue = Queue {
            name: "thumbs".into(),
            owner: "b".into(),
            copy: Some("c".into()),
            copied: true,
            ready: 1200,
            given: 2,
            done_total: 7,
            workers: vec![Worker {
                node: "a".into(),
                ..Worker::default()
            }],
            ..Queue::default()
        };
        let report = Queues {
            queues: vec![queue],
            silent: vec!["d".into()],
        };
        assert_eq!(
            table(&report),
            "QUEUE   OWNER  REPLICA  WAITING  IN FLIGHT  DEAD  DONE  WORKERS  AT\n\
             thumbs  b      c          1,200          2     0     7        1  a\n\
             no response from d: their queues are missing"
        );
    }
}
