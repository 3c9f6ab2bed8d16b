//! `/metrics`: copies the counters of the core, of gossip and of the control thread into the
//! metrics.

mod links;
mod members;
mod snapshot;
mod stored;
mod traffic;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;

use self::links::copy_links;
use self::members::{copy_gossip, copy_view};
use self::snapshot::Snapshot;
use self::stored::{copy_disk, copy_kept, copy_named_queues, copy_queues, copy_tables};
use self::traffic::{copy_clients, copy_messages, copy_named_services, copy_requests, copy_topics};
use super::Shared;
use super::api::mesh::own_overview;
use super::api::{Answer, SharedState, Stopping, list_members};
use super::server::token::Unauthenticated;
use crate::driver::Phase;
use crate::metrics as catalogue;
use crate::metrics::Metrics;

/// Labels with names that clients have chosen. Only callers with the password see them.
const CLIENT_NAME_LABELS: [&str; 3] = ["topic=\"", "service=\"", "queue=\""];

/// Copies the node's current state to the metrics, and answers with them.
pub(super) async fn metrics(
    State(shared): SharedState,
    unauthenticated: Option<Extension<Unauthenticated>>,
) -> Answer {
    let overview = own_overview(&shared).await.ok_or(Stopping)?;
    let snapshot = shared.data.ask(Snapshot::at).await.ok_or(Stopping)?;
    let view = Arc::clone(&shared.view.borrow());
    let metrics = &shared.metrics;
    copy_node(&shared, metrics);

    let found = overview.findings.as_deref().unwrap_or_default();
    super::findings::copy_metric(metrics, found, unauthenticated.is_none());
    super::findings::copy_muted(&shared, found, unauthenticated.is_none());
    metrics.clear(&catalogue::CERTIFICATE_VALID);
    if let Some(seconds) = overview.certificate_valid_seconds {
        metrics.set(&catalogue::CERTIFICATE_VALID, &[], seconds as f64);
    }

    let moving = overview.moving.unwrap_or_default();
    metrics.set(&catalogue::MOVE_LEFT, &[], moving.bytes as f64);
    copy_view(metrics, &view, &shared);
    copy_gossip(metrics, &view.membership.stats);
    copy_messages(metrics, &snapshot.stats);
    copy_waits_and_gaps(metrics, &snapshot);
    copy_requests(metrics, &snapshot.services);
    copy_queues(metrics, &snapshot.queues);
    copy_kept(metrics, &snapshot.kept, snapshot.refused_values);
    copy_tables(&shared, &snapshot);
    if let Some(disk) = &snapshot.disk {
        copy_disk(metrics, disk);
    }
    copy_clients(metrics, &snapshot);
    copy_links(&shared, &snapshot, &view);
    copy_topics(metrics, &snapshot);
    copy_named_services(metrics, &snapshot);
    copy_named_queues(metrics, &snapshot);
    crate::control::api::edges::copy_metrics(
        metrics,
        &snapshot.edges,
        &list_members(&shared, &view),
    );
    Ok(match metrics.text() {
        Ok(mut text) => {
            if unauthenticated.is_some() {
                text = without_client_names(&text);
            }
            let kind = (
                header::CONTENT_TYPE,
                "text/plain; version=0.0.4; charset=utf-8",
            );
            ([kind], text).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    })
}

/// How many characters of a mesh key are shown.
const KEY_CHARS: usize = 8;

fn without_client_names(text: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(text);
    text.split_inclusive('\n')
        .filter(|line| !CLIENT_NAME_LABELS.iter().any(|label| line.contains(label)))
        .collect::<String>()
        .into_bytes()
}

fn copy_node(shared: &Shared, metrics: &Metrics) {
    let dropped = (shared.dropped_log_lines)() as f64;
    metrics.raise(&catalogue::LOG_LINES_DROPPED, &[], dropped);
    let phase = *shared.phase.borrow();
    metrics.set(&catalogue::READY, &[], flag(phase == Phase::Ready));
    for other in [Phase::Joining, Phase::Ready, Phase::Leaving] {
        metrics.set(&catalogue::STATE, &[other.name()], flag(phase == other));
    }
    metrics.clear(&catalogue::KEY_USED);
    for (key, at) in shared.guard.borrow().last_uses() {
        let key = &key.to_string()[..KEY_CHARS];
        metrics.set(&catalogue::KEY_USED, &[key], at as f64);
    }

    let (since, timeout) = shared.drain.clock();
    metrics.set(&catalogue::DRAIN_SECONDS, &[], since.as_secs_f64());
    metrics.set(&catalogue::DRAIN_TIMEOUT, &[], timeout.as_secs_f64());
    metrics.set(
        &catalogue::CONFIG_HASH,
        &[],
        upper_bits(shared.config_hash.load(Ordering::Relaxed)),
    );
}

fn copy_waits_and_gaps(metrics: &Metrics, snapshot: &Snapshot) {
    for (place, age) in &snapshot.waits {
        metrics.set(&catalogue::OLDEST, &[place], age.as_secs_f64());
    }
    metrics.raise(
        &catalogue::FOLLOWER_GAPS,
        &[],
        snapshot.follower_gaps as f64,
    );
    metrics.raise(&catalogue::KEPT_TRIMMED, &[], snapshot.trimmed as f64);
    metrics.raise(&catalogue::MESSAGES_UNWANTED, &[], snapshot.unwanted as f64);
    metrics.raise(&catalogue::UPLINK_FORBIDDEN, &[], snapshot.forbidden as f64);
}

fn flag(is: bool) -> f64 {
    f64::from(u8::from(is))
}

/// The part of a hash that a metric can hold exactly.
fn upper_bits(hash: u64) -> f64 {
    (hash >> 16) as f64
}
