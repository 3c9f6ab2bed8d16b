//! The findings that a node can know by itself.

mod data;
mod edges;
mod links;
mod members;
mod programs;
mod queues;
mod settings;

pub(crate) use self::edges::edge_name;
pub(crate) use self::settings::CERTIFICATE_NOTICE;
use super::{Facts, Finding, mute, sort};

/// How many cases of one finding a node reports.
const MAX_CASES: usize = 50;

/// The findings of a node, the worst first.
pub(crate) fn of_node(facts: Facts) -> Vec<Finding> {
    let parts = [
        members::findings,
        links::findings,
        data::findings,
        programs::findings,
        queues::findings,
        settings::findings,
        edges::findings,
    ];

    let mut found: Vec<_> = parts.iter().flat_map(|it| it(facts)).collect();
    mute::apply(&facts.local.configured.mutes, &mut found);
    sort(&mut found);
    let kinds = found.chunk_by(|a, b| a.name == b.name);
    let reported = |finding: &Finding| Finding {
        node: facts.name().into(),
        ..finding.clone()
    };
    kinds
        .flat_map(|it| it.iter().take(MAX_CASES))
        .map(reported)
        .collect()
}
