//! The problems of work queues.

use super::findings::overviews;
use super::words::{printable, thousands};
use super::{Finding, Level};
use crate::report::current::{Mesh, Queue};

/// Time for a new replica to complete after a node has joined or left. If it takes longer,
/// something is wrong.
const REPLICATION_SECONDS: f64 = 60.0;

/// The problems of one queue in one snapshot.
pub(super) fn problems_of(queue: &Queue) -> Vec<Finding> {
    let name = printable(&queue.name);
    let mut found = Vec::new();
    if queue.paused {
        let text = format!("queue {name} is paused: `zmesh queue resume` ends that");
        found.push(Finding::new("workers", Level::Warning, &queue.name, text));
    } else if let Some(seconds) = queue.outage_for_seconds {
        let text = format!("all tasks of {name} have failed for {seconds:.0} s: check its workers");
        found.push(Finding::new("workers", Level::Warning, &queue.name, text));
    } else if queue.ready > 0 && queue.staff.workers == 0 {
        let tasks = tasks(queue.ready, "waits", "wait");
        let text = format!("{tasks} in {name}, which has no workers");
        found.push(Finding::new("workers", Level::Warning, &queue.name, text));
    }
    let late = queue.uncopied_for_seconds;
    if let Some(seconds) = late.filter(|it| *it >= REPLICATION_SECONDS) {
        let text = format!(
            "queue {name} has had no complete replica for {seconds:.0} s: its tasks are only at {}",
            queue.owner
        );
        found.push(Finding::new("copies", Level::Warning, &queue.name, text));
    }
    found
}

/// All tasks without workers, if some are in queues that the snapshot does not list.
pub(super) fn unattended(mesh: &Mesh) -> Option<Finding> {
    let all: u64 = overviews(mesh).map(|it| it.tasks.unattended).sum();
    let listed = mesh.queues.iter().filter(|it| it.staff.workers == 0);
    let text = format!("{} in queues without workers", tasks(all, "waits", "wait"));
    (all > listed.map(|it| it.ready).sum::<u64>())
        .then(|| Finding::new("workers", Level::Warning, "", text))
}

/// New dead letters between two snapshots.
pub(super) fn died(first: &Mesh, second: &Mesh) -> Option<Finding> {
    let more = overviews(second).map(|now| {
        let before = overviews(first).find(|it| it.node.name == now.node.name);
        // A counter that fell belongs to a new process.
        let (now, before) = (now.tasks.dead_total, before.map(|it| it.tasks.dead_total));
        before.map_or(0, |before| now.checked_sub(before).unwrap_or(now))
    });
    let more = more.sum::<u64>();
    let tasks = tasks(more, "has", "have");
    let text = format!("{tasks} become dead letters");
    (more > 0).then(|| Finding::new("dead_tasks", Level::Warning, "", text))
}

fn tasks(count: u64, one: &str, more: &str) -> String {
    match count {
        1 => format!("1 task {one}"),
        _ => format!("{} tasks {more}", thousands(count)),
    }
}
