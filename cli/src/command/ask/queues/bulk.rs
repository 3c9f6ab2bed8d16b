//! `zmesh queue retry` and `discard` for many tasks, and the list of dead letters with a reason.

use anyhow::{Result, bail};
use serde::Deserialize;
use zmesh_core::queues::BulkStep;
use zmesh_node::report::current::{DeadTasks, Retried};

use super::QueueArgs;
use crate::address::Address;
use crate::command::ask::AskArgs;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::missing::Missing;
use crate::output::{counted, printable, thousands};
use crate::{output, stderr};

/// Enough for a million dead letters. The limit ends the command if tasks die as fast as they are
/// retried.
const MAX_ROUNDS: u32 = 100;

const NO_REASON: &str = "no failed task has this reason. A restart can erase the reasons of \
                         failed tasks: then leave --reason out";

type Method = fn(&Address, &str, &[(&str, &str)]) -> Result<Answer>;

#[derive(Deserialize)]
struct Continuation {
    next: Option<String>,
}

/// The result of all requests of a command.
struct Changed {
    tasks: u64,
    /// The last answer.
    body: String,
    silent: Vec<String>,
}

/// Retries dead letters, and with `also_failed` the tasks that wait for their next attempt.
pub(super) fn retry(
    args: &AskArgs,
    name: &str,
    reason: Option<&str>,
    also_failed: bool,
) -> Result<Outcome> {
    let node = args.target.node();
    let query = query(name, reason);
    // Nodes of 0.2.2 can only retry all dead letters.
    let needs_retry_route = reason.is_some() || also_failed;
    if needs_retry_route {
        count_dead(args, name, reason)?;
    }
    let path = if needs_retry_route {
        "retry"
    } else {
        "dead-tasks"
    };
    let failed_query = [&query[..], &[("failed", "true")]].concat();

    // Retry the failed tasks first. Otherwise a dead letter that fails again at once would be
    // retried twice.
    let failed = if also_failed {
        Some(send_until_done(node, http::post, path, &failed_query)?)
    } else {
        None
    };
    let mut changed = send_until_done(node, http::post, path, &query)?;

    let letters = thousands(changed.tasks);
    let mut text = format!("dead letters put back into the queue: {letters}");
    if let Some(failed) = failed {
        text += &format!("\nfailed tasks retried now: {}", thousands(failed.tasks));
        if failed.tasks == 0 && reason.is_some() {
            stderr::print(NO_REASON);
        }
        changed.tasks += failed.tasks;
        changed.silent.extend(failed.silent);
    } else if changed.tasks == 0 && !args.json {
        stderr::print("to retry the tasks that wait for their next attempt, add --failed");
    }
    changed.report(args, &text)
}

pub(super) fn discard(args: &QueueArgs, name: &str, reason: Option<&str>) -> Result<Outcome> {
    let letters = counted(count_dead(&args.ask, name, reason)?, "dead letter");
    let question = format!("Discard {letters} of {}?", printable(name));
    if !args.confirm.ask(&question)? {
        return Ok(Outcome::Negative);
    }
    let node = args.ask.target.node();
    let query = query(name, reason);
    let changed = send_until_done(node, http::delete, "dead-tasks", &query)?;
    let text = format!("discarded {}", counted(changed.tasks, "dead letter"));
    changed.report(&args.ask, &text)
}

/// Fails at a node of 0.2.2, which would ignore the reason.
pub(super) fn count_dead(args: &AskArgs, name: &str, reason: Option<&str>) -> Result<u64> {
    let node = args.target.node();
    let mut query = query(name, reason);
    query.push(("limit", "1"));
    let list: DeadTasks = http::read(
        node,
        &accepted(node, http::get(node, "dead-tasks", &query)?)?,
    )?;
    let Some(count) = list.matching else {
        bail!("{node} is too old for this command: upgrade it");
    };
    Ok(count)
}

pub(super) fn query<'a>(name: &'a str, reason: Option<&'a str>) -> Vec<(&'a str, &'a str)> {
    let reason = reason.map(|it| ("reason", it));
    [("queue", name)].into_iter().chain(reason).collect()
}

/// Sends a request, and continues it for as long as it makes progress.
fn send_until_done(
    node: &Address,
    method: Method,
    path: &str,
    query: &[(&str, &str)],
) -> Result<Changed> {
    let mut tasks = 0;
    let mut rounds = 0;
    let mut after = None::<String>;
    loop {
        let mut query = query.to_vec();
        query.extend(after.as_deref().map(|it| ("after", it)));
        let body = accepted(node, method(node, path, &query)?)?;
        let answer: Retried = http::read(node, &body)?;
        tasks += answer.tasks;
        rounds += 1;

        // An owner with very many tasks runs out of time, and returns the position at which to
        // continue. An owner of 0.2.2 returns no position.
        let Continuation { next } = http::read(node, &body)?;
        let has_more = match next {
            Some(_) => next != after,
            None => answer.tasks >= BulkStep::MAX_TASKS as u64,
        };
        if answer.silent.is_empty() || !has_more || rounds == MAX_ROUNDS {
            let silent = answer.silent;
            return Ok(Changed {
                tasks,
                body,
                silent,
            });
        }

        after = next;
    }
}

fn accepted(node: &Address, answer: Answer) -> Result<String> {
    match answer {
        Answer::Body(body) => Ok(body),
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    }
}

impl Changed {
    fn report(mut self, args: &AskArgs, text: &str) -> Result<Outcome> {
        self.silent.sort();
        self.silent.dedup();
        let absent = Missing::of(&self.body);
        let mut json: serde_json::Value = http::read(args.target.node(), &self.body)?;
        json["tasks"] = self.tasks.into();
        json["silent"] = self.silent.clone().into();
        output::print(&if args.json {
            json.to_string()
        } else {
            text.into()
        })?;

        if absent.is_empty() && !self.silent.is_empty() {
            let silent = printable(&self.silent.join(", "));
            stderr::print(&format!(
                "not confirmed by {silent}: try again when the queue has stopped moving, and all \
                 nodes have this version"
            ));
            return Ok(Outcome::Negative);
        }
        Ok(absent.report())
    }
}
