//! The metrics of messages, requests and clients.

use zmesh_core::pubsub::{DropReason, Stats};
use zmesh_core::stats::Times;
use zmesh_core::{services, text, wire};

use super::snapshot::Snapshot;
use crate::metrics as catalogue;
use crate::metrics::{Metrics, SOCKET_TYPES};
use crate::report::current::Endpoint;
use crate::settings::QueuePolicy;

/// The label for all topics without their own series.
const OTHERS: &str = "_other";

/// Copies the counters of published messages, and those of drops by reason.
pub(super) fn copy_messages(metrics: &Metrics, stats: &Stats) {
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

/// Copies the metrics of subscribers' queues, connections, endpoints and tunnels.
pub(super) fn copy_clients(metrics: &Metrics, snapshot: &Snapshot) {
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
        let in_state = snapshot.endpoints.iter().filter(|it| it.state == state);
        metrics.set(&catalogue::ENDPOINTS, &[state], in_state.count() as f64);
    }

    let connections = snapshot.tunnel_connections as f64;
    metrics.set(&catalogue::TUNNEL_CONNECTIONS, &[], connections);
    for (direction, bytes) in ["in", "out"].into_iter().zip(snapshot.tunnel_bytes) {
        metrics.raise(&catalogue::TUNNEL_BYTES, &[direction], bytes as f64);
    }
}

/// Copies the outcomes and durations of requests, and the gauges of services.
pub(super) fn copy_requests(metrics: &Metrics, stats: &services::Stats) {
    let answered = stats.answered.counts().iter().sum::<u64>();
    metrics.raise(&catalogue::REQUESTS, &["answered"], answered as f64);
    for (name, code) in wire::services::Code::ALL {
        let count = stats.failed[code as usize];
        metrics.raise(&catalogue::REQUESTS, &[name], count as f64);
    }

    metrics.raise(&catalogue::REQUEST_RETRIES, &[], stats.retries as f64);
    let counts = stats.answered.counts();
    let sum = stats.answered.sum();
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

pub(super) fn copy_topics(metrics: &Metrics, snapshot: &Snapshot) {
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

pub(super) fn copy_named_services(metrics: &Metrics, snapshot: &Snapshot) {
    metrics.clear(&catalogue::SERVICE_REQUESTS);
    for service in &snapshot.asked {
        let name = text::of(&service.name);
        let failed = service.failed.iter().sum();
        for (outcome, count) in [("answered", service.answered), ("failed", failed)] {
            metrics.add(&catalogue::SERVICE_REQUESTS, &[&name, outcome], count);
        }
    }
}
