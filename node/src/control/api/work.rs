//! Requests and tasks in the overview of a node and in that of the mesh.

use std::cmp::Reverse;

use zmesh_core::mesh::Time;
use zmesh_core::queues::{self, QueueStats};
use zmesh_core::services::{self, AskedStats, ServiceStats};
use zmesh_core::stats::Times;

use super::queues::describe as describe_queue;
use super::services::{by_code, describe as describe_service, describe_asked, merge_outcomes};
use crate::driver::Driver;
use crate::gossip::view::View;
use crate::report::current as report;

/// How many services, and how many queues, one node reports.
const NODE_LIST_LIMIT: usize = 50;

/// How many services, and how many queues, an answer about the mesh lists.
const MESH_LIST_LIMIT: usize = 100;

/// Requests and tasks at one moment.
pub(super) struct WorkSnapshot {
    requests: services::Stats,
    services: Vec<ServiceStats>,
    asked: Vec<AskedStats>,
    tasks: queues::Stats,
    queues: Vec<QueueStats>,
    now: Time,
}

impl WorkSnapshot {
    /// Reads the totals of requests and tasks, and the busiest services and queues.
    pub(super) fn at(driver: &Driver) -> Self {
        let now = driver.now();
        driver.read(|core| {
            let services = core.services();
            let queues = core.queues();
            Self {
                requests: services.stats(),
                services: services.busiest(NODE_LIST_LIMIT),
                asked: services.asked(NODE_LIST_LIMIT, now),
                tasks: queues.stats(),
                queues: queues.busiest(NODE_LIST_LIMIT),
                now,
            }
        })
    }

    /// Adds the snapshot to the overview of the node with this name.
    pub(super) fn put_into(self, overview: &mut report::Overview, node: &str, view: &View) {
        let names = view.names();
        let services = self.services.into_iter();
        let queues = self.queues.into_iter();
        overview.requests = describe_requests(&self.requests);
        overview.tasks = describe_tasks(&self.tasks);
        overview.tasks_bytes = self.tasks.open_bytes as u64;
        overview.tasks_limit_bytes = Some(self.tasks.limit_bytes as u64);
        overview.services = services
            .map(|it| describe_service(it, node, &names))
            .map(|service| report::Service {
                workers: Vec::new(),
                ..service
            })
            .collect();

        let asked = self.asked.iter();
        overview.asked = asked.map(|it| describe_asked(it, view)).collect();
        overview.queues = queues
            .map(|it| describe_queue(it, node, &names, self.now))
            .map(|queue| report::Queue {
                workers: Vec::new(),
                ..queue
            })
            .collect();
    }
}

/// Converts a histogram of the core for the report.
pub(super) fn latency(times: &Times) -> report::Latency {
    let bounds = Times::BOUNDS.iter().map(|bound| bound.as_micros() as u64);
    report::Latency {
        bounds_us: bounds.collect(),
        counts: times.counts().to_vec(),
    }
}

fn describe_requests(stats: &services::Stats) -> report::Requests {
    report::Requests {
        answered: latency(&stats.answered),
        failed_total: by_code(&stats.failed),
        in_flight: stats.in_flight as u64,
        waiting: stats.waiting as u64,
        services: stats.services as u64,
        workers: stats.workers as u64,
    }
}

fn describe_tasks(stats: &queues::Stats) -> report::Tasks {
    report::Tasks {
        pushed_total: stats.taken,
        untaken: stats.uncommitted as u64,
        done_total: stats.counts.done,
        dead_total: stats.counts.dead,
        ready: stats.ready as u64,
        unattended: stats.unattended as u64,
        stray_queues: stats.stray_queues as u64,
        given: stats.given as u64,
        dead: stats.dead as u64,
        queues: stats.queues as u64,
        workers: stats.workers as u64,
    }
}

/// The services and queues of all nodes, taken from their overviews.
#[derive(Default)]
pub(super) struct MeshWork {
    services: Vec<report::Service>,
    asked: Vec<report::Asked>,
    queues: Vec<report::Queue>,
}

impl MeshWork {
    pub(super) fn take_from(&mut self, overview: &mut report::Overview) {
        self.services.append(&mut overview.services);
        self.asked.append(&mut overview.asked);
        self.queues.append(&mut overview.queues);
    }

    /// The busiest services and queues, sorted by name.
    pub(super) fn into_lists(self) -> (Vec<report::Service>, Vec<report::Queue>) {
        let mut services = merge_outcomes(self.services, self.asked);
        services.sort_by_key(|service| {
            let failed = service.failed_total.values().sum::<u64>();
            let in_flight = service.waiting + service.staff.outstanding;
            Reverse((in_flight, service.answered_total + failed))
        });
        services.truncate(MESH_LIST_LIMIT);
        services.sort_by(|a, b| (&a.name, &a.owner).cmp(&(&b.name, &b.owner)));

        let mut queues = self.queues;
        queues.sort_by_key(|queue| {
            let unattended = if queue.staff.workers == 0 {
                queue.ready
            } else {
                0
            };
            let uncopied = queue.uncopied_for_seconds.is_some();
            let is_stopped = queue.paused || queue.outage_for_seconds.is_some();
            Reverse((
                is_stopped,
                unattended,
                uncopied,
                queue.ready + queue.given + queue.dead,
            ))
        });
        queues.truncate(MESH_LIST_LIMIT);
        queues.sort_by(|a, b| (&a.name, &a.owner).cmp(&(&b.name, &b.owner)));
        (services, queues)
    }
}
