//! The problems found in two snapshots of the mesh.

use std::collections::{BTreeMap, BTreeSet};

use super::standby;
use super::words::{bytes, counted, thousands};
use super::{
    Finding, Level, Snapshot, absences, certificates, disks, edges, endpoints, members, queues,
    values,
};
use crate::report::current::{Difference, Drain, Mesh, Node, Overview};

/// All checks, in the order of the output.
pub const CHECKS: [&str; 16] = [
    "node",
    "members",
    "views",
    "answers",
    "links",
    "slow",
    "drops",
    "disks",
    "workers",
    "copies",
    "dead_tasks",
    "drains",
    "settings",
    "endpoints",
    "certificates",
    "edges",
];

/// Drop reasons that neither a client nor a queue's policy causes.
const LOST: [&str; 3] = ["unreachable", "passed_over", "interest_unknown"];

/// The drop reason of messages queued for a client that disconnected, which is normal.
const ORDINARY: &str = "subscriber_gone";

/// The problems that exist in both snapshots, as the second describes them, and the drops between
/// the snapshots.
pub fn both(first: &Snapshot, second: &Snapshot, members: Option<u32>) -> Vec<Finding> {
    let before = now(first, members);
    let before: BTreeSet<(&str, &str)> = before
        .iter()
        .map(|finding| (finding.check, &*finding.subject))
        .collect();
    let mut found = now(second, members);
    found.retain(|finding| before.contains(&(finding.check, &*finding.subject)));
    found.extend(between(&first.mesh, &second.mesh));
    found.sort_by_key(|finding| CHECKS.iter().position(|check| *check == finding.check));
    found
}

pub(super) fn between(first: &Mesh, second: &Mesh) -> impl Iterator<Item = Finding> {
    drops(first, second)
        .into_iter()
        .chain(queues::died(first, second))
}

pub(super) fn now(snapshot: &Snapshot, members: Option<u32>) -> Vec<Finding> {
    let mesh = &snapshot.mesh;
    let mut found = phases(mesh);
    found.extend(count(mesh, members));
    found.extend(views(mesh));
    found.extend(unanswered(mesh));
    for node in &mesh.nodes {
        let Some(error) = &node.error else { continue };
        let text = format!("{} does not answer {}: {error}", node.name, mesh.node);
        found.push(Finding::new("answers", Level::Critical, &node.name, text));
    }
    for overview in overviews(mesh) {
        found.extend(alone(mesh, &overview.node));
        found.extend(full(overview));
        found.extend(links(overview));
        found.extend(slow(overview));
        found.extend(certificates::problem_of(overview));
        found.extend(endpoints::problems_of(overview));
    }
    found.extend(members::problems_of(mesh));
    found.extend(values::problems_of(mesh));
    found.extend(absences::problems_of(mesh));
    found.extend(disks::problems_of(mesh));
    found.extend(edges::problems_of(mesh));
    found.extend(queues::unattended(mesh));
    found.extend(queues::over_budget(mesh));
    for queue in &mesh.queues {
        let lacks_no_worker = edges::is_outbox(mesh, &queue.name) && !queue.paused;
        found.extend(
            queues::problems_of(queue)
                .into_iter()
                .filter(|it| !lacks_no_worker || it.check != "workers"),
        );
    }
    found.extend(snapshot.drains.iter().filter_map(hanging));
    found.extend(snapshot.mesh.differences.iter().map(differing));
    found
}

/// The overviews of the nodes that have answered.
pub fn overviews(mesh: &Mesh) -> impl Iterator<Item = &Overview> {
    mesh.nodes.iter().filter_map(|node| node.overview.as_ref())
}

/// Nodes that are not ready. The check of drains covers other nodes that are leaving.
fn phases(mesh: &Mesh) -> Vec<Finding> {
    let nodes = overviews(mesh).map(|overview| &overview.node);
    let level = |node: &Node| match (node.state.as_str(), node.name == mesh.node) {
        ("ready", _) | ("leaving", false) => None,
        (_, true) => Some(Level::Critical),
        (_, false) => Some(Level::Warning),
    };
    let findings = nodes.filter_map(|node| {
        let text = format!("{} is {}", node.name, node.state);
        Some(Finding::new("node", level(node)?, &node.name, text))
    });
    findings.collect()
}

fn count(mesh: &Mesh, wanted: Option<u32>) -> Vec<Finding> {
    let in_state = |state| mesh.members.iter().filter(move |it| it.state == state);
    let living = living(mesh);
    let number = match wanted.map(u64::from) {
        Some(wanted) if living < wanted => Some((Level::Critical, wanted)),
        Some(wanted) if living > wanted => Some((Level::Warning, wanted)),
        _ => None,
    };
    let mut found: Vec<Finding> = in_state("suspect")
        .map(|member| {
            let text = format!("{} is suspect: it does not answer", member.name);
            Finding::new("members", Level::Warning, &member.name, text)
        })
        .collect();
    if let Some((level, wanted)) = number {
        let dead: Vec<&str> = in_state("dead").map(|member| &*member.name).collect();
        let dead = match dead.is_empty() {
            true => String::new(),
            false => format!(" (dead: {})", dead.join(" ")),
        };
        let noun = if living == 1 { "member" } else { "members" };
        let text = format!("{living} {noun} instead of {wanted}{dead}");
        found.push(Finding::new("members", level, "", text));
    }
    if wanted.is_none() {
        found.extend(in_state("dead").map(|member| {
            let text = format!("{} is dead", member.name);
            Finding::new("members", Level::Critical, &member.name, text)
        }));
    }
    found
}

/// Number of living members, including suspect ones.
pub fn living(mesh: &Mesh) -> u64 {
    let states = mesh.members.iter().map(|member| member.state.as_str());
    states
        .filter(|state| ["alive", "suspect"].contains(state))
        .count() as u64
}

/// Nodes by their view. A leaving node still has a view, although no view contains it.
pub fn by_view(mesh: &Mesh) -> BTreeMap<&str, Vec<&str>> {
    let mut views: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for overview in overviews(mesh) {
        let node = &overview.node;
        views.entry(&node.view_hash).or_default().push(&node.name);
    }
    views
}

fn views(mesh: &Mesh) -> Option<Finding> {
    let views = by_view(mesh);
    if views.len() < 2 {
        return None;
    }
    let sides: Vec<String> = views.values().map(|names| some_of(names)).collect();
    let text = format!("views differ: {}", sides.join(" / "));
    Some(Finding::new("views", Level::Critical, "", text))
}

/// One fault at the asking node is more likely than one at each of the others.
fn unanswered(mesh: &Mesh) -> Option<Finding> {
    let silent = mesh.nodes.iter().filter(|it| it.error.is_some()).count();
    let name = &mesh.node;
    let text = format!("no member answers {name}: check its own network and load first");
    (silent > 1 && silent + 1 == mesh.nodes.len())
        .then(|| Finding::new("answers", Level::Critical, name, text))
}

fn alone(mesh: &Mesh, node: &Node) -> Option<Finding> {
    let seeds: Vec<&str> = node.silent_seeds.iter().map(String::as_str).collect();
    let (name, is_alone) = (
        &node.name,
        standby::is_alone(mesh, node) && !seeds.is_empty(),
    );
    let text = format!(
        "{name} is alone: no seed has let it in ({})",
        some_of(&seeds)
    );
    is_alone.then(|| Finding::new("node", Level::Critical, format!("seeds of {name}"), text))
}

fn full(overview: &Overview) -> Option<Finding> {
    let (name, is_full) = (&overview.node.name, overview.at_max_connections);
    let text = format!("{name} refuses new clients: raise max-connections, or disconnect some");
    is_full.then(|| Finding::new("node", Level::Warning, name, text))
}

fn links(overview: &Overview) -> Option<Finding> {
    let down: Vec<&str> = overview.links_down.iter().map(String::as_str).collect();
    let name = &overview.node.name;
    let text = format!("link from {name} to {} is down", some_of(&down));
    (!down.is_empty()).then(|| Finding::new("links", Level::Critical, name, text))
}

fn slow(overview: &Overview) -> Option<Finding> {
    let worst = overview.slow.first()?;
    let (name, peers) = (&overview.node.name, overview.slow.len());
    let text = format!(
        "{peers} slow subscriber{} at {name}, first {} ({} queued, {} dropped)",
        if peers == 1 { "" } else { "s" },
        worst.peer,
        bytes(worst.queue_bytes),
        thousands(worst.dropped_messages)
    );
    Some(Finding::new("slow", Level::Warning, name, text))
}

fn hanging(drain: &Drain) -> Option<Finding> {
    let used = drain.seconds / drain.timeout_seconds.max(0.001);
    let level = match used {
        _ if drain.state != "leaving" || used < 0.5 => return None,
        _ if used < 1.0 => Level::Warning,
        _ => Level::Critical,
    };
    let text = format!(
        "{} has been leaving for {:.0} s of {:.0}: it waits for {}",
        drain.node, drain.seconds, drain.timeout_seconds, drain.waits_for
    );
    Some(Finding::new("drains", level, &drain.node, text))
}

/// The rule of an absent member is only mentioned: it also remains for a while after a rolling
/// update has removed it.
fn differing(difference: &Difference) -> Finding {
    let level = match difference.ends_in_seconds {
        Some(_) => Level::Ok,
        None => Level::Warning,
    };
    let subject = match difference.prefix.as_ref().or(difference.queue.as_ref()) {
        Some(name) => format!("{} of {name}", difference.setting),
        None => difference.setting.clone(),
    };
    Finding::new("settings", level, subject, &difference.text)
}

/// Messages dropped between two snapshots, by reason. A counter that fell belongs to a new process.
pub fn dropped_between(first: &Mesh, second: &Mesh) -> BTreeMap<String, u64> {
    let mut dropped = BTreeMap::new();
    for overview in overviews(second) {
        let now = &overview.node;
        let before = overviews(first).find(|it| it.node.name == now.name);
        // A node that did not answer the first time has counted since its start, so its drops may
        // be old.
        let Some(before) = before else { continue };
        for (reason, count) in &now.dropped_messages {
            let earlier = before.node.dropped_messages.get(reason);
            let earlier = earlier.copied().unwrap_or(0);
            let more = count.checked_sub(earlier).unwrap_or(*count);
            if more > 0 {
                *dropped.entry(reason.clone()).or_insert(0) += more;
            }
        }
    }
    dropped
}

fn drops(first: &Mesh, second: &Mesh) -> Vec<Finding> {
    let dropped = dropped_between(first, second);
    let matter = dropped.iter().filter(|(reason, _)| *reason != ORDINARY);
    let parts = matter.map(|(reason, count)| {
        let level = match LOST.contains(&reason.as_str()) {
            true => Level::Critical,
            false => Level::Warning,
        };
        let text = format!("{} dropped now ({reason})", counted(*count, "message"));
        Finding::new("drops", level, reason, text)
    });
    parts.collect()
}

/// A list of names, shortened to fit on a line.
pub(super) fn some_of(names: &[&str]) -> String {
    const SHOWN: usize = 5;
    let shown = names[..names.len().min(SHOWN)].join(" ");
    match names.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::current::{Connection, Member, MeshNode, Queue};

    fn snapshot(names: &[&str]) -> Snapshot {
        let member = |name: &&str| Member {
            name: (*name).into(),
            state: "alive".into(),
            ..Member::default()
        };
        let node = |name: &&str| Node {
            name: (*name).into(),
            state: "ready".into(),
            ..Node::default()
        };
        let overview = |name: &&str| Overview {
            node: node(name),
            ..Overview::default()
        };
        let node = |name: &&str| MeshNode {
            name: (*name).into(),
            error: None,
            overview: Some(overview(name)),
        };
        let mesh = Mesh {
            node: names[0].into(),
            members: names.iter().map(member).collect(),
            nodes: names.iter().map(node).collect(),
            ..Mesh::default()
        };
        Snapshot {
            mesh,
            drains: Vec::new(),
        }
    }

    fn overview(snapshot: &mut Snapshot, node: usize) -> &mut Overview {
        snapshot.mesh.nodes[node]
            .overview
            .as_mut()
            .expect("it answers")
    }

    /// The findings of two snapshots that were both changed in this way.
    fn found(members: Option<u32>, change: impl Fn(&mut Snapshot)) -> Vec<(Level, String)> {
        let mut snapshots = [snapshot(&["a", "b"]), snapshot(&["a", "b"])];
        snapshots.iter_mut().for_each(change);
        let found = both(&snapshots[0], &snapshots[1], members).into_iter();
        found.map(|it| (it.level, it.text)).collect()
    }

    fn one(members: Option<u32>, change: impl Fn(&mut Snapshot)) -> (Level, String) {
        let found = found(members, change);
        assert_eq!(found.len(), 1, "{found:?}");
        found[0].clone()
    }

    #[test]
    fn a_healthy_mesh_has_no_findings() {
        assert!(found(None, |_| {}).is_empty());
        assert!(found(Some(2), |_| {}).is_empty());
    }

    #[test]
    fn dead_members_are_critical_unless_the_expected_number_is_alive() {
        let dead = |snapshot: &mut Snapshot| snapshot.mesh.members[1].state = "dead".into();
        assert_eq!(one(None, dead), (Level::Critical, "b is dead".into()));
        let (level, text) = one(Some(2), dead);
        assert_eq!(level, Level::Critical);
        assert_eq!(text, "1 member instead of 2 (dead: b)");
        assert!(
            found(Some(1), dead).is_empty(),
            "as many as there should be"
        );
        assert_eq!(one(Some(1), |_| {}).0, Level::Warning);
        let suspect = |snapshot: &mut Snapshot| snapshot.mesh.members[1].state = "suspect".into();
        assert_eq!(one(Some(2), suspect).0, Level::Warning);
    }

    #[test]
    fn views_answers_links_and_phases_are_checked() {
        let views = |snapshot: &mut Snapshot| overview(snapshot, 1).node.view_hash = "x".into();
        assert_eq!(
            one(None, views),
            (Level::Critical, "views differ: a / b".into())
        );
        let silent = |snapshot: &mut Snapshot| snapshot.mesh.nodes[1].error = Some("no".into());
        assert_eq!(one(None, silent).0, Level::Critical);
        let down = |snapshot: &mut Snapshot| overview(snapshot, 1).links_down = vec!["a".into()];
        assert_eq!(one(None, down).1, "link from b to a is down");
        let joining = |which| {
            move |snapshot: &mut Snapshot| overview(snapshot, which).node.state = "joining".into()
        };
        assert_eq!(one(None, joining(0)).0, Level::Critical);
        assert_eq!(one(None, joining(1)).0, Level::Warning);
    }

    #[test]
    fn a_problem_in_only_one_snapshot_is_not_reported() {
        let (first, mut second) = (snapshot(&["a", "b"]), snapshot(&["a", "b"]));
        overview(&mut second, 0).links_down = vec!["b".into()];
        assert!(both(&first, &second, None).is_empty());
        assert!(both(&second, &first, None).is_empty());
    }

    #[test]
    fn drops_are_counted_between_two_snapshots() {
        let (mut first, mut second) = (snapshot(&["a", "b"]), snapshot(&["a", "b"]));
        let count = |snapshot: &mut Snapshot, reason: &str, count| {
            let dropped = &mut overview(snapshot, 0).node.dropped_messages;
            dropped.insert(reason.into(), count);
        };
        count(&mut first, "queue_full", 5);
        count(&mut second, "queue_full", 5);
        assert!(both(&first, &second, None).is_empty(), "long ago");
        count(&mut second, "queue_full", 7);
        assert_eq!(both(&first, &second, None)[0].level, Level::Warning);
        count(&mut second, "queue_full", 1);
        assert_eq!(dropped_between(&first.mesh, &second.mesh)["queue_full"], 1);
        count(&mut second, "subscriber_gone", 9);
        assert_eq!(both(&first, &second, None).len(), 1, "programs end");
        count(&mut second, "unreachable", 1);
        let found = both(&first, &second, None);
        assert!(found.iter().any(|it| it.level == Level::Critical));
    }

    #[test]
    fn missing_workers_missing_replicas_and_new_dead_letters_are_reported() {
        let queue = |change: fn(&mut Queue)| {
            move |snapshot: &mut Snapshot| {
                let mut queue = Queue {
                    name: "thumbs".into(),
                    ready: 7,
                    dead: 3,
                    ..Queue::default()
                };
                queue.staff.workers = 1;
                change(&mut queue);
                snapshot.mesh.queues = vec![queue];
            }
        };
        assert!(found(None, queue(|_| {})).is_empty());
        let (level, text) = one(None, queue(|it| it.staff.workers = 0));
        assert_eq!(level, Level::Warning);
        assert_eq!(text, "7 tasks wait in thumbs, which has no workers");
        let late = |it: &mut Queue| it.uncopied_for_seconds = Some(61.0);
        assert!(one(None, queue(late)).1.contains("no complete replica"));
        let soon = |it: &mut Queue| it.uncopied_for_seconds = Some(3.0);
        assert!(found(None, queue(soon)).is_empty(), "it is being made");

        let (first, mut second) = (snapshot(&["a", "b"]), snapshot(&["a", "b"]));
        overview(&mut second, 1).tasks.dead_total = 2;
        let findings = both(&first, &second, None);
        assert_eq!((findings.len(), findings[0].check), (1, "dead_tasks"));
        assert!(both(&second, &second, None).is_empty(), "long ago");
    }

    #[test]
    fn a_slow_subscriber_and_a_stuck_drain_are_reported() {
        let slow =
            |snapshot: &mut Snapshot| overview(snapshot, 1).slow = vec![Connection::default()];
        assert_eq!(one(None, slow).0, Level::Warning);
        let drain = |seconds| {
            move |snapshot: &mut Snapshot| {
                snapshot.drains = vec![Drain {
                    node: "b".into(),
                    state: "leaving".into(),
                    seconds,
                    timeout_seconds: 30.0,
                    ..Drain::default()
                }];
            }
        };
        assert!(found(None, drain(3.0)).is_empty());
        assert_eq!(one(None, drain(16.0)).0, Level::Warning);
        assert_eq!(one(None, drain(31.0)).0, Level::Critical);
    }

    #[test]
    fn a_node_that_nobody_answers_is_named_first() {
        let mut snapshot = snapshot(&["a", "b", "c"]);
        for (silent, first) in [(1, "b does not answer a"), (2, "no member answers a")] {
            snapshot.mesh.nodes[silent].error = Some("timeout".into());
            assert!(now(&snapshot, None)[0].text.starts_with(first));
        }
    }
}
