//! The findings of a whole mesh: those of its nodes, and those that need several of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::catalogue::{self, *};
use super::words::{bytes, some_of, tasks};
use super::{Facts, Finding, Local, mute, of_node};
use crate::report::current::{Mesh, Overview};

/// The database rounds rows up to a power of two, and its file can double at once.
const DISK_BYTES_PER_BYTE: u64 = 2;

/// The merged findings from the answering node. A node of 0.2.0 sends none, so they are computed
/// here instead.
pub fn shown(mesh: &Mesh) -> Vec<Finding> {
    mesh.findings.clone().unwrap_or_else(|| of_mesh(mesh))
}

/// The union of the nodes' findings, and those that need several nodes. The worst come first.
pub fn of_mesh(mesh: &Mesh) -> Vec<Finding> {
    let mut found = silent_nodes(mesh);
    found.extend(not_ready(mesh));
    found.extend(views(mesh));
    found.extend(no_room(mesh));
    found.extend(missing_uplink(mesh));
    for finding in &mut found {
        finding.node = mesh.node.clone();
    }
    mute::apply(&mesh.mutes, &mut found);

    // Of equal findings, the first is kept. So nodes with an uplink error go first, because only
    // the dialing node knows why an uplink fails.
    let mut nodes = Vec::from_iter(overviews(mesh));
    let has_error = |node: &Overview| {
        let uplink = node.uplink.as_ref();
        uplink.is_some_and(|it| it.last_error.is_some())
    };
    nodes.sort_by_key(|it| (!has_error(it), it.node.name != mesh.node));

    for overview in nodes {
        found.extend(match &overview.findings {
            Some(own) => own.clone(),
            None => of_released_node(mesh, overview),
        });
    }

    found.splice(..0, unattended_total(mesh, &found));
    remove_explained_pushes(&mut found);
    sort(&mut found);
    let mut seen = BTreeSet::new();
    found.retain(|it| seen.insert(identity(it)));
    found
}

/// Removes `pushes_wait` where another finding explains it. A full queue counts as an explanation
/// even if that finding is muted.
fn remove_explained_pushes(found: &mut Vec<Finding>) {
    let is_cause = |name: &str| CAUSES_OF_WAITING_PUSHES.split('|').any(|it| it == name);
    let has_cause = found.iter().any(|it| !it.muted && is_cause(&it.name));
    let full: BTreeSet<_> = found
        .iter()
        .filter(|it| it.name == QUEUE_FULL.name)
        .map(|it| it.subject.clone())
        .collect();
    let is_explained = |finding: &Finding| {
        finding.name == PUSHES_WAIT.name && (has_cause || full.contains(&finding.subject))
    };
    found.retain(|finding| !is_explained(finding));
}

/// Sorts the worst findings first and muted findings last. Ties follow the order of the catalogue.
pub fn sort(findings: &mut [Finding]) {
    let position = |name: &str| KINDS.iter().position(|it| it.name == name);
    findings.sort_by_cached_key(|it| (it.muted, Reverse(it.level), position(&it.name)));
}

/// The name of the more severe form of a finding, or the same name if there is none.
pub(super) fn worst_form(name: &str) -> &str {
    if [SERVICE_UNKNOWN.name, REQUEST_STUCK.name, REQUESTS_FAIL.name].contains(&name) {
        SERVICE_DOWN.name
    } else if name == DATA_AT_RISK.name {
        DATA_MISSING.name
    } else if name == NODE_JOINING.name {
        NODE_NOT_READY.name
    } else if name == DISK_FAILING.name {
        MEMBER_DISK_FAILING.name
    } else {
        name
    }
}

/// The key by which findings of several nodes are deduplicated. A milder form of a finding has the
/// same key.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Identity {
    name: String,
    subject: String,
    /// Empty if the finding is not about one node.
    node: String,
}

fn identity(finding: &Finding) -> Identity {
    let name = worst_form(&finding.name);
    let is_of_one_node = catalogue::named(name).is_none_or(|it| it.about.is_of_one_node());
    let node = if is_of_one_node { &finding.node } else { "" };
    Identity {
        name: name.into(),
        subject: finding.subject.clone(),
        node: node.into(),
    }
}

/// Computes the findings of a node of 0.2.0 from its overview. Commands still query edges of that
/// release, which report no findings, but most of the facts.
fn of_released_node(mesh: &Mesh, overview: &Overview) -> Vec<Finding> {
    let own = mesh
        .queues
        .iter()
        .filter(|it| it.owner == overview.node.name);
    let local = Local {
        has_peer_with_disk: overviews(mesh).any(|it| it.disk.is_some()),
        ..Local::default()
    };
    of_node(Facts {
        overview,
        members: &mesh.members,
        differences: &mesh.differences,
        edges: &mesh.edges,
        queues: &own.cloned().collect::<Vec<_>>(),
        local: &local,
    })
}

/// The overviews of the nodes that have answered.
pub fn overviews(mesh: &Mesh) -> impl Iterator<Item = &Overview> {
    mesh.nodes.iter().filter_map(|node| node.overview.as_ref())
}

/// Number of living members, including suspect ones.
pub fn living(mesh: &Mesh) -> u64 {
    let states = mesh.members.iter().map(|member| member.state.as_str());
    states
        .filter(|it| ["alive", "suspect"].contains(it))
        .count() as u64
}

/// The nodes, grouped by their view. A leaving node still has a view, although no view contains
/// that node.
pub fn by_view(mesh: &Mesh) -> BTreeMap<&str, Vec<&str>> {
    let mut views: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for Overview { node, .. } in overviews(mesh) {
        views.entry(&node.view_hash).or_default().push(&node.name);
    }
    views
}

fn silent_nodes(mesh: &Mesh) -> Vec<Finding> {
    let asker = &mesh.node;
    let mut found: Vec<_> = mesh
        .nodes
        .iter()
        .filter_map(|node| {
            let text = format!(
                "{} does not answer {asker}: {}",
                node.name,
                node.error.as_ref()?
            );
            Some(NODE_SILENT.found(&node.name, text))
        })
        .collect();
    // One fault at the asking node is more likely than one at each of the others.
    if found.len() > 1 && found.len() + 1 == mesh.nodes.len() {
        let finding = NODE_SILENT.found(asker, format!("no member answers {asker}"));
        found.insert(0, finding.advise("check its own network and load first"));
    }
    found
}

fn not_ready(mesh: &Mesh) -> Option<Finding> {
    let node = &overviews(mesh).find(|it| it.node.name == mesh.node)?.node;
    let text = format!("{} is {}", node.name, node.state);
    (node.state != "ready").then(|| NODE_NOT_READY.found(&node.name, text))
}

fn views(mesh: &Mesh) -> Option<Finding> {
    let sides: Vec<_> = by_view(mesh).values().map(|names| some_of(names)).collect();
    (sides.len() > 1)
        .then(|| VIEWS_DIFFER.found("", format!("views differ: {}", sides.join(" / "))))
}

/// A finding with the total of unattended tasks, if so many queues lack workers that lists would
/// leave some out.
fn unattended_total(mesh: &Mesh, found: &[Finding]) -> Option<Finding> {
    const MANY: usize = 5;
    let queues = found
        .iter()
        .filter(|it| it.name == QUEUE_WITHOUT_WORKERS.name && !it.muted);
    if queues.count() < MANY {
        return None;
    }
    let all = overviews(mesh).map(|it| it.tasks.unattended).sum();
    let text = format!("{} in queues without workers", tasks(all, "waits", "wait"));
    Some(Finding {
        node: mesh.node.clone(),
        about: "other".into(),
        ..QUEUE_WITHOUT_WORKERS.found("", text)
    })
}

fn missing_uplink(mesh: &Mesh) -> Option<Finding> {
    let some_have = overviews(mesh).any(|it| it.uplink.is_some());
    let some_lack = overviews(mesh).any(|it| it.uplink.is_none());
    (some_have && some_lack)
        .then(|| UPLINK_MISSING.found("settings", "only some nodes have an uplink"))
}

/// The owners whose tasks or values fit now, but would not fit after the loss of another owner.
fn no_room(mesh: &Mesh) -> Vec<Finding> {
    let is_owner = |name: &str| mesh.members.iter().any(|it| it.in_view && it.name == name);
    let owners: Vec<_> = overviews(mesh)
        .filter(|it| is_owner(&it.node.name))
        .collect();
    let tasks: Vec<_> = owners.iter().map(|it| it.tasks_bytes).collect();
    let values: Vec<_> = owners.iter().map(|it| it.kept.bytes).collect();
    let found = owners.iter().enumerate().filter_map(|(index, owner)| {
        let name = &owner.node.name;
        let warn = |now: u64, later: u64, limit: u64, what: &str, setting: &str| {
            let size = bytes(later);
            let text =
                format!("after the loss of a node, {name} would have about {size} of {what}");
            let remedy = format!("raise {setting} ({}), or add a node", bytes(limit));
            (now <= limit && later > limit)
                .then(|| NO_ROOM_AFTER_LOSS.found(name, text).advise(remedy))
        };

        let later = tasks_after_a_loss(&tasks, index);
        let limit = owner.tasks_limit_bytes;
        let tasks =
            limit.and_then(|limit| warn(tasks[index], later, limit, "tasks", "tasks-budget"));
        let later = values_after_a_loss(&values, index);
        let limit = owner.kept.limit_bytes;
        let values = warn(values[index], later, limit, "last values", "kept-size");
        tasks.or(values).or_else(|| no_room_on_disk(&owners, index))
    });
    found.collect()
}

/// Warns if an owner's disk would overflow after the loss of a node. A restart also moves data, so
/// the next restart would fill that disk. With only two owners, each already stores everything.
fn no_room_on_disk(owners: &[&Overview], index: usize) -> Option<Finding> {
    let name = &owners[index].node.name;
    let disk = owners[index].disk.as_ref()?;
    let room = disk.free_bytes?.saturating_add(disk.file_bytes);
    if owners.len() <= 2 {
        return None;
    }

    let tasks: Vec<_> = owners.iter().map(|it| it.tasks_bytes).collect();
    let values: Vec<_> = owners.iter().map(|it| it.kept.bytes).collect();
    let data = stored_tasks_after_a_loss(&tasks, index) + values_after_a_loss(&values, index);
    let needed = data.saturating_mul(DISK_BYTES_PER_BYTE);
    (needed > room).then(|| {
        let needed = bytes(needed);
        let room = bytes(room);
        let text = format!(
            "after the loss or restart of a node, {name} would need about {needed} on its disk, \
             which has room for {room}"
        );
        let finding = NO_ROOM_AFTER_LOSS.found(name, text);
        finding.advise("free some space, enlarge the disk, or add a node")
    })
}

/// The bytes of tasks that an owner would store after a loss, including replicas. A large queue
/// cannot be split, so one node can get all tasks of another.
fn stored_tasks_after_a_loss(sizes: &[u64], index: usize) -> u64 {
    let even = 2 * sizes.iter().sum::<u64>() / (sizes.len() as u64 - 1);
    even.max(sizes[index] + fullest_other(sizes, index))
}

fn fullest_other(sizes: &[u64], index: usize) -> u64 {
    sizes
        .iter()
        .enumerate()
        .filter(|(other, _)| *other != index)
        .map(|(_, size)| *size)
        .max()
        .unwrap_or(0)
}

/// The bytes of tasks that an owner would own after a loss, assuming that the tasks of the fullest
/// other owner spread evenly. Replicas do not count against the budget.
fn tasks_after_a_loss(sizes: &[u64], index: usize) -> u64 {
    sizes[index].saturating_add(fullest_other(sizes, index) / (sizes.len() as u64 - 1).max(1))
}

/// The bytes of values that an owner would hold after a loss, including replicas. With only two
/// owners, each already holds everything.
fn values_after_a_loss(sizes: &[u64], index: usize) -> u64 {
    let lost = if sizes.len() > 2 {
        fullest_other(sizes, index)
    } else {
        0
    };
    let all: u64 = sizes.iter().sum();
    let even = (sizes[index] as f64 * (all as f64 / (all - lost).max(1) as f64)) as u64;
    // A long feed cannot be split, but no node gets more than one copy of everything.
    even.min(all / 2).max(sizes[index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_of_the_fullest_other_owner_is_shared_by_the_rest() {
        for sizes in [&[100][..], &[50; 2], &[60; 3], &[80; 6]] {
            assert!(tasks_after_a_loss(sizes, 0) <= 100, "{sizes:?}");
        }
        for sizes in [&[60; 2][..], &[0, 101], &[80; 3]] {
            assert!(tasks_after_a_loss(sizes, 0) > 100, "{sizes:?}");
        }
        for sizes in [&[0; 3][..], &[60; 3], &[100; 2], &[80; 6], &[90, 90, 0]] {
            assert!(values_after_a_loss(sizes, 0) <= 100, "{sizes:?}");
        }
        assert!(values_after_a_loss(&[80; 3], 0) > 100);
    }

    #[test]
    fn a_disk_can_get_the_tasks_of_others_as_their_replica() {
        assert_eq!(stored_tasks_after_a_loss(&[0, 100, 0], 0), 100);
        assert_eq!(stored_tasks_after_a_loss(&[30; 3], 0), 90);
        assert_eq!(stored_tasks_after_a_loss(&[0, 100, 0, 0, 0], 0), 100);
    }
}
