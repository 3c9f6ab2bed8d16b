//! Requests between the clients of one node continue while the owner of their service hangs.

use std::sync::atomic::AtomicBool;
use std::thread;

use chaos_tests::live::service::{StopOnDrop, serve};
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::web::Call;
use chaos_tests::live::{Mesh, wait};

#[test]
fn sockets_and_http_reach_a_local_worker_while_the_owner_hangs() {
    let (mesh, stop) = (Mesh::start(2), AtomicBool::new(false));
    let (node, service) = (&mesh.nodes[0], mesh.topic_owned_by(1, "echo"));
    let endpoint = node.endpoint();
    thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        scope.spawn(|| serve(&stop, &endpoint, &service));
        node.wait_workers(&service, 1);
        mesh.nodes[1].signal("STOP");
        let socket = connect(&zmq::Context::new(), zmq::REQ, &[node.endpoint()]);
        socket.send_multipart([&service, "one"], 0).unwrap();
        assert_eq!(receive(&socket, wait::TIMEOUT).unwrap(), [b"one"]);
        let line = format!("POST /api/v1/request?service={service}");
        let (status, body) = Call::new(&node.client, &line).body("two").send().text();
        assert!(status == 200 && body.contains("two"), "{status} {body}");
    });
}
