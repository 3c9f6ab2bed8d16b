//! Programs of the ZeroMQ guide that require messages to arrive in the order of publishing.

use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, wait};
use std::collections::BTreeMap;
use std::thread;
use std::time::Instant;

/// The last value of each key.
type State = BTreeMap<String, String>;

/// Number of keys, which are updated in turn.
const KEYS: u32 = 100;

/// Number of updates after the snapshot, and of messages in the feed.
const COUNT: u32 = 20_000;

/// A client of the clone pattern. It receives a snapshot, and then applies each update that is
/// newer than all previous ones. If updates are reordered, it misses one, and a key keeps its old
/// value.
fn clone_state(endpoint: String) -> State {
    let context = zmq::Context::new();
    let updates = connect(&context, zmq::SUB, std::slice::from_ref(&endpoint));
    for prefix in ["$zmesh.ready", "kv."] {
        updates.set_subscribe(prefix.as_bytes()).unwrap();
    }
    while receive(&updates, TIMEOUT).expect("it gets ready") != [&b"$zmesh.ready"[..], b"kv."] {}
    let requester = connect(&context, zmq::REQ, &[endpoint]);
    requester.send_multipart(["state", ""], 0).unwrap();
    let snapshot = receive(&requester, TIMEOUT).expect("a snapshot");
    let (mut last, mut state): (u32, State) = serde_json::from_slice(&snapshot[0]).unwrap();
    loop {
        let update = receive_data(&updates, TIMEOUT).expect("an update");
        let [key, number, value] = [0, 1, 2].map(|at| String::from_utf8_lossy(&update[at]));
        if key == "kv.end" {
            return state;
        }
        let number = number.parse().unwrap();
        if number > last {
            last = number;
            state.insert(key.into_owned(), value.into_owned());
        }
    }
}

#[test]
fn clones_have_the_final_state_of_their_server() {
    let mesh = Mesh::start(3);
    let context = zmq::Context::new();
    let endpoint = mesh.nodes[0].endpoint();
    let snapshots = connect(&context, zmq::DEALER, std::slice::from_ref(&endpoint));
    snapshots
        .send_multipart(["$zmesh.serve", "state", "10"], 0)
        .unwrap();
    wait::until_true("the server to serve snapshots", || {
        mesh.nodes[0].metric("zmesh_workers", "") == 1
    });
    let updates = publisher(&context, endpoint);
    let nodes = mesh.nodes.iter();
    let clones: Vec<_> = nodes
        .map(|node| node.endpoint())
        .map(|endpoint| thread::spawn(move || clone_state(endpoint)))
        .collect();
    let mut state = State::new();
    // The clones connect while updates are published.
    let (mut number, mut answered, mut left) = (0, 0, COUNT);
    let deadline = Instant::now() + TIMEOUT;
    while left > 0 {
        assert!(
            Instant::now() < deadline,
            "{answered} clones got a snapshot"
        );
        number += 1;
        let (key, value) = (format!("kv.{}", number % KEYS), format!("value {number}"));
        let update = [&key, &number.to_string(), &value];
        updates.send_multipart(update, 0).unwrap();
        state.insert(key, value);
        if answered == clones.len() {
            left -= 1;
        } else if let Ok(request) = snapshots.recv_multipart(zmq::DONTWAIT) {
            let snapshot = serde_json::to_vec(&(number, &state)).unwrap();
            snapshots
                .send_multipart([&request[0], &snapshot], 0)
                .unwrap();
            answered += 1;
        }
    }
    updates.send_multipart(["kv.end", "0", ""], 0).unwrap();
    for clone in clones {
        assert_eq!(clone.join().unwrap(), state);
    }
}

#[test]
fn a_feed_of_json_objects_in_single_frames_stays_in_order() {
    let mesh = Mesh::start(3);
    let context = zmq::Context::new();
    let readers = [1, 2].map(|node| subscriber(&context, mesh.nodes[node].endpoint(), &["{"]));
    let feed = publisher(&context, mesh.nodes[0].endpoint());
    let object = |number: u32| serde_json::json!({ "sensor": number % KEYS, "number": number });
    for number in 0..COUNT {
        feed.send(object(number).to_string().as_bytes(), 0).unwrap();
    }
    for reader in readers {
        for number in 0..COUNT {
            let message = receive_data(&reader, TIMEOUT).expect("an object");
            assert_eq!(message, [object(number).to_string().into_bytes()]);
        }
    }
}
