//! With `min-copies = 2`, a node that is alone acks no task, group message or value.

use std::collections::BTreeSet;
use std::time::Duration;

use chaos_tests::live::socket::{connect, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};

use crate::jobs::{printed, run};

/// A drain that waits for a replica outlasts the test.
const FLAGS: [&str; 3] = [
    "--min-copies=2",
    "--topic=STATE.=keep=1",
    "--drain-timeout=1h",
];

/// A DEALER socket that has sent these messages.
fn client(node: &Node, messages: &[&[&str]]) -> zmq::Socket {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    for frames in messages {
        socket.send_multipart(*frames, 0).unwrap();
    }
    socket
}

fn next(socket: &zmq::Socket) -> Vec<String> {
    let frames = receive(socket, TIMEOUT).expect("a message").into_iter();
    frames.map(|it| String::from_utf8(it).unwrap()).collect()
}

fn wait_uncommitted(node: &Node, tasks: u64) {
    wait::until_true("the uncommitted tasks", || {
        node.queues().iter().map(|it| it.untaken).sum::<u64>() == tasks
    });
}

#[test]
fn writes_are_acked_only_when_a_second_node_has_joined() {
    let mesh = Mesh::start_with(1, &FLAGS);
    let node = &mesh.nodes[0];
    let reader = subscriber(&zmq::Context::new(), node.endpoint(), &["STATE."]);
    let member = client(node, &[&["$zmesh.subscribe", "ORDER.", "billing", "10"]]);
    assert_eq!(next(&member)[0], "$zmesh.subscribed");
    let writer = client(
        node,
        &[
            &["$zmesh.push", "task", "jobs", "resize"],
            &["$zmesh.publish", "grouped", "ORDER.1", "paid"],
            &["$zmesh.publish", "value", "STATE.door", "open"],
        ],
    );
    wait_uncommitted(node, 2);
    let value = receive_data(&reader, TIMEOUT).expect("subscribers do not wait");
    assert_eq!(value, [&b"STATE.door"[..], b"open"]);
    // The node has handled the three writes, so their acks would come before this one.
    let ordinary = ["$zmesh.publish", "ordinary", "NEWS", "hello"];
    writer.send_multipart(ordinary, 0).unwrap();
    assert_eq!(next(&writer)[..2], ["$zmesh.published", "ordinary"]);
    assert_eq!(receive(&member, Duration::ZERO), None);

    let _second = Node::start(mesh.next_options().flags(&FLAGS));
    let acks = BTreeSet::from_iter((0..3).map(|_| next(&writer)[..2].join(" ")));
    let expected = [
        "$zmesh.published grouped",
        "$zmesh.published value",
        "$zmesh.pushed task",
    ];
    assert_eq!(Vec::from_iter(acks), expected);
    assert_eq!(next(&member)[1..], ["ORDER.1", "paid"]);
}

#[test]
fn the_last_node_stops_without_waiting_for_a_replica() {
    let mut mesh = Mesh::start_with(1, &FLAGS);
    let node = &mut mesh.nodes[0];
    let pusher = client(node, &[&["$zmesh.push", "task", "jobs", "resize"]]);
    wait_uncommitted(node, 1);
    node.signal("TERM");
    let answer = next(&pusher);
    assert_eq!(answer[..2], ["$zmesh.error", "timeout"]);
    assert!(answer[2].contains("min-copies"), "{answer:?}");
    assert!(node.wait_end().is_some(), "it exits by itself");
}

#[test]
fn the_commands_explain_a_task_that_waits_for_a_replica() {
    let mesh = Mesh::start_with(1, &FLAGS);
    let node = &mesh.nodes[0];
    let _pusher = client(node, &[&["$zmesh.push", "task", "jobs", "resize"]]);
    wait_uncommitted(node, 1);
    assert!(printed(node, &["queues"]).contains("1 uncommitted"));
    let push = run(node, &["push", "--ack", "--timeout=1s", "jobs", "crop"]);
    let error = String::from_utf8_lossy(&push.stderr);
    assert!(error.contains("min-copies = 2"), "{error}");
}
