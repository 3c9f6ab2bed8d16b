//! `zmesh owner TOPIC`: which node owns a topic.

use anyhow::Result;
use zmesh_node::report::current::Owner;

use super::{OwnerArgs, query_and_print};
use crate::exit::Outcome;
use crate::output::printable;

pub(crate) fn run(args: &OwnerArgs) -> Result<Outcome> {
    query_and_print(&args.ask, "owner", &[("topic", &args.topic)], format_owner)
}

fn format_owner(report: &Owner) -> String {
    let successors = if report.successors.is_empty() {
        "none".into()
    } else {
        report.successors.join(", ")
    };
    let shown = format!(
        "topic       {}\npartition   {}\nowner       {}\nsuccessors  {successors}",
        report.topic, report.partition, report.owner
    );
    shown.lines().map(printable).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_and_its_successors_are_named() {
        let report = Owner {
            topic: "T".into(),
            partition: 7,
            owner: "a".into(),
            successors: vec!["b".into(), "c".into()],
        };
        assert_eq!(
            format_owner(&report),
            "topic       T\npartition   7\nowner       a\nsuccessors  b, c"
        );
    }
}
