//! Gives all dead letters of a queue to workers again.
//!
//! The disks write each letter anew. So the owner retries them in small steps, and waits for the
//! disks between two steps. A request that runs out of time names the place at which to continue.

use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::Method;
use axum::response::IntoResponse;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zmesh_core::queues::Queues;
use zmesh_core::text;

use crate::control::Shared;
use crate::control::api::elsewhere::{ask_all, with_query};
use crate::control::api::{Answer, Asked, Stopping};
use crate::driver::Driver;

/// After this time, a request begins no further round. Commands wait for 15 s.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long one node works in a round. The node that has asked waits longer.
const NODE_TIME: Duration = Duration::from_millis(1500);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The position behind all dead letters. Only their confirmation is then missing.
const END: u64 = u64::MAX;

#[derive(Deserialize)]
pub(in crate::control) struct RetryQuery {
    queue: String,
    after: Option<String>,
}

/// The released `Retried`, with the place at which an unfinished retry continues.
#[derive(Default, Serialize, Deserialize)]
struct Retried {
    tasks: u64,
    #[serde(default)]
    silent: Vec<String>,
    /// The process and its position, because positions differ between copies of the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// Gives the dead letters of a queue at this node to workers again.
pub(in crate::control) async fn here(
    State(shared): Asked,
    Query(query): Query<RetryQuery>,
) -> Answer {
    Ok(Json(retry_at(&shared, &query).await.ok_or(Stopping)?).into_response())
}

/// Gives the dead letters of a queue at all nodes to workers again.
pub(in crate::control) async fn everywhere(
    State(shared): Asked,
    Query(mut query): Query<RetryQuery>,
) -> Answer {
    let (end, mut tasks) = (Instant::now() + TIMEOUT, 0);
    loop {
        let round = round(&shared, &query).await.ok_or(Stopping)?;
        tasks += round.tasks;
        if round.next.is_none() || Instant::now() >= end {
            return Ok(Json(Retried { tasks, ..round }).into_response());
        }
        query.after = round.next;
    }
}

async fn round(shared: &Shared, query: &RetryQuery) -> Option<Retried> {
    let mut parts = vec![("queue", &query.queue)];
    parts.extend(query.after.as_ref().map(|it| ("after", it)));
    let path = with_query("/api/v1/dead-tasks-here", &parts);
    let others = ask_all::<Retried>(shared.others(), Method::POST, path);
    let (own, others) = tokio::join!(retry_at(shared, query), others);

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
    Some(all)
}

/// This node counts as silent unless it has retried all, and the change survives a crash.
async fn retry_at(shared: &Shared, query: &RetryQuery) -> Option<Retried> {
    let (queue, end) = (
        Bytes::from(text::bytes(&query.queue)),
        Instant::now() + NODE_TIME,
    );
    let me = |driver: &Driver| driver.read(|core| core.mesh().me().0);
    let process = format!("{:x}-", shared.data.ask(me).await?);
    let position = |text: &String| text.strip_prefix(&process)?.parse().ok();
    let (mut after, mut tasks) = (query.after.as_ref().and_then(position).unwrap_or(0), 0);

    while after != END && (after == 0 || is_stored(shared, &queue, Queues::is_acked, end).await?) {
        let name = queue.clone();
        let step =
            move |driver: &Driver| driver.input(|core, now| core.retry_dead(&name, after, now));
        let retried = shared.data.ask(step).await?;
        tasks += retried.tasks as u64;
        after = retried.next.unwrap_or(END);
    }
    if tasks > 0 {
        let queue = &query.queue;
        tracing::info!(queue, tasks, "dead letters are given to workers again");
    }

    let is_complete = after == END && is_stored(shared, &queue, Queues::is_replicated, end).await?;
    Some(Retried {
        tasks,
        silent: Vec::from_iter((!is_complete).then(|| shared.name.clone())),
        next: (!is_complete).then(|| format!("{process}{after}")),
    })
}

/// Whether the queue's changes so far pass `test` before the `end`.
async fn is_stored(
    shared: &Shared,
    queue: &Bytes,
    test: fn(&Queues, &[u8], u64) -> bool,
    end: Instant,
) -> Option<bool> {
    let name = queue.clone();
    let last = move |driver: &Driver| driver.read(|core| core.queues().last_change(&name));
    let Some(change) = shared.data.ask(last).await? else {
        return Some(true);
    };
    while Instant::now() < end {
        tokio::time::sleep(POLL_INTERVAL).await;
        let name = queue.clone();
        let ask = move |driver: &Driver| driver.read(|core| test(core.queues(), &name, change));
        if shared.data.ask(ask).await? {
            return Some(true);
        }
    }
    Some(false)
}
