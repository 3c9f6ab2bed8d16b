//! `zmesh queue pause`, `resume`, `cancel`, `purge`, `delete`, `discard` and `retry` with an id.

use anyhow::{Result, bail};
use serde::Deserialize;
use zmesh_core::names::groups;
use zmesh_node::report::current::{Changed, Queue};

use super::{QueueArgs, find_queue, is_listed};
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::missing::Missing;
use crate::output::{self, counted, printable};

/// Pauses or resumes a queue.
pub(super) fn pause_or_resume(args: &QueueArgs, name: &str, action: &str) -> Result<Outcome> {
    let node = args.ask.target.node();
    let body = match http::post(node, action, &[("queue", name)])? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    };
    let text = format!("{} is {action}d", printable(name));
    output::print(if args.ask.json { &body } else { &text })?;
    Ok(Missing::of(&body).report())
}

/// What [`remove`] removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    WaitingTasks,
    Queue,
}

/// Removes the waiting tasks of a queue, or the queue itself.
pub(super) fn remove(args: &QueueArgs, name: &str, removal: Removal) -> Result<Outcome> {
    let is_group = groups::parts(name.as_bytes()).is_some();
    if removal == Removal::Queue && is_group && !is_listed(&args.ask, name)? {
        return end_group(args, name);
    }
    let Some((report, _)) = find_queue(&args.ask, name)? else {
        return Ok(Outcome::Negative);
    };

    let count = |queue: &Queue| match removal {
        Removal::WaitingTasks => queue.ready + queue.delayed,
        Removal::Queue => queue.ready + queue.delayed + queue.given + queue.dead,
    };
    let count = report.queues.iter().map(count).sum();
    let shown = printable(name);
    let (path, question) = if removal == Removal::Queue {
        (
            "queues",
            format!("Delete {shown} with {}?", counted(count, "task")),
        )
    } else {
        (
            "tasks",
            format!("Remove {} of {shown}?", counted(count, "waiting task")),
        )
    };
    if !args.confirm.ask(&question)? {
        return Ok(Outcome::Negative);
    }

    let answer = http::delete(args.ask.target.node(), path, &[("queue", name)])?;
    let (_, outcome) = print(args, answer, |count| {
        format!("removed {}", counted(count, "task"))
    })?;
    Ok(outcome)
}

#[derive(Deserialize)]
struct Deleted {
    #[serde(default)]
    group: bool,
}

/// Ends a group that has no queue, because it has neither members nor messages.
fn end_group(args: &QueueArgs, name: &str) -> Result<Outcome> {
    let node = args.ask.target.node();
    let shown = printable(name);
    if !args.confirm.ask(&format!("Delete {shown}?"))? {
        return Ok(Outcome::Negative);
    }
    let answer = http::delete(node, "queues", &[("queue", name)])?;
    if let Answer::Body(body) = &answer
        && !http::read::<Deleted>(node, body)?.group
    {
        // `find_queue` prints why there is no such group.
        return find_queue(&args.ask, name).map(|_| Outcome::Negative);
    }
    let (_, outcome) = print(args, answer, |_| format!("{shown} is deleted"))?;
    Ok(outcome)
}

#[derive(Deserialize)]
struct Cancellation {
    outcome: String,
    in_time: bool,
}

/// Cancels one task.
pub(super) fn cancel(args: &QueueArgs, name: &str, id: &str) -> Result<Outcome> {
    let node = args.ask.target.node();
    let body = match http::post(node, "cancel", &[("queue", name), ("id", id)])? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    };
    let Cancellation { outcome, in_time } = http::read(node, &body)?;
    let state = match &outcome[..] {
        "cancelled" => "is cancelled",
        "removed" => "is removed, but a worker may have had it",
        "running" => "is in flight: it is too late",
        "dead" => "is a dead letter: `zmesh queue discard` removes it",
        "finished" => "was done or removed before",
        _ => "is unknown in this queue: `zmesh queue tasks` lists the waiting tasks",
    };

    let text = format!("{} {state}", printable(id));
    output::print(if args.ask.json { &body } else { &text })?;
    Ok(if in_time {
        Outcome::Done
    } else {
        Outcome::Negative
    })
}

/// Removes one dead letter, or retries it or a failed task now.
pub(super) fn dead_letter(
    args: &QueueArgs,
    name: &str,
    id: &str,
    is_retry: bool,
) -> Result<Outcome> {
    let node = args.ask.target.node();
    let query = [("queue", name), ("id", id)];
    let shown = printable(id);
    let name = printable(name);
    let (answer, done) = if is_retry {
        let answer = http::post(node, "dead-task", &query)?;
        (answer, "is back in the queue")
    } else {
        if !args.confirm.ask(&format!("Discard {shown}?"))? {
            return Ok(Outcome::Negative);
        }
        (http::delete(node, "dead-task", &query)?, "is discarded")
    };

    let (tasks, outcome) = print(args, answer, |tasks| match tasks {
        0 if is_retry => format!(
            "{name} has no dead letter {shown}, and no such task that waits for its next attempt: \
             `zmesh queue dead` and `zmesh queue tasks` list them"
        ),
        0 => format!("{name} has no dead letter {shown}: `zmesh queue dead` lists them"),
        _ => format!("{shown} {done}"),
    })?;
    Ok(match tasks {
        0 => Outcome::Negative,
        _ => outcome,
    })
}

/// Prints an answer. Returns the number of changed tasks, and whether these were all.
fn print(
    args: &QueueArgs,
    answer: Answer,
    text: impl FnOnce(u64) -> String,
) -> Result<(u64, Outcome)> {
    let node = args.ask.target.node();
    let body = match answer {
        Answer::Body(body) => body,
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    };
    let Changed { tasks, .. } = http::read(node, &body)?;
    let missing = Missing::of(&body);
    output::print(&if args.ask.json { body } else { text(tasks) })?;
    Ok((tasks, missing.report()))
}
