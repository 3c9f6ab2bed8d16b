//! A wrong name, seed or port affects no other node, and its error says what to do.

use chaos_tests::live::mesh::new_cluster;
use chaos_tests::live::options::{own_host, zmesh};
use chaos_tests::live::raw::{Raw, greeting};
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, Options, http};
use std::io::Read;

/// The exit code and the output of a command.
fn run(arguments: &str) -> (Option<i32>, String) {
    let output = zmesh().args(arguments.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code(), text.unwrap())
}

#[test]
fn a_refused_clone_does_not_disturb_the_requests_of_the_original() {
    let mesh = Mesh::start_with(2, &["--service", "echo:deadline=1m"]);
    let context = zmq::Context::new();
    let [requester, worker] =
        [0, 1].map(|it| connect(&context, zmq::DEALER, &[mesh.nodes[it].endpoint()]));
    let serve = ["$zmesh.serve", "echo", "1"];
    worker.send_multipart(serve, 0).unwrap();
    mesh.nodes[0].wait_workers("echo", 1);
    // A clone is usually refused before it could open a link.
    for _ in 0..40 {
        requester.send_multipart(["echo", "a"], 0).unwrap();
        let request = receive(&worker, TIMEOUT).unwrap();
        let clone = Options::new("n2", &mesh.cluster).seed(&mesh.nodes[0].gossip);
        assert_ne!(Node::spawn(clone).wait_end(), Some(0));
        worker.send_multipart([&request[0][..], b"A"], 0).unwrap();
        assert_eq!(receive(&requester, TIMEOUT).unwrap().concat(), b"A");
    }
    assert!(!mesh.nodes[0].log().contains("member.restarted"));
}

#[test]
fn check_and_doctor_name_the_seeds_of_a_node_that_is_alone() {
    let seed = format!("{}:5556", own_host());
    let options = Options::new("lonely", &new_cluster()).seed(&seed);
    let node = Node::start(options.flags(&["--join-timeout", "100ms"]));
    for (command, code) in [("check", 2), ("doctor", 1)] {
        let (exit, text) = run(&format!("{command} --node {}", node.client));
        assert_eq!(exit, Some(code), "{text}");
        assert!(text.contains("is alone") && text.contains(&seed), "{text}");
        assert!(!text.contains("restore a backup"), "{text}");
    }
}

#[test]
fn a_node_waits_for_its_seed_as_long_as_join_timeout_says() {
    let (cluster, host, seed) = (new_cluster(), own_host(), own_host());
    let options = |name| Options::new(name, &cluster).seed(&format!("{seed}:5556"));
    let patient = options("patient").flags(&["--join-timeout", "1h"]);
    let mut patient = Node::spawn(patient.at(&host, [5555, 5556, 5557]));
    let readyz = || http::page(&format!("{host}:5555"), "/readyz").ok();
    wait::until("its port", readyz);
    // This one begins to wait later, and gives up.
    drop(Node::start(options("hasty")));
    assert_eq!(readyz().unwrap().0, 503);
    let _seed = Node::start(Options::new("seed", &cluster).at(&seed, [5555, 5556, 5557]));
    patient.wait_ready();
    assert!(patient.status().silent_seeds.is_empty());
}

#[test]
fn a_seed_at_the_client_port_is_logged_and_creates_no_service() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let _wrong = Node::start(Options::new("wrong", &mesh.cluster).seed(&node.client));
    let line = node.logged("gossip to the client port");
    assert!(line.contains("peer=127.0.0.1:") && line.contains("--gossip-port"));
    assert!(node.services().is_empty());
}

#[test]
fn every_command_names_a_wrong_port() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let commands = "members,status,check,doctor,sub A,pub A 1,get A,request S 1,push Q 1,pull Q";
    for command in commands.split(',') {
        for address in [&node.gossip, &node.link] {
            let (code, text) = run(&format!("{command} --node {address}"));
            assert_ne!(code, Some(0), "{command}");
            assert!(text.contains("the link port"), "{command}: {text}");
        }
    }
    assert!(node.logged("link refused").contains("peer=127.0.0.1:"));
}

#[test]
fn the_plain_hello_of_libzmq_4_3_1_is_accepted() {
    let mesh = Mesh::start(1);
    let (mut raw, mut bytes) = (Raw::connect(&mesh.nodes[0].client), greeting(0));
    bytes[12..17].copy_from_slice(b"PLAIN");
    raw.send(&[&bytes[..], b"\x04\x0c\x07WELCOME\x01u\x01p"].concat());
    raw.stream.read_exact(&mut bytes).unwrap();
    assert_eq!(raw.frame().1, b"\x07WELCOME");
}

#[test]
fn doctor_tells_a_clone_from_its_original() {
    let (cluster, host, ports) = (new_cluster(), own_host(), [5555, 5556, 5557]);
    let _original = Node::start(Options::new("a", &cluster).at(&host, ports));
    assert_eq!(run(&format!("doctor --node {host} {host}")).0, Some(0));
    for (name, expected) in [("a", "another process has its name"), ("b", "as a does")] {
        let other = own_host();
        let options = Options::new(name, &cluster).at(&other, ports);
        let _clone = Node::start(options.flags(&["--advertise", &host]));
        let (code, text) = run(&format!("doctor --node {host} {other}"));
        assert!(code == Some(1) && text.contains(expected), "{text}");
    }
}

#[test]
fn doctor_blames_no_firewall_for_another_key() {
    let folder = tempfile::tempdir().unwrap();
    let [(key, node), (_, other)] = ["a", "b"].map(|name| {
        let path = folder.path().join(name);
        assert!(
            zmesh()
                .arg("key")
                .arg(&path)
                .output()
                .unwrap()
                .status
                .success()
        );
        let key = format!("{}.key_secret", path.display());
        let node = Node::start(Options::new(name, &new_cluster()).flags(&["--key", &key]));
        (key, node)
    });
    let (node, other) = (&node.client, &other.client);
    let (code, text) = run(&format!("doctor --key {key} --node {node} {other}"));
    assert!(text.contains("another key or password than a"), "{text}");
    assert!(code == Some(1) && !text.contains("firewall"), "{text}");
}
