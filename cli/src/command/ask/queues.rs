//! `zmesh queues` and `zmesh queue`: the work queues and their tasks.

mod change;
mod save;
mod tasks;

use std::collections::BTreeSet;
use std::io::IsTerminal;

use anyhow::{Result, bail};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use zmesh_node::report::current::{Queue, Queues, Retried};

use self::tasks::{dead_table, running_table, waiting_table};
use super::AskArgs;
use crate::confirm::Confirm;
use crate::exit::Outcome;
use crate::http::Answer;
use crate::missing::Missing;
use crate::output::Align::*;
use crate::output::{Table, printable, thousands};
use crate::{http, output, stderr};

/// Enough for a million dead letters. It ends the command if they die as fast as they are retried.
const MAX_RETRY_ROUNDS: u32 = 100;

const EXAMPLES: &str = "\
Examples:
  zmesh queues                       all queues
  zmesh queue thumbs                 its tasks, replica and workers
  zmesh queue tasks thumbs           the first 1000 waiting tasks
  zmesh queue in-flight thumbs       the oldest 1000 tasks in flight, with worker and age
  zmesh queue pause thumbs           workers get no more tasks, but pushers can add some
  zmesh queue resume thumbs          ends the pause
  zmesh queue cancel thumbs ID       removes this waiting task; exits with 1 unless in time
  zmesh queue purge thumbs           removes the waiting and delayed tasks
  zmesh queue delete thumbs          removes the queue, with tasks in flight and dead letters
  zmesh queue dead thumbs            dead letters: the oldest 1000, with the first 1000 bytes of
                                     each frame, as text
  zmesh queue save thumbs > FILE     all dead letters, whole, each as a line of JSON
  zmesh queue save thumbs ID --raw   the bytes of this one
  zmesh queue retry thumbs           puts dead letters back into the queue, as if they had failed
                                     once
  zmesh queue retry thumbs ID        only this one
  zmesh queue discard thumbs ID      removes this dead letter

The counts of delivered and completed tasks start when the present owner takes over the queue.";

const ACTIONS: [&str; 12] = [
    "tasks",
    "in-flight",
    "running",
    "pause",
    "resume",
    "save",
    "purge",
    "delete",
    "dead",
    "retry",
    "discard",
    "cancel",
];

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

/// `zmesh queue`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct QueueArgs {
    #[command(flatten)]
    pub(crate) ask: AskArgs,
    #[command(flatten)]
    confirm: Confirm,
    /// With `save QUEUE ID`: write the frames as they are, without anything between them
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Name of the queue. It can follow an action: tasks, in-flight (or running), pause, resume,
    /// cancel, purge, delete, dead, save, retry or discard
    #[arg(value_name = "[ACTION] QUEUE [ID]", required = true, num_args = 1..=3)]
    words: Vec<String>,
}

pub(crate) fn run(args: &AskArgs) -> Result<Outcome> {
    list(args, "queues", &[], table)
}

/// The members that have not contributed to a list.
#[derive(Deserialize)]
struct Silent {
    #[serde(default)]
    silent: Vec<String>,
}

/// Prints a list, and then fails if it may be incomplete.
fn list<T: DeserializeOwned>(
    args: &AskArgs,
    path: &str,
    query: &[(&str, &str)],
    table: fn(&T) -> String,
) -> Result<Outcome> {
    let node = args.target.node();
    let body = match http::get(node, path, query)? {
        Answer::Yes(body) => body,
        Answer::No(reason) => {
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
    let (ask, words) = (
        &args.ask,
        Vec::from_iter(args.words.iter().map(String::as_str)),
    );
    match words[..] {
        ["save", name, id] => save::one(args, name, id),
        _ if args.raw => bail!("--raw is for one dead letter: `zmesh queue save QUEUE ID --raw`"),
        // A queue can have this name, and scripts that ask for it must not get others.
        [name @ ("list" | "ls")] if !ask.json && !is_listed(ask, name)? => run(ask),
        [name] => show(ask, name),
        [
            "tasks" | "in-flight" | "running" | "pause" | "resume" | "dead" | "save" | "retry",
            name,
        ] if !is_there(ask, name)? => Ok(Outcome::Negative),
        ["tasks", name] => list(ask, "tasks", &[("queue", name)], waiting_table),
        ["dead", name] => list(ask, "dead-tasks", &[("queue", name)], dead_table),
        ["in-flight" | "running", name] => {
            list(ask, "running-tasks", &[("queue", name)], running_table)
        }
        ["save", name] => save::all(args, name),
        [action @ ("pause" | "resume"), name] => change::switch(args, name, action),
        ["cancel", name, id] => change::cancel(args, name, id),
        ["retry", name] => try_again(ask, name),
        [action @ ("purge" | "delete"), name] => change::remove(args, name, action == "delete"),
        [action @ ("retry" | "discard"), name, id] => {
            change::dead_letter(args, name, id, action == "retry")
        }
        _ => bail!(
            "it is `zmesh queue QUEUE`, \
             `zmesh queue tasks|in-flight|pause|resume|purge|delete|dead|save|retry QUEUE` or \
             `zmesh queue cancel|save|retry|discard QUEUE ID`"
        ),
    }
}

#[derive(serde::Deserialize)]
struct Continuation {
    next: Option<String>,
}

fn try_again(args: &AskArgs, name: &str) -> Result<Outcome> {
    let node = args.target.node();
    let (mut tasks, mut rounds, mut after) = (0, 0, None::<String>);
    let (body, silent) = loop {
        let mut query = vec![("queue", name)];
        query.extend(after.as_deref().map(|it| ("after", it)));
        let body = match http::post(node, "dead-tasks", &query)? {
            Answer::Yes(body) => body,
            Answer::No(reason) => bail!("{node}: {}", printable(&reason)),
        };
        let answer: Retried = http::read(node, &body)?;
        (tasks, rounds) = (tasks + answer.tasks, rounds + 1);

        // An owner with very many runs out of time. One of 0.2.2 names no place to continue at.
        let Continuation { next } = http::read(node, &body)?;
        let has_more = match next {
            Some(_) => next != after,
            None => answer.tasks >= zmesh_core::queues::Retried::MAX_TASKS as u64,
        };
        if answer.silent.is_empty() || !has_more || rounds == MAX_RETRY_ROUNDS {
            break (body, answer.silent);
        }
        after = next;
    };
    let absent = Missing::of(&body);
    let mut json: serde_json::Value = http::read(node, &body)?;
    json["tasks"] = tasks.into();
    let tasks = thousands(tasks);
    output::print(&match args.json {
        true => json.to_string(),
        false => format!("dead letters put back into the queue: {tasks}"),
    })?;
    if absent.is_empty() && !silent.is_empty() {
        let silent = printable(&silent.join(", "));
        stderr::print(&format!("not confirmed by {silent}: try again"));
        return Ok(Outcome::Negative);
    }
    Ok(absent.report())
}

/// The queues with this name.
fn named(args: &AskArgs, name: &str) -> Result<(Queues, Missing)> {
    let node = args.target.node();
    let body = match http::get(node, "queues", &[])? {
        Answer::Yes(body) => body,
        Answer::No(reason) => bail!("{node}: {}", printable(&reason)),
    };
    let mut report: Queues = http::read(node, &body)?;
    report.queues.retain(|queue| queue.name == name);
    Ok((report, Missing::of(&body)))
}

fn is_listed(args: &AskArgs, name: &str) -> Result<bool> {
    Ok(!named(args, name)?.0.queues.is_empty())
}

/// The state of a queue. If it does not exist, the reason is printed.
fn find(args: &AskArgs, name: &str) -> Result<Option<(Queues, Missing)>> {
    let (report, absent) = named(args, name)?;
    if report.queues.is_empty() {
        let name = printable(name);
        match name.strip_prefix("$group.").filter(|it| !it.contains(' ')) {
            Some(group) => stderr::print(&format!(
                "the queue of a group has its prefix behind a space: '$group.{group} PREFIX', or \
                 '$group.{group} ' if it has all topics"
            )),
            None if !absent.is_empty() => _ = absent.report(),
            None if !report.silent.is_empty() => {
                let silent = printable(&report.silent.join(", "));
                bail!("no answer from {silent}, which may have the queue {name}: ask again");
            }
            None if ACTIONS.contains(&&*name) => stderr::print(&format!(
                "name the queue: `zmesh queue {name} QUEUE` (there is none that is called {name})"
            )),
            None => stderr::print(&format!(
                "there is no queue {name}: it has no tasks and no workers. `zmesh queues` lists all"
            )),
        }
        return Ok(None);
    }
    Ok(Some((report, absent)))
}

fn is_there(args: &AskArgs, name: &str) -> Result<bool> {
    Ok(find(args, name)?.is_some())
}

fn show(args: &AskArgs, name: &str) -> Result<Outcome> {
    let Some((report, absent)) = find(args, name)? else {
        return Ok(Outcome::Negative);
    };
    output::print(&match args.json {
        true => serde_json::to_string(&report)?,
        false => described(&report.queues),
    })?;
    Ok(absent.report())
}

fn described(queues: &[Queue]) -> String {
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
        if let Some(state) = state(queue) {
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

/// Why it does not deliver as usual.
fn state(queue: &Queue) -> Option<String> {
    let outage = |seconds| format!("outage for {}", output::age(seconds));
    match queue.paused {
        true => Some("paused".into()),
        false
            if queue.untaken > 0 && queue.copy.is_none() && queue.outage_for_seconds.is_none() =>
        {
            Some(format!("{} uncommitted", thousands(queue.untaken)))
        }
        false => queue.outage_for_seconds.map(outage),
    }
}

fn disks(queue: &Queue) -> String {
    match queue.disks {
        0 => "none: only in memory".into(),
        disks => format!("{disks} of {}", 1 + u8::from(queue.copy.is_some())),
    }
}

fn table(report: &Queues) -> String {
    let mut text = match report.queues.is_empty() {
        true => "no work queues: a PUSH socket sends [queue, body…]".into(),
        false => rows(&report.queues),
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
    columns.extend(has_disks.then_some(("DISKS", Left)));
    let has_states = queues.iter().any(|it| state(it).is_some());
    columns.extend(has_states.then_some(("STATE", Left)));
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
        let cells = [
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
        let cells = cells.into_iter().chain(has_disks.then(|| disks(queue)));
        table.row(cells.chain(has_states.then(|| state(queue).unwrap_or("-".into()))));
    }
    table.to_string()
}

/// A line about nodes that did not answer, if there are any.
fn missing(silent: &[String], what: &str) -> String {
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
            queues: vec![queue.clone()],
            silent: vec!["d".into()],
        };
        assert_eq!(
            table(&report),
            "QUEUE   OWNER  REPLICA  WAITING  IN FLIGHT  DEAD  DONE  WORKERS  AT\n\
             thumbs  b      c          1,200          2     0     7        1  a\n\
             no response from d: their queues are missing"
        );
        let text = described(&[queue]);
        assert!(text.contains("c, complete"), "{text}");
    }
}
