//! REP and PULL sockets cannot send a registration. They name their service or queue in the user
//! name of PLAIN.

use chaos_tests::live::Mesh;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::TIMEOUT;

/// A socket at the first node with this user name.
fn named(context: &zmq::Context, kind: zmq::SocketType, mesh: &Mesh, name: &str) -> zmq::Socket {
    let socket = context.socket(kind).unwrap();
    socket.set_linger(0).unwrap();
    socket.set_plain_username(Some(name)).unwrap();
    socket.set_plain_password(Some("-")).unwrap();
    socket.connect(&mesh.nodes[0].endpoint()).unwrap();
    socket
}

#[test]
fn a_rep_socket_serves_the_service_in_its_user_name() {
    let (mesh, context) = (Mesh::start(2), zmq::Context::new());
    let worker = named(&context, zmq::REP, &mesh, "serve:upper");
    let requester = connect(&context, zmq::REQ, &[mesh.nodes[1].endpoint()]);
    requester.send_multipart(["upper", "a"], 0).unwrap();
    assert_eq!(receive(&worker, TIMEOUT).expect("the request"), [b"a"]);
    worker.send("A", 0).unwrap();
    assert_eq!(receive(&requester, TIMEOUT).expect("the answer"), [b"A"]);
}

#[test]
fn a_pull_socket_works_for_the_queue_in_its_user_name() {
    let (mesh, context) = (Mesh::start(2), zmq::Context::new());
    let worker = named(&context, zmq::PULL, &mesh, "work:jobs");
    let pusher = connect(&context, zmq::PUSH, &[mesh.nodes[1].endpoint()]);
    pusher.send_multipart(["jobs", "a"], 0).unwrap();
    assert_eq!(receive(&worker, TIMEOUT).expect("the task"), [b"a"]);
}
