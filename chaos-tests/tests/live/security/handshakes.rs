//! Incomplete handshakes, and recorded ones that are sent again.

use std::io::Read;

use chaos_tests::live::raw::{self, Raw};
use chaos_tests::live::recorder::Recorder;
use chaos_tests::live::{Language, Mesh, wait};
use zmesh_node::keys::{KeyPair, public_key};
use zmesh_node::zmtp::curve::client;

use super::keys::{Keys, connect, connect_to};

/// Number of unknown clients for each message that the real clients exchange.
const STRANGERS_A_MESSAGE: usize = 50;

/// The first command of a client that has the public key of the mesh.
fn hello(keys: &Keys) -> Vec<u8> {
    let mesh_key = std::fs::read_to_string(keys.path("mesh.key")).unwrap();
    let mesh_key = public_key(&mesh_key).unwrap();
    client::hello(KeyPair::generate(), mesh_key).unwrap().1
}

/// Sends the greeting of CURVE and this command.
fn greet(address: &str, hello: &[u8]) -> Raw {
    let mut greeting = raw::greeting(1);
    greeting[12..17].copy_from_slice(b"CURVE");
    let mut stranger = Raw::connect(address);
    let length = u8::try_from(hello.len()).unwrap();
    stranger.send(&[&greeting[..], &[4, length], hello].concat());
    stranger
}

/// Begins a CURVE handshake. The node has answered with WELCOME, and waits for INITIATE.
fn half_open(address: &str, hello: &[u8]) -> Raw {
    let mut stranger = greet(address, hello);
    stranger.stream.read_exact(&mut [0; 64]).unwrap();
    assert!(stranger.frame().1.starts_with(b"\x07WELCOME"));
    stranger
}

#[test]
fn half_open_handshakes_disturb_no_client() {
    let keys = Keys::new();
    let own = keys.client("trader");
    let mesh = keys.mesh(&["--max-connections", "1000", "--handshake-timeout", "60s"]);
    let node = &mesh.nodes[0];
    let mut subscriber = connect(Language::Python, "SUB", node, &own);
    subscriber.subscribe(&["A"]);
    let mut publisher = connect(Language::Python, "XPUB", node, &own);
    publisher.reach(&mut subscriber);
    let hello = hello(&keys);
    let mut strangers = Vec::new();
    for number in 0..2000 {
        strangers.push(half_open(&node.client, &hello));
        if number % STRANGERS_A_MESSAGE == 0 {
            let message = ["A", &number.to_string()];
            publisher.send(&message);
            subscriber.expect(&message);
        }
    }
    assert!(node.closed("too_many_connections") > 0);
    assert_eq!(node.clients().len(), 2);
    // New clients can still connect.
    let mut late = connect(Language::Python, "SUB", node, &own);
    late.subscribe(&["A"]);
    publisher.send(&["A", "late"]);
    late.expect(&["A", "late"]);
    drop(strangers);
}

#[test]
fn a_truncated_hello_is_refused_and_counted() {
    let keys = Keys::new();
    let mesh = Mesh::start_with(1, &["--key", &keys.path("mesh.key_secret")]);
    let node = &mesh.nodes[0];
    let hello = hello(&keys);
    for (refused, length) in [(1, hello.len() - 1), (2, 50)] {
        greet(&node.client, &hello[..length]).until_closed();
        wait::until_true("the refusal to be counted", || {
            node.closed("bad_handshake") == refused
        });
    }
    half_open(&node.client, &hello);
}

#[test]
fn a_replayed_handshake_is_refused_and_counted() {
    let keys = Keys::new();
    let own = keys.client("trader");
    let mesh = keys.mesh(&[]);
    let node = &mesh.nodes[0];
    let recorder = Recorder::start("127.0.0.1:0", &node.client);
    let endpoint = format!("tcp://{}", recorder.address);
    let mut subscriber = connect(Language::Python, "SUB", node, &own);
    subscriber.subscribe(&["A"]);
    let mut publisher = connect_to(Language::Python, "XPUB", &[&endpoint], &own);
    publisher.reach(&mut subscriber);
    publisher.send(&["A", "1"]);
    subscriber.expect(&["A", "1"]);

    let clients = node.clients().len();
    let mut replayed = Raw::connect(&node.client);
    replayed.send(&recorder.first());
    replayed.until_closed();
    wait::until_true("the replay to be counted", || {
        node.closed("bad_handshake") == 1
    });
    assert_eq!(node.clients().len(), clients);
    publisher.send(&["A", "2"]);
    subscriber.expect(&["A", "2"]);
}
