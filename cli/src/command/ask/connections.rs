//! `zmesh connections`: the clients of one node, and which of them are slow.

use anyhow::Result;
use zmesh_node::report::{Connection, Connections};

use super::{AskArgs, answer};
use crate::exit::Outcome;
use crate::output::Align::*;
use crate::output::{Table, age, bytes, thousands};

pub(crate) fn run(args: &AskArgs) -> Result<Outcome> {
    answer(args, "connections", &[], table)
}

fn table(report: &Connections) -> String {
    if report.connections.is_empty() {
        return "no clients are connected".into();
    }
    let mut table = Table::new(&[
        ("ID", Right),
        ("PEER", Left),
        ("TYPE", Left),
        ("AGE", Right),
        ("PREFIXES", Right),
        ("TAKEN", Right),
        ("DELIVERED", Right),
        ("DROPPED", Right),
        ("QUEUE", Right),
        ("IN FLIGHT", Right),
        ("NOTE", Left),
    ]);
    for connection in &report.connections {
        table.row([
            connection.id.to_string(),
            connection.peer.clone(),
            connection.socket_type.clone(),
            age(connection.age_seconds),
            thousands(connection.subscriptions.into()),
            thousands(connection.taken_messages),
            thousands(connection.delivered_messages),
            thousands(connection.dropped_messages),
            bytes(connection.queue_bytes),
            bytes(connection.undone_bytes),
            note(connection),
        ]);
    }
    table.to_string()
}

/// Why a connection is slow, or was slow recently.
fn note(connection: &Connection) -> String {
    let full = connection.queue.iter().filter_map(|part| {
        let rule = match part.prefix.as_str() {
            "" => String::new(),
            prefix => format!(" for {prefix}"),
        };
        let since = age(part.full_for_seconds?);
        Some(format!("full for {since} ({}{rule})", part.policy))
    });
    let dropped = connection.seconds_since_drop;
    let dropped = dropped.map(|seconds| format!("last drop {} ago", age(seconds)));
    let held = connection.paused.then(|| "throttled".to_string());
    let denied = connection.denied.iter().map(|(right, count)| {
        let count = thousands(*count);
        let names = connection.denied_names.get(right);
        let names = names.map_or(String::new(), |names| format!(" ({})", quoted(names)));
        format!("denied: {count} × {right}{names}")
    });
    let name = connection.client.iter().cloned();
    let standing = connection
        .name
        .iter()
        .map(|name| match connection.delivers {
            true => format!("{name}: delivers"),
            false => format!("{name}: stands by"),
        });
    let notes = name
        .chain(standing)
        .chain(denied)
        .chain(full)
        .chain(dropped)
        .chain(held);
    let notes: Vec<String> = notes.collect();
    notes.join(", ")
}

/// Names in quotes, because they may be empty or contain commas.
fn quoted(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| format!("\"{name}\"")).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::QueuePart;

    #[test]
    fn a_slow_client_is_marked() {
        let part = |prefix: &str, policy: &str, full_for_seconds| QueuePart {
            prefix: prefix.into(),
            policy: policy.into(),
            full_for_seconds,
            ..QueuePart::default()
        };
        let slow = Connection {
            queue: vec![
                part("", "drop-newest", Some(65.0)),
                part("STOCK.", "drop-oldest", Some(3.0)),
                part("FX", "block", None),
            ],
            seconds_since_drop: Some(2.0),
            ..Connection::default()
        };
        let held = Connection {
            paused: true,
            ..Connection::default()
        };
        let refused = Connection {
            denied: [("publish".into(), 1200)].into(),
            denied_names: [("publish".into(), vec!["A".into(), "B, C".into()])].into(),
            ..Connection::default()
        };
        let standing_by = Connection {
            name: Some("desk".into()),
            ..Connection::default()
        };
        let shown = table(&Connections {
            connections: vec![slow, held, refused, standing_by],
        });
        assert!(shown.contains("desk: stands by"), "{shown}");
        let note = "full for 1m 5s (drop-newest), full for 3s (drop-oldest for STOCK.), \
                    last drop 2s ago";
        assert!(shown.contains(note), "{shown}");
        assert!(shown.contains("throttled"), "{shown}");
        let denied = "denied: 1,200 × publish (\"A\", \"B, C\")";
        assert!(shown.contains(denied), "{shown}");
        assert_eq!(table(&Connections::default()), "no clients are connected");
    }
}
