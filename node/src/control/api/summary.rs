//! `/api/v1/summary`: the findings and a short form of the mesh, which the console polls.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use axum::extract::{Query, State};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};

use super::mesh::latest;
use super::search::Listed;
use super::{Answer, SharedState, Stopping};
use crate::control::server::token::ReadOnly;
use crate::findings::{Finding, Level};
use crate::report::current as report;

/// How many queues, and how many services, the summary lists.
const LISTED: usize = 12;

/// How many findings of one name the summary lists. More would push the other findings out of
/// sight.
const FINDINGS_LISTED: usize = 4;

#[derive(Deserialize)]
pub(super) struct SummaryQuery {
    /// The `events_hash` of the previous answer. If the hash is unchanged, the events are left out.
    events_hash: Option<String>,
}

#[derive(Serialize)]
struct Summary<'a> {
    mesh: report::Mesh,
    findings: Vec<Finding>,
    /// The checks that have more findings than are listed.
    truncated: Vec<&'a str>,
    events_hash: String,
    read_only: bool,
}

/// Answers with the mesh's report for the console, with shortened lists. The events are left out if
/// the client already has them.
pub(super) async fn summary(
    State(shared): SharedState,
    Query(query): Query<SummaryQuery>,
    read_only: Option<Extension<ReadOnly>>,
) -> Answer {
    let gathered = latest(&shared).await.ok_or(Stopping)?;
    let mut mesh = gathered.mesh.clone();
    mesh.findings = None;
    shorten(&mut mesh.queues);
    shorten(&mut mesh.services);

    let events = serde_json::to_vec(&mesh.events).unwrap_or_default();
    let events_hash = blake3::hash(&events).to_string();
    if query.events_hash.as_ref() == Some(&events_hash) {
        mesh.events.clear();
    }

    let mut findings = Vec::new();
    let mut truncated = BTreeSet::new();
    for cases in gathered.findings.chunk_by(|a, b| a.name == b.name) {
        findings.extend(cases.iter().take(FINDINGS_LISTED).cloned());
        truncated.extend(cases.get(FINDINGS_LISTED).map(|it| &*it.check));
    }

    // Show minor findings as warnings. Here, the status only sets the console's colour, and no exit
    // code depends on it.
    for minor in findings
        .iter_mut()
        .filter(|it| it.level == Level::Minor && !it.muted)
    {
        minor.status = Level::Warning.status().into();
    }

    let summary = Summary {
        mesh,
        findings,
        truncated: truncated.into_iter().collect(),
        events_hash,
        read_only: read_only.is_some(),
    };
    Ok(Json(summary).into_response())
}

fn shorten(list: &mut Vec<impl Listed>) {
    list.sort_by_key(|it| Reverse((it.problems(), it.backlog())));
    list.truncate(LISTED);
}
