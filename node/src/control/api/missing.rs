//! Marks the answers about tasks and values while some may be missing, and lets an operator accept
//! their loss.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::IntoResponse;
use serde_json::{Map, Value};
use zmesh_core::core::Core;
use zmesh_core::mesh::Coverage;
use zmesh_core::pubsub::READ_TICK;

use super::backup::MAX_BYTES;
use super::forget::wait_until_persisted;
use super::remote::ask_all;
use super::{Answer, SharedState, Stopping};
use crate::control::Shared;
use crate::driver::Driver;
use crate::report::current as report;

/// How long a request waits for the copies of members that have just returned.
const MERGE_TIMEOUT: Duration = Duration::from_secs(3);

/// Marks a response whose streamed body names the awaited members itself.
#[derive(Clone, Default)]
pub(super) struct Missing(Arc<OnceLock<BTreeSet<String>>>);

impl Missing {
    /// Adds the missing members to `silent`. Returns the value for the field `missing`, if there
    /// are any.
    pub(super) fn add_to(&self, silent: &mut Vec<String>) -> Option<Value> {
        let missing = self.0.get()?;
        silent.retain(|it| !missing.contains(it));
        silent.extend(missing.iter().cloned());
        Some(missing.iter().cloned().collect())
    }
}

/// The members whose data may be missing.
pub(super) fn awaited(core: &Core) -> Vec<String> {
    core.absences().awaited().iter().cloned().collect()
}

/// The awaited members, plus those whose copies have yet to arrive.
fn awaited_or_unmerged(core: &Core) -> Vec<String> {
    let absences = core.absences();
    absences
        .awaited()
        .union(absences.unmerged())
        .cloned()
        .collect()
}

/// Turns a success into status 503 if members were awaited or unmerged at the start or the end of
/// the request. The JSON stays the same, plus the field `missing`.
pub(super) async fn mark_partial(
    State(shared): SharedState,
    request: Request,
    next: Next,
) -> Answer {
    let start = Instant::now();
    let ask =
        |driver: &Driver| driver.read(|core| (core.mesh().coverage(), awaited_or_unmerged(core)));
    let before = loop {
        let (coverage, names) = shared.data.ask(ask).await.ok_or(Stopping)?;
        if coverage != Coverage::Merging || start.elapsed() >= MERGE_TIMEOUT {
            break names;
        }
        tokio::time::sleep(READ_TICK).await;
    };

    let response = next.run(request).await;
    let (_, after) = shared.data.ask(ask).await.ok_or(Stopping)?;
    let missing: BTreeSet<_> = before.into_iter().chain(after).collect();
    if missing.is_empty() || response.status() != StatusCode::OK {
        return Ok(response);
    }
    if let Some(Missing(streamed)) = response.extensions().get() {
        streamed.get_or_init(|| missing);
        return Ok((StatusCode::SERVICE_UNAVAILABLE, response).into_response());
    }

    let body = axum::body::to_bytes(response.into_body(), MAX_BYTES).await;
    let json = serde_json::from_slice::<Map<String, Value>>(&body.unwrap_or_default());
    let mut json = json.unwrap_or_default();
    if let Some(Value::Array(silent)) = json.get_mut("silent") {
        let is_missing = |node: &Value| node.as_str().is_some_and(|name| missing.contains(name));
        silent.retain(|node| !is_missing(node));
        silent.extend(missing.iter().cloned().map(Value::from));
    }
    json.insert("missing".into(), missing.into_iter().collect());
    Ok((StatusCode::SERVICE_UNAVAILABLE, Json(json)).into_response())
}

/// Makes all nodes stop waiting for absent members.
pub(super) async fn accept_loss(State(shared): SharedState) -> Answer {
    let path = "/api/v1/accept-loss-here".into();
    let others = ask_all::<report::AcceptedLoss>(shared.others(), Method::POST, path);
    let (own, others) = tokio::join!(accept_at(&shared), others);
    let mut all = own?;
    for (name, answer) in others {
        match answer {
            Ok(answer) => {
                all.members.extend(answer.members);
                all.silent.extend(answer.silent);
            }
            Err(_) => all.silent.push(name),
        }
    }

    all.members.sort_unstable();
    all.members.dedup();
    Ok(Json(all).into_response())
}

pub(super) async fn accept_loss_here(State(shared): SharedState) -> Answer {
    Ok(Json(accept_at(&shared).await?).into_response())
}

async fn accept_at(shared: &Shared) -> Result<report::AcceptedLoss, Stopping> {
    let accept = |driver: &Driver| driver.input(|core, now| core.accept_loss(now));
    let members = shared.data.ask(accept).await.ok_or(Stopping)?;
    if !members.is_empty() {
        let members = members.join(", ");
        tracing::warn!(
            members,
            "an operator has accepted the loss of absent members' data"
        );
    }
    let is_confirmed = wait_until_persisted(shared, || true).await?;
    let silent = if is_confirmed {
        Vec::new()
    } else {
        vec![shared.name.clone()]
    };
    Ok(report::AcceptedLoss { members, silent })
}
