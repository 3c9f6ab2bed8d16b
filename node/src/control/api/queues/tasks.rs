//! The lists of waiting tasks and of tasks in flight.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::Method;
use axum::response::IntoResponse;
use bytes::Bytes;
use serde::Deserialize;
use zmesh_core::pubsub::plain;
use zmesh_core::queues::{RunningTask, WaitingTask};
use zmesh_core::text;

use crate::control::Shared;
use crate::control::api::remote::{ask_all, with_query};
use crate::control::api::services::name_in;
use crate::control::api::{Answer, SharedState, Stopping};
use crate::driver::Driver;
use crate::report::current as report;
use crate::zmtp::frames::frames;

/// How many tasks or dead letters are listed at most.
const TASKS_LISTED: usize = 1000;

/// How many bytes of each frame of a task are shown.
const FRAME_BYTES: usize = 1000;

#[derive(Deserialize)]
pub(in crate::control) struct ListQuery {
    pub(super) queue: String,
    limit: Option<usize>,
    #[serde(default)]
    delayed: bool,
    #[serde(default)]
    without_delayed: bool,
    #[serde(default)]
    pub(super) ids: bool,
    /// Lists only the dead letters whose reason contains this text.
    #[serde(default)]
    pub(super) reason: String,
    /// How many of the matching dead letters are skipped.
    #[serde(default)]
    pub(super) offset: usize,
}

impl ListQuery {
    pub(super) fn limit(&self) -> usize {
        self.limit.unwrap_or(TASKS_LISTED).clamp(1, TASKS_LISTED)
    }

    /// The same query, for another node.
    pub(super) fn at(&self, path: &str) -> String {
        let parts = [
            ("queue", self.queue.clone()),
            ("limit", self.limit().to_string()),
            ("delayed", self.delayed.to_string()),
            ("without_delayed", self.without_delayed.to_string()),
            ("ids", self.ids.to_string()),
            ("reason", self.reason.clone()),
            ("offset", self.offset.to_string()),
        ];
        with_query(path, &parts)
    }
}

/// Lists the waiting tasks of a queue at this node.
pub(in crate::control) async fn waiting_here(
    State(shared): SharedState,
    Query(query): Query<ListQuery>,
) -> Answer {
    Ok(Json(waiting_at(&shared, &query).await.ok_or(Stopping)?).into_response())
}

/// Lists the waiting tasks of a queue at all nodes.
pub(in crate::control) async fn waiting(
    State(shared): SharedState,
    Query(query): Query<ListQuery>,
) -> Answer {
    let path = query.at("/api/v1/tasks-here");
    let others = ask_all::<report::WaitingTasks>(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(waiting_at(&shared, &query), others);
    let mut all = own.ok_or(Stopping)?;
    for (name, answer) in others {
        match answer {
            Ok(answer) => all.tasks.extend(answer.tasks),
            Err(_) => all.silent.push(name),
        }
    }
    all.tasks.truncate(query.limit());
    Ok(Json(all).into_response())
}

/// The waiting tasks of a queue at this node. `None` if the data thread has ended.
async fn waiting_at(shared: &Shared, query: &ListQuery) -> Option<report::WaitingTasks> {
    let name = text::bytes(&query.queue);
    let limit = query.limit();
    let delayed = query.delayed;
    let without_delayed = query.without_delayed;
    let ask = move |driver: &Driver| {
        driver.read(|core| {
            if delayed {
                core.queues().delayed_tasks(&name, limit, driver.now())
            } else if without_delayed {
                core.queues().ready_tasks(&name, limit, driver.now())
            } else {
                core.queues().waiting_tasks(&name, limit, driver.now())
            }
        })
    };

    let describe = |task: WaitingTask| {
        let preview = Preview::of(&task.body);
        report::WaitingTask {
            id: task.id.shown(0),
            attempts: task.attempts,
            reason: String::from_utf8_lossy(&task.reason).into(),
            age_seconds: Some(task.age.as_secs_f64()),
            delay_seconds: task.delay.as_secs_f64(),
            frames: preview.frames,
            payload: preview.payload,
            bytes: preview.bytes,
            truncated: preview.truncated,
        }
    };
    Some(report::WaitingTasks {
        tasks: shared
            .data
            .ask(ask)
            .await?
            .into_iter()
            .map(describe)
            .collect(),
        silent: Vec::new(),
    })
}

/// Lists the tasks in flight of a queue at this node.
pub(in crate::control) async fn running_here(
    State(shared): SharedState,
    Query(query): Query<ListQuery>,
) -> Answer {
    Ok(Json(running_at(&shared, &query).await.ok_or(Stopping)?).into_response())
}

/// Lists the tasks in flight of a queue at all nodes.
pub(in crate::control) async fn running(
    State(shared): SharedState,
    Query(query): Query<ListQuery>,
) -> Answer {
    let path = query.at("/api/v1/running-tasks-here");
    let others = ask_all::<report::RunningTasks>(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(running_at(&shared, &query), others);
    let mut all = own.ok_or(Stopping)?;
    for (name, answer) in others {
        match answer {
            Ok(answer) => all.tasks.extend(answer.tasks),
            Err(_) => all.silent.push(name),
        }
    }
    all.tasks
        .sort_by(|a, b| b.age_seconds.total_cmp(&a.age_seconds));
    all.tasks.truncate(query.limit());
    Ok(Json(all).into_response())
}

/// The tasks in flight of a queue at this node. `None` if the data thread has ended.
async fn running_at(shared: &Shared, query: &ListQuery) -> Option<report::RunningTasks> {
    let name = text::bytes(&query.queue);
    let limit = query.limit();
    let ask = move |driver: &Driver| {
        driver.read(|core| core.queues().running_tasks(&name, limit, driver.now()))
    };
    let tasks = shared.data.ask(ask).await?;
    let view = Arc::clone(&shared.view.borrow());
    let names = view.names();
    let describe = |task: RunningTask| {
        let preview = Preview::of(&task.body);
        report::RunningTask {
            id: task.id.shown(0),
            attempts: task.attempts,
            reason: String::from_utf8_lossy(&task.reason).into(),
            node: task.worker.map(|(node, _)| name_in(&names, node)),
            worker: task.worker.map(|(_, client)| client.0.into()),
            age_seconds: task.age.as_secs_f64(),
            reports_progress: task.reports_progress,
            frames: preview.frames,
            payload: preview.payload,
            bytes: preview.bytes,
            truncated: preview.truncated,
        }
    };
    Some(report::RunningTasks {
        tasks: tasks.into_iter().map(describe).collect(),
        silent: Vec::new(),
    })
}

/// What a list shows of a task's frames.
pub(super) struct Preview {
    pub(super) frames: Vec<String>,
    pub(super) payload: Vec<report::Frame>,
    pub(super) bytes: u64,
    pub(super) truncated: bool,
}

impl Preview {
    pub(super) fn of(body: &Bytes) -> Self {
        let whole = frames_of(body);
        let shown = || whole.iter().map(|it| &it[..it.len().min(FRAME_BYTES)]);
        Self {
            frames: shown()
                .map(|it| String::from_utf8_lossy(it).into())
                .collect(),
            payload: shown().map(report::Frame::of).collect(),
            bytes: whole.iter().map(|it| it.len() as u64).sum(),
            truncated: whole.iter().any(|it| it.len() > FRAME_BYTES),
        }
    }
}

/// The frames of a task.
pub(super) fn frames_of(body: &Bytes) -> Vec<Bytes> {
    // Messages of groups may have a deduplication mark.
    let body = plain(body);
    let all = frames(&body, 0..body.len());
    all.filter_map(|(_, range)| Some(body.slice_ref(body.get(range)?)))
        .collect()
}
