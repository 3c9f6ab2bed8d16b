//! The findings that need two snapshots of the mesh.

use std::collections::{BTreeMap, BTreeSet};

use super::catalogue::*;
use super::words::{counted, some_of};
use super::{Finding, living, mute, overviews, shown, sort};
use crate::report::current::{Mesh, Queue};

/// Drop reasons that neither a client nor a queue's policy causes.
const LOST: [&str; 3] = ["unreachable", "passed_over", "interest_unknown"];

/// The drop reason of messages queued for a client that disconnected, which is normal.
const ORDINARY: &str = "subscriber_gone";

/// The findings that appear in both snapshots, as the second describes them, plus the losses
/// between the snapshots. If an expected number of `members` is given, the member count is checked
/// instead of reporting dead members.
pub fn lasting(first: &Mesh, second: &Mesh, members: Option<u32>) -> Vec<Finding> {
    let [before, mut found] = [first, second].map(|mesh| {
        let mut found = shown(mesh);
        found.retain(|it| members.is_none() || it.name != MEMBER_DEAD.name);
        found.extend(members.and_then(|wanted| check_member_count(mesh, wanted.into())));
        found
    });

    // Match by cause, because one finding can turn into another, as when a suspect member becomes
    // dead.
    let causes: BTreeSet<_> = before.iter().map(|it| (&it.check, &it.subject)).collect();
    // An OK lets the operator stop the next node. So a move counts until its node reports the end.
    let is_move = |it: &Finding| [DATA_MOVING.name, MOVE_STUCK.name].contains(&&*it.name);
    // For the same reason, a member counts as missing even if the first snapshot still had it.
    let is_gone = |it: &Finding| [MEMBERS_TOO_FEW.name, MEMBER_DEAD.name].contains(&&*it.name);
    found.retain(|it| is_move(it) || is_gone(it) || causes.contains(&(&it.check, &it.subject)));

    let is_silent = |name: &str| overviews(second).all(|it| it.node.name != name);
    found.extend(
        before
            .iter()
            .filter(|it| is_move(it) && is_silent(&it.node))
            .cloned(),
    );
    found.extend(between(first, second));
    sort(&mut found);
    found
}

fn check_member_count(mesh: &Mesh, wanted: u64) -> Option<Finding> {
    let living = living(mesh);
    if living == wanted {
        return None;
    }

    let kind = if living < wanted {
        MEMBERS_TOO_FEW
    } else {
        MEMBERS_TOO_MANY
    };
    let dead: Vec<_> = mesh
        .members
        .iter()
        .filter(|it| it.state == "dead")
        .map(|it| &*it.name)
        .collect();
    let mut text = format!("{} instead of {wanted}", counted(living, "member"));
    if !dead.is_empty() {
        text += &format!(" (dead: {})", dead.join(" "));
    }
    Some(reported(mesh, kind.found("", text)))
}

/// The messages that were dropped between two snapshots, and the new dead letters.
pub fn between(first: &Mesh, second: &Mesh) -> Vec<Finding> {
    let dropped = dropped_between(first, second);
    let dropped = dropped.iter().filter(|(reason, _)| *reason != ORDINARY);
    let dropped = dropped.map(|(reason, count)| {
        let kind = if LOST.contains(&reason.as_str()) {
            MESSAGES_LOST
        } else {
            MESSAGES_DROPPED
        };
        let messages = counted(*count, "message");
        kind.found(reason, format!("{messages} dropped now ({reason})"))
    });
    let died = overviews(second).filter_map(|now| {
        let before = overviews(first).find(|it| it.node.name == now.node.name)?;
        Some(increase(before.tasks.dead_total, now.tasks.dead_total))
    });
    let count: u64 = died.sum();
    let died = (count > 0).then(|| {
        let has_new = |now: &&Queue| {
            let before = first.queues.iter().find(|it| it.name == now.name);
            increase(before.map_or(0, |it| it.dead_total), now.dead_total) > 0
        };
        let queues: Vec<_> = second
            .queues
            .iter()
            .filter(has_new)
            .map(|it| &it.name)
            .collect();
        let mut text = counted(count, "new dead letter");
        if !queues.is_empty() {
            text += &format!(" in {}", some_of(&queues));
        }
        TASKS_DIED.found("", text)
    });

    let mut found: Vec<_> = dropped.chain(died).map(|it| reported(second, it)).collect();
    mute::apply(&second.mutes, &mut found);
    found
}

/// Messages dropped between two snapshots, by reason.
pub fn dropped_between(first: &Mesh, second: &Mesh) -> BTreeMap<String, u64> {
    let mut dropped = BTreeMap::new();
    for now in overviews(second).map(|it| &it.node) {
        // Skip a node that did not answer the first time. It counts since its start, so its drops
        // may be old.
        let Some(before) = overviews(first).find(|it| it.node.name == now.name) else {
            continue;
        };
        for (reason, count) in &now.dropped_messages {
            let earlier = before.node.dropped_messages.get(reason).unwrap_or(&0);
            if let more @ 1.. = increase(*earlier, *count) {
                *dropped.entry(reason.clone()).or_insert(0) += more;
            }
        }
    }
    dropped
}

/// The increase of a counter. A counter that has fallen belongs to a new process, which started at
/// 0.
fn increase(before: u64, now: u64) -> u64 {
    now.checked_sub(before).unwrap_or(now)
}

fn reported(mesh: &Mesh, finding: Finding) -> Finding {
    let node = mesh.node.clone();
    Finding { node, ..finding }
}
