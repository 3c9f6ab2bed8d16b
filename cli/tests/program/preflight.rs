//! `--print-config` and a reload fail whenever a start would.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::{Program, node, run, unused_address};

/// Writes a file of settings, and returns the flag for it.
fn config(folder: &Path, text: &str) -> String {
    let file = folder.join("zmesh.toml");
    fs::write(&file, text).unwrap();
    format!("--config={}", file.display())
}

fn expect_refused(flags: &[&str], why: &str) {
    let checked = run(&[&["node", "--print-config"], flags].concat());
    assert_eq!(checked.code, Some(2), "{why}: {}", checked.stderr);
    assert!(checked.stderr.contains(why), "{why}: {}", checked.stderr);
}

fn expect_accepted(flags: &[&str]) {
    let checked = run(&[&["node", "--print-config"], flags].concat());
    assert_eq!(checked.code, Some(0), "{}", checked.stderr);
}

#[test]
fn settings_that_stop_a_start_fail_the_check() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    run(&["key", path.join("mesh").to_str().unwrap()]);
    fs::write(path.join("short"), "too-short").unwrap();
    let address = unused_address();
    let (_, port) = address.rsplit_once(':').unwrap();
    let twice = format!("endpoint = 'bind=tcp://{address}'\nservice = 'a:rep-port={port}'");
    for (text, why) in [
        ("key = 'mesh.key_secret'\nhttp-token = 'short'", "16 ASCII"),
        ("clients = '.'", "needs a key"),
        ("http-origin = ['*']", "every web page"),
        ("uplink-key = 'mesh.key_secret'", "uplink"),
        ("advertise = 'a!b'", "advertise"),
        ("bind = '192.0.2.1'", "no such address"),
        ("log = 'a[=info'", "no log filter"),
        ("data-dir = 'short/data'", "--data-dir must be"),
        ("endpoint = 'bind=tcp://192.0.2.1:0'", "of this host"),
        ("endpoint = 'bind=ipc://gone/a'", "create its folder"),
        (&twice, "has this port, too"),
    ] {
        let flags = ["--port=0", &config(path, text)];
        expect_refused(&flags, why);
        let mut start = Program::start(&[&["node"], &flags[..]].concat());
        assert!(start.stdout().next().is_none(), "{text}");
    }
}

#[test]
fn a_data_folder_is_checked_without_a_change_also_while_its_node_runs() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let flag = format!("--data-dir={}", data.display());
    expect_accepted(&[&flag]);
    assert!(!data.exists());
    let (running, address) = node(&[&flag, "--name=a"]);
    run(&["push", "jobs", "x", "--ack", "--node", &address]);
    let (_, port) = address.rsplit_once(':').unwrap();
    let check = || {
        expect_accepted(&[&flag, "--port", port, "--gossip-port=0", "--link-port=0"]);
        expect_refused(&[&flag, "--name=b"], "belongs to the node a");
        expect_refused(&[&flag, "--cluster=b"], "of the cluster zmesh");
    };
    check();
    // It is killed, so its database needs a recovery.
    drop(running);
    let file = data.join("zmesh.redb");
    let before = fs::read(&file).unwrap();
    fs::remove_file(data.join("cluster")).unwrap();
    check();
    assert!(fs::read(&file).unwrap() == before);
    fs::write(&file, "damaged").unwrap();
    expect_refused(&[&flag], "no other node has replicas");
}

#[test]
fn a_reload_refuses_an_endpoint_that_would_stop_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let (mut node, _) = node(&[&config(folder.path(), "")]);
    config(folder.path(), "endpoint = 'bind=ipc://gone/a'");
    Command::new("kill")
        .args(["-HUP", &node.pid()])
        .status()
        .unwrap();
    let mut log = node.stderr().map(Result::unwrap);
    let line = log.find(|it| it.contains("new settings")).unwrap();
    assert!(
        line.contains("refused") && line.contains("create its folder"),
        "{line}"
    );
}
