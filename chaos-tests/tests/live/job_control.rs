//! What operators see of running jobs and outages, paused queues, and whole dead letters.

use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use serde_json::{Value, json};
use zmesh_node::report::current::{Frame, RunningTasks, WaitingTasks};

use crate::jobs::{printed, run};

/// A pusher, and a worker for a queue.
fn clients(node: &Node, queue: &str) -> [zmq::Socket; 2] {
    let sockets =
        [zmq::PUSH, zmq::DEALER].map(|it| connect(&zmq::Context::new(), it, &[node.endpoint()]));
    sockets[1]
        .send_multipart(["$zmesh.work", queue, "1"], 0)
        .unwrap();
    sockets
}

fn next_id(worker: &zmq::Socket) -> String {
    String::from_utf8(receive(worker, TIMEOUT).unwrap().remove(0)).unwrap()
}

#[test]
fn jobs_are_listed_and_a_pause_and_a_delay_outlive_the_owner() {
    let mut mesh = Mesh::start(2);
    let (queue, node) = (&mesh.topic_owned_by(0, "jobs"), &mesh.nodes[1]);
    assert!(!run(node, &["queue", "pause", queue]).status.success());
    let [pusher, worker] = clients(node, queue);
    pusher.send_multipart([queue, "first"], 0).unwrap();
    let id = next_id(&worker);
    let running: RunningTasks = node
        .ask(&format!("/api/v1/running-tasks?queue={queue}"))
        .unwrap();
    assert_eq!(running.tasks[0].node, node.queues()[0].copy);
    assert!(printed(node, &["queue", "running", queue]).contains("first"));
    worker
        .send_multipart(["$zmesh.retry", &id, "3600000", "busy"], 0)
        .unwrap();
    wait::until_true("the delay", || node.queues()[0].delayed == 1);
    printed(node, &["queue", "pause", queue]);
    mesh.nodes[0].kill();
    let node = &mesh.nodes[1];
    printed(node, &["push", queue, "second", "--ack"]);
    assert!(printed(node, &["queues"]).contains("paused"));
    let delayed: WaitingTasks = node
        .ask(&format!("/api/v1/tasks?queue={queue}&delayed=true"))
        .unwrap();
    assert_eq!(
        Vec::from_iter(delayed.tasks.iter().map(|it| &it.frames[0])),
        ["first"]
    );
    printed(node, &["queue", "resume", queue]);
    assert_eq!(receive(&worker, TIMEOUT).unwrap()[1], b"second");
}

#[test]
fn an_outage_is_shown_and_a_hung_job_is_told_to_end() {
    let mesh = Mesh::start_with(
        1,
        &["--work-queue", "jobs:retry-delay=1h,hung:time-limit=8s"],
    );
    let node = &mesh.nodes[0];
    let [pusher, worker] = clients(node, "jobs");
    for _ in 0..10 {
        pusher.send_multipart(["jobs", "task"], 0).unwrap();
        worker
            .send_multipart(["$zmesh.failed", &next_id(&worker), "no"], 0)
            .unwrap();
    }
    wait::until_true("the outage", || {
        printed(node, &["queue", "jobs"]).contains("outage for")
    });
    let findings = String::from_utf8(run(node, &["check"]).stdout).unwrap();
    assert!(findings.contains("all tasks of jobs"), "{findings}");
    let [pusher, worker] = clients(node, "hung");
    pusher.send_multipart(["hung", "task"], 0).unwrap();
    worker
        .send_multipart(["$zmesh.working", &next_id(&worker)], 0)
        .unwrap();
    assert_eq!(receive(&worker, TIMEOUT).unwrap()[1], b"time_limit");
}

#[test]
fn dead_letters_are_saved_byte_for_byte() {
    let mesh = Mesh::start(2);
    let (queue, node) = (&mesh.topic_owned_by(0, "jobs"), &mesh.nodes[1]);
    let [pusher, worker] = clients(node, queue);
    let large = Vec::from_iter((0..300_000).map(|it| (it % 251) as u8));
    let frames = [queue.as_bytes(), b"a\r\n", b"", &large, b"z"];
    let ids = [(); 2].map(|()| {
        pusher.send_multipart(frames, 0).unwrap();
        let id = next_id(&worker);
        worker
            .send_multipart(["$zmesh.reject", &id, "no"], 0)
            .unwrap();
        id
    });
    wait::until_true("the dead letters", || node.queues()[0].dead == 2);
    assert!(printed(node, &["queue", "dead", queue]).contains("cut from 300,004 bytes"));
    let saved = printed(node, &["queue", "save", queue]);
    let saved = saved
        .lines()
        .map(|it| serde_json::from_str::<Value>(it).unwrap()["payload"].take());
    let payload = json!(["a\r\n", "", Frame::of(&large), "z"]);
    assert!(saved.eq([payload.clone(), payload]));
    let raw = run(node, &["queue", "save", queue, &ids[1], "--raw"]);
    assert!(raw.stdout == frames[1..].concat());
    assert!(!run(node, &["queue", "save", queue, "7"]).status.success());
}
