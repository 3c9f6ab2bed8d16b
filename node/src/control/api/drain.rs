//! `/api/v1/drain`: starts to drain the node, and reports the progress.

use std::time::Duration;

use axum::Json;
use axum::extract::{Query, State};
use axum::response::IntoResponse;
use serde::Deserialize;

use super::{Answer, SharedState, Stopping};
use crate::control::Shared;

/// The longest time that an answer may wait for the end of the drain.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
pub(super) struct DrainQuery {
    /// How many seconds the answer may wait for the end of the drain.
    #[serde(default)]
    wait: u64,
}

/// Reports the progress of the drain.
pub(super) async fn drain(State(shared): SharedState, Query(query): Query<DrainQuery>) -> Answer {
    drain_report(&shared, Duration::from_secs(query.wait).min(LONGEST_WAIT)).await
}

/// Starts the drain. A second request has no effect.
pub(super) async fn begin_drain(State(shared): SharedState) -> Answer {
    shared.drain.begin();
    drain_report(&shared, Duration::ZERO).await
}

async fn drain_report(shared: &Shared, wait: Duration) -> Answer {
    let phase = || shared.phase.borrow().name();
    let report = shared.drain.follow(phase, wait).await;
    Ok(Json(report.ok_or(Stopping)?).into_response())
}
