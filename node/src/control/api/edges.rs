//! `/api/v1/edges`, and the metrics of edges.

use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::IntoResponse;
use serde::Deserialize;
use zmesh_core::pubsub::READ_TICK;
use zmesh_core::text;
use zmesh_core::wire::edges::waits::Reason;

use super::{Answer, SharedState, Stopping};
use crate::driver::Driver;
use crate::findings::edge_name;
use crate::metrics::{
    EDGE_BACKLOG, EDGE_INFO, EDGE_SILENCE, EDGES, EDGES_OTHER_VERSION, Metrics, UPLINK_OVERFLOW,
    UPLINK_UP, UPLINK_WAIT,
};
use crate::report::current::{Edges, Member};

/// How long a request waits for the values of the hub.
const FETCH_TIMEOUT: Duration = Duration::from_secs(4);

pub(in crate::control) async fn list(State(shared): SharedState) -> Answer {
    let report = shared.data.ask(|driver| driver.edges_report(usize::MAX));
    Ok(Json(report.await.ok_or(Stopping)?).into_response())
}

#[derive(Deserialize)]
pub(in crate::control) struct NameQuery {
    name: String,
}

pub(in crate::control) async fn forget(
    State(shared): SharedState,
    Query(NameQuery { name }): Query<NameQuery>,
) -> Answer {
    let forget = move |driver: &Driver| driver.input(|core, now| core.forget_edge(&name, now));
    if shared.data.ask(forget).await.ok_or(Stopping)? == 0 {
        let text = "no edge of this name is offline: `zmesh edges` lists them\n";
        return Ok((StatusCode::NOT_FOUND, text).into_response());
    }
    list(State(shared)).await
}

#[derive(Default, Deserialize)]
struct PrefixQuery {
    prefix: String,
}

/// Delays a request for values until this edge has fetched them from its hub.
pub(in crate::control) async fn fetch_values(
    State(shared): SharedState,
    request: Request,
    next: Next,
) -> Answer {
    let Query(PrefixQuery { prefix }) = Query::try_from_uri(request.uri()).unwrap_or_default();
    let start = Instant::now();
    while request.uri().path() == "/api/v1/values" {
        let prefix = text::bytes(&prefix).to_vec();
        let fetch = move |driver: &Driver| {
            driver.input(|core, now| {
                let has_values = core.fetch_values(&prefix, now);
                let route = core.uplink().and_then(|uplink| uplink.route);
                (has_values, route)
            })
        };

        let (has_values, route) = shared.data.ask(fetch).await.ok_or(Stopping)?;
        if has_values {
            break;
        }

        let text = if route.is_none() {
            "the uplink is down, and this edge does not keep these values\n"
        } else if start.elapsed() >= FETCH_TIMEOUT {
            "the hub's values are on their way: ask again\n"
        } else {
            tokio::time::sleep(READ_TICK).await;
            continue;
        };
        return Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response());
    }

    Ok(next.run(request).await)
}

/// Copies the state of the edges, and of the uplink if there is one, to the metrics.
pub(in crate::control) fn copy_metrics(metrics: &Metrics, report: &Edges, members: &[Member]) {
    let Edges {
        online,
        offline,
        away,
        backlog,
        edges,
        uplink,
        ..
    } = report;
    metrics.clear(&EDGE_INFO);

    if let Some(uplink) = uplink {
        metrics.set(&EDGE_INFO, &[edge_name(members)], 1.0);
        metrics.raise(&UPLINK_OVERFLOW, &[], uplink.overflow_total as f64);
        metrics.set(
            &UPLINK_UP,
            &[],
            f64::from(u8::from(uplink.hub_node.is_some())),
        );
    }

    for (state, count) in [
        ("online", *online),
        ("offline", offline - away),
        ("away", *away),
    ] {
        metrics.set(&EDGES, &[state], count as f64);
    }

    for (kind, count) in [
        ("tasks", backlog.tasks),
        ("values", backlog.values),
        ("messages", backlog.messages),
        ("refused", backlog.refused),
    ] {
        metrics.set(&EDGE_BACKLOG, &[kind], count as f64);
    }

    copy_waits(metrics, report);
    let others = edges
        .iter()
        .filter(|it| it.version != env!("CARGO_PKG_VERSION"));
    metrics.set(&EDGES_OTHER_VERSION, &[], others.count() as f64);
    metrics.set(
        &EDGE_SILENCE,
        &[],
        edges
            .iter()
            .map(|it| it.last_contact_seconds)
            .fold(0.0, f64::max),
    );
}

fn copy_waits(metrics: &Metrics, report: &Edges) {
    let all = report
        .uplink
        .iter()
        .flat_map(|it| &it.waiting)
        .chain(report.edges.iter().flat_map(|it| &it.waiting));
    let kinds = Reason::NAMES.map(|it| ["hub", it]).into_iter();
    for labels in kinds.chain([["edge", Reason::Line.name()]]) {
        let matching = all.clone().filter(|it| [&*it.to, &*it.reason] == labels);
        let longest = matching.map(|it| it.seconds).fold(0.0, f64::max);
        metrics.set(&UPLINK_WAIT, &labels, longest);
    }
}
