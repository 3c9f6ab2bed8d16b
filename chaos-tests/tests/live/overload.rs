//! A short `make test-memory`: nodes with little memory under every kind of overload.

use chaos_tests::live::Mesh;
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::overload::{self, OverloadArgs};

#[test]
fn nodes_with_little_memory_survive_and_healthy_clients_lose_nothing() {
    let (minutes, memory) = (0.3, 256);
    overload::run(&OverloadArgs { minutes, memory }).unwrap();
}

#[test]
fn one_large_message_from_each_of_many_publishers_does_not_exhaust_the_memory() {
    let limit = format!("--data={}", 256 << 20);
    let mesh = Mesh::start_each(2, |_, options| options.wrapped(&["prlimit", &limit]));
    let (origin, other) = (&mesh.nodes[0], &mesh.nodes[1]);
    let context = zmq::Context::new();
    let receiver = subscriber(&context, other.endpoint(), &["A"]);
    let connect = |_| publisher(&context, origin.endpoint());
    let senders: Vec<zmq::Socket> = (0..30).map(connect).collect();
    other.signal("STOP");
    for sender in &senders {
        sender.send(vec![b'A'; 10 << 20], 0).unwrap();
    }
    // By then, the origin has also read ahead from the publishers.
    origin.logged("link.down");
    other.signal("CONT");
    for _ in &senders {
        assert_eq!(receive_data(&receiver, TIMEOUT).unwrap()[0].len(), 10 << 20);
    }
}
