//! `/api/v1/queues` and `/api/v1/dead-tasks`: the work queues, and their dead letters.

pub(in crate::control) mod bulk;
pub(in crate::control) mod dead;
pub(in crate::control) mod tasks;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::Method;
use axum::response::IntoResponse;
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::queues::{BlockedTopic, FailingTask, LongestJob, QueueStats};
use zmesh_core::settings::WARN_AFTER;
use zmesh_core::text;

use super::remote::ask_all;
use super::search::Filter;
use super::services::{name_in, worker_totals};
use super::{Answer, SharedState, Stopping};
use crate::control::Shared;
use crate::driver::Driver;
use crate::report::current as report;

/// How many queues of one node are listed at most.
const LISTED: usize = 10_000;

/// Lists the queues that this node owns.
pub(super) async fn queues_here(
    State(shared): SharedState,
    Query(filter): Query<Filter>,
) -> Answer {
    Ok(Json(local_queues(&shared, &filter).await.ok_or(Stopping)?).into_response())
}

/// Lists the queues of all nodes.
pub(in crate::control) async fn queues(State(shared): SharedState) -> Answer {
    Ok(Json(gather(&shared, &Filter::default()).await?).into_response())
}

/// Collects the queues of all nodes. Older nodes ignore the filter.
pub(in crate::control) async fn gather(
    shared: &Shared,
    filter: &Filter,
) -> Result<report::Queues, Stopping> {
    let path = filter.at("/api/v1/queues-here");
    let others = ask_all(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(local_queues(shared, filter), others);
    let mut all = own.ok_or(Stopping)?;
    for (name, answer) in others {
        match answer {
            Ok(report::Queues { queues, .. }) => all.queues.extend(queues),
            Err(_) => all.silent.push(name),
        }
    }

    // During a hand-off, both nodes list the queue. Prefer the copy with more tasks, then the copy
    // with more workers.
    all.queues.sort_by_cached_key(|queue| {
        let tasks = queue.ready + queue.delayed + queue.given + queue.dead;
        (
            queue.name.clone(),
            Reverse((tasks, queue.workers.len())),
            queue.owner.clone(),
        )
    });
    all.queues.dedup_by(|other, kept| {
        let is_same = other.name == kept.name;
        // Workers move to the new owner long before the backlog has, so combine the two copies.
        if is_same && kept.workers.is_empty() && !other.workers.is_empty() {
            std::mem::swap(other, kept);
            kept.ready = other.ready;
            kept.delayed = other.delayed;
            kept.dead = other.dead;
            kept.bytes = other.bytes;
        }
        is_same
    });
    Ok(all)
}

/// This node's queues that match the filter, at most `LISTED`.
async fn local_queues(shared: &Shared, filter: &Filter) -> Option<report::Queues> {
    let name = filter.name.as_deref().map(text::bytes);
    let searched = if filter.is_empty() {
        LISTED
    } else {
        usize::MAX
    };
    let ask = move |driver: &Driver| {
        let listed = driver.read(|core| match &name {
            Some(name) => Vec::from_iter(core.queues().queue(name)),
            None => core.queues().list(searched),
        });
        (listed, driver.now())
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

/// Describes a queue. `names` has the names of all nodes.
pub(in crate::control) fn describe(
    queue: QueueStats,
    owner: &str,
    names: &HashMap<u64, &str>,
    now: Time,
) -> report::Queue {
    let worker = |&(node, client, credit, in_flight): &(_, ClientId, _, usize)| report::Worker {
        node: name_in(names, node),
        id: client.0.into(),
        credit,
        outstanding: in_flight as u32,
    };

    let workers: Vec<_> = queue.workers.iter().map(worker).collect();
    let broken = queue
        .workers
        .iter()
        .filter(|&&(node, client, ..)| queue.broken.contains(&(node, client)));
    let uncopied = queue.unreplicated_since;
    let oldest = queue.oldest;
    let failing = queue.failing.as_ref();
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
        behind: oldest > Some(queue.warn_after.unwrap_or(WARN_AFTER)),
        warn_after_seconds: queue.warn_after.map(|it| it.as_secs_f64()),
        failing_for_seconds: failing.map(|it| it.time.as_secs_f64()),
        failing_reason: String::from_utf8_lossy(failing.map_or(&[], |it| &it.reason)).into(),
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
        broken_workers: broken.map(worker).collect(),
        longest_job: queue
            .longest_job
            .map(|it| describe_job(it, &queue, &workers, names)),
        blocked_topic: queue.blocked.as_ref().map(describe_blocked),
        failing_task: queue.failing_task.as_ref().map(describe_failing),
        moving_away: queue.is_moving_away,
        staff: worker_totals(&workers),
        workers,
    }
}

/// `workers` has the descriptions of the queue's workers. It lacks any worker that is stopping.
fn describe_job(
    job: LongestJob,
    queue: &QueueStats,
    workers: &[report::Worker],
    names: &HashMap<u64, &str>,
) -> report::LongestJob {
    let worker = queue
        .workers
        .iter()
        .zip(workers)
        .find(|&(&(node, client, ..), _)| (node, client) == job.worker);
    let (node, client) = job.worker;
    let stopping = || report::Worker {
        node: name_in(names, node),
        id: client.0.into(),
        credit: 0,
        outstanding: 1,
    };
    report::LongestJob {
        id: job.id.shown(0),
        worker: worker.map_or_else(stopping, |(_, described)| described.clone()),
        seconds: job.age.as_secs_f64(),
        overdue: job.is_overdue,
    }
}

fn describe_failing(task: &FailingTask) -> report::FailingTask {
    report::FailingTask {
        id: task.id.shown(0),
        reason: String::from_utf8_lossy(&task.reason).into(),
        seconds: task.age.as_secs_f64(),
        overdue: task.is_overdue,
    }
}

fn describe_blocked(blocked: &BlockedTopic) -> report::BlockedTopic {
    const TOPIC_BYTES: usize = 255;
    let topic = &blocked.topic;
    report::BlockedTopic {
        id: blocked.id.shown(0),
        topic: text::of(&topic[..text::boundary(topic, TOPIC_BYTES)]),
        reason: String::from_utf8_lossy(&blocked.reason).into(),
        seconds: blocked.age.as_secs_f64(),
        overdue: blocked.is_overdue,
    }
}
