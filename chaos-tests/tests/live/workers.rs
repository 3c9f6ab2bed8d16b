//! Workers that send many requests, use the wrong socket type, or are at a leaving node.

use chaos_tests::live::raw::{Raw, frame};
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

#[test]
fn a_leaving_node_disconnects_a_plain_worker_that_acks_when_it_has_no_open_work() {
    let mut mesh = Mesh::start_with(2, &["--drain-timeout", "1h"]);
    let node = &mesh.nodes[0];
    let open = |frames: &[&str]| {
        let mut raw = Raw::handshake(&node.client, "DEALER");
        for (at, it) in frames.iter().enumerate() {
            raw.send(&frame(it.as_bytes(), at + 1 < frames.len()));
        }
        raw
    };
    let mut idle = [["$zmesh.serve", "s", "1"], ["$zmesh.work", "mails", "1"]].map(|it| open(&it));
    let mut busy = open(&["$zmesh.work", "videos", "1"]);
    let mut pusher = open(&["$zmesh.push", "1", "videos", "long"]);
    let id = busy.frame().1;
    wait::until_true("all workers", || {
        node.queues().len() == 2 && node.services().len() == 1
    });
    node.signal("TERM");
    idle[1].until_closed();
    // The job holds the drain, and the node serves other clients meanwhile.
    pusher.send(&[frame(b"$zmesh.sync", true), frame(b"2", false)].concat());
    while pusher.frame().1 != b"$zmesh.synced" {}
    assert!(!idle[0].is_closed(), "a service goes on");
    busy.send(&[frame(b"$zmesh.done", true), frame(&id, false)].concat());
    busy.until_closed();
    drop((idle, busy, pusher));
    assert_eq!(mesh.nodes[0].wait_end(), Some(0));
}
