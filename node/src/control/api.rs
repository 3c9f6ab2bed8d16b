//! The HTTP API: JSON answers, whose types are in [`crate::report`]. Most requests only read; the
//! others use POST or DELETE.

mod absent;
mod backup;
pub(super) mod connections;
mod drain;
pub(super) mod edges;
mod explain;
mod forget;
mod groups;
pub(super) mod mesh;
mod missing;
mod operations;
mod programs;
pub(super) mod queues;
mod reach;
mod remote;
mod requests;
mod search;
pub(super) mod services;
pub(super) mod settings;
mod summary;
mod trace;
mod values;
mod work;

use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::Deserialize;
use zmesh_core::pubsub::{DropReason, Stats};
use zmesh_core::text;
use zmesh_gossip::{Member, Standby};
use zmesh_partition::{PARTITIONS, Partition};

use self::connections::{connections, disconnect, endpoints};
use self::drain::{begin_drain, drain};
use self::explain::{explain, explain_here};
use self::mesh::{events, mesh, overview, stream, topics};
use self::operations::{delete, discard, operate_here, pause, purge, resume, retry_one};
use self::queues::{bulk, dead, queues, queues_here, tasks};
use self::reach::reach;
use self::remote::forward_to_node;
use self::requests::{request, request_here};
use self::search::search;
use self::services::{services, services_here};
use self::summary::summary;
use self::trace::{hops, trace};
use self::values::{delete_values, values, values_here};
use super::scrape::metrics;
use super::server::foreign::refuse_foreign;
use super::server::token::require_password;
use super::{Shared, console, findings, runbook, web};
use crate::driver::Phase;
use crate::gossip::view::View;
use crate::report::current as report;

/// How many subscriptions one answer lists at most.
const SUBSCRIPTIONS_LISTED: usize = 10_000;

pub(super) type SharedState = State<Arc<Shared>>;

/// All routes.
pub(super) fn router(shared: Arc<Shared>) -> Router {
    Router::new()
        .route("/", get(console::page))
        .route("/console/{name}", get(console::file))
        .route("/runbook", get(runbook::page))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .route("/api/v1/mesh", get(mesh))
        .route("/api/v1/summary", get(summary))
        .route("/api/v1/findings", get(findings::catalogue))
        .route("/api/v1/tail", get(web::tail))
        .route("/api/v1/stream", get(stream))
        .route("/api/v1/explain", get(explain))
        .route("/api/v1/services", get(services))
        .route("/api/v1/group", get(groups::group))
        .route("/api/v1/edges", get(edges::list).delete(edges::forget))
        .route("/api/v1/request", get(request).post(web::request))
        .route("/api/v1/subscribe", get(web::subscribe))
        .route("/api/v1/follow", get(web::follow))
        .route("/api/v1/publish", post(web::publish))
        .route("/api/v1/push", post(web::push))
        .route("/api/v1/cancel", post(web::cancel))
        .route("/api/v1/openapi.json", get(openapi))
        .route("/api/v1/accept-loss", post(missing::accept_loss))
        .route("/api/v1/accept-loss-here", post(missing::accept_loss_here))
        .route("/api/v1/forget", post(forget::forget))
        .route("/api/v1/forget-here", get(forget::knowledge_here))
        .route("/api/v1/forget-here", post(forget::forget_here))
        .route("/api/v1/trace", get(hops).post(trace))
        .route("/api/v1/drain", get(drain).post(begin_drain))
        .route("/api/v1/backup", get(backup::plan))
        .route("/api/v1/backup-here", get(backup::plan_here))
        .route("/api/v1/backup-page", get(backup::page))
        .route("/api/v1/restore", post(backup::restore))
        .route("/api/v1/restore-here", post(backup::restore_here))
        .layer(DefaultBodyLimit::max(backup::MAX_BYTES))
        .merge(stored_data_routes(&shared))
        .merge(forwardable_routes(&shared))
        .method_not_allowed_fallback(|| async {
            let text = "wrong method: use GET to read, POST for actions (publish, push, request, \
                        trace, reach, drain, pause, resume, dead-tasks, dead-task, retry, \
                        restore, accept-loss, forget), and DELETE for queues, tasks, dead-tasks, \
                        dead-task, values, edges and connections\n";
            (StatusCode::METHOD_NOT_ALLOWED, text)
        })
        .fallback(|| async {
            let text = "not here; try /, /metrics, /readyz or /api/v1/node\n";
            (StatusCode::NOT_FOUND, text)
        })
        .layer(from_fn_with_state(Arc::clone(&shared), web::upgrade))
        .layer(from_fn_with_state(Arc::clone(&shared), require_password))
        .layer(from_fn_with_state(Arc::clone(&shared), web::upgrade_uplink))
        .layer(from_fn_with_state(Arc::clone(&shared), refuse_foreign))
        .with_state(shared)
}

/// Routes for stored data. They answer with status 503 while tasks or values may be missing.
fn stored_data_routes(shared: &Arc<Shared>) -> Router<Arc<Shared>> {
    Router::new()
        .route("/api/v1/queues", get(queues).delete(delete))
        .route("/api/v1/search", get(search))
        .route("/api/v1/tasks", get(tasks::waiting).delete(purge))
        .route("/api/v1/running-tasks", get(tasks::running))
        .route("/api/v1/pause", post(pause))
        .route("/api/v1/resume", post(resume))
        .route("/api/v1/dead-task", get(dead::part))
        .route("/api/v1/dead-task", post(retry_one).delete(discard))
        .route("/api/v1/values", get(values).delete(delete_values))
        .route("/api/v1/dead-tasks", get(dead::list))
        .route("/api/v1/dead-tasks", post(bulk::retry_dead))
        .route("/api/v1/dead-tasks", axum::routing::delete(bulk::discard))
        .route("/api/v1/retry", post(bulk::retry))
        .layer(from_fn_with_state(Arc::clone(shared), edges::fetch_values))
        .layer(from_fn_with_state(
            Arc::clone(shared),
            missing::mark_partial,
        ))
}

/// Routes that `?node=NAME` forwards to another member.
fn forwardable_routes(shared: &Arc<Shared>) -> Router<Arc<Shared>> {
    Router::new()
        .route("/api/v1/node", get(node))
        .route("/api/v1/members", get(members))
        .route("/api/v1/ring", get(ring))
        .route("/api/v1/owner", get(owner))
        .route("/api/v1/settings", get(settings::effective))
        .route("/api/v1/links", get(links))
        .route("/api/v1/connections", get(connections).delete(disconnect))
        .route("/api/v1/endpoints", get(endpoints))
        .route("/api/v1/subscriptions", get(subscriptions))
        .route("/api/v1/overview", get(overview))
        .route("/api/v1/topics", get(topics))
        .route("/api/v1/events", get(events))
        .route("/api/v1/explain-here", get(explain_here))
        .route("/api/v1/services-here", get(services_here))
        .route("/api/v1/request-here", get(request_here))
        .route("/api/v1/queues-here", get(queues_here))
        .route("/api/v1/group-here", get(groups::group_here))
        .route("/api/v1/dead-tasks-here", get(dead::here).post(bulk::here))
        .route("/api/v1/bulk-here", post(bulk::here))
        .route("/api/v1/dead-task-here", get(dead::part_here))
        .route("/api/v1/running-tasks-here", get(tasks::running_here))
        .route("/api/v1/tasks-here", get(tasks::waiting_here))
        .route("/api/v1/tasks-here", post(operate_here))
        .route("/api/v1/values-here", get(values_here))
        .route("/api/v1/reach", post(reach))
        .layer(from_fn_with_state(Arc::clone(shared), forward_to_node))
}

pub(super) type Answer = Result<Response, Stopping>;

/// The answer if the data thread has ended, because the node is about to exit.
pub(super) struct Stopping;

impl IntoResponse for Stopping {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, "stopping\n").into_response()
    }
}

async fn openapi() -> Response {
    console::answer("application/json", include_str!("openapi.json"))
}

async fn readyz(State(shared): SharedState) -> Response {
    let phase = *shared.phase.borrow();
    let view = Arc::clone(&shared.view.borrow());
    let standby = view.member(shared.id.0).and_then(Member::standby);
    let (status, state) = match (phase, standby) {
        (Phase::Ready, Some(Standby::Unreachable)) => {
            (StatusCode::SERVICE_UNAVAILABLE, "unreachable")
        }
        (Phase::Ready, _) => (StatusCode::OK, phase.name()),
        _ => (StatusCode::SERVICE_UNAVAILABLE, phase.name()),
    };
    (status, format!("{state}\n")).into_response()
}

pub(super) fn state_name(state: zmesh_gossip::State) -> &'static str {
    use zmesh_gossip::State::{Alive, Dead, Left, Suspect};
    match state {
        Alive => "alive",
        Suspect => "suspect",
        Dead => "dead",
        Left => "left",
    }
}

pub(super) fn hash_text(hash: u64) -> String {
    format!("{hash:016x}")
}

async fn node(State(shared): SharedState) -> Answer {
    let reply = shared
        .data
        .ask(|driver| (driver.stats(), driver.clients.borrow().len()));
    let (stats, connections) = reply.await.ok_or(Stopping)?;
    let view = Arc::clone(&shared.view.borrow());
    let node = describe_node(&shared, &view, &stats, connections);
    Ok(Json(node).into_response())
}

/// A summary of this node.
pub(super) fn describe_node(
    shared: &Shared,
    view: &View,
    stats: &Stats,
    connections: usize,
) -> report::Node {
    let dropped = DropReason::ALL
        .into_iter()
        .map(|(name, reason)| (name.to_string(), stats.dropped[reason as usize]));
    let closed = shared.metrics.closed_connections();
    // The addresses can change while the node runs.
    let own = view.member(shared.id.0);
    report::Node {
        name: shared.name.clone(),
        cluster: shared.cluster.clone(),
        version: env!("CARGO_PKG_VERSION").into(),
        state: shared.phase.borrow().name().into(),
        encryption: shared.guard.borrow().encryption().into(),
        uptime_seconds: shared.uptime().as_secs_f64(),
        client: own.map_or(&shared.client, |it| &it.client).clone(),
        gossip: own.map_or(&shared.gossip, |it| &it.gossip).clone(),
        link: own.map_or(&shared.link, |it| &it.link).clone(),
        view_hash: hash_text(view.membership.view_hash),
        view_size: view.membership.view.len() as u32,
        partitions: view.ring.table().partitions_of(shared.id.0),
        connections: connections as u32,
        subscriptions: stats.prefixes as u32,
        taken_messages: stats.taken_messages,
        taken_bytes: stats.taken_bytes,
        forwarded_messages: stats.forwarded_messages,
        delivered_messages: stats.delivered_messages,
        delivered_bytes: stats.delivered_bytes,
        dropped_messages: dropped.filter(|(_, count)| *count > 0).collect(),
        closed_connections: closed
            .into_iter()
            .map(|(n, count)| (n.into(), count))
            .collect(),
        undone_bytes: stats.undone_bytes as u64,
        silent_seeds: view.membership.silent_seeds.clone(),
    }
}

async fn members(State(shared): SharedState) -> Json<report::Members> {
    let view = Arc::clone(&shared.view.borrow());
    Json(report::Members {
        members: list_members(&shared, &view),
        view_hash: hash_text(view.membership.view_hash),
    })
}

/// All members that this node knows, sorted by name.
pub(super) fn list_members(shared: &Shared, view: &View) -> Vec<report::Member> {
    let mut members: Vec<report::Member> = view
        .membership
        .members
        .iter()
        .map(|known| {
            let member = &known.member;
            let standby = member.role().reason.filter(|_| member.is_live());
            report::Member {
                name: member.name.clone(),
                state: state_name(member.state).into(),
                in_view: view.membership.view.contains(&member.id),
                standby: standby.map(|it| it.name().into()),
                me: member.id == shared.id,
                id: member.id.to_string(),
                epoch: member.epoch,
                incarnation: member.incarnation,
                client: member.client.clone(),
                gossip: member.gossip.clone(),
                link: member.link.clone(),
                zone: member.zone.clone(),
                weight: member.weight,
                rtt_us: known.rtt.map(|rtt| rtt.as_micros() as u64),
                lag_ms: known.lag.as_millis() as u64,
                partitions: view.ring.table().partitions_of(member.id.0),
            }
        })
        .collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

async fn ring(State(shared): SharedState) -> Json<report::Ring> {
    let view = Arc::clone(&shared.view.borrow());
    let ids = view.ring.table().members();
    let mut owners: Vec<report::RingShare> = ids
        .iter()
        .map(|id| {
            let partitions = view.ring.table().partitions_of(*id);
            report::RingShare {
                name: name_of(&view, *id),
                partitions,
                share: f64::from(partitions) / f64::from(PARTITIONS),
                weight: view.member(*id).map_or(1, |member| member.weight),
            }
        })
        .collect();
    owners.sort_by(|a, b| a.name.cmp(&b.name));

    let view_hash = hash_text(view.membership.view_hash);
    Json(report::Ring {
        partitions: PARTITIONS.into(),
        view_hash,
        owners,
    })
}

pub(super) fn name_of(view: &View, id: [u8; 16]) -> String {
    view.member(id)
        .map(|member| member.name.clone())
        .unwrap_or_default()
}

#[derive(Deserialize)]
struct OwnerQuery {
    topic: String,
}

async fn owner(State(shared): SharedState, Query(query): Query<OwnerQuery>) -> Response {
    let view = Arc::clone(&shared.view.borrow());
    let partition = Partition::of_topic(&text::bytes(&query.topic));
    let owners = view.ring.table().owners(partition);
    let mut names = owners.iter().map(|id| name_of(&view, *id));
    let Some(owner) = names.next() else {
        let text = "no owner: this node's view is empty, it has not joined yet\n";
        return (StatusCode::NOT_FOUND, text).into_response();
    };
    Json(report::Owner {
        topic: query.topic,
        partition: partition.get(),
        owner,
        successors: names.collect(),
    })
    .into_response()
}

/// Lists this node's links, sorted by the name of the peer.
async fn links(State(shared): SharedState) -> Answer {
    let reply = shared.data.ask(|driver| {
        let peers = driver.read(|core| {
            core.router()
                .peer_stats(core.sessions())
                .collect::<Vec<_>>()
        });
        (peers, driver.link_rtts(), driver.relayed_links())
    });

    let (peers, rtts, relays) = reply.await.ok_or(Stopping)?;
    let view = Arc::clone(&shared.view.borrow());
    let names = view.names();
    let mut links: Vec<report::Link> = peers
        .into_iter()
        .map(|peer| report::Link {
            peer: names
                .get(&peer.instance.0)
                .copied()
                .unwrap_or_default()
                .into(),
            state: if peer.up { "up" } else { "down" }.into(),
            relay: names
                .get(&peer.instance.0)
                .and_then(|it| relays.get(*it).cloned()),
            messages: peer.messages,
            bytes: peer.bytes,
            pending_bytes: peer.pending_bytes as u64,
            prefixes: peer.prefixes as u32,
            sessions: peer.sessions,
            rtt_us: rtts.get(&peer.instance).map(|rtt| rtt.as_micros() as u64),
        })
        .collect();
    links.sort_by(|a, b| a.peer.cmp(&b.peer));
    Ok(Json(report::Links { links }).into_response())
}

async fn subscriptions(State(shared): SharedState) -> Answer {
    let reply = shared.data.ask(|driver| {
        driver.read(|core| {
            let listed = core.router().subscriptions().take(SUBSCRIPTIONS_LISTED);
            let describe =
                |(prefix, connections, ready): (&[u8], u32, bool)| report::Subscription {
                    prefix: text::of(prefix),
                    connections,
                    ready,
                };
            listed.map(describe).collect::<Vec<_>>()
        })
    });
    let subscriptions = reply.await.ok_or(Stopping)?;
    Ok(Json(report::Subscriptions { subscriptions }).into_response())
}
