//! A short `make test-memory`: nodes with little memory under every kind of overload.

use std::io::Read;

use chaos_tests::live::Mesh;
use chaos_tests::live::mesh::settle;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::relay::{Distant, Path};
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::web::Call;
use chaos_tests::overload::{self, OverloadArgs};

#[test]
fn alone_nodes_with_little_memory_survive_and_healthy_clients_lose_nothing() {
    let _alone = crate::alone();
    let (minutes, memory) = (0.4, 512);
    overload::run(&OverloadArgs {
        minutes,
        memory,
        web_clients: 30,
        untimed: true,
    })
    .unwrap();
}

#[test]
fn one_large_message_from_each_of_many_publishers_does_not_exhaust_the_memory() {
    let limit = format!("--data={}", 256 << 20);
    let mesh = Mesh::start_each(1, |_, options| options.wrapped(&["prlimit", &limit]));
    // The messages take several seconds, so the origin also reads ahead from its publishers.
    let path = Path {
        bytes_per_second: Some(50_000_000),
        ..Path::default()
    };
    let distant = Distant::spawn(mesh.next_options(), "127.0.0.1", path).ready();
    let (origin, other) = (&mesh.nodes[0], &distant.node);
    settle(&[origin, other]);
    let context = zmq::Context::new();
    let receiver = subscriber(&context, other.endpoint(), &["A"]);
    let connect = |_| publisher(&context, origin.endpoint());
    let senders: Vec<zmq::Socket> = (0..30).map(connect).collect();
    for sender in &senders {
        sender.send(vec![b'A'; 10 << 20], 0).unwrap();
    }
    for _ in &senders {
        assert_eq!(receive_data(&receiver, TIMEOUT).unwrap()[0].len(), 10 << 20);
    }
}

#[test]
fn nightly_new_subscribers_that_stall_share_a_large_value() {
    let limit = format!("--data={}", 192 << 20);
    let flags = ["--topic=V=keep=1", "--queue-budget=1GiB"];
    let mesh = Mesh::start_each(2, |_, it| it.flags(&flags).wrapped(&["prlimit", &limit]));
    let publish = Call::new(&mesh.nodes[0].client, "POST /api/v1/publish?topic=V");
    assert_eq!(publish.body(vec![7; 8 << 20]).send().status, 200);
    for node in &mesh.nodes {
        let mut stalled = [(); 24].map(|()| Raw::handshake(&node.client, "SUB"));
        stalled.iter_mut().for_each(|it| it.subscribe(b"V"));
        for raw in &mut stalled {
            raw.stream.read_exact(&mut [0; 4096]).unwrap();
        }
    }
}
