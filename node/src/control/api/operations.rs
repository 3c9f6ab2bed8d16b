//! What operators do with a work queue: pause, resume, purge or delete it, and retry or discard
//! one task.

use std::time::{Duration, Instant, UNIX_EPOCH};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zmesh_core::queues::Operation;
use zmesh_core::text;
use zmesh_core::wire::queues::TaskId;

use super::remote::{ask_all, with_query};
use super::{Answer, SharedState, Stopping};
use crate::control::Shared;
use crate::driver::Driver;
use crate::report::current as report;

/// How long an operation is retried while its queue moves. This must stay below the timeout of the
/// command-line tools.
const TIMEOUT: Duration = Duration::from_secs(8);

/// How long a node works on an operation before it answers the requesting node.
const NODE_TIME: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Deserialize)]
pub(super) struct TaskQuery {
    queue: String,
    id: Option<String>,
    action: Option<String>,
    /// If set, the node only waits for this change, which it has reported as `unconfirmed` before.
    change: Option<u64>,
}

/// The result of an operation at one node.
#[derive(Default, Serialize, Deserialize)]
struct NodeResult {
    tasks: u64,
    /// Nothing is left to do, and the replica and the witnesses have the change.
    is_complete: bool,
    is_owner: bool,
    #[serde(default)]
    exists: bool,
    /// The instance of the queue's owner in this node's view.
    owner: Option<u64>,
    /// Set if nothing is left to do, but the replica or a witness still lacks this change.
    #[serde(default)]
    unconfirmed: Option<u64>,
}

/// The answer to deleting a group. A group without messages appears in no list, so only this answer
/// shows that the name was right.
#[derive(Serialize)]
struct DeletedGroup {
    tasks: u64,
    group: bool,
}

/// Stops the deliveries of a queue.
pub(super) async fn pause(State(shared): SharedState, Query(query): Query<TaskQuery>) -> Answer {
    apply_at_all_nodes(&shared, &query, "pause").await
}

/// Ends the pause of a queue.
pub(super) async fn resume(State(shared): SharedState, Query(query): Query<TaskQuery>) -> Answer {
    apply_at_all_nodes(&shared, &query, "resume").await
}

/// Removes the waiting tasks of a queue.
pub(super) async fn purge(State(shared): SharedState, Query(query): Query<TaskQuery>) -> Answer {
    apply_at_all_nodes(&shared, &query, "purge").await
}

/// Removes a queue with all its tasks.
pub(super) async fn delete(State(shared): SharedState, Query(query): Query<TaskQuery>) -> Answer {
    apply_at_all_nodes(&shared, &query, "delete").await
}

/// Gives one dead letter or failed task to workers again.
pub(super) async fn retry_one(
    State(shared): SharedState,
    Query(query): Query<TaskQuery>,
) -> Answer {
    apply_at_all_nodes(&shared, &query, "retry").await
}

/// Removes one dead letter.
pub(super) async fn discard(State(shared): SharedState, Query(query): Query<TaskQuery>) -> Answer {
    apply_at_all_nodes(&shared, &query, "discard").await
}

/// Applies an operation at this node, on behalf of the node that received the operator's request.
pub(super) async fn operate_here(
    State(shared): SharedState,
    Query(query): Query<TaskQuery>,
) -> Answer {
    match query.operation(query.action.as_deref().unwrap_or_default()) {
        Ok(operation) => {
            let result = operate_at(&shared, &query.queue, operation, query.change).await;
            Ok(Json(result.ok_or(Stopping)?).into_response())
        }
        Err(text) => Ok((StatusCode::BAD_REQUEST, text).into_response()),
    }
}

/// Applies an operation at all nodes, until each has completed it. Any node may hold tasks of a
/// moving queue, or the replica of a dead owner. These tasks can reach the owner just after it has
/// applied the operation, so two rounds in a row must be complete, with the same owner.
async fn apply_at_all_nodes(shared: &Shared, query: &TaskQuery, action: &str) -> Answer {
    let operation = match query.operation(action) {
        Ok(operation) => operation,
        Err(text) => return Ok((StatusCode::BAD_REQUEST, text).into_response()),
    };

    let mut parts = vec![("queue", &query.queue[..]), ("action", action)];
    parts.extend(query.id.as_deref().map(|id| ("id", id)));
    let path = with_query("/api/v1/tasks-here", &parts);
    let start = Instant::now();
    let mut tasks = 0;
    let mut confirmed_owner = None;
    let mut has_existed = false;
    loop {
        let others = ask_all::<NodeResult>(shared.others(), Method::POST, path.clone());
        let own = operate_at(shared, &query.queue, operation, None);
        let (own, mut all) = tokio::join!(own, others);
        all.push((shared.name.clone(), Ok(own.ok_or(Stopping)?)));

        let owner = all
            .iter()
            .filter_map(|(_, result)| result.as_ref().ok())
            .find(|result| result.is_owner)
            .and_then(|result| result.owner);
        let mut incomplete = Vec::new();
        let mut exists = false;
        for (name, result) in all {
            let mut result = result.unwrap_or_default();
            // Wait for this change instead of starting a new round, which would also remove the
            // tasks pushed meanwhile. On a slow link, each round would then wait for a new change,
            // and no round would complete.
            while let Some(change) = result.unconfirmed
                && start.elapsed() < TIMEOUT
            {
                let again = await_change(shared, &name, &path, query, operation, change).await;
                result.is_complete = again.is_complete;
                result.unconfirmed = again.unconfirmed;
            }
            tasks += result.tasks;
            exists |= result.exists;
            if !result.is_complete || result.owner != owner {
                incomplete.push(name);
            }
        }

        // A second round would retry the task again, if it has failed meanwhile.
        if matches!(operation, Operation::Retry(_)) && tasks > 0 && incomplete.is_empty() {
            return Ok(completed_response(&query.queue, operation, tasks, exists));
        }

        has_existed |= exists;
        exists |= has_existed && operation == Operation::Delete;
        let previous_owner = confirmed_owner;
        confirmed_owner = if incomplete.is_empty() { owner } else { None };
        if confirmed_owner.is_some() {
            if confirmed_owner == previous_owner {
                return Ok(completed_response(&query.queue, operation, tasks, exists));
            }
            continue;
        }
        if start.elapsed() >= TIMEOUT {
            let incomplete = incomplete.join(", ");
            let text = format!(
                "{tasks} tasks are changed, but it is not complete at {incomplete}: try again. \
                 If the queue is moving, wait until `zmesh check` no longer says so\n"
            );
            return Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response());
        }

        tokio::time::sleep(10 * POLL_INTERVAL).await;
    }
}

/// Asks the member `name` to keep waiting for the confirmation of its `change`.
async fn await_change(
    shared: &Shared,
    name: &str,
    path: &str,
    query: &TaskQuery,
    operation: Operation,
    change: u64,
) -> NodeResult {
    if name == shared.name {
        let result = operate_at(shared, &query.queue, operation, Some(change)).await;
        return result.unwrap_or_default();
    }
    let mut member = shared.others();
    member.retain(|it| it.name == name);
    let mut answers = ask_all(member, Method::POST, format!("{path}&change={change}")).await;
    match answers.pop() {
        Some((_, Ok(result))) => result,
        _ => NodeResult::default(),
    }
}

fn completed_response(queue: &str, operation: Operation, tasks: u64, exists: bool) -> Response {
    let paused = match operation {
        Operation::Pause(_) => true,
        Operation::Resume(_) => false,
        Operation::Delete if exists && queue.starts_with("$group.") => {
            return Json(DeletedGroup { tasks, group: true }).into_response();
        }
        _ => return Json(report::Changed { tasks }).into_response(),
    };
    if !exists {
        let text = "there is no such queue: it has no tasks and no workers\n";
        return (StatusCode::NOT_FOUND, text).into_response();
    }
    tracing::info!(queue, paused, "an operator has changed a queue");
    Json(report::Paused { paused }).into_response()
}

/// Applies an operation at this node, and waits for its confirmation. If `change` is set, the
/// operation was already applied, so this only waits.
async fn operate_at(
    shared: &Shared,
    queue: &str,
    operation: Operation,
    mut change: Option<u64>,
) -> Option<NodeResult> {
    let name = Bytes::from(text::bytes(queue));
    let start = Instant::now();
    let mut result = NodeResult::default();
    while !result.is_complete && start.elapsed() < NODE_TIME {
        let name = name.clone();
        if let Some(change) = change {
            let ask = move |driver: &Driver| {
                driver.read(|core| match operation {
                    Operation::Retry(_) => core.queues().is_replicated(&name, change),
                    _ => core.queues().is_confirmed(&name, change),
                })
            };
            result.is_complete = shared.data.ask(ask).await?;
        } else {
            let ask = move |driver: &Driver| {
                driver.input(|core, now| (core.operate(&name, operation, now), core.mesh().me()))
            };
            let (operated, me) = shared.data.ask(ask).await?;
            result.tasks += operated.tasks as u64;
            result.exists |= operated.exists;
            result.is_owner = operated.owner == Some(me);
            result.owner = operated.owner.map(|it| it.0);
            if !operated.is_partial {
                change = Some(operated.change);
            }
        }
        if !result.is_complete {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    if !result.is_complete {
        result.unconfirmed = change;
    }

    if result.tasks > 0 {
        tracing::info!(
            queue,
            ?operation,
            tasks = result.tasks,
            "an operator has changed a queue"
        );
    }

    Some(result)
}

impl TaskQuery {
    fn operation(&self, action: &str) -> Result<Operation, &'static str> {
        let id = self.id.as_ref().and_then(|it| TaskId::parse(it.as_bytes()));
        let id = id.ok_or("this is no id of a task: the list of dead letters shows them\n");
        match action {
            "purge" | "delete" if self.id.is_some() => {
                Err("this removes all tasks, and takes no id: use /api/v1/dead-task for one\n")
            }
            "pause" => Ok(Operation::Pause(UNIX_EPOCH.elapsed().unwrap_or_default())),
            "resume" => Ok(Operation::Resume(UNIX_EPOCH.elapsed().unwrap_or_default())),
            "purge" => Ok(Operation::Purge),
            "delete" => Ok(Operation::Delete),
            "retry" => id.map(Operation::Retry),
            "discard" => id.map(Operation::Discard),
            _ => Err("the action is pause, resume, purge, delete, retry or discard\n"),
        }
    }
}
