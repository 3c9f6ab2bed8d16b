//! `zmesh dev` with real nodes, and the verbs that talk to them.

use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{Program, run};

/// A mesh on free ports, and where its nodes are.
struct Mesh {
    dev: Program,
    nodes: Vec<Node>,
}

struct Node {
    client: String,
    pid: String,
}

impl Mesh {
    fn start(nodes: usize) -> Self {
        let number = nodes.to_string();
        let mut dev = Program::start(&["dev", "--nodes", &number, "--port", "0", "--log", "warn"]);
        let lines = dev.stdout().map(|line| line.expect("text"));
        let rows = lines
            .skip_while(|line| !line.starts_with("NODE "))
            .skip(1)
            .take(nodes);
        let nodes: Vec<Node> = rows.map(|row| Node::read(&row)).collect();
        assert_eq!(nodes.len().to_string(), number, "the table of the nodes");
        Self { dev, nodes }
    }

    /// Waits until nobody listens at any of the client addresses.
    fn wait_for_end(&self) {
        let deadline = Instant::now() + Duration::from_secs(20);
        while self
            .nodes
            .iter()
            .any(|node| TcpStream::connect(&node.client).is_ok())
        {
            assert!(Instant::now() < deadline, "a node is still there");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Node {
    /// Reads a row such as `node1  127.0.0.1:5555  127.0.0.1:5556  127.0.0.1:5557  4711`.
    fn read(row: &str) -> Self {
        let cells: Vec<&str> = row.split_whitespace().collect();
        let [_name, client, _gossip, _link, pid] = cells[..] else {
            panic!("a row: {row}")
        };
        Self {
            client: client.into(),
            pid: pid.into(),
        }
    }

    fn kill(&self, signal: &str) {
        kill(signal, &self.pid);
    }

    fn ask(&self, verb: &[&str]) -> Value {
        let run = run(&[verb, &["--json", "--node", &self.client]].concat());
        assert_eq!(run.code, Some(0), "{verb:?}: {}", run.stderr);
        serde_json::from_str(&run.stdout).expect("JSON")
    }
}

fn kill(signal: &str, pid: &str) {
    let killed = Command::new("kill")
        .args([signal, pid])
        .status()
        .expect("kill runs");
    assert!(killed.success());
}

#[test]
fn a_bench_through_the_mesh_loses_nothing() {
    let mesh = Mesh::start(2);
    let (from, to) = (&mesh.nodes[0].client, &mesh.nodes[1].client);
    let size = [
        "--count",
        "20000",
        "--topics",
        "7",
        "--rate",
        "1000",
        "--seconds",
        "1",
    ];
    let ends = [
        "bench", "compare", "--from", from, "--to", to, "--runs", "1", "--json",
    ];
    let run = run(&[&ends[..], &size, &["--bare"]].concat());
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let report: Value = serde_json::from_str(&run.stdout).expect("JSON");
    assert_eq!(report["lost"], 0);
    let bare = &report["throughput"][2];
    assert_eq!(bare["path"], "bare");
    assert_eq!(bare["runs"][0]["received"], report["setting"]["count"]);
    assert!(
        report["mesh_to_direct"]["p50_us"].as_f64() > Some(0.0),
        "{report}"
    );
}

#[test]
fn a_bench_spreads_its_subscribers_over_the_nodes() {
    let mesh = Mesh::start(3);
    let [from, second, third] = [0, 1, 2].map(|node| mesh.nodes[node].client.as_str());
    let ends = ["bench", "--from", from, "--to", second, "--to", third];
    let load = ["--subscribers", "70", "--topic-per-subscriber"];
    let run = run(&[&ends[..], &load, &["--count", "1000", "--json"]].concat());
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    assert!(
        run.stderr.contains("node1 → node2, node3"),
        "{}",
        run.stderr
    );
    let report: Value = serde_json::from_str(&run.stdout).expect("JSON");
    assert_eq!(report["throughput"][0]["runs"][0]["received"], 1000);
    assert_eq!(report["setting"]["to"], second);
    assert_eq!(report["setting"]["subscriber_nodes"][1], third);
}

#[test]
fn a_bench_starts_as_many_nodes_as_asked() {
    let start = "bench compare --start --nodes 4 --subscribers 5 --topic-per-subscriber";
    let size = "--count 1001 --rate 100 --seconds 1 --runs 1 --json";
    let run = run(&start.split(' ').chain(size.split(' ')).collect::<Vec<_>>());
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let route = "bench1 → bench2, bench3, bench4";
    assert!(run.stderr.contains(route), "{}", run.stderr);
    let report: Value = serde_json::from_str(&run.stdout).expect("JSON");
    for path in 0..report["throughput"].as_array().expect("paths").len() {
        assert_eq!(report["throughput"][path]["runs"][0]["received"], 1001);
        assert_eq!(report["latency"][path]["runs"][0]["messages"], 100);
    }
}

#[cfg(unix)]
#[test]
fn the_debug_log_has_the_decisions_of_the_core() {
    let filter = "info,zmesh_node::driver::decisions=debug";
    let (node, _) = crate::support::node(&["--log", filter]);
    kill("-TERM", &node.pid());
    let log = node.run().stderr;
    assert!(
        log.contains("ring: its size is now 1; this node enters"),
        "{log}"
    );
    assert!(log.contains("drain: is complete"), "{log}");
}

#[test]
fn a_healthy_mesh_prints_its_table_and_logs_nothing() {
    let mut dev = Program::start(&["dev", "--port", "0"]);
    let mut lines = dev.stdout().map(|line| line.expect("text"));
    assert!(lines.any(|line| line == "Ctrl-C ends them all."));
    kill("-INT", &dev.pid());
    let run = dev.run();
    assert_eq!(run.code, Some(0));
    // On a busy machine, nodes log stalls and lags.
    let busy = |line: &&str| line.contains("stood still") || line.contains("of a member lags");
    let logged: Vec<&str> = run.stderr.lines().filter(|line| !busy(line)).collect();
    assert!(logged.is_empty(), "{logged:#?}");
}

#[test]
fn the_demo_leaves_no_task_when_it_stops() {
    let mut dev = Program::start(&["dev", "--demo", "--port", "0"]);
    let mut lines = dev.stdout().map(|line| line.expect("text"));
    let row = lines.find(|line| line.starts_with("node1 "));
    let node = Node::read(&row.expect("the table of the nodes"));
    let deadline = Instant::now() + Duration::from_secs(60);
    let dead_letters = ["queue", "dead", "orders", "--node", &node.client];
    while !run(&dead_letters).stdout.contains("HALTED") {
        assert!(Instant::now() < deadline, "the demo has no dead letter");
    }
    kill("-INT", &dev.pid());
    let run = dev.run();
    assert_eq!(run.code, Some(0));
    assert!(!run.stderr.contains("left: "), "{}", run.stderr);
}

#[test]
fn events_reports_that_it_waits() {
    let mesh = Mesh::start(1);
    let client = mesh.nodes[0].client.as_str();
    let mut events = Program::start(&["events", "--node", client]);
    let line = events.stderr().next().expect("a line").expect("text");
    assert_eq!(line, format!("waiting for events of {client}; Ctrl-C ends"));
}

#[test]
fn a_node_that_dies_is_reported_with_the_command_that_starts_it_again() {
    let mut mesh = Mesh::start(2);
    let mut lines = mesh.dev.stderr().map(|line| line.expect("text"));
    mesh.nodes[1].kill("-KILL");
    let line = lines
        .find(|line| line.starts_with("node2 (pid"))
        .expect("a report");
    assert!(line.contains(&mesh.nodes[1].pid), "{line}");
    let command = lines.next().expect("a command");
    assert!(command.contains("node --name node2 --port "), "{command}");
}

#[test]
fn a_signal_ends_all_nodes_and_is_no_error() {
    for signal in ["-INT", "-TERM"] {
        let mut mesh = Mesh::start(2);
        kill(signal, &mesh.dev.pid());
        assert_eq!(mesh.dev.wait(), Some(0));
        for node in &mesh.nodes {
            TcpStream::connect(&node.client).expect_err("it has ended");
        }
    }
}

#[test]
fn drain_returns_after_its_node_has_exited_and_the_others_keep_running() {
    let mut mesh = Mesh::start(3);
    let mut lines = mesh.dev.stderr().map(|line| line.expect("text"));
    let client = mesh.nodes[1].client.as_str();
    let drained = run(&["drain", "--node", client]);
    assert_eq!(drained.code, Some(0), "{}", drained.stderr);
    assert!(
        drained.stdout.starts_with("node2 drained in ")
            && drained.stdout.ends_with(": 0 messages dropped\n"),
        "{}",
        drained.stdout
    );
    TcpStream::connect(client).expect_err("it has ended");
    let line = lines.find(|line| line.starts_with("node2 (pid"));
    assert!(line.expect("a report").contains("exit status: 0"));
    let members = mesh.nodes[0].ask(&["members"]);
    let members = members["members"].as_array().expect("a list");
    let state = |name| &members.iter().find(|it| it["name"] == name).expect(name)["state"];
    assert_eq!(*state("node2"), "left");
    assert_eq!(*state("node3"), "alive");
}

#[test]
fn the_nodes_end_when_their_parent_is_killed() {
    let mesh = Mesh::start(2);
    kill("-KILL", &mesh.dev.pid());
    mesh.wait_for_end();
}

#[test]
fn a_node_prints_its_addresses_and_exits_successfully_on_request() {
    for signal in ["-INT", "-TERM"] {
        let mut node = Program::start(&["node", "--name", "alone", "--port", "0"]);
        let ready = node.stdout().next().expect("a line").expect("text");
        let words: Vec<&str> = ready.split(' ').collect();
        assert_eq!(words[..2], ["ready", "name=alone"], "{ready}");
        for (word, name) in words[2..].iter().zip(["client=", "gossip=", "link="]) {
            let address = word.strip_prefix(name).expect("in this order");
            TcpStream::connect(address).expect("it listens");
        }
        kill(signal, &node.pid());
        assert_eq!(node.wait(), Some(0));
    }
}
