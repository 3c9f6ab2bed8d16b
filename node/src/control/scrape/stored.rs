//! The metrics of queues, last values, memory and the disk.

use zmesh_core::{queues, text, values};

use super::snapshot::Snapshot;
use crate::control::Shared;
use crate::metrics as catalogue;
use crate::metrics::Metrics;
use crate::report::current::Disk;

/// Copies the totals over all work queues of this node.
pub(super) fn copy_queues(metrics: &Metrics, stats: &queues::Stats) {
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

pub(super) fn copy_kept(metrics: &Metrics, stats: &values::Stats, refused: u64) {
    metrics.raise(&catalogue::KEPT_REFUSED, &[], refused as f64);
    metrics.set(&catalogue::KEPT_TOPICS, &[], stats.topics as f64);
    metrics.set(&catalogue::KEPT_BYTES, &[], stats.bytes as f64);
    metrics.set(&catalogue::KEPT_LIMIT, &[], stats.limit as f64);
    metrics.raise(&catalogue::KEPT_EVICTED, &[], stats.evicted as f64);
}

pub(super) fn copy_tables(shared: &Shared, snapshot: &Snapshot) {
    let metrics = &shared.metrics;
    let dropped = snapshot.dropped_tombstones as f64;
    metrics.raise(&catalogue::TOMBSTONES_DROPPED, &[], dropped);
    for usage in snapshot.tables.iter().chain(&shared.web.tables()) {
        let labels = [usage.table];
        metrics.set(&catalogue::TABLE_BYTES, &labels, usage.bytes as f64);
        metrics.set(&catalogue::TABLE_BUDGET, &labels, usage.budget as f64);
    }
}

pub(super) fn copy_disk(metrics: &Metrics, disk: &Disk) {
    metrics.set(&catalogue::DISK_WAIT, &[], disk.syncing_for_seconds);
    metrics.raise(&catalogue::DISK_FAILURES, &[], disk.failures_total as f64);
    metrics.set(&catalogue::DISK_FILE, &[], disk.file_bytes as f64);
    metrics.set(&catalogue::DISK_SET_ASIDE, &[], disk.set_aside_files as f64);
    if let Some(free) = disk.free_bytes {
        metrics.set(&catalogue::DISK_FREE, &[], free as f64);
    }
}

/// Replaces the series that name a queue, so that only the fullest, oldest and busiest queues have
/// one.
pub(super) fn copy_named_queues(metrics: &Metrics, snapshot: &Snapshot) {
    metrics.clear(&catalogue::QUEUE_USAGE);
    for (name, usage) in &snapshot.usage {
        metrics.set(&catalogue::QUEUE_USAGE, &[&text::of(name)], *usage);
    }
    let usage = snapshot.usage.first().map_or(0.0, |(_, usage)| *usage);
    metrics.set(&catalogue::QUEUES_USAGE, &[], usage);

    metrics.clear(&catalogue::QUEUE_OLDEST);
    for (name, age) in &snapshot.ages {
        metrics.set(
            &catalogue::QUEUE_OLDEST,
            &[&text::of(name)],
            age.as_secs_f64(),
        );
    }
    let age = snapshot
        .ages
        .first()
        .map_or(0.0, |(_, age)| age.as_secs_f64());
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
