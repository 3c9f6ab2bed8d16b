//! The faults that the mesh works around: relayed links, and members on standby.

use super::findings::{overviews, some_of};
use super::standby::{self, Severity};
use super::{Finding, Level};
use crate::report::current::{Member, Mesh, Overview};

pub(super) fn problems_of(mesh: &Mesh) -> impl Iterator<Item = Finding> {
    let members = mesh.members.iter().filter_map(on_standby);
    members.chain(overviews(mesh).filter_map(relayed))
}

fn on_standby(member: &Member) -> Option<Finding> {
    let it = standby::explain(member)?;
    let (level, text) = match it.severity {
        Severity::Intended => (Level::Ok, it.text),
        Severity::Passing => (Level::Warning, format!("{} ({})", it.text, it.remedy)),
        Severity::Failure => (Level::Critical, format!("{} ({})", it.text, it.remedy)),
    };
    let subject = format!("standby of {}", member.name);
    Some(Finding::new("members", level, subject, text))
}

fn relayed(overview: &Overview) -> Option<Finding> {
    let peers = Vec::from_iter(overview.links_relayed.keys().map(String::as_str));
    let name = &overview.node.name;
    let text = format!("link from {name} to {} is relayed", some_of(&peers));
    let subject = format!("relays of {name}");
    (!peers.is_empty()).then(|| Finding::new("links", Level::Warning, subject, text))
}
