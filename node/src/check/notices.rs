//! The console's findings: those of `zmesh check`, and notices that should wake nobody.

use std::cmp::Reverse;

use super::findings::{between, now, overviews};
use super::words::counted;
use super::{Finding, Level, Snapshot};
use crate::report::current::{Mesh, Overview};

/// From this percentage of their memory on, last values may soon be evicted.
const KEPT_FULL_PERCENT: u64 = 90;

/// The problems of a snapshot, and the losses since an earlier one. The worst come first.
pub fn with_findings(earlier: &Mesh, snapshot: &Snapshot) -> Vec<Finding> {
    let (mesh, mut found) = (&snapshot.mesh, now(snapshot, None));
    found.extend(between(earlier, mesh));
    found.extend(dead_letters(mesh));
    found.extend(failed_requests(earlier, mesh));
    found.extend(overviews(mesh).filter_map(throttled));
    found.extend(overviews(mesh).filter_map(full_values));
    found.sort_by_key(|it| Reverse(it.level.code()));
    found
}

/// The number comes from the nodes' totals, because a snapshot lists only some queues.
fn dead_letters(mesh: &Mesh) -> Option<Finding> {
    let all: u64 = overviews(mesh).map(|it| it.tasks.dead).sum();
    let letters = counted(all, "dead letter");
    let (subject, text) = match mesh.queues.iter().find(|it| it.dead == all) {
        Some(queue) => (&*queue.name, format!("{letters} in {}", queue.name)),
        None => ("", letters),
    };
    (all > 0).then(|| Finding::new("dead_letters", Level::Warning, subject, text))
}

fn failed_requests(earlier: &Mesh, mesh: &Mesh) -> Vec<Finding> {
    let notice = |name: &str, text: String| Finding::new("requests", Level::Warning, name, text);
    let failing = mesh.services.iter().filter(|it| it.failed_per_second > 0.0);
    let mut found =
        Vec::from_iter(failing.map(|it| notice(&it.name, format!("requests fail: {}", it.name))));
    let failed = |it: &Overview| it.requests.failed_total.values().sum::<u64>();
    let has_more = |now: &Overview| {
        overviews(earlier).any(|it| it.node.name == now.node.name && failed(it) < failed(now))
    };
    if found.is_empty() && overviews(mesh).any(has_more) {
        found.push(notice("", "requests fail".into()));
    }
    found
}

fn throttled(overview: &Overview) -> Option<Finding> {
    let (name, count) = (&overview.node.name, overview.publishers_throttled.into());
    let text = format!("{} throttled at {name}", counted(count, "publisher"));
    (count > 0).then(|| Finding::new("throttled", Level::Warning, name, text))
}

fn full_values(overview: &Overview) -> Option<Finding> {
    let (name, kept) = (&overview.node.name, &overview.kept);
    let percent = kept
        .bytes
        .saturating_mul(100)
        .checked_div(kept.limit_bytes)?;
    let text = format!("last values take {percent} % of their memory at {name}");
    (percent >= KEPT_FULL_PERCENT).then(|| Finding::new("values", Level::Warning, name, text))
}
