//! Members that are away with the last copies of tasks or values, or have lost them.

use std::collections::BTreeSet;

use super::findings::{overviews, some_of};
use super::words::missing_data;
use super::{Finding, Level};
use crate::report::current::Mesh;

/// All findings share it, so that one counts as lasting if it has just followed another.
const SUBJECT: &str = "absent members";

pub(super) fn problems_of(mesh: &Mesh) -> impl Iterator<Item = Finding> {
    let awaited = BTreeSet::from_iter(overviews(mesh).flat_map(|it| &it.missing));
    let disks = &BTreeSet::from_iter(overviews(mesh).flat_map(|it| &it.absent_disks)) - &awaited;
    let is_running = |name: &&String| overviews(mesh).any(|it| it.node.name == **name);
    let named = overviews(mesh).flat_map(|it| &it.absent_disks);
    let lost = BTreeSet::from_iter(named.filter(is_running));
    let level = match lost.is_disjoint(&awaited) {
        true => Level::Warning,
        false => Level::Critical,
    };
    let (awaited, disks) = (&awaited - &lost, &disks - &lost);
    let lost = names(&lost).map(|it| {
        let text = format!(
            "{it} returned without data that may have no other copy (restore a backup, and run \
             `zmesh accept-loss`)"
        );
        Finding::new("copies", level, SUBJECT, text)
    });
    let is_seed = |name: &&String| overviews(mesh).any(|it| it.node.silent_seeds.contains(name));
    let describe = match awaited.iter().all(is_seed) {
        true => unmet_seeds,
        false => missing_data,
    };
    let awaited =
        names(&awaited).map(|it| Finding::new("copies", Level::Critical, SUBJECT, describe(&it)));
    let disks = names(&disks).map(|it| {
        let text = format!("the disks of {it} may have data that the mesh lacks");
        Finding::new("copies", Level::Warning, SUBJECT, text)
    });
    awaited.into_iter().chain(lost).chain(disks)
}

/// A node that has met nobody cannot know whether its mesh has data.
fn unmet_seeds(seeds: &str) -> String {
    format!(
        "data may be missing without {seeds}, unless the mesh is new (start these seeds, or run \
         `zmesh doctor`)"
    )
}

fn names(members: &BTreeSet<&String>) -> Option<String> {
    let names = Vec::from_iter(members.iter().map(|it| it.as_str()));
    (!names.is_empty()).then(|| some_of(&names))
}
