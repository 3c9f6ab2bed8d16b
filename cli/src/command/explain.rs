//! `zmesh explain TOPIC`: shows the path of messages on a topic, and the reason for it.

use anyhow::Result;
use zmesh_node::report::current::{Explain, ExplainNode};

use super::ask::{AskArgs, query_and_print};
use crate::exit::Outcome;
use crate::output::Align::*;
use crate::output::{Table, age, counted, printable, thousands};

const EXAMPLES: &str = "\
Examples:
  zmesh explain STOCK.AAPL
  zmesh explain STOCK.AAPL --json | jq -r .why

Each row is one node, with the number of its clients that subscribe to the topic, their prefixes,
and what happens when their buffer is full. LAST DROP is the last message of the topic's partition
that was dropped there.";

/// `zmesh explain`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ExplainArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// Name of the topic
    topic: String,
}

pub(crate) fn run(args: &ExplainArgs) -> Result<Outcome> {
    query_and_print(
        &args.ask,
        "explain",
        &[("topic", &args.topic)],
        format_explanation,
    )
}

/// The topic's path and ownership, followed by the table of nodes.
fn format_explanation(report: &Explain) -> String {
    let successors = if report.successors.is_empty() {
        "none".into()
    } else {
        report.successors.join(", ")
    };
    let mut rows = vec![
        ("topic", report.topic.clone()),
        ("path", path(report).into()),
    ];
    let ownership = [
        ("key", report.key.clone()),
        ("partition", thousands(report.partition.into())),
        ("owner", report.owner.clone()),
        ("why", report.why.clone()),
        ("successors", successors),
        ("view", report.view_hash.clone()),
    ];
    if has_owner(report) {
        rows.extend(ownership);
    }
    rows.push(("wanted by", wanted_by(report)));
    if report.work_queue {
        let note = "a work queue has this name, but gets only pushed tasks: see `zmesh queue`";
        rows.push(("note", note.into()));
    }

    let rows: Vec<String> = rows
        .iter()
        .map(|(name, value)| format!("{name:<11} {}", printable(value)))
        .collect();
    format!("{}\n\n{}", rows.join("\n"), table(report))
}

/// Whether messages go through the owner: only if the topic has one order for all publishers.
fn has_owner(report: &Explain) -> bool {
    !report.nodes.iter().any(is_direct)
}

fn path(report: &Explain) -> &'static str {
    if has_owner(report) {
        "through its owner, for one order of all publishers"
    } else {
        "from each publisher's node directly to the subscribers' nodes"
    }
}

fn is_direct(node: &ExplainNode) -> bool {
    node.order == "publisher"
}

fn wanted_by(report: &Explain) -> String {
    let nodes = &report.nodes;
    let subscribers = nodes.iter().map(|node| u64::from(node.subscribers)).sum();
    let subscribed_nodes = nodes.iter().filter(|node| node.subscribers > 0).count();
    let subscribers = (subscribers > 0).then(|| {
        format!(
            "{} at {subscribed_nodes} of {}",
            counted(subscribers, "subscriber"),
            counted(nodes.len() as u64, "node")
        )
    });

    let all: Vec<_> = subscribers
        .into_iter()
        .chain(other_receivers(report))
        .collect();
    if !all.is_empty() {
        all.join(", ")
    } else if report.kept {
        "none: only its last values are stored".into()
    } else {
        "none: messages are accepted and discarded".into()
    }
}

/// The groups and the followers of a topic.
pub(super) fn other_receivers(report: &Explain) -> Vec<String> {
    let groups = report.groups.iter().map(|it| format!("group {it}"));
    let followers = (report.followers > 0).then(|| counted(report.followers, "follower"));
    groups.chain(followers).collect()
}

/// A row for each node, with its subscribers to the topic and its last drop.
fn table(report: &Explain) -> Table {
    let mut table = Table::new(&[
        ("NODE", Left),
        ("SUBSCRIBERS", Right),
        ("PREFIXES", Left),
        ("CLIENTS", Left),
        ("WHEN FULL", Left),
        ("LAST DROP", Left),
        ("NOTE", Left),
    ]);
    for node in &report.nodes {
        let drop = node
            .last_drop
            .as_ref()
            .map(|it| format!("{}, {} ago", it.reason, age(it.seconds_ago)));
        let prefixes = node.prefixes.iter().map(|it| format!("{it:?}"));
        table.row([
            node.name.clone(),
            match node.error {
                Some(_) => "?".into(),
                None => thousands(node.subscribers.into()),
            },
            prefixes.collect::<Vec<_>>().join(" "),
            format_clients(node),
            node.queue_policy.clone(),
            drop.unwrap_or_default(),
            note(report, node),
        ]);
    }
    table
}

/// The first addresses, and the number of the others.
fn format_clients(node: &ExplainNode) -> String {
    const SHOWN: usize = 3;
    let shown = &node.clients[..node.clients.len().min(SHOWN)];
    let more = u64::from(node.subscribers).saturating_sub(shown.len() as u64);
    let more = (more > 0 && node.error.is_none()).then(|| format!("and {} more", thousands(more)));
    let all: Vec<String> = shown.iter().cloned().chain(more).collect();
    all.join(" ")
}

fn note(report: &Explain, node: &ExplainNode) -> String {
    if let Some(error) = &node.error {
        return format!("did not answer: {error}");
    }

    let ExplainNode {
        owner, sends_to, ..
    } = node;
    let mut notes = Vec::new();
    if has_owner(report) && node.name == report.owner {
        notes.push("owner".to_string());
    }
    if has_owner(report) && *owner != report.owner {
        notes.push(format!("thinks that {owner} is the owner: views differ"));
    }
    if !is_direct(node) && !sends_to.is_empty() && sends_to != owner {
        notes.push(format!("link to {owner} is down, {sends_to} stands in"));
    }
    if node.moving {
        notes.push("moving: waits for the old owner".to_string());
    }
    if node.undone_messages > 0 {
        notes.push(format!("{} in flight", thousands(node.undone_messages)));
    }
    notes.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::current::LastDrop;

    fn node(name: &str, subscribers: u32) -> ExplainNode {
        ExplainNode {
            name: name.into(),
            owner: "n1".into(),
            subscribers,
            queue_policy: "drop-newest".into(),
            ..ExplainNode::default()
        }
    }

    #[test]
    fn owner_subscribers_and_the_last_drop_are_shown() {
        let reader = ExplainNode {
            prefixes: vec!["ST".into(), "\u{1b}[2J".into()],
            clients: vec!["10.0.0.1:1".into()],
            last_drop: Some(LastDrop {
                reason: "queue_full".into(),
                seconds_ago: 65.0,
            }),
            ..node("n2", 5)
        };
        let report = Explain {
            topic: "STOCK".into(),
            owner: "n1".into(),
            why: "it comes first".into(),
            nodes: vec![node("n1", 0), reader],
            ..Explain::default()
        };
        let shown = format_explanation(&report);
        assert!(shown.contains("why         it comes first"), "{shown}");
        assert!(shown.contains("5 subscribers at 1 of 2 nodes"), "{shown}");
        assert!(shown.contains("10.0.0.1:1 and 4 more"), "{shown}");
        assert!(shown.contains("queue_full, 1m 5s ago"), "{shown}");
        assert!(!shown.contains('\u{1b}'), "{shown}");
    }

    #[test]
    fn groups_followers_and_stored_values_count_as_wanted() {
        let mut report = Explain {
            nodes: vec![node("n1", 0)],
            kept: true,
            ..Explain::default()
        };
        assert_eq!(wanted_by(&report), "none: only its last values are stored");
        (report.groups, report.followers) = (vec!["billing".into()], 2);
        assert_eq!(wanted_by(&report), "group billing, 2 followers");
    }

    #[test]
    fn a_topic_without_one_order_shows_no_owner() {
        let direct = ExplainNode {
            order: "publisher".into(),
            ..node("n1", 1)
        };
        let shown = format_explanation(&Explain {
            owner: "n1".into(),
            nodes: vec![direct],
            ..Explain::default()
        });
        for word in ["owner", "partition", "successors"] {
            assert!(!shown.contains(word), "{shown}");
        }
    }

    #[test]
    fn a_different_route_and_a_silent_node_are_marked() {
        let cut_off = ExplainNode {
            owner: "n2".into(),
            sends_to: "n1".into(),
            ..node("n3", 0)
        };
        let silent = ExplainNode {
            error: Some("no answer".into()),
            ..ExplainNode::default()
        };
        let report = Explain {
            owner: "n2".into(),
            nodes: vec![node("n1", 0), cut_off, silent],
            ..Explain::default()
        };
        let shown = format_explanation(&report);
        assert!(shown.contains("thinks that n1 is the owner"), "{shown}");
        assert!(shown.contains("did not answer: no answer"), "{shown}");
        let detour = "link to n2 is down, n1 stands in";
        assert_eq!(shown.matches(detour).count(), 1, "{shown}");
        assert!(shown.contains("none: messages"), "{shown}");
    }
}
