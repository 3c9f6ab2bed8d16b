//! Workers that send many requests, or use the wrong socket type.

use chaos_tests::live::service::worker;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, wait};

#[test]
fn a_worker_gets_all_replies_to_its_own_requests_over_the_limit() {
    const REQUESTS: usize = 3000;
    let mesh = Mesh::start(1);
    let socket = worker(&mesh.nodes[0], "self", "100");
    for number in 0..REQUESTS {
        let frames = ["$zmesh.request", &number.to_string(), "self", "body"];
        socket.send_multipart(frames, 0).unwrap();
    }
    let mut answers = 0;
    while answers < REQUESTS {
        let received = receive(&socket, TIMEOUT).expect("an answer or a request");
        match &received[0][..] {
            b"$zmesh.reply" => answers += 1,
            b"$zmesh.error" => panic!("{received:?}"),
            id => socket.send_multipart([id, b"done"], 0).unwrap(),
        }
    }
}

#[test]
fn a_task_is_done_although_its_worker_has_too_many_requests() {
    let mesh = Mesh::start_with(1, &["--service", "slow:deadline=2m"]);
    let node = &mesh.nodes[0];
    let _never_answers = worker(node, "slow", "10000");
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    socket
        .send_multipart(["$zmesh.work", "jobs", "1"], 0)
        .unwrap();
    let pusher = connect(&zmq::Context::new(), zmq::PUSH, &[node.endpoint()]);
    pusher.send_multipart(["jobs", "body"], 0).unwrap();
    let task = receive(&socket, TIMEOUT).expect("a task");
    for number in 0..3000 {
        let frames = ["$zmesh.request", &number.to_string(), "slow", "body"];
        socket.send_multipart(frames, 0).unwrap();
    }
    socket
        .send_multipart([b"$zmesh.done", &task[0][..]], 0)
        .unwrap();
    let done = || node.metric("zmesh_tasks_ended_total", "outcome=\"done\"");
    wait::until_true("the task", || done() == 1);
}

#[test]
fn a_req_socket_that_tries_to_serve_gets_an_error() {
    let mesh = Mesh::start(1);
    let socket = connect(&zmq::Context::new(), zmq::REQ, &[mesh.nodes[0].endpoint()]);
    for frames in [&["$zmesh.serve", "a", "1"][..], &["$zmesh.unserve", "a"]] {
        socket.send_multipart(frames, 0).unwrap();
        let answer = receive(&socket, TIMEOUT).expect("an answer");
        assert_eq!(answer[1], b"bad_request");
    }
    assert!(mesh.nodes[0].services().is_empty());
}
