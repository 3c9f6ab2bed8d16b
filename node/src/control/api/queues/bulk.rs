//! Retries or discards many dead letters of a queue, or retries its failed tasks now.
//!
//! Each retried task is written to disk again. So the owner works in small steps, and waits for the
//! disks between steps. A request that runs out of time returns the position at which to continue.

use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zmesh_core::queues::{Bulk, BulkAction, Queues};
use zmesh_core::text;

use crate::control::Shared;
use crate::control::api::remote::{ask_all, with_query};
use crate::control::api::{Answer, SharedState, Stopping};
use crate::driver::Driver;

/// After this time, a request starts no further round. The command-line tools wait for 15 s.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node works in one round. The requesting node waits longer than this.
const NODE_TIME: Duration = Duration::from_millis(1500);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The position after the last task. At this position, only the confirmation is still missing.
const END: u64 = u64::MAX;

/// A request that names a single task must fail, instead of changing all tasks.
const TAKES_NO_ID: &str =
    "this changes many tasks, and takes no id: use /api/v1/dead-task for one\n";

/// A node of 0.2.2 would ignore the reason and retry all dead letters. So reasons use a separate
/// route, which such a node refuses.
const TAKES_NO_REASON: &str = "this retries all dead letters: use /api/v1/retry for a reason\n";

#[derive(Deserialize)]
pub(in crate::control) struct BulkQuery {
    queue: String,
    #[serde(default)]
    reason: String,
    after: Option<String>,
    id: Option<String>,
    /// Retry the tasks that wait for their next attempt, instead of dead letters.
    #[serde(default)]
    failed: bool,
    /// Only other nodes send this field, and nodes of 0.2.2 leave it out.
    #[serde(default)]
    action: Action,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    #[default]
    RetryDead,
    DiscardDead,
    RetryFailed,
}

/// The public `Retried` answer, plus the position at which an unfinished command continues.
#[derive(Default, Serialize, Deserialize)]
struct Retried {
    tasks: u64,
    #[serde(default)]
    silent: Vec<String>,
    /// The node's instance and a position. The instance is needed because positions differ between
    /// copies of the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// Runs a command at this node, on behalf of the node that received the operator's request.
pub(in crate::control) async fn here(
    State(shared): SharedState,
    Query(query): Query<BulkQuery>,
) -> Answer {
    Ok(Json(run_at(&shared, &query).await?).into_response())
}

/// Gives all dead letters to workers again.
pub(in crate::control) async fn retry_dead(
    State(shared): SharedState,
    Query(query): Query<BulkQuery>,
) -> Answer {
    if !query.reason.is_empty() {
        return Ok((StatusCode::BAD_REQUEST, TAKES_NO_REASON).into_response());
    }
    run_on_all_nodes(&shared, query, Action::RetryDead).await
}

/// Removes dead letters.
pub(in crate::control) async fn discard(
    State(shared): SharedState,
    Query(query): Query<BulkQuery>,
) -> Answer {
    without_id(&shared, query, Action::DiscardDead).await
}

/// Gives dead letters to workers again, or ends the delays of failed tasks.
pub(in crate::control) async fn retry(
    State(shared): SharedState,
    Query(query): Query<BulkQuery>,
) -> Answer {
    let action = if query.failed {
        Action::RetryFailed
    } else {
        Action::RetryDead
    };
    without_id(&shared, query, action).await
}

async fn without_id(shared: &Shared, query: BulkQuery, action: Action) -> Answer {
    match query.id {
        Some(_) => Ok((StatusCode::BAD_REQUEST, TAKES_NO_ID).into_response()),
        None => run_on_all_nodes(shared, query, action).await,
    }
}

async fn run_on_all_nodes(shared: &Shared, mut query: BulkQuery, action: Action) -> Answer {
    query.action = action;
    let end = Instant::now() + TIMEOUT;
    let mut tasks = 0;
    loop {
        let round = run_round(shared, &query).await?;
        tasks += round.tasks;
        if round.next.is_none() || Instant::now() >= end {
            return Ok(Json(Retried { tasks, ..round }).into_response());
        }
        query.after = round.next;
    }
}

async fn run_round(shared: &Shared, query: &BulkQuery) -> Result<Retried, Stopping> {
    let others = ask_all::<Retried>(shared.others(), Method::POST, query.for_others());
    let (own, others) = tokio::join!(run_at(shared, query), others);

    let mut all = own?;
    for (name, answer) in others {
        match answer {
            Ok(answer) => {
                all.tasks += answer.tasks;
                all.silent.extend(answer.silent);
                all.next = all.next.or(answer.next);
            }
            Err(_) => all.silent.push(name),
        }
    }
    Ok(all)
}

/// Runs one round at this node. The node reports itself as silent unless it has changed all tasks,
/// and the change would survive a crash.
async fn run_at(shared: &Shared, query: &BulkQuery) -> Result<Retried, Stopping> {
    let queue = Bytes::from(text::bytes(&query.queue));
    let end = Instant::now() + NODE_TIME;
    let me = |driver: &Driver| driver.read(|core| core.mesh().me().0);
    let instance = shared.data.ask(me).await.ok_or(Stopping)?;
    let process = format!("{instance:x}-");
    let position = |text: &String| text.strip_prefix(&process)?.parse().ok();
    let mut after = query.after.as_ref().and_then(position).unwrap_or(0);
    let mut tasks = 0;

    while after != END {
        let is_first_step = after == 0;
        if !is_first_step && !wait_until_stored(shared, &queue, Queues::is_acked, end).await? {
            break;
        }

        let name = queue.clone();
        let bulk = query.to_bulk();
        let step = move |driver: &Driver| {
            driver.input(|core, now| core.bulk_step(&name, &bulk, after, now))
        };
        let step = shared.data.ask(step).await.ok_or(Stopping)?;
        tasks += step.tasks as u64;
        if step.next == Some(after) {
            // The queue is moving.
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        after = step.next.unwrap_or(END);
        if Instant::now() >= end {
            break;
        }
    }

    if tasks > 0 {
        let queue = &query.queue;
        let reason = &query.reason;
        let text = match query.action {
            Action::RetryDead => "dead letters are given to workers again",
            Action::DiscardDead => "dead letters are discarded",
            Action::RetryFailed => "failed tasks are retried now",
        };
        tracing::info!(queue, reason, tasks, "{text}");
    }

    let test = match query.action {
        Action::DiscardDead => Queues::is_confirmed,
        Action::RetryDead | Action::RetryFailed => Queues::is_replicated,
    };
    let is_complete = after == END && wait_until_stored(shared, &queue, test, end).await?;
    let mut retried = Retried {
        tasks,
        ..Retried::default()
    };
    if !is_complete {
        retried.silent.push(shared.name.clone());
        retried.next = Some(format!("{process}{after}"));
    }
    Ok(retried)
}

impl BulkQuery {
    fn to_bulk(&self) -> Bulk {
        let action = match self.action {
            Action::RetryDead => BulkAction::RetryDead,
            Action::DiscardDead => BulkAction::DiscardDead,
            Action::RetryFailed => BulkAction::RetryFailed,
        };
        let reason = self.reason.clone();
        Bulk { action, reason }
    }

    /// The request for the other nodes. A node of 0.2.2 would ignore the action and the reason, so
    /// requests with them use a path that it refuses.
    fn for_others(&self) -> String {
        let mut parts = vec![("queue", &self.queue[..])];
        parts.extend(self.after.as_deref().map(|it| ("after", it)));
        let action = match self.action {
            Action::RetryDead if self.reason.is_empty() => {
                return with_query("/api/v1/dead-tasks-here", &parts);
            }
            Action::RetryDead => "retry_dead",
            Action::DiscardDead => "discard_dead",
            Action::RetryFailed => "retry_failed",
        };
        parts.extend([("action", action), ("reason", &self.reason)]);
        with_query("/api/v1/bulk-here", &parts)
    }
}

/// Waits until the queue's changes so far pass `test`. Returns whether they do so before `end`.
async fn wait_until_stored(
    shared: &Shared,
    queue: &Bytes,
    test: fn(&Queues, &[u8], u64) -> bool,
    end: Instant,
) -> Result<bool, Stopping> {
    let name = queue.clone();
    let last = move |driver: &Driver| driver.read(|core| core.queues().last_change(&name));
    let Some(change) = shared.data.ask(last).await.ok_or(Stopping)? else {
        return Ok(true);
    };
    while Instant::now() < end {
        tokio::time::sleep(POLL_INTERVAL).await;
        let name = queue.clone();
        let ask = move |driver: &Driver| driver.read(|core| test(core.queues(), &name, change));
        if shared.data.ask(ask).await.ok_or(Stopping)? {
            return Ok(true);
        }
    }
    Ok(false)
}
