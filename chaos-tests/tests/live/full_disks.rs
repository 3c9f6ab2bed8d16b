//! Nodes whose disk is full, or whose files reach `ulimit -f`.

use std::fs;
use std::time::Duration;

use chaos_tests::live::options::Options;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::{Mesh, Node, wait};

use crate::jobs::{printed, run};

/// A node with a disk of 8 MiB, which a command has prepared.
fn on_small_disk(path: &str, command: &str) -> Mesh {
    let mount = format!("mount -t tmpfs -o size=8m none {path}");
    let script = format!("{mount} && (cd {path} && {command}) && exec \"$0\" \"$@\"");
    Mesh::start_each(1, |_, _| {
        let options = Options::new("n1", "formats").flags(&["--data-dir", path]);
        options.wrapped(&["unshare", "--mount", "sh", "-c", &script])
    })
}

#[test]
fn a_full_disk_makes_only_pushers_wait() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    let mesh = on_small_disk(path, "true");
    let node = &mesh.nodes[0];
    let ballast = format!("/proc/{}/root{path}/ballast", node.pid());
    assert!(fs::write(&ballast, vec![1; 8 << 20]).is_err());
    let client = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let body = "x".repeat(1 << 20);
    client
        .send_multipart(["$zmesh.push", "1", "jobs", &body], 0)
        .unwrap();
    node.logged("free some space");
    assert!(node.metric("zmesh_disk_failures_total", "") > 0);
    assert_eq!(run(node, &["check"]).status.code(), Some(2));
    client
        .send_multipart(["$zmesh.publish", "2", "news", "x"], 0)
        .unwrap();
    assert_eq!(
        receive(&client, wait::TIMEOUT).unwrap()[0],
        b"$zmesh.published"
    );
    fs::remove_file(ballast).unwrap();
    let ack = || receive(&client, wait::TIMEOUT).unwrap().remove(0);
    // On a busy machine, the push can time out first.
    while ack() != b"$zmesh.pushed" {
        client
            .send_multipart(["$zmesh.push", "1", "jobs", &body], 0)
            .unwrap();
    }
    assert_eq!(node.queues()[0].ready, 1);
}

#[test]
fn a_limit_for_the_size_of_files_counts_as_a_full_disk() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", folder.path().to_str().unwrap()];
    let limit = ["prlimit", "--fsize=10000000"];
    let mesh = Mesh::start_each(1, |_, options| options.flags(&flags).wrapped(&limit));
    assert!((1..200).contains(&push_large(&mesh.nodes[0], 200)));
    mesh.nodes[0].logged("free some space");
}

#[test]
fn a_node_with_a_log_recovers_from_the_limit_for_the_size_of_files() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", folder.path().to_str().unwrap()];
    let limit = ["prlimit", "--fsize=80000000"];
    let mesh = Mesh::start_each(1, |_, options| options.flags(&flags).wrapped(&limit));
    let node = &mesh.nodes[0];
    wait::until_true("a log", || folder.path().join("zmesh.wal").exists());
    assert!((200..800).contains(&push_large(node, 800)));
    printed(node, &["queue", "purge", "jobs"]);
    printed(node, &["push", "jobs", "small", "--ack"]);
}

/// Pushes tasks of 100 kB, until the disk is full or this many are acked.
pub(crate) fn push_large(node: &Node, most: u64) -> u64 {
    let client = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let failures = || node.metric("zmesh_disk_failures_total", "");
    let (body, before) = ("x".repeat(100_000), failures());
    let is_acked = |number: &u64| {
        let id = format!("{before}-{number}");
        client
            .send_multipart(["$zmesh.push", &id, "jobs", &body], 0)
            .unwrap();
        let mut ack = None;
        wait::until_true("an ack or a full disk", || {
            ack = receive(&client, Duration::from_millis(100));
            ack.is_some() || failures() > before
        });
        ack.is_some()
    };
    (0..most).take_while(is_acked).count() as u64
}

#[test]
fn a_disk_that_a_backlog_has_filled_recovers_each_time() {
    let folder = tempfile::tempdir().unwrap();
    let mesh = on_small_disk(folder.path().to_str().unwrap(), "true");
    let node = &mesh.nodes[0];
    for _ in 0..3 {
        assert!((30..80).contains(&push_large(node, 80)));
        printed(node, &["queue", "purge", "jobs"]);
        printed(node, &["push", "other", "task", "--ack"]);
    }
}

#[test]
fn format_1_opens_on_a_nearly_full_disk_and_migrates_when_there_is_room() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats/1/data");
    let mesh = on_small_disk(
        path,
        &format!("cp '{data}'/* . && fallocate -l 8050K ballast"),
    );
    let node = &mesh.nodes[0];
    assert_eq!(
        printed(node, &["pull", "jobs", "--count", "2"]),
        "first\nsecond\n"
    );
    fs::remove_file(format!("/proc/{}/root{path}/ballast", node.pid())).unwrap();
    node.logged("all rows have checksums");
}
