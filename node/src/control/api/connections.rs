//! `/api/v1/connections`: the clients, and which of them are slow.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use zmesh_core::core::ClientKind;
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::pubsub::{ClientStats, LaneStats};
use zmesh_core::text;
use zmesh_core::workers::OutboundStats;

use super::{Answer, SharedState, Stopping};
use crate::driver::{ClientInfo, Driver};
use crate::report::current as report;
use crate::zmtp::CloseReason;

/// How many slow connections an overview lists at most.
const SLOW_LISTED: usize = 10;

/// How many prefixes, work queues and services of a client are listed, and how many bytes of each
/// name. Only prefixes can exceed that length.
const NAMES_LISTED: usize = 5;
const NAME_BYTES: usize = 255;

/// How long a subscriber stays listed as slow after one of its messages was dropped.
const RECENT_DROP_WINDOW: Time = Time::from_secs(60);

#[derive(Deserialize)]
pub(super) struct ListQuery {
    id: Option<u32>,
}

pub(super) async fn connections(
    State(shared): SharedState,
    Query(query): Query<ListQuery>,
) -> Answer {
    let ask = move |driver: &Driver| report::Connections {
        connections: match query.id {
            Some(id) => Vec::from_iter(find_connection(driver, ClientId(id))),
            None => list_connections(driver),
        },
        endpoints: driver.endpoint_reports(),
    };
    Ok(Json(shared.data.ask(ask).await.ok_or(Stopping)?).into_response())
}

#[derive(Deserialize)]
pub(super) struct ClientQuery {
    id: u32,
    /// The client's address. It guards against closing another client that got the same id after a
    /// restart of the node.
    peer: Option<String>,
}

/// Closes a client's connection, and returns its last state.
pub(super) async fn disconnect(
    State(shared): SharedState,
    Query(query): Query<ClientQuery>,
) -> Answer {
    let id = ClientId(query.id);
    let close = move |driver: &Driver| {
        let connection = find_connection(driver, id)?;
        if query.peer.is_some_and(|it| it != connection.peer) {
            return None;
        }
        driver.disconnect_client(id, CloseReason::Operator);
        Some(connection)
    };
    Ok(match shared.data.ask(close).await.ok_or(Stopping)? {
        Some(connection) => Json(connection).into_response(),
        None => {
            let text = "no such client: `zmesh connections` lists those of a node\n";
            (StatusCode::NOT_FOUND, text).into_response()
        }
    })
}

pub(super) async fn endpoints(State(shared): SharedState) -> Answer {
    let endpoints = shared
        .data
        .ask(Driver::endpoint_reports)
        .await
        .ok_or(Stopping)?;
    Ok(Json(report::Endpoints { endpoints }).into_response())
}

pub(super) fn find_connection(driver: &Driver, id: ClientId) -> Option<report::Connection> {
    let stats = driver.read(|core| core.router().client_stats(id))?;
    let clients = driver.clients.borrow();
    Some(describe(driver, id, clients.get(&id)?, &stats))
}

/// For how long the oldest message in a subscriber's queue has waited. The messages of a passive
/// subscriber wait on purpose, until another node has delivered them.
fn subscriber_lag(stats: &ClientStats, now: Time) -> Option<Time> {
    let is_passive = stats.name.as_ref().is_some_and(|(_, delivers)| !delivers);
    if is_passive {
        return None;
    }

    Some(now.saturating_sub(stats.waiting_since?))
}

/// The age of the oldest message in the queue of any subscriber.
pub(in crate::control) fn longest_lag(driver: &Driver) -> Time {
    let clients = driver.clients.borrow();
    let now = driver.now();
    let stats = |id: &ClientId| driver.read(|core| core.router().client_stats(*id));
    clients
        .keys()
        .filter_map(|id| subscriber_lag(&stats(id)?, now))
        .max()
        .unwrap_or_default()
}

/// Subscribers that are stuck or far behind, or whose queue is full or has recently dropped
/// messages. The largest queues come first.
pub(super) fn slow_connections(driver: &Driver) -> Vec<report::Connection> {
    let now = driver.now();
    let clients = driver.clients.borrow();
    let is_recent = |at: &Time| now.saturating_sub(*at) < RECENT_DROP_WINDOW;
    let slow = clients.iter().filter_map(|(id, info)| {
        let stats = driver.read(|core| core.router().client_stats(*id))?;
        let drops = stats.lanes.iter().filter_map(|lane| lane.dropped_at);
        let is_overflowing =
            stats.full_since.is_some() || drops.max().as_ref().is_some_and(is_recent);
        let is_stuck = info.connection.borrow().stuck_since().is_some();
        let lag = subscriber_lag(&stats, now).unwrap_or_default();
        let is_late = lag.as_secs_f64() >= report::Connection::LATE_SECONDS;
        (is_overflowing || is_stuck || is_late).then(|| describe(driver, *id, info, &stats))
    });

    let mut slow: Vec<report::Connection> = slow.collect();
    slow.sort_by_key(|connection| std::cmp::Reverse(connection.queue_bytes));
    slow.truncate(SLOW_LISTED);
    slow
}

pub(super) fn list_connections(driver: &Driver) -> Vec<report::Connection> {
    let clients = driver.clients.borrow();
    let described = clients.iter().filter_map(|(id, info)| {
        let stats = driver.read(|core| core.router().client_stats(*id))?;
        Some(describe(driver, *id, info, &stats))
    });
    described.collect()
}

/// Counts the replies, requests and tasks that were delivered to a client or are waiting for it.
fn outbound_stats(driver: &Driver, id: ClientId) -> OutboundStats {
    let mut outbound = driver.read(|core| core.reply_stats(id));
    let tasks = driver.read(|core| core.queues().outbound_stats(id));
    outbound.messages += tasks.messages;
    outbound.waiting.messages += tasks.waiting.messages;
    outbound.waiting.bytes += tasks.waiting.bytes;
    outbound
}

/// Some of the names that a client has chosen.
struct Names {
    listed: Vec<String>,
    has_more: bool,
}

impl Names {
    fn of<'a>(mut all: impl Iterator<Item = &'a [u8]>) -> Self {
        let shown = |it: &[u8]| text::of(&it[..text::boundary(it, NAME_BYTES)]);
        let mut listed: Vec<_> = all.by_ref().take(NAMES_LISTED).map(shown).collect();
        listed.sort();
        let has_more = all.next().is_some();
        Self { listed, has_more }
    }
}

/// Builds the report of one client connection from the driver's and the core's state.
fn describe(
    driver: &Driver,
    id: ClientId,
    info: &ClientInfo,
    stats: &ClientStats,
) -> report::Connection {
    let now = driver.now();
    let ago = |at: Option<Time>| at.map(|at| now.saturating_sub(at).as_secs_f64());
    let lanes = &stats.lanes;
    let prefixes = driver.read(|core| Names::of(core.router().prefixes_of(id)));
    let queues = driver.read(|core| Names::of(core.queues().queues_of(id)));
    let services = driver.read(|core| Names::of(core.services().services_of(id)));
    let follows = driver.read(|core| Names::of(core.services().followed_by(id)));
    let unwritten = info.connection.borrow().unwritten();
    // Requests, replies and tasks are counted separately from published messages.
    let outbound = outbound_stats(driver, id);
    let taken = match info.kind {
        ClientKind::Publisher | ClientKind::Subscriber => stats.taken_messages,
        _ => info.handle.received_messages.get(),
    };
    let web = info.web.as_ref();
    let denied = info.denied.iter();
    report::Connection {
        id: id.0.into(),
        peer: info.peer.to_string(),
        socket_type: info.socket_type.clone(),
        endpoint: info.endpoint.as_ref().map(|it| it.address.borrow().clone()),
        zmtp: format!("3.{}", info.zmtp_minor),
        age_seconds: now.saturating_sub(info.since).as_secs_f64(),
        protocol: web.map_or("zmtp", |it| it.protocol.name()).into(),
        client: client_name(driver, info),
        program: program_of(info),
        encrypted: info.key.is_some() || web.is_some_and(|it| it.is_tls),
        denied: denied
            .clone()
            .map(|(right, denied)| (right.name().into(), denied.count))
            .collect(),
        denied_names: denied
            .map(|(right, denied)| (right.name().into(), denied.names.clone()))
            .collect(),
        name: stats.name.as_ref().map(|(name, _)| text::of(name)),
        delivers: stats.name.as_ref().is_some_and(|(_, delivers)| *delivers),
        subscriptions: stats.subscriptions as u32,
        truncated: [&prefixes, &queues, &services, &follows]
            .iter()
            .any(|it| it.has_more),
        prefixes: prefixes.listed,
        work_queues: queues.listed,
        services: services.listed,
        follows: follows.listed,
        taken_messages: taken,
        delivered_messages: stats.delivered_messages + outbound.messages,
        dropped_messages: stats.dropped_messages,
        dropped_bytes: lanes.iter().map(|lane| lane.dropped_bytes).sum(),
        dropped_by_reason: dropped_by_reason(lanes),
        seconds_since_drop: ago(lanes.iter().filter_map(|lane| lane.dropped_at).max()),
        queue_messages: stats.queue_messages + outbound.waiting.messages,
        queue_bytes: stats.queue_bytes as u64 + outbound.waiting.bytes,
        queue_policy: lanes.first().map_or("", |lane| lane.policy.name()).into(),
        full_for_seconds: ago(stats.full_since),
        stuck_for_seconds: ago(info.connection.borrow().stuck_since()),
        oldest_seconds: subscriber_lag(stats, now).map(|it| it.as_secs_f64()),
        queue: lanes.iter().map(|lane| describe_lane(lane, now)).collect(),
        unwritten_messages: unwritten.messages,
        unwritten_bytes: unwritten.bytes,
        undone_bytes: stats.undone_bytes as u64,
        paused: stats.paused,
    }
}

/// The name of the client's key or token.
fn client_name(driver: &Driver, info: &ClientInfo) -> Option<String> {
    match info.web {
        Some(_) => info.rule.as_ref().map(|it| it.name.clone()),
        None => (driver.guards.borrow().client_name(info.key.as_ref()?)).map(String::from),
    }
}

fn program_of(info: &ClientInfo) -> Option<report::Program> {
    let program = info.program.as_deref()?.clone();
    Some(report::Program {
        name: program.name,
        library: program.library,
        pid: program.pid,
    })
}

fn dropped_by_reason(lanes: &[LaneStats]) -> BTreeMap<String, u64> {
    let mut by_reason = BTreeMap::new();
    for lane in lanes.iter().filter(|lane| lane.dropped_messages > 0) {
        *by_reason.entry(lane.reason.name().to_string()).or_insert(0) += lane.dropped_messages;
    }
    by_reason
}

fn describe_lane(lane: &LaneStats, now: Time) -> report::QueuePart {
    let ago = |at: Option<Time>| at.map(|at| now.saturating_sub(at).as_secs_f64());
    report::QueuePart {
        prefix: text::of(&lane.prefix),
        policy: lane.policy.name().into(),
        limit_bytes: lane.limit_bytes as u64,
        messages: lane.messages,
        bytes: lane.bytes as u64,
        dropped_messages: lane.dropped_messages,
        dropped_bytes: lane.dropped_bytes,
        seconds_since_drop: ago(lane.dropped_at),
        full_for_seconds: ago(lane.full_since),
    }
}
