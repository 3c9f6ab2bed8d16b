//! The list of dead letters, and their whole content.

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use zmesh_core::queues::DeadTask;
use zmesh_core::text;
use zmesh_core::wire::queues::TaskId;

use super::tasks::{ListQuery, Preview, frames_of};
use crate::control::Shared;
use crate::control::api::remote::{ask_all, with_query};
use crate::control::api::{Answer, SharedState, Stopping};
use crate::driver::Driver;
use crate::report::current as report;

/// A dead letter is read in parts of this size, so that no node needs a second copy of a large dead
/// letter.
const PART_BYTES: usize = 256 << 10;

#[derive(Deserialize)]
pub(in crate::control) struct PartQuery {
    queue: String,
    id: String,
    #[serde(default)]
    offset: usize,
}

/// Lists the dead letters of a queue at this node.
pub(in crate::control) async fn here(
    State(shared): SharedState,
    Query(query): Query<ListQuery>,
) -> Answer {
    Ok(Json(list_at(&shared, &query).await.ok_or(Stopping)?).into_response())
}

/// Lists the dead letters of a queue at all nodes.
pub(in crate::control) async fn list(
    State(shared): SharedState,
    Query(query): Query<ListQuery>,
) -> Answer {
    let path = query.at("/api/v1/dead-tasks-here");
    let others = ask_all::<report::DeadTasks>(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(list_at(&shared, &query), others);
    let mut all = own.ok_or(Stopping)?;
    let is_partial = !query.reason.is_empty() || query.offset > 0;
    for (name, answer) in others {
        match answer {
            // A node of 0.2.2 ignores the reason and the offset.
            Ok(answer) if answer.matching.is_none() && is_partial && !answer.tasks.is_empty() => {
                all.silent.push(name);
            }
            Ok(answer) => {
                let listed = answer.tasks.len() as u64 + answer.unlisted;
                *all.matching.get_or_insert_default() += answer.matching.unwrap_or(listed);
                all.tasks.extend(answer.tasks);
                all.unlisted += answer.unlisted;
                all.unlisted_ids.extend(answer.unlisted_ids);
            }
            Err(_) => all.silent.push(name),
        }
    }

    for task in all.tasks.split_off(query.limit().min(all.tasks.len())) {
        all.unlisted += 1;
        if query.ids {
            all.unlisted_ids.push(task.id);
        }
    }
    Ok(Json(all).into_response())
}

/// One page of a queue's dead letters at this node. `None` if the data thread has ended.
async fn list_at(shared: &Shared, query: &ListQuery) -> Option<report::DeadTasks> {
    let name = text::bytes(&query.queue);
    let max = if query.ids { usize::MAX } else { query.limit() };
    let reason = query.reason.clone();
    let range = query.offset..query.offset.saturating_add(max);
    let ask = move |driver: &Driver| {
        driver.read(|core| {
            core.queues()
                .find_dead_tasks(&name, &reason, range, driver.now())
        })
    };

    let (tasks, count) = shared.data.ask(ask).await?;
    let (listed, unlisted) = tasks.split_at(query.limit().min(tasks.len()));
    let describe = |task: &DeadTask| {
        let preview = Preview::of(&task.body);
        report::DeadTask {
            id: task.id.shown(0),
            attempts: task.attempts,
            reason: String::from_utf8_lossy(&task.reason).into(),
            age_seconds: Some(task.age.as_secs_f64()),
            frames: preview.frames,
            payload: preview.payload,
            bytes: preview.bytes,
            truncated: preview.truncated,
        }
    };

    let ids = unlisted.iter();
    Some(report::DeadTasks {
        tasks: listed.iter().map(describe).collect(),
        silent: Vec::new(),
        matching: Some(count as u64),
        unlisted: (count.saturating_sub(query.offset) - listed.len()) as u64,
        unlisted_ids: ids.map(|it| it.id.shown(0)).collect(),
    })
}

/// A part of a dead letter at this node, or `null`.
pub(in crate::control) async fn part_here(
    State(shared): SharedState,
    Query(query): Query<PartQuery>,
) -> Answer {
    Ok(Json(part_at(&shared, &query).await?).into_response())
}

/// A part of a dead letter at any node.
pub(in crate::control) async fn part(
    State(shared): SharedState,
    Query(query): Query<PartQuery>,
) -> Answer {
    if let Some(part) = part_at(&shared, &query).await? {
        return Ok(Json(part).into_response());
    }

    let parts = [
        ("queue", query.queue),
        ("id", query.id),
        ("offset", query.offset.to_string()),
    ];
    let path = with_query("/api/v1/dead-task-here", &parts);
    let others = ask_all::<Option<report::DeadTaskPart>>(shared.others(), Method::GET, path);
    let text = "there is no such dead letter: `zmesh queue dead` lists them\n";
    let mut refusal = (StatusCode::NOT_FOUND, text.to_owned());
    for (name, answer) in others.await {
        match answer {
            Ok(Some(part)) => return Ok(Json(part).into_response()),
            Ok(None) => {}
            Err(_) => {
                let text = format!("no answer from {name}, which may have it: try again\n");
                refusal = (StatusCode::SERVICE_UNAVAILABLE, text);
            }
        }
    }

    Ok(refusal.into_response())
}

async fn part_at(
    shared: &Shared,
    query: &PartQuery,
) -> Result<Option<report::DeadTaskPart>, Stopping> {
    let name = text::bytes(&query.queue);
    let id = TaskId::parse(query.id.as_bytes());
    let ask = move |driver: &Driver| driver.read(|core| core.queues().dead_task(&name, id?));
    let task = shared.data.ask(ask).await.ok_or(Stopping)?;
    Ok(task.map(|it| part_of(&it, query.offset)))
}

fn part_of(task: &DeadTask, offset: usize) -> report::DeadTaskPart {
    let frames = frames_of(&task.body);
    let mut data = Vec::new();
    let mut total = 0;
    for frame in &frames {
        let rest = frame
            .get(offset.saturating_sub(total)..)
            .unwrap_or_default();
        data.extend_from_slice(&rest[..rest.len().min(PART_BYTES - data.len())]);
        total += frame.len();
    }

    report::DeadTaskPart {
        id: task.id.shown(0),
        attempts: task.attempts,
        reason: String::from_utf8_lossy(&task.reason).into(),
        frame_bytes: frames.iter().map(|it| it.len()).collect(),
        next: Some(offset + data.len()).filter(|it| *it < total),
        data: BASE64_STANDARD.encode(data),
    }
}
