//! The problems of uplinks, at an edge and at a hub.

use super::findings::overviews;
use super::words::{counted, printable, thousands};
use super::{Finding, Level};
use crate::report::current::{Mesh, Uplink};

/// A problem: its subject, its description and its remedy.
pub type Problem = (&'static str, String, &'static str);

/// They are warnings, because each side works without the other.
pub(super) fn problems_of(mesh: &Mesh) -> impl Iterator<Item = Finding> {
    problems(mesh)
        .into_iter()
        .map(|(subject, text, _)| Finding::new("edges", Level::Warning, subject, printable(&text)))
}

/// Whether the tasks of a queue go to a hub.
pub(super) fn is_outbox(mesh: &Mesh, queue: &str) -> bool {
    let uplink = mesh
        .edges
        .uplink
        .as_ref()
        .filter(|_| !queue.starts_with("$group."));
    uplink.is_some_and(|it| !it.local.iter().any(|prefix| queue.starts_with(prefix)))
}

/// All problems of a mesh.
pub fn problems(mesh: &Mesh) -> Vec<Problem> {
    let (mut found, edges) = (Vec::new(), &mesh.edges);
    if edges.away > 0 {
        let text = format!(
            "no contact with {} for 15 minutes",
            counted(edges.away, "edge")
        );
        found.push((
            "away",
            text,
            "`zmesh edges` lists them, and --forget removes one that is gone for good",
        ));
    }
    let uplinks = Vec::from_iter(overviews(mesh).filter_map(|it| it.uplink.as_ref()));
    if !uplinks.is_empty() && uplinks.len() < overviews(mesh).count() {
        found.push((
            "settings",
            "only some nodes have an uplink".into(),
            "give all nodes of an edge the same uplink, and keep them out of the hub's mesh",
        ));
    }
    if let Some(uplink) = uplinks
        .iter()
        .filter(|it| it.hub_node.is_none())
        .max_by_key(|it| it.last_error.is_some())
    {
        found.push((
            "offline",
            format!("the uplink is {}", describe(uplink)),
            "the edge keeps trying, and its backlog waits",
        ));
    }
    if let Some(uplink) = uplinks.iter().find(|it| !it.denied.is_empty()) {
        let text = format!(
            "the hub does not let this edge {}",
            uplink.denied.join(", ")
        );
        found.push((
            "denied",
            text,
            "extend its [[client]] rule at the hub, or add the names to local",
        ));
    }
    if let refused @ 1.. = uplinks
        .first()
        .map_or(&edges.backlog, |it| &it.backlog)
        .refused
    {
        let text = format!(
            "tasks and values that the hub does not take: {}",
            thousands(refused)
        );
        found.push((
            "refused",
            text,
            "they wait at the edge for a permission or rule, or as dead letters: `zmesh queues`",
        ));
    }
    found
}

/// The state of an uplink in one line.
pub fn describe(uplink: &Uplink) -> String {
    let state = uplink
        .hub_node
        .as_ref()
        .map_or("offline".into(), |it| format!("online at {it}"));
    let (tasks, values) = (
        counted(uplink.backlog.tasks, "task"),
        counted(uplink.backlog.values, "value"),
    );
    let error = uplink
        .last_error
        .as_ref()
        .map_or(String::new(), |it| format!(" ({it})"));
    format!(
        "{state} for {:.0} s, {tasks} and {values} wait{error}",
        uplink.state_seconds
    )
}
