//! The findings about uplinks, at an edge and at a hub. Each side detects them without the other.

use std::collections::BTreeSet;

use crate::findings::catalogue::*;
use crate::findings::words::{counted, duration, some_of, thousands, uplink_state, waited};
use crate::findings::{Facts, Finding, Mute};
use crate::report::current::{EdgeWait, Member};

/// A name for the edge on which its nodes agree, even while it is offline or split, or a node is
/// dead.
pub(crate) fn edge_name(members: &[Member]) -> &str {
    members
        .iter()
        .filter(|it| it.state != "left")
        .map(|it| &*it.name)
        .min()
        .unwrap_or_default()
}

/// A single finding counts all absent edges, because there can be thousands. An edge that `mute`
/// names gets its own finding instead.
fn absent_edges(facts: Facts) -> Vec<Finding> {
    let mutes = Mute::all(&facts.local.configured.mutes);
    let mutes = mutes.filter(|it| it.kind.name == EDGE_AWAY.name);
    let muted: BTreeSet<_> = mutes.filter_map(|it| it.subject).collect();
    let limit = facts.edges.warn_after_seconds;
    let named = (facts.edges.edges.iter())
        .filter(|it| it.state != "online" && it.last_contact_seconds >= limit)
        .filter(|it| muted.contains(it.name.as_str()));

    let text = |whom: &str| format!("no contact with {whom} for {}", duration(limit));
    let mut found: Vec<_> = named
        .map(|it| EDGE_AWAY.found(&it.name, text(&it.name)))
        .collect();
    if let others @ 1.. = facts.edges.away.saturating_sub(found.len() as u64) {
        found.push(EDGE_AWAY.found("away", text(&counted(others, "edge"))));
    }
    found
}

/// The findings about a hub's edges, or about an edge's uplink.
pub(super) fn findings(facts: Facts) -> Vec<Finding> {
    let mut found = absent_edges(facts);
    let uplink = facts.overview.uplink.as_ref();
    if !facts.edges.duplicates.is_empty() {
        let names = some_of(&facts.edges.duplicates);
        found.push(EDGE_DUPLICATE.found("names", format!("several edges are called {names}")));
    }

    if !facts.local.emptied_edges.is_empty() {
        let names = some_of(&facts.local.emptied_edges);
        let text = format!("edges returned without data that the hub may lack: {names}");
        let remedy = "send their last data again, give them disks, and run `zmesh accept-loss`";
        found.push(DATA_AT_RISK.found("edges", text).advise(remedy));
    }

    if !facts.local.overflowed_edges.is_empty() {
        let names = some_of(&facts.local.overflowed_edges);
        let text = format!("edges with a full outbox within the last hour: {names}");
        let remedy =
            "raise their tasks-budget, resend missing messages, and run `zmesh accept-loss`";
        found.push(OUTBOX_FULL.found("", text).advise(remedy));
    }

    let edge = uplink.map_or("", |_| edge_name(facts.members));
    if let Some(uplink) = uplink.filter(|it| it.hub_node.is_none()) {
        found.push(UPLINK_OFFLINE.found(edge, format!("the uplink is {}", uplink_state(uplink))));
    }

    if let Some(routes) = uplink.and_then(|it| it.broken_routes.as_ref()) {
        let text = format!("a new uplink would fail at {routes}");
        found.push(UPLINK_ROUTE_BROKEN.found(edge, text));
    }

    if let Some(wait) = uplink.and_then(|it| EdgeWait::behind(&it.waiting)) {
        found.push(UPLINK_BEHIND.found(edge, format!("the uplink is behind: {}", waited(wait))));
    }
    if let Some(worst) = &facts.edges.furthest_behind
        && let Some(wait) = EdgeWait::behind(&worst.waiting)
    {
        let mut text = format!("the edge {} is behind: {}", worst.name, waited(wait));
        if let more @ 1.. = facts.edges.behind.saturating_sub(1) {
            text += &format!(" (and {})", counted(more, "other edge"));
        }
        found.push(UPLINK_BEHIND.found(edge, text));
    }

    if let Some(uplink) = uplink.filter(|it| !it.denied.is_empty()) {
        let text = format!(
            "the hub does not let this edge {}",
            uplink.denied.join(", ")
        );
        found.push(UPLINK_DENIED.found(edge, text));
    }

    if let Some(uplink) = uplink.filter(|it| it.outbox_full) {
        let count = counted(uplink.overflow_total, "acked message");
        found.push(OUTBOX_FULL.found(
            edge,
            format!("the outbox is full, and has not stored {count}"),
        ));
    }

    if let refused @ 1.. = uplink
        .map_or(&facts.edges.backlog, |it| &it.backlog)
        .refused
    {
        let count = thousands(refused);
        let text = format!("tasks, values and messages that the hub does not take: {count}");
        found.push(UPLINK_REFUSED.found(edge, text));
    }

    found
}
