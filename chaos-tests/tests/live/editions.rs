//! What `edition = 2` changes for a running mesh.
#![cfg(target_os = "linux")]

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use chaos_tests::live::socket::{connect, receive, receive_data, subscriber};
use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use serde_json::Value;

use crate::jobs::{printed, run};

const RULES: &str = r#"
work-queue = [
    { prefix = "", attempts = 20, outage = "6h" },
    { group-prefix = "", absence = "24h", attempts = 20 },
    { name = "mails", time = "2m" },
]
service = [{ prefix = "", deadline = "9s" }, { name = "risk", deadline = "9s", breaker = 3 }]
"#;

/// A DEALER socket that has sent this message.
fn client(node: &Node, frames: &[&str]) -> zmq::Socket {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    socket.send_multipart(frames, 0).unwrap();
    socket
}

fn next(socket: &zmq::Socket) -> Vec<String> {
    let frames = receive(socket, TIMEOUT).expect("a message").into_iter();
    frames.map(|it| String::from_utf8(it).unwrap()).collect()
}

/// The names and levels of the findings about settings.
fn findings(node: &Node) -> Vec<String> {
    let report: Value = serde_json::from_slice(&run(node, &["check", "--json"]).stdout).unwrap();
    let all = report["findings"].as_array().unwrap().iter();
    let about_settings = all.filter(|it| it["check"] == "settings");
    let shown = about_settings.map(|it| format!("{} {}", it["name"], it["level"]));
    shown.map(|it| it.replace('"', "")).collect()
}

/// The words of the line about a setting.
fn setting(node: &Node, command: &[&str], key: &str) -> String {
    let text = printed(node, command);
    let line = text.lines().find(|it| it.starts_with(&format!("{key}  ")));
    let words = line.expect(&text)[key.len()..].split_whitespace();
    Vec::from_iter(words).join(" ")
}

#[test]
fn a_mesh_changes_its_edition_node_by_node_and_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let file = |node: usize| folder.path().join(format!("{node}.toml"));
    (0..3).for_each(|node| fs::write(file(node), RULES).unwrap());
    let mesh = Mesh::start_each(3, |node, options| {
        options.flags(&["--config", file(node).to_str().unwrap()])
    });
    let first = &mesh.nodes[0];
    let join = ["$zmesh.subscribe", "ORDER.", "billing", "10"];
    assert_eq!(next(&client(first, &join))[0], "$zmesh.subscribed");
    let write = |body: &str| {
        printed(first, &["push", "mails", body, "--ack"]);
        printed(first, &["pub", "ORDER.new", body, "--ack"]);
    };
    write("before");
    assert_eq!(findings(first), ["rule_incomplete minor"]);
    assert_eq!(setting(first, &["queue", "mails"], "attempts"), "5 default");

    let mixed = ["editions_differ minor", "rule_incomplete minor"];
    for (number, node) in mesh.nodes.iter().enumerate() {
        fs::write(file(number), format!("edition = 2{RULES}")).unwrap();
        assert!(printed(node, &["reload"]).contains("edition 1 -> 2"));
        write(&number.to_string());
        let expected = if number < 2 { &mixed[..] } else { &[] };
        wait::until_true("the findings", || findings(first) == expected);

        let group = printed(first, &["queue", "settings", "$group.billing"]);
        assert_eq!(group.contains("for consumers at"), number < 2, "{group}");
    }

    let mails = |key| setting(first, &["queue", "mails"], key);
    assert_eq!(mails("attempts"), "20 prefix = \"\"");
    assert_eq!(mails("time"), "2m name = \"mails\"");
    let billing = |key| setting(first, &["queue", "settings", "$group.billing"], key);
    assert_eq!(billing("absence"), "24h group-prefix = \"\"");
    assert_eq!(billing("absence without acks"), "10m default");
    assert_eq!(
        setting(first, &["services", "risk"], "breaker"),
        "3 name = \"risk\""
    );

    let written = BTreeSet::from(["before", "0", "1", "2"].map(String::from));
    for frames in [&join[..], &["$zmesh.work", "mails", "10"]] {
        let worker = client(first, frames);
        let tasks = std::iter::repeat_with(|| next(&worker)).filter(|it| !it[0].starts_with('$'));
        let bodies = tasks.take(4).map(|mut it| it.pop().unwrap());
        assert_eq!(BTreeSet::from_iter(bodies), written);
    }
}

#[test]
fn a_group_without_acks_survives_the_orderly_end_of_its_consumer() {
    let mesh = Mesh::start_with(1, &["--edition=2"]);
    let (node, join) = (&mesh.nodes[0], ["$zmesh.subscribe", "ORDER.", "billing"]);
    let old = client(node, &join);
    assert_eq!(next(&old)[0], "$zmesh.subscribed");
    let leave = ["$zmesh.unsubscribe", "ORDER.", "billing"];
    old.send_multipart(leave, 0).unwrap();
    wait::until_true("its end", || {
        node.queues().iter().all(|it| it.workers.is_empty())
    });
    printed(node, &["pub", "ORDER.new", "17", "--ack"]);

    let new = client(node, &join);
    let mut messages = std::iter::repeat_with(|| next(&new));
    assert_eq!(messages.find(|it| it[0] == "ORDER.new").unwrap()[1], "17");
}

#[test]
fn a_node_that_starts_alone_acks_no_message_for_a_group_that_it_has_missed() {
    let mut stored = StoredMesh::start(3, &["--edition=2", "--min-copies=2"]);
    printed(&stored.mesh.nodes[0], &["push", "jobs", "task", "--ack"]);
    stored.mesh.nodes[0].kill();
    let join = ["$zmesh.subscribe", "ORDER.", "billing", "10"];
    assert_eq!(
        next(&client(&stored.mesh.nodes[1], &join))[0],
        "$zmesh.subscribed"
    );
    printed(&stored.mesh.nodes[1], &["pub", "ORDER.1", "early", "--ack"]);
    let others = &mut stored.mesh.nodes[1..];
    others.iter().for_each(|it| it.signal("STOP"));
    others.iter_mut().for_each(|it| it.kill());

    stored.mesh.nodes[0].restart();
    let alone = &stored.mesh.nodes[0];
    let reader = subscriber(&zmq::Context::new(), alone.endpoint(), &["ORDER."]);
    let writer = client(alone, &["$zmesh.publish", "1", "ORDER.2", "late"]);
    receive_data(&reader, TIMEOUT).expect("subscribers do not wait");
    assert_eq!(receive(&writer, Duration::from_secs(2)), None);

    stored.start_all([1, 2]);
    assert_eq!(next(&writer)[0], "$zmesh.published");
    let member = client(&stored.mesh.nodes[1], &join);
    let mut messages = std::iter::repeat_with(|| next(&member));
    assert!(messages.any(|it| it.last().is_some_and(|it| it == "late")));
}
