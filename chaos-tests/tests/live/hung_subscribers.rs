//! Many subscribers that do not read must not affect an active one.

use chaos_tests::live::raw::Raw;
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, Node, wait};

/// Subscribers to these prefixes that do not read.
fn hung(node: &Node, prefixes: &[String]) -> Vec<Raw> {
    let connect = |prefix: &String| {
        let mut client = Raw::handshake(&node.client, "SUB");
        client.subscribe(prefix.as_bytes());
        client
    };
    let clients = prefixes.iter().map(connect).collect();
    wait::until_true("all subscriptions", || {
        let all = node.clients().into_iter();
        all.filter(|it| it.subscriptions > 0).count() == prefixes.len()
    });
    clients
}

/// Publishes messages of this size on these topics, as fast as a subscriber to all topics reads.
/// This subscriber must receive all of them.
fn publish_and_read(node: &Node, topics: &[String], count: usize, size: usize) {
    let context = zmq::Context::new();
    let reader = subscriber(&context, node.endpoint(), &["feed"]);
    let sender = publisher(&context, node.endpoint());
    let body = vec![b'.'; size];
    for (number, topic) in (0..count).zip(topics.iter().cycle()) {
        let number = number.to_string();
        let frames = [topic.as_bytes(), number.as_bytes(), &body];
        sender.send_multipart(frames, 0).unwrap();
        let message = receive_data(&reader, TIMEOUT).expect("an active subscriber gets everything");
        assert_eq!(message[1], number.as_bytes());
    }
}

#[test]
fn an_active_subscriber_gets_everything_beside_twenty_hung_ones() {
    let mesh = Mesh::start_with(1, &["--queue-size", "64MiB"]);
    let node = &mesh.nodes[0];
    let topics = vec!["feed".to_string(); 20];
    let _hung = hung(node, &topics);
    // More data than their queues and sockets can hold.
    publish_and_read(node, &topics, 100, 1 << 20);
    assert!(node.metric("zmesh_queued_bytes", "") >= 20 * (64 << 20));
    let memory = node.metric("zmesh_queue_memory_bytes", "");
    assert!(memory < 100 << 20, "it is there once: {memory}");
}

#[test]
fn an_active_subscriber_gets_everything_when_the_queue_budget_is_exceeded() {
    for policy in ["drop-newest", "drop-oldest", "disconnect"] {
        let flags = ["--queue-budget", "8MiB", "--queue-policy", policy];
        let mesh = Mesh::start_with(1, &flags);
        let node = &mesh.nodes[0];
        let topics: Vec<String> = (0..5).map(|number| format!("feed.{number}")).collect();
        let _hung = hung(node, &topics);
        publish_and_read(node, &topics, 800, 128 << 10);
        let memory = node.metric("zmesh_queue_memory_bytes", "");
        assert!(memory <= 8 << 20, "{memory}");
        assert!(node.metric("zmesh_messages_dropped_total", "") > 0);
    }
}
