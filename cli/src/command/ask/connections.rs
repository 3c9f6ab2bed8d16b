//! `zmesh connections`: the clients of one node, which of them are slow, and its endpoints.

use anyhow::Result;
use zmesh_node::report::current::{Connection, Connections, Endpoint};

use super::{AskArgs, query_and_print};
use crate::exit::Outcome;
use crate::output::Align::*;
use crate::output::{Table, age, bytes, thousands};

pub(crate) fn run(args: &AskArgs) -> Result<Outcome> {
    query_and_print(args, "connections", &[], table)
}

fn table(report: &Connections) -> String {
    if report.endpoints.is_empty() {
        clients_table(report)
    } else {
        format!(
            "{}\n\n{}",
            clients_table(report),
            endpoints_table(&report.endpoints)
        )
    }
}

/// A row for each connection, or a sentence if there is none.
fn clients_table(report: &Connections) -> String {
    if report.connections.is_empty() {
        return "no clients are connected".into();
    }

    let mut table = Table::new(&[
        ("ID", Right),
        ("PEER", Left),
        ("TYPE", Left),
        ("AGE", Right),
        ("PREFIXES", Right),
        ("PUBLISHED", Right),
        ("DELIVERED", Right),
        ("DROPPED", Right),
        ("BUFFER", Right),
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

/// A row for each endpoint, with its state and its last error.
fn endpoints_table(endpoints: &[Endpoint]) -> Table {
    let mut table = Table::new(&[
        ("ENDPOINT", Left),
        ("SOCKET", Left),
        ("NAME", Left),
        ("STATE", Left),
        ("CONNECTIONS", Right),
        ("LAST ERROR", Left),
    ]);
    for endpoint in endpoints {
        let error = match (&endpoint.last_error, endpoint.last_error_seconds) {
            (Some(error), Some(seconds)) => format!("{} ago: {error}", age(seconds)),
            _ => String::new(),
        };
        // Users know "standby" as the state of a node that owns no data, so show another word.
        let state = endpoint.state.replace("standby", "passive");
        table.row([
            format!("{} {}", endpoint.role, endpoint.address),
            endpoint.socket.clone().unwrap_or_default(),
            endpoint.name.clone().unwrap_or_default(),
            format!("{state} for {}", age(endpoint.state_seconds)),
            thousands(endpoint.connections.into()),
            error,
        ]);
    }
    table
}

/// Who a connection is, what it does, and why it is slow or was slow recently.
fn note(connection: &Connection) -> String {
    let full = connection.queue.iter().filter_map(|part| {
        let rule = match part.prefix.as_str() {
            "" => String::new(),
            prefix => format!(" for {prefix}"),
        };
        let since = age(part.full_for_seconds?);
        Some(format!("full for {since} ({}{rule})", part.policy))
    });

    let stuck = connection.stuck_for_seconds;
    let full = full
        .chain(stuck.map(|it| format!("stuck for {}", age(it))))
        .chain(
            connection
                .late_by_seconds()
                .map(|it| format!("{} behind", age(it))),
        );
    let dropped = connection.seconds_since_drop;
    let dropped = dropped.map(|seconds| format!("last drop {} ago", age(seconds)));
    let throttled = connection.paused.then(|| "throttled".to_string());
    let denied = connection.denied.iter().map(|(right, count)| {
        let count = thousands(*count);
        let names = connection.denied_names.get(right);
        let names = names.map_or(String::new(), |names| format!(" ({})", quoted(names)));
        format!("denied: {count} × {right}{names}")
    });

    let name = connection
        .program
        .iter()
        .map(ToString::to_string)
        .chain(connection.client.clone());
    let tenure = connection.name.iter().map(|name| {
        if connection.delivers {
            format!("{name}: active")
        } else {
            format!("{name}: passive")
        }
    });

    let endpoint = connection
        .endpoint
        .iter()
        .map(|it| format!("endpoint {it}"));
    let notes = name
        .chain(roles(connection))
        .chain(endpoint)
        .chain(tenure)
        .chain(denied)
        .chain(full)
        .chain(dropped)
        .chain(throttled);

    let notes: Vec<String> = notes.collect();
    notes.join(", ")
}

/// What a connection receives.
fn roles(connection: &Connection) -> impl Iterator<Item = String> {
    let all = [
        ("works for", &connection.work_queues),
        ("serves", &connection.services),
        ("subscribes to", &connection.prefixes),
        ("follows", &connection.follows),
    ];
    all.into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(verb, names)| format!("{verb} {}", quoted(names)))
        .chain(connection.truncated.then(|| "and more".into()))
}

/// Names in quotes, because they may be empty or contain commas.
fn quoted(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| format!("\"{name}\"")).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::current::QueuePart;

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
        let throttled = Connection {
            paused: true,
            ..Connection::default()
        };
        let refused = Connection {
            denied: [("publish".into(), 1200)].into(),
            denied_names: [("publish".into(), vec!["A".into(), "B, C".into()])].into(),
            ..Connection::default()
        };
        let passive = Connection {
            name: Some("desk".into()),
            ..Connection::default()
        };
        let shown = table(&Connections {
            connections: vec![slow, throttled, refused, passive],
            endpoints: Vec::new(),
        });
        assert!(shown.contains("desk: passive"), "{shown}");
        let note = "full for 1m 5s (drop-newest), full for 3s (drop-oldest for STOCK.), \
                    last drop 2s ago";
        assert!(shown.contains(note), "{shown}");
        assert!(shown.contains("throttled"), "{shown}");
        let denied = "denied: 1,200 × publish (\"A\", \"B, C\")";
        assert!(shown.contains(denied), "{shown}");
        assert_eq!(table(&Connections::default()), "no clients are connected");
    }

    #[test]
    fn endpoints_follow_the_clients() {
        let down = Endpoint {
            role: "connect".into(),
            address: "tcp://feed:1".into(),
            socket: Some("PUB".into()),
            state: "down".into(),
            state_seconds: 65.0,
            last_error: Some("refused\n".into()),
            last_error_seconds: Some(2.0),
            ..Endpoint::default()
        };
        let mut report = Connections {
            connections: Vec::new(),
            endpoints: vec![down],
        };
        let expected = "no clients are connected\n\n\
            ENDPOINT              SOCKET  NAME  STATE           CONNECTIONS  LAST ERROR\n\
            connect tcp://feed:1  PUB     -     down for 1m 5s            0  2s ago: refused\\n";
        assert_eq!(table(&report), expected);
        report.endpoints[0].state = "standby".into();
        assert!(table(&report).contains("passive for 1m 5s"));
        report.connections.push(Connection {
            endpoint: Some("ipc://a".into()),
            ..Connection::default()
        });
        assert!(table(&report).contains("endpoint ipc://a\n"));
    }

    #[test]
    fn the_answer_of_a_node_without_endpoints_is_read() {
        let report = serde_json::from_str(r#"{"connections":[]}"#).expect("an older answer");
        assert_eq!(table(&report), "no clients are connected");
    }
}
