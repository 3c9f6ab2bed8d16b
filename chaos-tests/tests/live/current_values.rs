//! Subscribers end with the current values after dropped messages, and after their node has joined.

use std::collections::BTreeMap;

use chaos_tests::live::socket::{connect, publish_until, receive, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, Node, Options};

const RULE: [&str; 2] = ["--topic", "STATE.=keep=1"];

/// Topics and their values.
type State = BTreeMap<String, String>;

/// Publishes values with acks.
fn publish(node: &Node, values: &State) {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    for (topic, value) in values {
        let id = format!("{topic}={value}");
        let frames = ["$zmesh.publish", &id, topic, value];
        socket.send_multipart(frames, 0).unwrap();
        let acked = receive(&socket, TIMEOUT).expect("an ack");
        assert_eq!(acked[0], b"$zmesh.published");
    }
}

/// Receives as many messages on topics with `keep` as there are values, and checks them.
#[track_caller]
fn expect(socket: &zmq::Socket, values: &State) {
    let messages = std::iter::from_fn(|| receive(socket, TIMEOUT));
    let kept = messages.filter(|it| it[0].starts_with(b"STATE."));
    let text = |frame: &[u8]| String::from_utf8_lossy(frame).into_owned();
    let received = kept.map(|it| (text(&it[0]), text(&it[1])));
    assert_eq!(&received.take(values.len()).collect::<State>(), values);
}

fn values(topics: std::ops::Range<usize>, value: &str) -> State {
    let topics = topics.map(|it| format!("STATE.{it}"));
    topics.map(|topic| (topic, value.into())).collect()
}

#[test]
fn a_subscriber_gets_the_values_and_deletions_that_its_queue_has_dropped() {
    let mesh = Mesh::start_with(2, &[RULE, ["--queue-size", "1MiB"]].concat());
    let (there, here) = (&mesh.nodes[0], &mesh.nodes[1]);
    publish(there, &values(0..30, "old"));
    let socket = zmq::Context::new().socket(zmq::SUB).unwrap();
    socket.set_rcvhwm(10).unwrap();
    socket.set_subscribe(b"").unwrap();
    socket.connect(&here.endpoint()).unwrap();
    expect(&socket, &values(0..30, "old"));
    let dropped = || here.metric("zmesh_messages_dropped_total", "reason=\"queue_full\"");
    publish_until(there, "flood", "messages to be dropped", || {
        dropped() > 1000
    });
    let mut changes = values(0..10, "new");
    changes.extend(values(10..20, ""));
    publish(there, &changes);
    expect(&socket, &changes);
}

#[test]
fn a_subscriber_gets_the_values_when_its_node_has_joined() {
    let mesh = Mesh::start_with(1, &RULE);
    publish(&mesh.nodes[0], &values(0..100, "value"));
    let alone = Node::start(Options::new("alone", &mesh.cluster).flags(&RULE));
    let socket = subscriber(&zmq::Context::new(), alone.endpoint(), &["STATE."]);
    let _between = Node::start(mesh.next_options().seed(&alone.gossip));
    expect(&socket, &values(0..100, "value"));
}
