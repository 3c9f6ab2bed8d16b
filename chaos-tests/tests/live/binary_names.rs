//! Topics and names can contain arbitrary bytes. Metrics, logs and commands show each of them as
//! distinct text.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};
use std::slice;

use chaos_tests::live::options::zmesh;
use chaos_tests::live::prometheus::Prometheus;
use chaos_tests::live::raw::{self, Raw};
use chaos_tests::live::socket::{connect, publisher};
use chaos_tests::live::{Mesh, wait};
use zmesh_node::report;
use zmesh_partition::Partition;

/// Names with their text. Without an escaped backslash, the last two would have the same text.
const NAMES: [(&[u8], &str); 9] = [
    (b"nul\0", r"nul\x00"),
    (b"escape\x1b[2J", r"escape\x1b[2J"),
    (b"\"quoted\\\"", r#""quoted\""#),
    (b"two\nlines", r"two\x0alines"),
    ("größe".as_bytes(), "größe"),
    (b"tab\t", r"tab\x09"),
    (b"\xfe", r"\xfe"),
    (b"\xff", r"\xff"),
    (br"\xff", r"\x5cxff"),
];

#[test]
fn prometheus_has_a_series_for_each_name() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let context = zmq::Context::new();
    let publisher = publisher(&context, node.endpoint());
    let pusher = connect(&context, zmq::PUSH, &[node.endpoint()]);
    // Only the busiest topics have a series.
    let expected: BTreeSet<String> = NAMES.iter().map(|(_, it)| it.to_string()).collect();
    let publish = || {
        for (name, _) in NAMES {
            publisher.send_multipart([name, b"body"], 0).unwrap();
        }
    };
    wait::until_true("all topics", || {
        publish();
        let topics = node.ask::<report::Topics>("/api/v1/topics");
        let topics = topics.map(|it| it.topics).unwrap_or_default().into_iter();
        topics.map(|it| it.topic).collect::<BTreeSet<_>>() == expected
    });
    for (name, _) in NAMES {
        pusher.send_multipart([name, b"body"], 0).unwrap();
    }
    wait::until_true("all tasks", || {
        node.metric("zmesh_tasks", "state=\"ready\"") == NAMES.len() as u64
    });

    let mut promtool = Command::new("promtool");
    promtool.args(["check", "metrics"]).stdin(Stdio::piped());
    let mut check = promtool
        .spawn()
        .expect("promtool: `make setup` installs it");
    let page = node.page("/metrics").unwrap();
    let mut stdin = check.stdin.take().unwrap();
    stdin.write_all(page.as_bytes()).unwrap();
    drop(stdin);
    assert!(check.wait().unwrap().success());

    let prometheus = Prometheus::start(slice::from_ref(&node.client), None, None);
    let labels = |metric: &str, label: &str| -> BTreeSet<String> {
        let series = prometheus.query(metric).unwrap_or_default().into_iter();
        series
            .filter_map(|it| it.labels.get(label).cloned())
            .collect()
    };
    wait::until_true("the queues", || {
        labels("zmesh_queue_tasks", "queue") == expected
    });
    // The label of all other topics cannot be used by a topic.
    let mut expected = expected;
    expected.extend(["_other".into(), r"\x5fother".into()]);
    wait::until_true("the topics", || {
        publish();
        publisher.send_multipart(["_other", "body"], 0).unwrap();
        labels("zmesh_topic_messages_total", "topic") == expected
    });
}

#[test]
fn a_name_cannot_forge_a_line_of_the_log() {
    let mesh = Mesh::start_with(1, &["--log", "debug"]);
    let node = &mesh.nodes[0];
    let mut client = Raw::connect(&node.client);
    let socket_type = "\x1b[2J\u{9b}\nforged";
    client.send(&[&raw::greeting(0)[..], &raw::ready(socket_type)].concat());
    client.until_closed();
    wait::until_true("the refused client in the log", || {
        node.log().contains("forged")
    });
    let log = node.log();
    let lines: Vec<&str> = log.lines().collect();
    assert!(!lines.iter().any(|it| it.starts_with("forged")), "{log:?}");
    assert!(
        !lines.iter().any(|it| it.contains(char::is_control)),
        "{log:?}"
    );
}

#[test]
fn commands_accept_a_topic_in_its_shown_form() {
    let mesh = Mesh::start(1);
    let mut explain = zmesh();
    explain.args(["explain", "--json", "--node", &mesh.nodes[0].client]);
    let output = explain.arg(r"\xff\xfe").output().unwrap();
    let explained: report::Explain = serde_json::from_slice(&output.stdout).unwrap();
    let [bytes, text] = [&b"\xff\xfe"[..], br"\xff\xfe"].map(|it| Partition::of_topic(it).get());
    assert_ne!(bytes, text);
    assert_eq!(explained.partition, bytes);
}
