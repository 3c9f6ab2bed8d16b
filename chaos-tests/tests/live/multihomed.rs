//! Workers whose socket is connected to two nodes. ZeroMQ alternates between the connections, so
//! every second reply reaches the node that did not send the request.

use chaos_tests::live::socket::{Message, connect, publisher, receive};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, wait};
use std::collections::BTreeSet;

/// Enough for both nodes to be chosen many times.
const COUNT: usize = 100;

/// A DEALER socket that is connected to the first two nodes, and registers at both.
fn worker(mesh: &Mesh, frames: &[&[u8]]) -> zmq::Socket {
    let endpoints = [0, 1].map(|node| mesh.nodes[node].endpoint());
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &endpoints);
    for _ in endpoints {
        socket.send_multipart(frames, 0).unwrap();
    }
    socket
}

/// Sends an additional message, so that the next one uses the other connection. A node learns that
/// both connections belong to one socket when a reply arrives over the wrong one. Without this
/// message, requests and replies could alternate in such a way that this never happens.
fn get_out_of_step(worker: &zmq::Socket, frames: &[&[u8]]) {
    worker.send_multipart(frames, 0).unwrap();
}

/// Number of worker connections in the whole mesh.
fn workers(mesh: &Mesh) -> usize {
    let node = &mesh.nodes[2];
    let of_services = node.services().into_iter().map(|it| it.workers.len());
    let of_queues = node.queues().into_iter().map(|it| it.workers.len());
    of_services.chain(of_queues).sum()
}

fn wait_workers(mesh: &Mesh, count: usize) {
    wait::until_true("the workers", || workers(mesh) == count);
}

fn next(socket: &zmq::Socket) -> Message {
    receive(socket, TIMEOUT).expect("something comes")
}

/// Sends requests one after another. `answer` creates the reply of the worker.
fn ask_all(mesh: &Mesh, worker: &zmq::Socket, answer: impl Fn(&Message) -> Message) {
    let endpoint = [mesh.nodes[2].endpoint()];
    let requester = connect(&zmq::Context::new(), zmq::REQ, &endpoint);
    for number in 0..COUNT {
        let body = number.to_string();
        requester
            .send_multipart(["upper", body.as_str()], 0)
            .unwrap();
        worker.send_multipart(answer(&next(worker)), 0).unwrap();
        assert_eq!(next(&requester), [body.as_bytes()]);
    }
}

#[test]
fn every_request_is_answered() {
    let mesh = Mesh::start(3);
    let serve: [&[u8]; 3] = [b"$zmesh.serve", b"upper", b"1"];
    let worker = worker(&mesh, &serve);
    wait_workers(&mesh, 2);
    ask_all(&mesh, &worker, Message::clone);
    get_out_of_step(&worker, &serve);
    ask_all(&mesh, &worker, Message::clone);
    // One message must be sufficient for both nodes.
    worker
        .send_multipart(["$zmesh.unserve", "upper"], 0)
        .unwrap();
    wait_workers(&mesh, 0);
}

#[test]
fn a_majordomo_worker_can_reply_over_both_connections() {
    let mesh = Mesh::start(3);
    let endpoints = [0, 1].map(|node| mesh.nodes[node].endpoint());
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &endpoints);
    let ready: [&[u8]; 3] = [b"MDPW02", b"\x01", b"upper"];
    worker.send_multipart(ready, 0).unwrap();
    wait_workers(&mesh, 1);
    ask_all(&mesh, &worker, |request| {
        let mut answer = request.clone();
        answer[1] = vec![4];
        answer
    });
}

#[test]
fn every_task_is_done_once() {
    let mesh = Mesh::start(3);
    let work: [&[u8]; 3] = [b"$zmesh.work", b"jobs", b"1"];
    let worker = worker(&mesh, &work);
    wait_workers(&mesh, 2);
    let endpoint = [mesh.nodes[2].endpoint()];
    let pusher = connect(&zmq::Context::new(), zmq::PUSH, &endpoint);
    for number in 0..COUNT {
        let body = number.to_string();
        pusher.send_multipart(["jobs", body.as_str()], 0).unwrap();
    }
    let mut came = BTreeSet::new();
    while came.len() < COUNT {
        if came.len() == COUNT / 4 {
            get_out_of_step(&worker, &work);
        }
        let task = next(&worker);
        assert!(came.insert(task[1].clone()), "it is given once");
        // One of ten tasks fails first, and is redelivered.
        let fails = came.len() % 10 == 0 && !task[0].contains(&b'.');
        if fails {
            came.remove(&task[1]);
            let failed = [&b"$zmesh.failed"[..], &task[0], b"not yet"];
            worker.send_multipart(failed, 0).unwrap();
        } else {
            let done = [&b"$zmesh.done"[..], &task[0]];
            worker.send_multipart(done, 0).unwrap();
        }
    }
    wait::until_true("the end of all tasks", || {
        let done = |node: &chaos_tests::live::Node| {
            node.metric("zmesh_tasks_ended_total", "outcome=\"done\"")
        };
        mesh.nodes.iter().map(done).sum::<u64>() == COUNT as u64
    });
    worker.send_multipart(["$zmesh.unwork", "jobs"], 0).unwrap();
    wait_workers(&mesh, 0);
}

#[test]
fn a_member_of_a_group_leaves_at_both_nodes() {
    let mesh = Mesh::start(3);
    let subscribe: [&[u8]; 4] = [b"$zmesh.subscribe", b"news.", b"desk", b"1"];
    let member = worker(&mesh, &subscribe);
    for _ in 0..2 {
        assert_eq!(next(&member)[0], b"$zmesh.subscribed");
    }
    let sender = publisher(&zmq::Context::new(), mesh.nodes[2].endpoint());
    for number in 0..COUNT {
        if number == COUNT / 2 {
            get_out_of_step(&member, &subscribe);
        }
        let body = number.to_string();
        sender.send_multipart(["news.a", body.as_str()], 0).unwrap();
        let message = next(&member);
        assert_eq!(message[2], body.as_bytes());
        let done = [&b"$zmesh.done"[..], &message[0]];
        member.send_multipart(done, 0).unwrap();
    }
    member
        .send_multipart(["$zmesh.unsubscribe", "news.", "desk"], 0)
        .unwrap();
    wait_workers(&mesh, 0);
}
