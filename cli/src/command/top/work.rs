//! The rows of services and of work queues.

use zmesh_node::report::current::Queue;

use super::grid::Cell;
use super::sample::History;

/// A row for each service, with the rates that the mesh reports.
pub(super) fn service_rows(history: &History) -> Vec<Vec<Cell>> {
    let services = history.now.mesh.services.iter();
    let rows = services.map(|service| {
        vec![
            Cell::text(&service.name),
            Cell::text(&service.owner),
            Cell::count(service.staff.workers),
            Cell::count(service.staff.outstanding),
            Cell::count(service.waiting),
            Cell::rate(Some(service.requests_per_second)),
            Cell::rate(Some(service.failed_per_second)),
            Cell::count(service.failed_total.values().sum::<u64>()),
        ]
    });
    rows.collect()
}

/// A row for each queue. Its rate needs an earlier sample with the same owner.
pub(super) fn queue_rows(history: &History) -> Vec<Vec<Cell>> {
    let before = history.before.as_ref().map(|it| &it.mesh.queues);
    let earlier = |queue: &Queue| {
        // The new owner of a queue that has moved counts from zero.
        let same = before?
            .iter()
            .find(|it| it.name == queue.name && it.owner == queue.owner);
        same.map(|it| it.done_total)
    };

    let queues = history.now.mesh.queues.iter();
    let rows = queues.map(|queue| {
        vec![
            Cell::text(&queue.name),
            Cell::text(&queue.owner),
            Cell::text(match (&queue.copy, queue.copied) {
                (None, _) => String::new(),
                (Some(replica), true) => replica.clone(),
                (Some(replica), false) => format!("{replica}, begun"),
            }),
            Cell::count(queue.staff.workers),
            Cell::count(queue.ready),
            Cell::count(queue.given),
            Cell::rate(history.rate(earlier(queue), queue.done_total)),
            Cell::count(queue.dead),
        ]
    });
    rows.collect()
}
