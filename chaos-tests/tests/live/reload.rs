//! Settings that change in a running node: a SIGHUP reloads all of them, or none if one is not
//! permitted.
#![cfg(target_os = "linux")]

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;

use chaos_tests::live::mesh::new_cluster;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::socket::publish_until;
use chaos_tests::live::{Mesh, Node, Options, wait};
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat};
use tempfile::NamedTempFile;
use zmesh_node::report;

use crate::jobs::run;

/// Starts a node with a configuration file.
fn started_with(text: &str) -> (Node, NamedTempFile) {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    write(&file, text);
    let path = file.path().to_str().unwrap();
    let mut mesh = Mesh::start_with(1, &["--config", path]);
    (mesh.nodes.remove(0), file)
}

/// Replaces the content of the file.
fn write(file: &NamedTempFile, text: &str) {
    let mut file = file.reopen().unwrap();
    file.set_len(0).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

fn reloads(node: &Node, result: &str) -> u64 {
    let labels = format!("result=\"{result}\"");
    node.metric("zmesh_config_reloads_total", &labels)
}

/// Sends a SIGHUP, and waits until the node reports this result.
fn reload(node: &Node, result: &str) {
    let before = reloads(node, result);
    node.signal("HUP");
    wait::until_true(result, || reloads(node, result) == before + 1);
}

fn config_hash(node: &Node) -> u64 {
    node.metric("zmesh_config_hash", "")
}

#[test]
fn topics_get_one_order_for_all_publishers_while_the_node_runs() {
    let (node, file) = started_with("");
    let order = || {
        let answer: report::Explain = node.ask("/api/v1/explain?topic=ORDER.1").unwrap();
        answer.nodes[0].order.clone()
    };
    assert_eq!(order(), "publisher");
    write(&file, "[[topic]]\nprefix = \"ORDER.\"\norder = \"topic\"\n");
    reload(&node, "applied");
    assert_eq!(order(), "topic");
}

#[test]
fn queue_rules_change_while_messages_are_queued() {
    let (node, file) = started_with("queue-size = \"64KiB\"\n");
    let before = config_hash(&node);
    let mut slow = Raw::stuck(&node, "T");
    let full = || node.metric("zmesh_queues_full", "") == 1;
    let rules = "[[queue]]\nprefix = \"T\"\npolicy = \"drop-oldest\"\nsize = \"128KiB\"\n";
    write(&file, &format!("queue-size = \"1GiB\"\n{rules}"));
    reload(&node, "applied");
    assert!(!full(), "the default queue has space again");
    assert_ne!(config_hash(&node), before);
    publish_until(&node, "T", "the rule", || {
        let labels = "reason=\"queue_oldest\"";
        full() && node.metric("zmesh_messages_dropped_total", labels) > 0
    });
    let answer: report::Events = node.ask("/api/v1/events").unwrap();
    let reloaded = answer.events.iter().find(|it| it.event == "node.reloaded");
    let changes = &reloaded.expect("it is an event").fields["changes"];
    assert!(
        changes.starts_with("queue-size \"64KiB\" -> \"1GiB\""),
        "{changes}"
    );
    write(&file, "queue-size = \"64KiB\"\n");
    reload(&node, "applied");
    assert_eq!(config_hash(&node), before);
    // The subscriber gets all queued messages, even if their rules have changed.
    std::thread::scope(|scope| {
        scope.spawn(|| slow.until_closed());
        wait::until_true("nothing waits, and all is counted", || {
            let count = |name| node.metric(name, "");
            let gone =
                count("zmesh_messages_delivered_total") + count("zmesh_messages_dropped_total");
            count("zmesh_queued_bytes") == 0 && count("zmesh_messages_matched_total") == gone
        });
        node.signal("TERM");
    });
}

#[test]
fn the_memory_of_all_queues_changes_while_subscribers_wait() {
    let (node, file) = started_with("queue-budget = \"8MiB\"\n");
    let _hung = Raw::subscriber(&node, "T");
    let memory = || node.metric("zmesh_queue_memory_bytes", "");
    publish_until(&node, "T", "memory to be taken", || memory() > 4 << 20);
    write(&file, "queue-budget = \"1MiB\"\n");
    reload(&node, "applied");
    assert!((1..=1 << 20).contains(&memory()));
}

#[test]
fn a_change_that_needs_a_restart_refuses_all_changes() {
    let (node, file) = started_with("queue-size = \"1MiB\"\nzone = \"here\"\n");
    let before = config_hash(&node);
    write(
        &file,
        "queue-size = \"2MiB\"\nzone = \"there\"\nlog = \"debug\"\n",
    );
    reload(&node, "refused");
    let why = "the old ones stay: zone \"here\" -> \"there\": restart the node for that, or put it \
               back as it was";
    node.logged(why);
    write(&file, "queue-size = \n");
    reload(&node, "refused");
    let location = format!("{}:1", file.path().display());
    node.logged(&location);
    assert_eq!(config_hash(&node), before);
    write(&file, "zone = \"here\"\nqueue-size = \"1024KiB\"\n");
    reload(&node, "unchanged");
    assert_eq!(config_hash(&node), before);
    assert_eq!(reloads(&node, "applied"), 0);
}

#[test]
fn the_command_shows_the_result_of_a_reload() {
    let (node, file) = started_with("topic = 'A=keep=1'");
    let reload = |text| {
        write(&file, text);
        let output = run(&node, &["reload"]);
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code(), said)
    };
    for (text, code, expected) in [
        ("topic = 'A=keep=1'", 0, "nothing has changed"),
        (
            "topic = 'A=keep=1:keep-for=1h'",
            0,
            "older values are erased",
        ),
        ("zone = 'other'", 1, "restart the node for that"),
        ("queue-sise = 1", 1, "unknown key"),
    ] {
        let (status, said) = reload(text);
        assert!(status == Some(code) && said.contains(expected), "{said}");
    }
    assert_eq!(reloads(&node, "refused"), 2);
}

#[test]
fn the_log_level_changes() {
    let (node, file) = started_with("log = \"info\"\n");
    let expected = "client connected";
    drop(Raw::handshake(&node.client, "SUB"));
    write(&file, "log = \"debug\"\ndrain-timeout = \"7s\"\n");
    reload(&node, "applied");
    assert!(!node.log().contains(expected));
    drop(Raw::handshake(&node.client, "SUB"));
    node.logged(expected);
    assert!(node.log().contains("log \"info\" -> \"debug\""));
    assert_eq!(node.metric("zmesh_drain_timeout_seconds", ""), 7);
}

/// The file is a pipe, which blocks the node while it reads its settings.
#[test]
fn a_hangup_during_the_first_reading_of_the_settings_causes_a_reload() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("settings.toml");
    let mode = Mode::RUSR | Mode::WUSR;
    mknodat(CWD, &path, FileType::Fifo, mode, 0).unwrap();
    let options = Options::new("n1", &new_cluster());
    let mut node = Node::spawn(options.flags(&["--config", path.to_str().unwrap()]));
    let reader = || {
        // The pipe can be opened only when the node reads it.
        let mut pipe = File::options();
        let pipe = pipe
            .write(true)
            .custom_flags(OFlags::NONBLOCK.bits() as i32);
        wait::until("a reader", || pipe.open(&path).ok())
    };
    let give = |mut pipe: File| pipe.write_all(b"queue-size = \"2MiB\"\n").unwrap();
    let first = reader();
    node.signal("HUP");
    give(first);
    node.wait_ready();
    give(reader());
    wait::until_true("the second reading", || reloads(&node, "unchanged") == 1);
}
