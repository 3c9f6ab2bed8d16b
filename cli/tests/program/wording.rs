//! What the commands and the log say when something goes wrong, with a real node.

use std::fs;

use tempfile::TempDir;

use crate::support::{Program, node, run};

const RULES: &str = "key = 'mesh.key_secret'\nclient = ['shop:subscribe=USER.', '*']";

/// A node with a key, and the folder with its files.
struct Secured {
    node: Program,
    address: String,
    folder: TempDir,
}

impl Secured {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| format!("{}/{name}", folder.path().display());
        run(&["key", &path("mesh")]);
        fs::write(path("zmesh.toml"), RULES).unwrap();
        let (node, address) = node(&["--config", &path("zmesh.toml")]);
        Self {
            node,
            address,
            folder,
        }
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.path().display())
    }
}

#[test]
fn the_log_names_the_version_and_the_file() {
    let mut mesh = Secured::start();
    let mut log = mesh.node.stderr().map(Result::unwrap);
    let first = log.find(|it| it.contains("INFO")).unwrap();
    for part in [env!("CARGO_PKG_VERSION"), &mesh.path("zmesh.toml")] {
        assert!(first.contains(part), "{first}");
    }
}

#[test]
fn a_read_only_password_is_named_as_the_cause() {
    let mesh = Secured::start();
    let password = run(&["key", "--read-only-password", &mesh.path("mesh.key_secret")]);
    let (file, backup) = (mesh.path("password"), mesh.path("backup"));
    fs::write(&file, password.stdout).unwrap();
    // The buffers of TCP take less, so a refusal comes before the end of a restore.
    let (large, key) = (mesh.path("large"), mesh.path("mesh.key_secret"));
    fs::write(&large, vec![7; 8 << 20]).unwrap();
    let full = ["--node", &mesh.address, "--key", &key];
    run(&[&["push", "jobs", "--file", &large, "--ack"], &full[..]].concat());
    run(&[&["backup", &backup], &full[..]].concat());
    for words in [
        &["trace", "A"][..],
        &["backup", &backup],
        &["restore", &backup],
        &["queue", "purge", "jobs"],
        &["delete", "A"],
        &["accept-loss"],
        &["drain"],
    ] {
        let done = run(&[words, &["--node", &mesh.address, "--http-token", &file]].concat());
        assert_eq!(done.code, Some(2));
        assert!(done.stderr.contains("is read-only"), "{}", done.stderr);
    }
}

#[test]
fn the_user_of_a_node_is_told_that_messages_need_a_key() {
    let mesh = Secured::start();
    let done = run(&["pub", "A", "1", "--node", &mesh.address]);
    assert!(done.stderr.contains("even as the user"), "{}", done.stderr);
}

#[test]
fn another_user_of_the_host_is_told_of_sudo() {
    let (address, _server) = crate::support::http_answer("401 Unauthorized", "");
    let done = run(&["members", "--node", &address]);
    assert!(done.stderr.contains("sudo -u zmesh"), "{}", done.stderr);
}

#[test]
fn a_token_needs_a_prefix_and_its_refusal_names_its_client() {
    let mut mesh = Secured::start();
    let key = mesh.path("mesh.key_secret");
    let token = |only| run(&["token", "shop", "--key", &key, "--only", only]);
    let wide = token("subscribe=");
    assert!(wide.stdout.is_empty() && wide.stderr.contains("empty prefix"));
    let narrow = token("subscribe=USER.1.").stdout;
    let (address, token) = (&mesh.address, narrow.trim());
    let _ = ureq::get(format!(
        "http://{address}/api/v1/subscribe?prefix=USER.2.&token={token}"
    ))
    .config()
    .proxy(None)
    .build()
    .call();
    let mut log = mesh.node.stderr().map(Result::unwrap);
    let line = log.find(|it| it.contains("USER.2.")).unwrap();
    assert!(
        line.contains("\"shop\"") && line.contains("token"),
        "{line}"
    );
}

#[test]
fn a_worker_goes_on_when_its_log_is_gone() {
    let (_node, address) = node(&[]);
    let words = [
        "pull",
        "jobs",
        "--node",
        &address,
        "--command",
        "exit 65",
        "--count",
        "2",
    ];
    let mut worker = Program::start(&words);
    drop(worker.stderr());
    for task in ["a", "b"] {
        run(&["push", "jobs", task, "--ack", "--node", &address]);
    }
    assert!(matches!(worker.wait(), Some(0 | 1)));
}

#[test]
fn likely_mistakes_with_queues_get_help() {
    let (_node, address) = node(&[]);
    let at_node = |words: &[&str]| run(&[words, &["--node", &address]].concat());
    let files = at_node(&["push", "jobs", "Cargo.toml", "build.rs", "--ack"]);
    assert!(files.stderr.contains("of one task"), "{}", files.stderr);
    assert_eq!(
        at_node(&["push", "jobs", "Cargo.toml", "a", "--ack"]).stderr,
        ""
    );
    for word in ["list", "ls"] {
        assert!(at_node(&["queue", word]).stdout.contains("\njobs "));
    }
    assert_eq!(at_node(&["queue", "list", "--json"]).code, Some(1));
    at_node(&["push", "list", "a", "--ack"]);
    let shown = at_node(&["queue", "list"]).stdout;
    assert!(
        shown.contains("\nwaiting ") && !shown.contains("jobs"),
        "{shown}"
    );
    assert_eq!(at_node(&["queue", "in-flight", "list"]).code, Some(0));
    let acked = at_node(&["pub", "A", "1", "--ack"]).stdout;
    assert_eq!(acked, "1: acked; the topic has no subscribers\n");
}

#[test]
fn a_socket_for_ipv6_shows_ipv4_peers_plainly() {
    let (_node, address) = node(&["--bind", "::ffff:127.0.0.1", "--advertise", "127.0.0.1"]);
    let mut subscriber = Program::start(&["sub", "A", "--node", &address]);
    subscriber.stderr().next().unwrap().unwrap();
    let shown = run(&["connections", "--node", &address]).stdout;
    assert!(shown.contains(" 127.0.0.1:"), "{shown}");
}

#[test]
fn a_mistake_in_the_settings_names_its_key_and_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("zmesh.toml");
    for (text, expected) in [
        ("[[queue]]\nattempts = 3", "write [[work-queue]]"),
        ("[[topic]]\nplain-clients = 'allow'", "move it above"),
        ("topic = 'A=keep=10001'", ": keep of A must be"),
        ("topic = 'A=any'", ": the order of A must be"),
        ("log = 'WARN'", "log = \"WARN\"\n"),
    ] {
        fs::write(&file, text).unwrap();
        let done = run(&["node", "--print-config", "--config", file.to_str().unwrap()]);
        let printed = done.stdout + &done.stderr;
        assert!(printed.contains(expected), "{printed}");
    }
}
