//! A subscriber that does not read, with queues that disconnect it or throttle publishers.

use std::io::Write;

use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::socket::publisher;
use chaos_tests::live::{Mesh, Node, wait};
use zmesh_node::report;

/// Number of published messages. They exceed the queue and the socket buffers of a slow subscriber.
const COUNT: u32 = 3000;

/// Size of each message.
const SIZE: usize = 16 << 10;

/// Nodes whose subscribers have queues of 1 MiB, and a subscriber at the last node that does not
/// read yet.
fn slow_reader(nodes: usize, policy: &str) -> (Mesh, Raw) {
    let mesh = Mesh::start_with(nodes, &["--queue-size", "1MiB", "--queue-policy", policy]);
    let slow = Raw::subscriber(last(&mesh), "slow");
    (mesh, slow)
}

fn last(mesh: &Mesh) -> &Node {
    mesh.nodes.last().unwrap()
}

fn dropped(mesh: &Mesh) -> u64 {
    let nodes = mesh.nodes.iter().map(Node::status);
    nodes
        .flat_map(|status| status.dropped_messages.into_values())
        .sum()
}

fn message(number: u32) -> [Vec<u8>; 2] {
    let mut payload = vec![0; SIZE];
    payload[..4].copy_from_slice(&number.to_be_bytes());
    [b"slow".to_vec(), payload]
}

/// Publishes all messages. Returns the socket, which must stay open until all messages are sent.
fn publish(context: &zmq::Context, mesh: &Mesh) -> zmq::Socket {
    let socket = publisher(context, mesh.nodes[0].endpoint());
    for number in 0..COUNT {
        socket.send_multipart(message(number), 0).unwrap();
    }
    socket
}

/// Lets the slow subscriber read this number of messages, which must be the first ones in order.
fn read(slow: &mut Raw, count: u32) {
    for expected in 0..count {
        slow.frame();
        let (_, payload) = slow.frame();
        assert_eq!(payload[..4], expected.to_be_bytes());
    }
}

fn slow_connection(mesh: &Mesh) -> report::Connection {
    let mut clients = last(mesh).clients().into_iter();
    clients
        .find(|it| it.socket_type == "SUB")
        .expect("the slow reader is connected")
}

#[test]
fn disconnect_closes_the_slow_connection_with_a_counted_reason() {
    for nodes in [1, 2] {
        let (mesh, mut slow) = slow_reader(nodes, "disconnect");
        let context = zmq::Context::new();
        let _sender = publish(&context, &mesh);
        wait::until_true("it to be counted", || {
            last(&mesh).closed("slow_subscriber") == 1
        });
        slow.until_closed();
    }
}

/// A publisher without a library, which has read all data from the node.
fn publisher_by_hand(address: &str) -> Raw {
    let mut raw = Raw::modern(address, "PUB");
    assert!(raw.frame().1.starts_with(b"\x09SUBSCRIBE"));
    raw
}

/// If data arrives for a publisher that has ended, its kernel drops unsent data. Even a PONG would
/// have this effect.
#[test]
fn a_publisher_that_ends_while_it_is_throttled_loses_nothing() {
    let (mesh, mut slow) = slow_reader(1, "block");
    let the_publisher = || {
        let mut clients = mesh.nodes[0].clients().into_iter();
        clients
            .find(|it| it.socket_type == "PUB")
            .expect("it is not read")
    };
    let mut sender = publisher_by_hand(&mesh.nodes[0].client);
    sender.stream.set_nonblocking(true).unwrap();
    let mut written = 0;
    let as_sent = |number| {
        let [topic, payload] = message(number);
        [frame(&topic, true), frame(&payload, false)].concat()
    };
    let length = as_sent(0).len();
    wait::until_true("all buffers to be full", || {
        let before = written;
        let mut write = || {
            let rest = &as_sent((written / length) as u32)[written % length..];
            sender.stream.write(rest).map(|count| written += count)
        };
        while write().is_ok() {}
        let is_full = slow_connection(&mesh).full_for_seconds.is_some();
        is_full && written == before && the_publisher().paused
    });
    // Its operating system still has data that the node could not receive yet.
    drop(sender);
    let ended_at = the_publisher().age_seconds;
    wait::until_true("the time in which the node could send it something", || {
        let still = the_publisher();
        assert!(still.paused);
        still.age_seconds > ended_at + 11.0
    });
    read(&mut slow, (written / length) as u32);
}

#[test]
fn block_slows_the_publisher_down_and_drops_nothing() {
    for nodes in [1, 2] {
        let (mesh, mut slow) = slow_reader(nodes, "block");
        let context = zmq::Context::new();
        let _sender = publish(&context, &mesh);
        wait::until_true("the publisher to be paused", || {
            mesh.nodes[0].clients().iter().any(|it| it.paused)
        });
        read(&mut slow, COUNT);
        assert_eq!(dropped(&mesh), 0);
    }
}
