//! The client port accepts ZMTP and HTTP connections.

use chaos_tests::live::http::{json, page};
use chaos_tests::live::options::own_host;
use chaos_tests::live::raw::{Raw, frame, greeting, ready};
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, Options, mesh};
use zmesh_node::report;

#[test]
fn every_page_of_the_api_has_the_documented_format() {
    let mesh = Mesh::start(2);
    let address = &mesh.nodes[0].client;
    let context = zmq::Context::new();
    let _subscriber = subscriber(&context, mesh.nodes[0].endpoint(), &["here"]);
    assert_eq!(page(address, "/livez").unwrap().0, 200);
    assert_eq!(page(address, "/readyz").unwrap().0, 200);
    assert_eq!(page(address, "/no/such/page").unwrap().0, 404);
    let node: report::Node = json(address, "/api/v1/node").unwrap();
    assert_eq!(
        (node.name.as_str(), node.state.as_str(), node.view_size),
        ("n1", "ready", 2)
    );
    let members: report::Members = json(address, "/api/v1/members").unwrap();
    assert_eq!(members.members.iter().filter(|member| member.me).count(), 1);
    let ring: report::Ring = json(address, "/api/v1/ring").unwrap();
    assert_eq!((ring.owners.len(), ring.view_hash), (2, members.view_hash));
    let links: report::Links = json(address, "/api/v1/links").unwrap();
    assert_eq!(
        (links.links[0].peer.as_str(), links.links[0].state.as_str()),
        ("n2", "up")
    );
    let connections: report::Connections = json(address, "/api/v1/connections").unwrap();
    assert_eq!(connections.connections[0].socket_type, "SUB");
    let held: report::Subscriptions = json(address, "/api/v1/subscriptions").unwrap();
    assert!(
        held.subscriptions
            .iter()
            .any(|it| it.prefix == "here" && it.ready)
    );
    let owner: report::Owner = json(address, "/api/v1/owner?topic=a%20b").unwrap();
    assert_eq!((owner.topic.as_str(), owner.successors.len()), ("a b", 1));
}

#[test]
fn a_node_that_has_not_joined_yet_is_alive_and_not_ready() {
    // A seed that accepts connections but never responds delays the join.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let seed = silent.local_addr().unwrap().to_string();
    let host = own_host();
    let options = Options::new("alone", &mesh::new_cluster()).seed(&seed);
    let mut node = Node::spawn(options.at(&host, [5555, 5556, 5557]));
    let address = format!("{host}:5555");
    let first = wait::until("the first answer", || page(&address, "/readyz").ok());
    // On a busy machine, the node may already have given up its seed.
    assert!(
        first.0 == 503 || node.stdout().contains("ready "),
        "{first:?}"
    );
    assert_eq!(page(&address, "/livez").unwrap().0, 200);
    node.wait_ready();
    assert_eq!(page(&address, "/readyz").unwrap().0, 200);
}

#[test]
fn subscriptions_are_accepted_as_messages_and_as_commands() {
    let mesh = Mesh::start(1);
    let address = &mesh.nodes[0].client;
    let context = zmq::Context::new();
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    let command = |name: &str, prefix: &str| {
        let body = [&[name.len() as u8][..], name.as_bytes(), prefix.as_bytes()].concat();
        [&[4, body.len() as u8][..], &body].concat()
    };
    let mut old = Raw::handshake(address, "SUB");
    old.subscribe(b"key");
    let mut new = Raw::connect(address);
    new.send(
        &[
            &greeting(1)[..],
            &ready("SUB"),
            &command("SUBSCRIBE", "key"),
        ]
        .concat(),
    );
    let mut theirs = [0; 64];
    std::io::Read::read_exact(&mut new.stream, &mut theirs).unwrap();
    assert!(new.frame().1.starts_with(b"\x05READY"));
    let held = |count| {
        wait::until_true(&format!("{count} subscriptions"), || {
            let held = mesh.nodes[0].subscriptions();
            held.iter().any(|it| it.connections == count)
        });
    };
    held(2);
    sender.send("key 1", 0).unwrap();
    assert_eq!(old.frame(), (0, b"key 1".to_vec()));
    assert_eq!(new.frame(), (0, b"key 1".to_vec()));
    new.send(&command("CANCEL", "key"));
    held(1);
    sender.send("key 2", 0).unwrap();
    assert_eq!(old.frame(), (0, b"key 2".to_vec()));
    new.send(&command("PING", "\0\0context"));
    assert_eq!(
        new.frame(),
        (4, b"\x04PONGcontext".to_vec()),
        "and not key 2"
    );
}

#[test]
fn a_publisher_may_send_single_bytes() {
    let mesh = Mesh::start(1);
    let context = zmq::Context::new();
    let receiver = subscriber(&context, mesh.nodes[0].endpoint(), &["slowly"]);
    let mut sender = Raw::connect(&mesh.nodes[0].client);
    sender.stream.set_nodelay(true).unwrap();
    let long = vec![7; 300];
    let message = [
        frame(b"slowly", true),
        frame(b"", true),
        frame(&long, false),
    ]
    .concat();
    let all = [
        &greeting(0)[..],
        &ready("PUB"),
        &message,
        &frame(b"slowly", false),
    ]
    .concat();
    for byte in all {
        sender.send(&[byte]);
    }
    let received = receive_data(&receiver, TIMEOUT).unwrap();
    assert_eq!(received, [&b"slowly"[..], b"", &long]);
    assert_eq!(receive_data(&receiver, TIMEOUT).unwrap(), [b"slowly"]);
}

#[test]
fn a_repeated_subscription_ends_when_libzmq_cancels_it_once() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let receiver = subscriber(&zmq::Context::new(), node.endpoint(), &["twice", "stays"]);
    // libzmq forwards every subscription, but only the last cancellation.
    receiver.set_subscribe(b"twice").unwrap();
    receiver.set_unsubscribe(b"twice").unwrap();
    receiver.set_unsubscribe(b"twice").unwrap();
    wait::until_true("one subscription to go", || {
        let held = prefixes(node);
        held.contains(&"stays".into()) && !held.contains(&"twice".into())
    });
}

#[test]
fn each_frame_of_a_message_may_be_a_subscription() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let mut receiver = Raw::handshake(&node.client, "XSUB");
    receiver.send(
        &[
            frame(b"\x01a", true),
            frame(b"\x01b", true),
            frame(b"\x01c", false),
        ]
        .concat(),
    );
    wait::until_true("all three", || prefixes(node) == ["a", "b", "c"]);
    receiver.send(&[frame(b"\x00a", true), frame(b"\x00c", false)].concat());
    wait::until_true("the one that is left", || prefixes(node) == ["b"]);
}

/// The prefixes of all clients of a node.
fn prefixes(node: &Node) -> Vec<String> {
    let held = node.subscriptions().into_iter();
    held.map(|it| it.prefix).collect()
}

#[test]
fn a_publisher_may_send_a_pong_within_a_message_as_libzmq_does() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let receiver = subscriber(&zmq::Context::new(), node.endpoint(), &["key"]);
    let mut sender = Raw::handshake(&node.client, "PUB");
    let pong = b"\x04\x05\x04PONG";
    sender.send(&[&frame(b"key", true)[..], pong, &frame(b"1", false), pong].concat());
    sender.send(&frame(b"key", true));
    sender.send(pong);
    sender.send(&frame(b"2", false));
    for number in ["1", "2"] {
        let message = receive_data(&receiver, TIMEOUT).expect("it comes");
        assert_eq!(message, [b"key", number.as_bytes()]);
    }
    assert_eq!(node.closed("bad_frame"), 0);
}
