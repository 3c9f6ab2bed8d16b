//! The routes of `zmesh backup` and `zmesh restore`. Each node reads and adds what it owns.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use bytes::Bytes;
use foldhash::fast::FixedState;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use zmesh_core::disk::{Restored, Rows};

use super::absent::{Absent, is_unreachable};
use super::missing::awaited;
use super::remote::{ask_all, with_query};
use super::{Answer, SharedState, Stopping, hash_text};
use crate::control::Shared;
use crate::driver::Driver;
use crate::events::wall_clock_ms;
use crate::report::current as report;

/// The size limit of a page or part. It fits one message of the largest size, or the messages of
/// one topic.
pub(super) const MAX_BYTES: usize = 2 << 30;

/// How long a part is retried while its queues move, and how long a node waits for the part to
/// commit.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The highest accepted `wall_ms`: far beyond any real time, but low enough that adding a delay
/// cannot overflow.
const LATEST_MS: u64 = 1 << 48;

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

const POLL_INTERVAL: Duration = Duration::from_millis(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// What one node has restored from a part.
#[derive(Deserialize, Serialize)]
struct Accepted {
    counts: Restored,
    /// The indexes, within the part, of the queues that the node has restored.
    queues: Vec<usize>,
}

#[derive(Deserialize)]
pub(super) struct PlanQuery {
    /// If set, a node whose data is moving still takes part, and lists itself as missing.
    #[serde(default)]
    partial: bool,
}

#[derive(Deserialize)]
pub(super) struct PageQuery {
    node: Option<String>,
    #[serde(default)]
    cursor: String,
    /// The wall clock time by which the rows are dated, instead of the node's own clock.
    wall_ms: Option<u64>,
}

#[derive(Deserialize)]
pub(super) struct PartQuery {
    /// If set, finished tasks and values are restored under new ids.
    #[serde(default)]
    again: bool,
}

fn unavailable(text: impl std::fmt::Display) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, format!("{text}\n")).into_response()
}

fn malformed(text: impl std::fmt::Display) -> Response {
    (StatusCode::BAD_REQUEST, format!("{text}\n")).into_response()
}

/// Lists the nodes of a backup, if no tasks or values are moving between them.
pub(super) async fn plan(State(shared): SharedState, Query(query): Query<PlanQuery>) -> Answer {
    let path = format!("/api/v1/backup-here?partial={}", query.partial);
    let others = ask_all(shared.others(), Method::GET, path);
    let (own, mut all) = tokio::join!(own_plan(&shared, query.partial), others);
    let own = own?;
    let members = own.as_ref().map(|it| it.members_hash.clone());
    all.insert(0, (shared.name.clone(), Ok(own)));

    let mut plan = report::BackupPlan::default();
    for (name, answer) in all {
        match answer {
            Ok(Some(node)) if Some(&node.members_hash) == members.as_ref() => plan.nodes.push(node),
            Ok(_) => return Ok(unavailable(format!("members or data are moving at {name}"))),
            Err(error) => return Ok(unavailable(format!("no answer from {name}: {error}"))),
        }
    }

    if !query.partial && is_doubt_ending(&plan) {
        return Ok(unavailable("the nodes still differ about dead members"));
    }
    Ok(Json(plan).into_response())
}

/// Whether only some nodes have learned that the dead members are replaced.
fn is_doubt_ending(plan: &report::BackupPlan) -> bool {
    let nodes = || plan.nodes.iter();
    nodes().all(|it| it.not_returned.is_empty())
        && nodes().any(|it| it.missing.is_empty())
        && nodes().any(|it| it.missing.len() > 1)
}

pub(super) async fn plan_here(
    State(shared): SharedState,
    Query(query): Query<PlanQuery>,
) -> Answer {
    Ok(Json(own_plan(&shared, query.partial).await?).into_response())
}

/// This node's entry in the plan of a backup. `None` while its members or its data are not settled.
async fn own_plan(shared: &Shared, partial: bool) -> Result<Option<report::BackupNode>, Stopping> {
    let view = Arc::clone(&shared.view.borrow());
    let live = view
        .membership
        .members
        .iter()
        .map(|it| &it.member)
        .filter(|it| it.is_live() && !is_unreachable(it));
    let is_steady = live
        .clone()
        .all(|member| member.in_view() || (member.standby().is_some() && !member.leaving));
    // The incarnation is included, because it changes if a member was declared dead in the
    // meantime.
    let mut live: Vec<_> = live
        .map(|it| (it.nonce, it.incarnation, it.in_view()))
        .collect();
    live.sort_unstable();

    let ask = move |driver: &Driver| {
        driver.input(|core, now| {
            let absent = Absent::judge(&view, core);
            let mut not_returned = core.absences().disks().clone();
            not_returned.extend(awaited(core).into_iter().chain(absent.with_last_copies));
            not_returned.extend(core.absences().outdated());
            let must_wait = absent.is_undecided && not_returned.is_empty() && !partial;
            let size = core.backup_size(now).filter(|_| !must_wait);
            (size, absent.doubted, Vec::from_iter(not_returned))
        })
    };

    let (mut size, mut missing, mut not_returned) = shared.data.ask(ask).await.ok_or(Stopping)?;
    if partial && size.is_none() {
        size = Some(0);
        not_returned.push(shared.name.clone());
    }

    missing.extend(not_returned.clone());
    missing.sort_unstable();
    missing.dedup();
    Ok(size.filter(|_| is_steady).map(|size| report::BackupNode {
        name: shared.name.clone(),
        size: size as u64,
        members_hash: hash_text(FixedState::default().hash_one(live)),
        missing,
        not_returned,
        wall_ms: Some(wall_clock_ms()),
    }))
}

/// One page of the backup of this node, or of the node that the query names.
pub(super) async fn page(State(shared): SharedState, Query(query): Query<PageQuery>) -> Answer {
    if let Some(name) = query.node.filter(|it| *it != shared.name) {
        let Some(other) = shared.others().into_iter().find(|it| it.name == name) else {
            return Ok(unavailable(format!("{name} has gone")));
        };
        let wall_ms = query.wall_ms.map(|it| it.to_string());
        let mut parts = vec![("cursor", &query.cursor[..])];
        parts.extend(wall_ms.as_deref().map(|it| ("wall_ms", it)));
        let path = with_query("/api/v1/backup-page", &parts);
        let page = other.transfer_bytes(Method::GET, &path, Bytes::new());
        return Ok(match page.await {
            Ok((StatusCode::OK, page)) => (JSON, page).into_response(),
            Ok((status, _)) => unavailable(format!("{name} answers with HTTP status {status}")),
            Err(error) => unavailable(error),
        });
    }

    let Ok(cursor) = BASE64.decode(&query.cursor) else {
        return Ok(malformed("the cursor must be `next` of the last page"));
    };
    if query.wall_ms.is_some_and(|it| it > LATEST_MS) {
        return Ok(malformed("wall_ms must be milliseconds since 1970"));
    }

    let wall = query.wall_ms.map(Duration::from_millis);
    let read =
        move |driver: &Driver| driver.input(|core, now| core.read_backup(&cursor, wall, now));
    let Ok(page) = shared.data.ask(read).await.ok_or(Stopping)? else {
        return Ok(malformed("the cursor must be `next` of the last page"));
    };

    // This is a `report::BackupPage`, written by hand. Base64 needs no escaping, and scanning it
    // for escapes would take most of this thread's time.
    let rows = BASE64.encode(page.rows.to_bytes());
    let next = serde_json::Value::from(page.next.map(|it| BASE64.encode(it)));
    Ok((JSON, format!(r#"{{"rows":"{rows}","next":{next}}}"#)).into_response())
}

/// Restores a part of a backup at all nodes. Repeats until each task and topic of the part was
/// accepted by exactly one owner.
pub(super) async fn restore(
    State(shared): SharedState,
    Query(query): Query<PartQuery>,
    body: Bytes,
) -> Answer {
    let mut part = match Rows::from_bytes(&body) {
        Ok(part) => part,
        Err(error) => return Ok(malformed(format!("this is no part of a backup: {error}"))),
    };
    let path = format!("/api/v1/restore-here?again={}", query.again);
    let start = Instant::now();
    let mut all = Restored::default();
    let mut body = body;
    while start.elapsed() < TIMEOUT {
        let others = shared.others();
        let others = others
            .iter()
            .map(|it| it.transfer(Method::POST, &path, body.clone()));
        let (own, others) = tokio::join!(add(&shared, part.clone(), query.again), join_all(others));
        let mut round = Restored::default();
        let mut queues = BTreeSet::new();
        for accepted in own?.into_iter().chain(others.into_iter().flatten()) {
            round.add(accepted.counts);
            queues.extend(accepted.queues);
        }

        all.repeat(round);
        if round.total() == (part.tasks() + part.topics()) as u64 {
            return Ok(Json(all).into_response());
        }

        // Leave out the restored queues. With `again`, tasks that workers finish in the meantime
        // would be added a second time.
        part.remove_queues(&queues);
        body = part.to_bytes().into();
        tokio::time::sleep(RETRY_INTERVAL).await;
    }

    Ok(unavailable(
        "some owners have not committed it: `zmesh check` shows nodes and disks that fail",
    ))
}

/// Restores a part at this node, on behalf of the node that received the operator's request.
pub(super) async fn restore_here(
    State(shared): SharedState,
    Query(query): Query<PartQuery>,
    body: Bytes,
) -> Answer {
    Ok(match Rows::from_bytes(&body) {
        Ok(part) => match add(&shared, part, query.again).await? {
            Some(restored) => Json(restored).into_response(),
            None => unavailable("it is not committed yet"),
        },
        Err(error) => malformed(error),
    })
}

/// Restores what this node owns of a part. Returns `None` unless the change is committed in time.
async fn add(shared: &Shared, part: Rows, again: bool) -> Result<Option<Accepted>, Stopping> {
    let add = move |driver: &Driver| driver.input(|core, now| core.add_backup(part, again, now));
    let added = Arc::new(shared.data.ask(add).await.ok_or(Stopping)?);
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        let asked = Arc::clone(&added);
        let is_committed = move |driver: &Driver| driver.read(|core| core.is_committed(&asked));
        if shared.data.ask(is_committed).await.ok_or(Stopping)? {
            let counts = added.restored;
            let queues = added.queues.clone();
            return Ok(Some(Accepted { counts, queues }));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(None)
}
