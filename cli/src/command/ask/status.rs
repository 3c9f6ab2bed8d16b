//! `zmesh status`: the state of one node.

use std::collections::BTreeMap;

use anyhow::Result;
use zmesh_node::findings::words::uplink_state;
use zmesh_node::report::current::{Edges, Node};

use super::{AskArgs, query_and_print};
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::{age, bytes, counted, printable, thousands};

pub(crate) fn run(args: &AskArgs) -> Result<Outcome> {
    query_and_print(args, "node", &[], |node| {
        format_status(node) + &uplink_line(args).unwrap_or_default()
    })
}

/// The line about the uplink of an edge. Older nodes do not know this request.
fn uplink_line(args: &AskArgs) -> Option<String> {
    let Ok(Answer::Body(body)) = http::get(args.target.node(), "edges", &[]) else {
        return None;
    };
    let uplink = serde_json::from_str::<Edges>(&body).ok()?.uplink?;
    Some(format!(
        "\n{:<11} {}",
        "uplink",
        printable(&uplink_state(&uplink))
    ))
}

/// The node's status, with a label and a value in each line.
fn format_status(report: &Node) -> String {
    let published = volume(report.taken_messages, report.taken_bytes);
    let delivered = volume(report.delivered_messages, report.delivered_bytes);
    let rows = [
        (
            "node",
            format!("{} in cluster {}", report.name, report.cluster),
        ),
        (
            "state",
            format!("{}, up {}", report.state, age(report.uptime_seconds)),
        ),
        ("version", report.version.clone()),
        ("encryption", describe_encryption(report)),
        ("client", report.client.clone()),
        ("gossip", report.gossip.clone()),
        ("link", report.link.clone()),
        (
            "view",
            format!(
                "{}, {}",
                counted(report.view_size.into(), "node"),
                report.view_hash
            ),
        ),
        ("owns", counted(report.partitions.into(), "partition")),
        ("clients", describe_clients(report)),
        ("published", published),
        ("forwarded", counted(report.forwarded_messages, "message")),
        ("delivered", delivered),
        ("dropped", by_reason(&report.dropped_messages)),
        ("closed", by_reason(&report.closed_connections)),
        ("in flight", bytes(report.undone_bytes)),
    ];

    rows.iter()
        .map(|(name, value)| format!("{name:<11} {}", printable(value)))
        .collect::<Vec<_>>()
        .join("\n")
}

fn describe_encryption(report: &Node) -> String {
    let meaning = match report.encryption.as_str() {
        "off" => ": everyone who can reach the node can connect",
        "optional" => ": some connections without a key are accepted",
        "" => "unknown: the node has an older version",
        _ => "",
    };
    format!("{}{meaning}", report.encryption)
}

fn describe_clients(report: &Node) -> String {
    let connections = thousands(report.connections.into());
    let prefixes = report.subscriptions.into();
    let prefixes = match prefixes {
        1 => "1 prefix".into(),
        _ => format!("{} prefixes", thousands(prefixes)),
    };
    format!("{connections} connected, {prefixes}")
}

fn volume(messages: u64, size: u64) -> String {
    format!("{}, {}", counted(messages, "message"), bytes(size))
}

/// The total, then the count of each reason that is not zero.
fn by_reason(counts: &BTreeMap<String, u64>) -> String {
    let sum = counts
        .values()
        .fold(0u64, |sum, count| sum.saturating_add(*count));
    let reasons: Vec<String> = counts
        .iter()
        .filter(|(_, count)| **count > 0)
        .map(|(reason, count)| format!("{reason} {}", thousands(*count)))
        .collect();
    if reasons.is_empty() {
        thousands(sum)
    } else {
        format!("{} ({})", thousands(sum), reasons.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_are_summed_and_listed_by_reason() {
        let reason = |name: &str, count| (name.to_string(), count);
        let counts = [
            reason("queue_full", 1200),
            reason("unreachable", 34),
            reason("no", 0),
        ];
        let report = Node {
            dropped_messages: counts.into(),
            ..Node::default()
        };
        let shown = format_status(&report);
        assert!(
            shown.contains("dropped     1,234 (queue_full 1,200, unreachable 34)"),
            "{shown}"
        );
        assert!(shown.contains("published   0 messages"), "{shown}");
        assert!(shown.contains("closed      0"), "{shown}");
    }
}
