//! `/metrics`: copies the counters of the core, of gossip and of the control thread into the
//! metrics.

mod members;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use zmesh_core::memory::Usage;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::pubsub::{DropReason, PeerStats, Stats, TopicStats};
use zmesh_core::stats::Times;
use zmesh_core::{queues, services, text, values, wire};

use self::members::{copy_gossip, copy_view};
use super::Shared;
use super::api::mesh::own_overview;
use super::api::{Answer, Asked, Stopping, list_members};
use super::server::token::Unauthenticated;
use crate::driver::{Driver, Phase};
use crate::gossip::view::View;
use crate::metrics as catalogue;
use crate::metrics::{Metrics, SOCKET_TYPES};
use crate::report::current::{Disk, Endpoint};
use crate::settings::QueuePolicy;

/// How many services and queues have their own series: as many as topics.
const NAMED: usize = 20;

/// The label for all topics without their own series.
const OTHERS: &str = "_other";

/// The state of the data thread at one moment.
struct Snapshot {
    stats: Stats,
    services: services::Stats,
    queues: queues::Stats,
    kept: values::Stats,
    refused_values: u64,
    dropped_tombstones: u64,
    tables: Vec<Usage>,
    disk: Option<Disk>,
    /// The busiest services and queues.
    asked: Vec<services::AskedStats>,
    tasks: Vec<queues::QueueStats>,
    usage: Vec<(bytes::Bytes, f64)>,
    ages: Vec<(bytes::Bytes, Time)>,
    waits: [(&'static str, Time); 6],
    follower_gaps: u64,
    forbidden: u64,
    unwanted: u64,
    peers: Vec<PeerStats>,
    topics: Vec<TopicStats>,
    connections: BTreeMap<String, usize>,
    endpoints: Vec<Endpoint>,
    edges: crate::report::Edges,
    tunnel_connections: usize,
    tunnel_bytes: [u64; 2],
    rtts: BTreeMap<Instance, Time>,
    relayed: BTreeMap<String, String>,
    relaying: usize,
    relayed_bytes: u64,
}

impl Snapshot {
    fn at(driver: &Driver) -> Self {
        driver.note_key_uses();
        let mut connections: BTreeMap<String, usize> = BTreeMap::new();
        for client in driver.clients.borrow().values() {
            *connections.entry(client.socket_type.clone()).or_default() += 1;
        }
        let waits = oldest_items(driver);
        driver.read(|core| Self {
            stats: driver.stats(),
            services: core.services().stats(),
            queues: core.queues().stats(),
            kept: core.values().stats(),
            refused_values: core.refused_values(),
            dropped_tombstones: core.values().tombstones().dropped,
            tables: driver.tables(),
            disk: driver.disk_report(),
            asked: core.services().asked(NAMED, driver.now()),
            tasks: core.queues().busiest(NAMED),
            usage: core.queues().fullest(NAMED),
            ages: core.queues().oldest(NAMED, driver.now()),
            waits,
            follower_gaps: core.services().follower_gaps(),
            unwanted: core.router().unwanted().map_or(0, |it| it.messages),
            forbidden: core.router().forbidden().map_or(0, |it| it.messages),
            peers: core.router().peer_stats(core.sessions()).collect(),
            topics: core.router().topics(),
            connections,
            endpoints: driver.endpoint_reports(),
            edges: driver.edges_report(usize::MAX),
            tunnel_connections: driver.tunnels.connections(),
            tunnel_bytes: driver.tunnels.bytes(),
            rtts: driver.link_rtts(),
            relayed: driver.relayed_links(),
            relaying: driver.relaying.get(),
            relayed_bytes: driver.relayed_bytes.get(),
        })
    }
}

/// Labels with names that clients have chosen. Only callers with the password see them.
const CHOSEN: [&str; 3] = ["topic=\"", "service=\"", "queue=\""];

pub(super) async fn metrics(
    State(shared): Asked,
    stranger: Option<Extension<Unauthenticated>>,
) -> Answer {
    let overview = own_overview(&shared).await.ok_or(Stopping)?;
    let snapshot = shared.data.ask(Snapshot::at).await.ok_or(Stopping)?;
    let view = Arc::clone(&shared.view.borrow());
    let metrics = &shared.metrics;
    copy_node(&shared, metrics);
    let found = overview.findings.as_deref().unwrap_or_default();
    super::findings::copy_metric(metrics, found, stranger.is_none());
    super::findings::copy_muted(&shared, found, stranger.is_none());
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
    snapshot.disk.iter().for_each(|it| copy_disk(metrics, it));
    copy_clients(metrics, &snapshot);
    copy_links(&shared, &snapshot, &view);
    copy_topics(metrics, &snapshot);
    copy_named(metrics, &snapshot);
    crate::control::api::edges::copy_metrics(
        metrics,
        &snapshot.edges,
        &list_members(&shared, &view),
    );
    Ok(match metrics.text() {
        Ok(mut text) => {
            if stranger.is_some() {
                text = without_chosen(&text);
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

/// How many characters of a key of the mesh are shown.
const KEY_CHARS: usize = 8;

fn without_chosen(text: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(text);
    let lines = text.split_inclusive('\n');
    let lines = lines.filter(|line| !CHOSEN.iter().any(|label| line.contains(label)));
    lines.collect::<String>().into_bytes()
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

fn copy_messages(metrics: &Metrics, stats: &Stats) {
    let raise = |metric, count: u64| metrics.raise(metric, &[], count as f64);
    raise(&catalogue::TAKEN, stats.taken_messages);
    raise(&catalogue::TAKEN_BYTES, stats.taken_bytes);
    raise(&catalogue::DONE, stats.done_messages);
    raise(&catalogue::ROUTED, stats.routed_messages);
    raise(&catalogue::ACKED, stats.acked_messages);
    raise(&catalogue::FORWARDED, stats.forwarded_messages);
    raise(&catalogue::FORWARDED_BYTES, stats.forwarded_bytes);
    raise(&catalogue::MATCHED, stats.matched_messages);
    raise(&catalogue::DELIVERED, stats.delivered_messages);
    raise(&catalogue::DELIVERED_BYTES, stats.delivered_bytes);
    raise(&catalogue::DUPLICATE_RECORDS, stats.duplicate_records);
    raise(&catalogue::KEPT_SUPERSEDED, stats.superseded_messages);
    for (name, reason) in DropReason::ALL {
        let labels = [name, reason.stage().name()];
        let count = stats.dropped[reason as usize] as f64;
        metrics.raise(&catalogue::DROPPED, &labels, count);
        let bytes = stats.dropped_bytes[reason as usize] as f64;
        metrics.raise(&catalogue::DROPPED_BYTES, &labels, bytes);
    }
    let set = |metric, value: f64| metrics.set(metric, &[], value);
    set(&catalogue::UNDONE_MESSAGES, stats.undone_messages as f64);
    set(&catalogue::UNDONE_BYTES, stats.undone_bytes as f64);
    set(&catalogue::UNACKED_MESSAGES, stats.unacked_messages as f64);
    set(&catalogue::UNACKED_BYTES, stats.unacked_bytes as f64);
    set(
        &catalogue::MOVING_PARTITIONS,
        stats.moving_partitions as f64,
    );
    let times = |metric, times: &Times| {
        metrics.copy(metric, times.counts(), times.sum());
    };
    times(&catalogue::DONE_SECONDS, &stats.done_times);
    times(&catalogue::PARTITION_MOVE_WAIT, &stats.move_times);
}

fn copy_clients(metrics: &Metrics, snapshot: &Snapshot) {
    let stats = &snapshot.stats;
    let set = |metric, value: f64| metrics.set(metric, &[], value);
    set(&catalogue::SUBSCRIPTIONS, stats.prefixes as f64);
    set(&catalogue::QUEUED_BYTES, stats.queued_bytes as f64);
    set(&catalogue::QUEUE_MEMORY, stats.queue_memory_bytes as f64);
    set(&catalogue::QUEUED_MESSAGES, stats.queued_messages as f64);
    set(&catalogue::QUEUES_FULL, stats.full_queues as f64);
    set(&catalogue::SUBSCRIBERS_SLOW, stats.slow as f64);
    set(&catalogue::PUBLISHERS_THROTTLED, stats.throttled as f64);
    let throttled = stats.throttled_time.as_secs_f64();
    metrics.raise(&catalogue::THROTTLED_SECONDS, &[], throttled);
    for (name, policy) in QueuePolicy::ALL {
        let count = stats.became_slow[policy as usize] as f64;
        let action = name.replace('-', "_");
        metrics.raise(&catalogue::SLOW_CONSUMERS, &[&action], count);
    }
    for socket_type in SOCKET_TYPES {
        let count = snapshot.connections.get(socket_type).copied().unwrap_or(0);
        metrics.set(&catalogue::CONNECTIONS, &[socket_type], count as f64);
    }
    for state in Endpoint::STATES {
        let those = snapshot.endpoints.iter().filter(|it| it.state == state);
        metrics.set(&catalogue::ENDPOINTS, &[state], those.count() as f64);
    }
    let connections = snapshot.tunnel_connections as f64;
    metrics.set(&catalogue::TUNNEL_CONNECTIONS, &[], connections);
    for (direction, bytes) in ["in", "out"].into_iter().zip(snapshot.tunnel_bytes) {
        metrics.raise(&catalogue::TUNNEL_BYTES, &[direction], bytes as f64);
    }
}

fn copy_queues(metrics: &Metrics, stats: &queues::Stats) {
    let set = |metric, labels: &[&str], value: usize| metrics.set(metric, labels, value as f64);
    let raise = |metric, labels: &[&str], count: u64| metrics.raise(metric, labels, count as f64);
    raise(&catalogue::TASKS_TAKEN, &[], stats.taken);
    set(&catalogue::TASKS_UNCOMMITTED, &[], stats.uncommitted);
    let counts = stats.counts;
    raise(
        &catalogue::TASKS_GIVEN,
        &["first"],
        counts.given - counts.again,
    );
    raise(&catalogue::TASKS_GIVEN, &["again"], counts.again);
    raise(&catalogue::TASKS_ENDED, &["done"], counts.done);
    raise(&catalogue::TASKS_ENDED, &["dead"], counts.dead);
    raise(
        &catalogue::TASKS_ENDED,
        &["dead_dropped"],
        counts.dead_dropped,
    );
    raise(&catalogue::TASKS_ENDED, &["too_old"], counts.too_old);
    raise(&catalogue::TASKS_ENDED, &["unclaimed"], counts.unclaimed);
    raise(&catalogue::TASKS_ENDED, &["refused"], counts.refused);
    raise(&catalogue::TASKS_ENDED, &["purged"], counts.purged);
    raise(&catalogue::TASKS_ENDED, &["cancelled"], counts.cancelled);
    set(&catalogue::TASKS, &["ready"], stats.ready);
    set(&catalogue::TASKS, &["delayed"], stats.delayed);
    set(&catalogue::TASKS, &["given"], stats.given);
    set(&catalogue::TASKS, &["dead"], stats.dead);
    set(&catalogue::GROUP_MESSAGES, &[], stats.of_groups);
    set(&catalogue::TASKS_UNATTENDED, &[], stats.unattended);
    raise(&catalogue::JOBS_EXPIRED, &[], counts.expired);
    set(&catalogue::QUEUES_STOPPED, &["paused"], stats.paused);
    set(&catalogue::QUEUES_STOPPED, &["outage"], stats.outages);
    set(&catalogue::TASK_BYTES, &[], stats.bytes);
    set(&catalogue::TASK_OPEN_BYTES, &[], stats.open_bytes);
    set(&catalogue::TASK_BUDGET, &[], stats.limit_bytes);
    set(
        &catalogue::QUEUES,
        &["complete"],
        stats.queues - stats.unreplicated,
    );
    set(&catalogue::QUEUES, &["incomplete"], stats.unreplicated);
    set(&catalogue::STRAY_QUEUES, &[], stats.stray_queues);
    set(&catalogue::QUEUE_WORKERS, &[], stats.workers);
}

fn copy_kept(metrics: &Metrics, stats: &values::Stats, refused: u64) {
    metrics.raise(&catalogue::KEPT_REFUSED, &[], refused as f64);
    metrics.set(&catalogue::KEPT_TOPICS, &[], stats.topics as f64);
    metrics.set(&catalogue::KEPT_BYTES, &[], stats.bytes as f64);
    metrics.set(&catalogue::KEPT_LIMIT, &[], stats.limit as f64);
    metrics.raise(&catalogue::KEPT_EVICTED, &[], stats.evicted as f64);
}

fn copy_tables(shared: &Shared, snapshot: &Snapshot) {
    let metrics = &shared.metrics;
    let dropped = snapshot.dropped_tombstones as f64;
    metrics.raise(&catalogue::TOMBSTONES_DROPPED, &[], dropped);
    for usage in snapshot.tables.iter().chain(&shared.web.tables()) {
        let labels = [usage.table];
        metrics.set(&catalogue::TABLE_BYTES, &labels, usage.bytes as f64);
        metrics.set(&catalogue::TABLE_BUDGET, &labels, usage.budget as f64);
    }
}

fn copy_disk(metrics: &Metrics, disk: &Disk) {
    metrics.set(&catalogue::DISK_WAIT, &[], disk.syncing_for_seconds);
    metrics.raise(&catalogue::DISK_FAILURES, &[], disk.failures_total as f64);
    metrics.set(&catalogue::DISK_FILE, &[], disk.file_bytes as f64);
    metrics.set(&catalogue::DISK_SET_ASIDE, &[], disk.set_aside_files as f64);
    if let Some(free) = disk.free_bytes {
        metrics.set(&catalogue::DISK_FREE, &[], free as f64);
    }
}

fn copy_requests(metrics: &Metrics, stats: &services::Stats) {
    let answered = stats.answered.counts().iter().sum::<u64>();
    metrics.raise(&catalogue::REQUESTS, &["answered"], answered as f64);
    for (name, code) in wire::services::Code::ALL {
        let count = stats.failed[code as usize];
        metrics.raise(&catalogue::REQUESTS, &[name], count as f64);
    }
    metrics.raise(&catalogue::REQUEST_RETRIES, &[], stats.retries as f64);
    let (counts, sum) = (stats.answered.counts(), stats.answered.sum());
    metrics.copy(&catalogue::REQUEST_SECONDS, counts, sum);
    for (gauge, count) in [
        (&catalogue::REQUESTS_IN_FLIGHT, stats.in_flight),
        (&catalogue::REQUESTS_WAITING, stats.waiting),
        (&catalogue::BREAKERS_OPEN, stats.breakers_open),
        (&catalogue::WORKERS, stats.workers),
    ] {
        metrics.set(gauge, &[], count as f64);
    }
}

fn copy_links(shared: &Shared, snapshot: &Snapshot, view: &View) {
    let metrics = &shared.metrics;
    let up = snapshot.peers.iter().filter(|peer| peer.up).count();
    metrics.set(&catalogue::LINKS, &["up"], up as f64);
    let down = snapshot.peers.len() - up;
    metrics.set(&catalogue::LINKS, &["down"], down as f64);
    for gauge in [
        &catalogue::LINK_UP,
        &catalogue::LINK_RELAYED,
        &catalogue::LINK_PENDING,
        &catalogue::LINK_RTT,
        &catalogue::LINK_MESSAGES,
        &catalogue::LINK_BYTES,
        &catalogue::LINK_SESSIONS,
    ] {
        metrics.clear(gauge);
    }
    metrics.set(&catalogue::RELAY_CONNECTIONS, &[], snapshot.relaying as f64);
    metrics.raise(&catalogue::RELAY_BYTES, &[], snapshot.relayed_bytes as f64);
    let names = view.names();
    let totals = shared.link_totals.lock();
    let mut totals = totals.unwrap_or_else(PoisonError::into_inner);
    totals.update(&snapshot.peers, &names);
    for (name, total) in totals.iter() {
        metrics.add(&catalogue::LINK_MESSAGES, &[name], total.messages);
        metrics.add(&catalogue::LINK_BYTES, &[name], total.bytes);
        metrics.add(&catalogue::LINK_SESSIONS, &[name], total.sessions);
    }
    for peer in &snapshot.peers {
        let Some(name) = names.get(&peer.instance.0) else {
            continue;
        };
        // Two processes with the same name share one series while one replaces the other.
        let labels = [*name];
        metrics.set(&catalogue::LINK_UP, &labels, flag(peer.up));
        let is_relayed = snapshot.relayed.contains_key(*name);
        metrics.set(&catalogue::LINK_RELAYED, &labels, flag(is_relayed));
        let pending = peer.pending_bytes as f64;
        metrics.set(&catalogue::LINK_PENDING, &labels, pending);
        if let Some(rtt) = snapshot.rtts.get(&peer.instance) {
            metrics.set(&catalogue::LINK_RTT, &labels, rtt.as_secs_f64());
        }
    }
}

fn copy_topics(metrics: &Metrics, snapshot: &Snapshot) {
    metrics.clear(&catalogue::TOPIC_MESSAGES);
    for topic in &snapshot.topics {
        let name = match text::of(&topic.key) {
            name if name == OTHERS => name.replace('_', "\\x5f"),
            name => name,
        };
        metrics.add(&catalogue::TOPIC_MESSAGES, &[&name], topic.messages);
    }
    let others = snapshot.stats.other_topics;
    metrics.add(&catalogue::TOPIC_MESSAGES, &[OTHERS], others);
}

/// The age of the oldest item at each place that has no metric of its own.
fn oldest_items(driver: &Driver) -> [(&'static str, Time); 6] {
    let subscriber = super::api::connections::longest_lag(driver);
    let requests = driver.waiting_requests().into_iter().map(|it| it.age);
    let now = driver.now();
    driver.read(|core| {
        let pushes = core.queues().waiting_pushes(now).map(|it| it.1);
        [
            ("job", core.queues().longest_job()),
            ("push", pushes.max().unwrap_or_default()),
            ("request", requests.max().unwrap_or_default()),
            ("retry", core.queues().longest_failure()),
            ("sticky_topic", core.queues().longest_block()),
            ("subscriber", subscriber),
        ]
    })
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
    metrics.raise(&catalogue::MESSAGES_UNWANTED, &[], snapshot.unwanted as f64);
    metrics.raise(&catalogue::UPLINK_FORBIDDEN, &[], snapshot.forbidden as f64);
}

fn copy_named(metrics: &Metrics, snapshot: &Snapshot) {
    metrics.clear(&catalogue::SERVICE_REQUESTS);
    for service in &snapshot.asked {
        let name = text::of(&service.name);
        let failed = service.failed.iter().sum();
        for (outcome, count) in [("answered", service.answered), ("failed", failed)] {
            metrics.add(&catalogue::SERVICE_REQUESTS, &[&name, outcome], count);
        }
    }
    metrics.clear(&catalogue::QUEUE_USAGE);
    for (name, usage) in &snapshot.usage {
        metrics.set(&catalogue::QUEUE_USAGE, &[&text::of(name)], *usage);
    }
    let usage = snapshot.usage.first().map_or(0.0, |it| it.1);
    metrics.set(&catalogue::QUEUES_USAGE, &[], usage);
    metrics.clear(&catalogue::QUEUE_OLDEST);
    for (name, age) in &snapshot.ages {
        metrics.set(
            &catalogue::QUEUE_OLDEST,
            &[&text::of(name)],
            age.as_secs_f64(),
        );
    }
    let age = snapshot.ages.first().map_or(0.0, |it| it.1.as_secs_f64());
    metrics.set(&catalogue::TASKS_OLDEST, &[], age);
    metrics.clear(&catalogue::QUEUE_TASKS);
    metrics.clear(&catalogue::WORKERS_BY_QUEUE);
    for queue in &snapshot.tasks {
        let name = text::of(&queue.name);
        let workers = queue.workers.len() as f64;
        metrics.set(&catalogue::WORKERS_BY_QUEUE, &[&name], workers);
        let states = [
            ("ready", queue.ready),
            ("delayed", queue.delayed),
            ("given", queue.given),
            ("dead", queue.dead),
        ];
        for (state, count) in states {
            metrics.set(&catalogue::QUEUE_TASKS, &[&name, state], count as f64);
        }
    }
}

fn flag(is: bool) -> f64 {
    f64::from(u8::from(is))
}

/// The part of a hash that a metric can hold exactly.
fn upper_bits(hash: u64) -> f64 {
    (hash >> 16) as f64
}
