//! The problems of work queues.

use super::findings::overviews;
use super::words::{bytes, printable, thousands};
use super::{Finding, Level};
use crate::report::current::{Mesh, Overview, Queue};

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

/// The owners whose tasks exceed their budget, or would after the loss of another one.
pub(super) fn over_budget(mesh: &Mesh) -> Vec<Finding> {
    let is_owner = |name: &str| mesh.members.iter().any(|it| it.in_view && it.name == name);
    let owners = Vec::from_iter(overviews(mesh).filter(|it| is_owner(&it.node.name)));
    owners
        .iter()
        .filter_map(|it| budget_of(it, &owners))
        .collect()
}

/// Assumes that the tasks of the fullest other owner would spread evenly. Replicas use no budget.
fn budget_of(node: &Overview, owners: &[&Overview]) -> Option<Finding> {
    let (name, limit) = (&node.node.name, node.tasks_limit_bytes?);
    let others = owners.iter().filter(|it| it.node.name != *name);
    let share = others.map(|it| it.tasks_bytes / (owners.len() as u64 - 1));
    let after_a_loss = node.tasks_bytes.saturating_add(share.max().unwrap_or(0));
    let state = if node.tasks_bytes > limit {
        format!("{name} has {}", bytes(node.tasks_bytes))
    } else if after_a_loss > limit {
        let size = bytes(after_a_loss);
        format!("after the loss of a node, {name} would have about {size}")
    } else {
        return None;
    };
    let limit = bytes(limit);
    let text = format!("{state} of tasks: raise tasks-budget ({limit}), or add workers or a node");
    Some(Finding::new("copies", Level::Warning, name, text))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_named_if_its_tasks_do_not_fit_now_or_after_a_loss() {
        let warns = |sizes: &[u64], limit| {
            let mut nodes = vec![Overview::default(); sizes.len()];
            for (index, it) in nodes.iter_mut().enumerate() {
                it.node.name = index.to_string();
                (it.tasks_bytes, it.tasks_limit_bytes) = (sizes[index], limit);
            }
            budget_of(&nodes[0], &Vec::from_iter(&nodes)).is_some()
        };
        for sizes in [&[100][..], &[50; 2], &[60; 3], &[80; 6]] {
            assert!(!warns(sizes, Some(100)), "{sizes:?}");
        }
        for sizes in [&[101][..], &[60; 2], &[0, 101], &[80; 3]] {
            assert!(warns(sizes, Some(100)) && !warns(sizes, None), "{sizes:?}");
        }
    }
}
