//! `/api/v1/queues` and `/api/v1/dead-tasks`: the work queues, and their dead letters.

pub(super) mod dead;
pub(super) mod tasks;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::Method;
use axum::response::IntoResponse;
use serde::Deserialize;
use zmesh_core::mesh::Time;
use zmesh_core::queues::QueueStats;
use zmesh_core::text;

use super::Shared;
use super::api::{Answer, Asked, Stopping};
use super::elsewhere::{ask_all, with_query};
use super::search::Filter;
use super::services::{name_in, staff};
use crate::driver::Hub;
use crate::report::current as report;

/// How long a retry waits for the replica and the disks. The node that has asked waits longer.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How many queues of one node are listed at most.
const LISTED: usize = 10_000;

/// Lists the queues that this node owns.
pub(super) async fn queues_here(State(shared): Asked, Query(filter): Query<Filter>) -> Answer {
    Ok(Json(here(&shared, &filter).await.ok_or(Stopping)?).into_response())
}

/// Lists the queues of all nodes.
pub(super) async fn queues(State(shared): Asked) -> Answer {
    Ok(Json(gather(&shared, &Filter::default()).await?).into_response())
}

/// Older nodes ignore the filter.
pub(super) async fn gather(shared: &Shared, filter: &Filter) -> Result<report::Queues, Stopping> {
    let path = filter.at("/api/v1/queues-here");
    let others = ask_all(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(here(shared, filter), others);
    let mut all = own.ok_or(Stopping)?;
    for (name, answer) in others {
        match answer {
            Ok(report::Queues { queues, .. }) => all.queues.extend(queues),
            Err(_) => all.silent.push(name),
        }
    }
    // Both nodes of a hand-off list the queue. The fuller copy counts, or else the one in use.
    all.queues.sort_by_cached_key(|it| {
        let tasks = it.ready + it.delayed + it.given + it.dead;
        (
            it.name.clone(),
            Reverse((tasks, it.workers.len())),
            it.owner.clone(),
        )
    });
    all.queues.dedup_by(|one, other| one.name == other.name);
    Ok(all)
}

async fn here(shared: &Shared, filter: &Filter) -> Option<report::Queues> {
    let name = filter.name.as_deref().map(text::bytes);
    let searched = if filter.is_empty() {
        LISTED
    } else {
        usize::MAX
    };
    let ask = move |hub: &Hub| {
        let listed = hub.read(|core| match &name {
            Some(name) => Vec::from_iter(core.queues().queue(name)),
            None => core.queues().list(searched),
        });
        (listed, hub.now())
    };
    let (listed, now) = shared.data.ask(ask).await?;
    let view = Arc::clone(&shared.view.borrow());
    let names = view.names();
    let listed = listed.into_iter();
    Some(report::Queues {
        queues: listed
            .map(|it| describe(it, &shared.name, &names, now))
            .filter(|it| filter.matches(it))
            .take(LISTED)
            .collect(),
        silent: Vec::new(),
    })
}

/// Describes a queue. `names` are those of all nodes.
pub(super) fn describe(
    queue: QueueStats,
    owner: &str,
    names: &HashMap<u64, &str>,
    now: Time,
) -> report::Queue {
    let workers = queue.workers.into_iter();
    let workers: Vec<report::Worker> = workers
        .map(|(node, client, credit, has)| report::Worker {
            node: name_in(names, node),
            id: client.0.into(),
            credit,
            outstanding: has as u32,
        })
        .collect();
    let uncopied = queue.unreplicated_since;
    let oldest = queue.oldest_since.map(|at| now.saturating_sub(at));
    report::Queue {
        name: text::of(&queue.name),
        owner: owner.into(),
        copy: queue.replica.map(|(node, _)| name_in(names, node)),
        copied: queue.replica.is_some_and(|(_, complete)| complete),
        uncopied_for_seconds: uncopied.map(|at| now.saturating_sub(at).as_secs_f64()),
        disks: queue.disks,
        paused: queue.is_paused,
        full: queue.is_full,
        stray: queue.is_stray,
        oldest_seconds: oldest.map(|it| it.as_secs_f64()),
        behind: oldest > Some(queue.warn_after),
        outage_for_seconds: queue
            .outage_since
            .map(|at| now.saturating_sub(at).as_secs_f64()),
        ready: queue.ready as u64,
        delayed: queue.delayed as u64,
        given: queue.given as u64,
        dead: queue.dead as u64,
        untaken: queue.uncommitted as u64,
        bytes: queue.bytes as u64,
        given_total: queue.counts.given,
        again_total: queue.counts.again,
        done_total: queue.counts.done,
        dead_total: queue.counts.dead,
        staff: staff(&workers),
        workers,
    }
}

#[derive(Deserialize)]
pub(super) struct QueueQuery {
    queue: String,
}

/// Gives the dead letters of a queue at this node to workers again.
pub(super) async fn retry_here(State(shared): Asked, Query(query): Query<QueueQuery>) -> Answer {
    Ok(Json(retry_at(&shared, query.queue).await.ok_or(Stopping)?).into_response())
}

/// Gives the dead letters of a queue at all nodes to workers again.
pub(super) async fn retry(State(shared): Asked, Query(query): Query<QueueQuery>) -> Answer {
    let path = with_query("/api/v1/dead-tasks-here", &[("queue", &query.queue)]);
    let others = ask_all::<report::Retried>(shared.others(), Method::POST, path);
    let (own, others) = tokio::join!(retry_at(&shared, query.queue), others);
    let mut all = own.ok_or(Stopping)?;
    for (name, answer) in others {
        match answer {
            Ok(report::Retried { tasks, silent }) => {
                all.tasks += tasks;
                all.silent.extend(silent);
            }
            Err(_) => all.silent.push(name),
        }
    }
    Ok(Json(all).into_response())
}

/// This node counts as silent unless the change survives a crash.
async fn retry_at(shared: &Shared, queue: String) -> Option<report::Retried> {
    let name = text::bytes(&queue).into();
    let retry = move |hub: &Hub| {
        hub.input(|core, now| {
            (
                core.retry_dead(&name, now),
                core.queues().last_change(&name),
            )
        })
    };
    let (tasks, change) = shared.data.ask(retry).await?;
    if tasks > 0 {
        tracing::info!(queue, tasks, "dead letters are given to workers again");
    }
    let (start, mut uncommitted) = (Instant::now(), change);
    while let Some(change) = uncommitted
        && start.elapsed() < COMMIT_TIMEOUT
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        let name = text::bytes(&queue);
        let ask = move |hub: &Hub| hub.read(|core| core.queues().is_replicated(&name, change));
        uncommitted = (!shared.data.ask(ask).await?).then_some(change);
    }
    Some(report::Retried {
        tasks: tasks as u64,
        silent: Vec::from_iter(uncommitted.map(|_| shared.name.clone())),
    })
}
