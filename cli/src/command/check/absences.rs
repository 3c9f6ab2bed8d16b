//! Absent members that may have the last copies of tasks or values.

use std::collections::BTreeSet;

use zmesh_node::report::current::Mesh;

use super::Level;
use super::findings::{Finding, overviews, some_of};
use crate::missing;

/// Both findings share it, so that one counts as lasting if it has just followed the other.
const SUBJECT: &str = "absent members";

pub(super) fn problems_of(mesh: &Mesh) -> impl Iterator<Item = Finding> {
    let awaited = BTreeSet::from_iter(overviews(mesh).flat_map(|it| &it.missing));
    let disks = &BTreeSet::from_iter(overviews(mesh).flat_map(|it| &it.absent_disks)) - &awaited;
    let awaited = names(&awaited)
        .map(|it| Finding::new("copies", Level::Critical, SUBJECT, missing::text(&it)));
    let disks = names(&disks).map(|it| {
        let text = format!("the disks of {it} may have data that the mesh lacks");
        Finding::new("copies", Level::Warning, SUBJECT, text)
    });
    awaited.into_iter().chain(disks)
}

fn names(members: &BTreeSet<&String>) -> Option<String> {
    let names = Vec::from_iter(members.iter().map(|it| it.as_str()));
    (!names.is_empty()).then(|| some_of(&names))
}
