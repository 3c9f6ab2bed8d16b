//! Acked publishing with real nodes: a publisher gets an ack when a message has reached all
//! matching subscribers, and a resent message is delivered only once.

use chaos_tests::live::options::zmesh;
use chaos_tests::live::socket::{Message, receive, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, Node};
use std::time::Duration;

fn text(frame: &[u8]) -> String {
    String::from_utf8_lossy(frame).into_owned()
}

/// A DEALER socket with this routing id.
fn publisher(node: &Node, name: &str) -> zmq::Socket {
    let socket = zmq::Context::new().socket(zmq::DEALER).unwrap();
    socket.set_identity(name.as_bytes()).unwrap();
    socket.set_linger(0).unwrap();
    socket.connect(&node.endpoint()).unwrap();
    socket
}

fn subscribe(node: &Node, prefix: &str) -> zmq::Socket {
    subscriber(&zmq::Context::new(), node.endpoint(), &[prefix])
}

fn publish(socket: &zmq::Socket, id: &str, topic: &str, body: &str) -> Message {
    let frames = ["$zmesh.publish", id, topic, body];
    socket.send_multipart(frames, 0).unwrap();
    receive(socket, TIMEOUT).expect("an answer")
}

fn is_published(answer: &Message, id: &str, receivers: &str) {
    assert_eq!(
        answer[..],
        [
            b"$zmesh.published".to_vec(),
            id.as_bytes().to_vec(),
            receivers.as_bytes().to_vec()
        ],
        "{:?}",
        answer.iter().map(|it| text(it)).collect::<Vec<_>>()
    );
}

#[test]
fn a_message_is_acked_when_all_nodes_have_it_and_delivered_once() {
    let mesh = Mesh::start(3);
    let first = subscribe(&mesh.nodes[1], "news.");
    let second = subscribe(&mesh.nodes[2], "news.");
    let dealer = publisher(&mesh.nodes[0], "desk");
    is_published(&publish(&dealer, "1", "news.a", "x"), "1", "2");
    is_published(&publish(&dealer, "1", "news.a", "x"), "1", "2");
    is_published(&publish(&dealer, "2", "news.a", ""), "2", "2");
    is_published(&publish(&dealer, "3", "other", "x"), "3", "0");
    for socket in [&first, &second] {
        for body in ["x", ""] {
            let got = receive_data(socket, TIMEOUT).expect("a message");
            assert_eq!(got, [b"news.a", body.as_bytes()]);
        }
    }
    // Another publisher may use the same id for another message.
    let other = publisher(&mesh.nodes[0], "other desk");
    is_published(&publish(&other, "1", "news.a", "y"), "1", "2");
    for socket in [&first, &second] {
        let got = receive_data(socket, TIMEOUT).expect("a message");
        assert_eq!(got, [b"news.a", &b"y"[..]]);
    }
}

#[test]
fn pub_with_ack_prints_the_number_of_receivers() {
    let mesh = Mesh::start(2);
    let listening = subscribe(&mesh.nodes[1], "news");
    let publish = |more: &[&str]| {
        let address = mesh.nodes[0].client.to_string();
        let flags = ["pub", "--ack", "--json", "--node", &address, "news", "x"];
        let output = zmesh().args(flags).args(more).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        text(&output.stdout)
    };
    let first = publish(&[]);
    assert_eq!(first, "{\"id\":\"1\",\"receivers\":1}\n");
    for _ in 0..2 {
        let printed = publish(&["--id", "fill-17"]);
        assert_eq!(printed, "{\"id\":\"fill-17\",\"receivers\":1}\n");
    }
    publish(&["end"]);
    let mut came = Vec::new();
    while came.last().is_none_or(|it| it != "end") {
        let got = receive_data(&listening, TIMEOUT).expect("a message");
        came.push(text(&got[1]));
    }
    assert_eq!(came, ["x", "x", "x", "end"]);
}

#[test]
fn invalid_messages_get_an_error_and_the_connection_stays_open() {
    let mesh = Mesh::start(1);
    let dealer = publisher(&mesh.nodes[0], "desk");
    let long = "x".repeat(10_000);
    for frames in [
        &["$zmesh.publish"][..],
        &["$zmesh.publish", "1"],
        &["$zmesh.publish", "", "a"],
        &["$zmesh.publish", &long, "a"],
        &["$zmesh.publish", "1", "$zmesh.ready"],
    ] {
        dealer.send_multipart(frames, 0).unwrap();
        let answer = receive(&dealer, TIMEOUT).expect("an answer");
        assert_eq!(text(&answer[0]), "$zmesh.error");
        assert_eq!(text(&answer[1]), "bad_request");
    }
    is_published(&publish(&dealer, "1", "a", "x"), "1", "0");
}

#[test]
fn a_publisher_that_does_not_wait_for_acks_is_throttled_and_loses_nothing() {
    let mesh = Mesh::start(2);
    let listening = subscribe(&mesh.nodes[1], "a");
    let dealer = publisher(&mesh.nodes[0], "desk");
    let body = "x".repeat(1000);
    let mut answers = 0;
    for id in 0..20_000 {
        let id = id.to_string();
        let frames = ["$zmesh.publish", &id, "a", &body];
        dealer.send_multipart(frames, 0).unwrap();
        while receive(&dealer, Duration::ZERO).is_some() {
            answers += 1;
        }
    }
    while answers < 20_000 {
        let answer = receive(&dealer, TIMEOUT).expect("an answer");
        assert_eq!(text(&answer[0]), "$zmesh.published");
        answers += 1;
    }
    drop(listening);
}
