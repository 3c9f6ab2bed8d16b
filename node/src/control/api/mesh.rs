//! The state of the whole mesh, as one answer and as a stream of answers.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{Method, StatusCode, header};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use zmesh_core::mesh::Instance;
use zmesh_core::pubsub::{PeerStats, Stats, TopicStats};
use zmesh_core::{text, values};

use super::connections::slow_connections;
use super::remote::ask_all;
use super::work::{MeshWork, WorkSnapshot, latency};
use super::{Answer, SharedState, Stopping, describe_node, list_members};
use crate::control::Shared;
use crate::control::findings::Sources;
use crate::driver::Driver;
use crate::events::wall_clock_ms;
use crate::findings::{self, Finding};
use crate::report::current as report;
use crate::{clock, metrics};

/// The maximum number of concurrent streams. Each stream gets one answer a second.
const MAX_STREAMS: usize = 64;

/// The time between two answers of a stream.
const STREAM_INTERVAL: Duration = Duration::from_secs(1);

/// How long an answer is reused. So the nodes are asked twice a second at most, however many
/// streams there are.
const CACHE_TTL: Duration = Duration::from_millis(500);

/// The most events listed in an answer about the mesh, and in an answer about a node.
const MESH_EVENTS: usize = 200;
const NODE_EVENTS: usize = 50;

/// How many edges an answer about the mesh lists at most.
const MESH_EDGES: usize = 50;

/// How many endpoints an overview lists at most.
const NODE_ENDPOINTS: usize = 100;

/// For how long drops and new dead letters remain among the findings.
const LOOK_BACK: Duration = Duration::from_secs(5);

/// A link counts as slow if its round trip or its pending bytes reach these values.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(250);
const SLOW_PENDING_BYTES: usize = 1 << 20;

/// The whole mesh at one moment.
pub(in crate::control) struct Gathered {
    at: Instant,
    json: Bytes,
    pub(in crate::control) mesh: report::Mesh,
    /// The findings of `mesh`, plus the losses of the last seconds.
    pub(in crate::control) findings: Vec<Finding>,
}

/// The recent answers about the whole mesh, and the permits for streams.
pub(crate) struct MeshCache {
    recent: Mutex<VecDeque<Arc<Gathered>>>,
    streams: Arc<Semaphore>,
}

impl Default for MeshCache {
    fn default() -> Self {
        Self {
            recent: Mutex::default(),
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
        }
    }
}

/// The state of the data thread at one moment.
struct Snapshot {
    stats: Stats,
    connections: usize,
    is_full: bool,
    peers: Vec<PeerStats>,
    slow_peers: Vec<Instance>,
    relayed: BTreeMap<String, String>,
    slow: Vec<report::Connection>,
    topics: Vec<TopicStats>,
    work: WorkSnapshot,
    kept: values::Stats,
    skipped_bytes: usize,
    moving: Option<report::Move>,
    disk: Option<report::Disk>,
    missing: Vec<String>,
    absent_disks: Vec<String>,
    endpoints: Vec<report::Endpoint>,
    uplink: Option<report::Uplink>,
    sources: Sources,
}

impl Snapshot {
    fn at(driver: &Driver) -> Self {
        let peers: Vec<_> = driver.read(|core| core.router().peer_stats(core.sessions()).collect());
        let topics = driver.read(|core| core.router().topics());
        Self {
            stats: driver.stats(),
            connections: driver.clients.borrow().len(),
            is_full: driver.is_full(),
            slow_peers: slow_peers(driver, &peers),
            sources: Sources::at(driver, &peers),
            peers,
            relayed: driver.relayed_links(),
            slow: slow_connections(driver),
            topics,
            work: WorkSnapshot::at(driver),
            kept: driver.read(|core| core.values().stats()),
            skipped_bytes: driver.read(|core| core.values().skipped_bytes()),
            moving: driver.review_move(),
            disk: driver.disk_report(),
            missing: driver.read(super::missing::awaited),
            absent_disks: driver.read(|core| core.absences().disks().iter().cloned().collect()),
            endpoints: driver.endpoint_reports(),
            uplink: driver.edges_report(0).uplink,
        }
    }
}

fn slow_peers(driver: &Driver, peers: &[PeerStats]) -> Vec<Instance> {
    let rtts = driver.link_rtts();
    peers
        .iter()
        .filter(|peer| {
            let is_far = rtts.get(&peer.instance) >= Some(&SLOW_ROUND_TRIP);
            peer.up && (is_far || peer.pending_bytes >= SLOW_PENDING_BYTES)
        })
        .map(|it| it.instance)
        .collect()
}

pub(in crate::control) async fn overview(State(shared): SharedState) -> Answer {
    Ok(Json(own_overview(&shared).await.ok_or(Stopping)?).into_response())
}

pub(in crate::control) async fn topics(State(shared): SharedState) -> Answer {
    let ask = |driver: &Driver| driver.read(|core| core.router().topics());
    let topics = shared.data.ask(ask).await.ok_or(Stopping)?;
    let topics = topics.iter().map(describe_topic).collect();
    Ok(Json(report::Topics { topics }).into_response())
}

pub(in crate::control) async fn events(State(shared): SharedState) -> Json<report::Events> {
    Json(report::Events {
        events: shared.events.latest(usize::MAX),
    })
}

/// This node's part of the report about the mesh. `None` if the data thread has ended.
pub(in crate::control) async fn own_overview(shared: &Shared) -> Option<report::Overview> {
    let snapshot = shared.data.ask(Snapshot::at).await?;
    let view = Arc::clone(&shared.view.borrow());
    let names = view.names();
    let mut links_down: Vec<String> = snapshot
        .peers
        .iter()
        .filter(|peer| !peer.up)
        .filter_map(|peer| names.get(&peer.instance.0).map(|name| (*name).into()))
        .collect();
    links_down.sort_unstable();

    let pending = snapshot.peers.iter().map(|peer| peer.pending_bytes as u64);
    let mut endpoints = snapshot.endpoints;
    endpoints.sort_by_key(|it| !it.is_down());
    let unlisted_endpoints = endpoints.len().saturating_sub(NODE_ENDPOINTS) as u32;
    endpoints.truncate(NODE_ENDPOINTS);

    let slow = snapshot.slow_peers.iter().filter_map(|it| names.get(&it.0));
    let expiry = shared.guard.borrow().tls().and_then(|it| it.expires_at());
    let mut overview = report::Overview {
        node: describe_node(shared, &view, &snapshot.stats, snapshot.connections),
        links_up: snapshot.peers.iter().filter(|peer| peer.up).count() as u32,
        links_down,
        links_relayed: snapshot.relayed,
        links_slow: slow.map(|it| (*it).into()).collect(),
        memory_bytes: metrics::resident_bytes(),
        memory_limit_bytes: shared.memory_limit.map(|it| it as u64),
        cpu_seconds: metrics::cpu_time().map(|it| it.as_secs_f64()),
        certificate_valid_seconds: expiry.map(|it| it.saturating_sub(clock::wall()).as_secs()),
        at_max_connections: snapshot.is_full,
        link_pending_bytes: pending.sum(),
        queued_bytes: snapshot.stats.queued_bytes as u64,
        publishers_throttled: snapshot.stats.throttled as u32,
        slow: snapshot.slow,
        topics: snapshot.topics.iter().map(describe_topic).collect(),
        done: latency(&snapshot.stats.done_times),
        kept: describe_kept(&snapshot.kept),
        kept_skipped_bytes: snapshot.skipped_bytes as u64,
        moving: snapshot.moving,
        disk: snapshot.disk,
        missing: snapshot.missing,
        uplink: snapshot.uplink,
        absent_disks: snapshot.absent_disks,
        gone_seeds: view.membership.gone_seeds.clone(),
        endpoints,
        unlisted_endpoints,
        events: shared.events.latest(NODE_EVENTS),
        ..report::Overview::default()
    };
    snapshot.work.put_into(&mut overview, &shared.name, &view);

    let found = snapshot
        .sources
        .findings(shared, &view, &snapshot.peers, &overview);
    overview.findings = Some(found.await);
    Some(overview)
}

fn describe_kept(stats: &values::Stats) -> report::Kept {
    report::Kept {
        topics: stats.topics as u64,
        messages: stats.messages as u64,
        bytes: stats.bytes as u64,
        limit_bytes: stats.limit as u64,
        evicted_total: stats.evicted,
    }
}

fn describe_topic(topic: &TopicStats) -> report::Topic {
    report::Topic {
        topic: text::of(&topic.key),
        partition: topic.partition,
        messages_per_second: topic.messages_per_second,
        bytes_per_second: topic.bytes_per_second,
    }
}

pub(in crate::control) async fn mesh(State(shared): SharedState) -> Answer {
    let json = latest(&shared).await.ok_or(Stopping)?.json.clone();
    Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
}

/// The answer about the whole mesh. Requests that arrive while it is being built wait for it.
pub(in crate::control) async fn latest(shared: &Shared) -> Option<Arc<Gathered>> {
    let mut recent = shared.mesh.recent.lock().await;
    if let Some(last) = recent.back().filter(|it| it.at.elapsed() < CACHE_TTL) {
        return Some(Arc::clone(last));
    }

    recent.retain(|it| it.at.elapsed() < LOOK_BACK);
    let mesh = gather(shared).await?;
    let earlier = recent.front().map_or(&mesh, |it| &it.mesh);
    let mut found = [findings::shown(&mesh), findings::between(earlier, &mesh)].concat();
    findings::sort(&mut found);
    recent.push_back(Arc::new(Gathered {
        at: Instant::now(),
        json: serde_json::to_vec(&mesh).ok()?.into(),
        mesh,
        findings: found,
    }));
    recent.back().cloned()
}

/// Asks all living members for their overviews, and merges them. A member that does not answer is
/// listed with its error.
async fn gather(shared: &Shared) -> Option<report::Mesh> {
    let others = ask_all(
        shared.living_others(),
        Method::GET,
        "/api/v1/overview".into(),
    );
    let (own, others) = tokio::join!(own_overview(shared), others);
    let mut answers = vec![(shared.name.clone(), Ok(own?))];
    answers.extend(others);
    answers.sort_by(|(a, _), (b, _)| a.cmp(b));

    let mut events = Vec::new();
    let mut work = MeshWork::default();
    let nodes = answers.into_iter().map(|(name, answer)| {
        let (overview, error) = match answer {
            Ok(overview) => (Some(overview), None),
            Err(error) => (None, Some(error)),
        };
        let overview = overview.map(|mut overview: report::Overview| {
            events.append(&mut overview.events);
            work.take_from(&mut overview);
            overview
        });
        report::MeshNode {
            name,
            error,
            overview,
        }
    });

    let nodes = nodes.collect();
    let (services, queues) = work.into_lists();
    events.sort_by(|a, b| (a.at_ms, &a.node, a.seq).cmp(&(b.at_ms, &b.node, b.seq)));
    let surplus = events.len().saturating_sub(MESH_EVENTS);
    events.drain(..surplus);

    let view = Arc::clone(&shared.view.borrow());
    let ask = |driver: &Driver| driver.read(|core| core.rules().differences(driver.now()));
    let differences = shared.data.ask(ask).await?;
    let mut mesh = report::Mesh {
        node: shared.name.clone(),
        cluster: shared.cluster.clone(),
        at_ms: wall_clock_ms(),
        members: list_members(shared, &view),
        nodes,
        services,
        queues,
        events,
        differences,
        edges: shared
            .data
            .ask(|driver| driver.edges_report(MESH_EDGES))
            .await?,
        findings: None,
        mutes: shared.configured().mutes.clone(),
    };

    let mut found = findings::of_mesh(&mesh);
    super::programs::name_programs(shared, &mut found).await;
    mesh.findings = Some(found);
    for overview in mesh.nodes.iter_mut().flat_map(|it| &mut it.overview) {
        overview.findings = None;
    }
    Some(mesh)
}

/// A stream of answers about the whole mesh, as server-sent events (WHATWG HTML, section 9.2).
pub(in crate::control) async fn stream(State(shared): SharedState) -> Response {
    let Ok(permit) = Arc::clone(&shared.mesh.streams).try_acquire_owned() else {
        let text = format!("there are already {MAX_STREAMS} streams: close one of them\n");
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    };

    let passwords = shared.guard.borrow().http_tokens();
    let start = MeshStream {
        shared,
        passwords,
        due: Instant::now(),
        _permit: permit,
    };

    let answers = stream::unfold(start, |mut mesh_stream| async move {
        let message = mesh_stream.next().await?;
        Some((Ok::<_, Infallible>(message), mesh_stream))
    });
    // Otherwise nginx holds events back.
    ([("x-accel-buffering", "no")], Sse::new(answers)).into_response()
}

struct MeshStream {
    shared: Arc<Shared>,
    /// The passwords when the stream began. The stream ends if they change, so that its reader must
    /// authenticate again.
    passwords: Vec<String>,
    due: Instant,
    _permit: OwnedSemaphorePermit,
}

impl MeshStream {
    /// The next message; `None` when the node stops.
    async fn next(&mut self) -> Option<Event> {
        tokio::select! {
            () = tokio::time::sleep_until(self.due.into()) => {}
            () = self.shared.drain.ended() => return None,
        }
        if self.shared.guard.borrow().http_tokens() != self.passwords {
            return None;
        }
        self.due = Instant::now() + STREAM_INTERVAL;
        let json = latest(&self.shared).await?.json.clone();
        let event = Event::default().event("mesh").retry(STREAM_INTERVAL);
        Some(event.data(str::from_utf8(&json).ok()?))
    }
}
