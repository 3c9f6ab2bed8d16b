//! Work queues in a real mesh: PUSH sockets and workers at any node. No task may be lost with a
//! worker or with the owner of its queue.

use std::collections::BTreeSet;
use std::process::{Output, Stdio};
use std::time::Duration;

use chaos_tests::live::options::zmesh;
use chaos_tests::live::socket::{Message, connect, receive, refuses_all};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use zmesh_node::report;

fn text(frame: &[u8]) -> String {
    String::from_utf8_lossy(frame).into_owned()
}

fn pusher(node: &Node) -> zmq::Socket {
    connect(&zmq::Context::new(), zmq::PUSH, &[node.endpoint()])
}

fn worker(node: &Node, queue: &str, credit: &str) -> zmq::Socket {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let frames = ["$zmesh.work", queue, credit];
    socket.send_multipart(frames, 0).unwrap();
    socket
}

fn done(socket: &zmq::Socket, task: &Message) {
    let frames = [&b"$zmesh.done"[..], &task[0]];
    socket.send_multipart(frames, 0).unwrap();
}

/// The state of a queue, as its owner reports it.
fn queue(node: &Node, name: &str) -> Option<report::Queue> {
    let mut queues = node.queues().into_iter();
    queues.find(|it| it.name == name)
}

fn wait_ready(node: &Node, name: &str, count: u64) {
    wait::until_true("committed tasks", || {
        queue(node, name).is_some_and(|it| it.copied && it.ready == count && it.untaken == 0)
    });
}

/// A queue with 5000 tasks at the second of three nodes.
fn filled_queue() -> (Mesh, String) {
    let mesh = Mesh::start(3);
    let name = mesh.topic_owned_by(1, "jobs");
    let sender = pusher(&mesh.nodes[0]);
    for number in 0..5000 {
        let number = number.to_string();
        sender.send_multipart([&name, &number], 0).unwrap();
    }
    wait_ready(&mesh.nodes[0], &name, 5000);
    (mesh, name)
}

#[test]
fn tasks_pushed_at_one_node_are_done_at_another_in_order() {
    let mesh = Mesh::start(3);
    let name = mesh.topic_owned_by(1, "jobs");
    let sender = pusher(&mesh.nodes[0]);
    let worker = worker(&mesh.nodes[2], &name, "10");
    for number in 0..1000 {
        let number = number.to_string();
        sender.send_multipart([&name, &number, ""], 0).unwrap();
    }
    for number in 0..1000 {
        let task = receive(&worker, TIMEOUT).expect("a task comes");
        assert_eq!(task[1..], [number.to_string().as_bytes(), b""]);
        assert!(
            !task[0].contains(&b'.'),
            "for the first time: {}",
            text(&task[0])
        );
        done(&worker, &task);
    }
    wait::until_true("the end of all", || {
        queue(&mesh.nodes[0], &name).is_some_and(|it| it.done_total == 1000 && it.given == 0)
    });
    let reported = queue(&mesh.nodes[2], &name).unwrap();
    assert_eq!(
        (
            reported.owner.as_str(),
            reported.ready,
            reported.again_total
        ),
        ("n2", 0, 0)
    );
    // The status of clients and links includes tasks.
    let pushed = &mesh.nodes[0].clients()[0];
    assert_eq!(
        (pushed.taken_messages, pushed.delivered_messages),
        (1000, 0)
    );
    let worked = &mesh.nodes[2].clients()[0];
    assert_eq!(
        (worked.taken_messages, worked.delivered_messages),
        (1001, 1000)
    );
    let on_link = |from: usize, to: &str| {
        let name = "zmesh_link_messages_total";
        mesh.nodes[from].metric(name, &format!("peer=\"{to}\""))
    };
    assert_eq!(on_link(0, "n2"), 1000);
    assert!(on_link(1, "n3") >= 1000);
}

#[test]
fn tasks_of_disconnected_workers_and_failed_tasks_are_redelivered() {
    let mesh = Mesh::start(2);
    let sender = pusher(&mesh.nodes[0]);
    sender.send_multipart(["jobs", "a"], 0).unwrap();
    let first = worker(&mesh.nodes[0], "jobs", "1");
    let task = receive(&first, TIMEOUT).expect("a task comes");
    drop(first);
    let second = worker(&mesh.nodes[1], "jobs", "1");
    for attempt in 1..5 {
        let again = receive(&second, TIMEOUT).expect("it comes again");
        assert_eq!(text(&again[0]), format!("{}.{attempt}", text(&task[0])));
        let frames = [&b"$zmesh.failed"[..], &again[0], b"no disk"];
        second.send_multipart(frames, 0).unwrap();
    }
    wait::until_true("a dead task", || {
        queue(&mesh.nodes[0], "jobs").is_some_and(|it| it.dead == 1)
    });
    let path = "/api/v1/dead-tasks?queue=jobs";
    let dead: report::DeadTasks = mesh.nodes[1].ask(path).unwrap();
    assert_eq!(dead.tasks[0].id, text(&task[0]));
    assert_eq!(dead.tasks[0].frames, ["a"]);
}

#[test]
fn the_death_of_the_owner_loses_no_committed_task() {
    let (mut mesh, name) = filled_queue();
    mesh.nodes[1].kill();
    let worker = worker(&mesh.nodes[2], &name, "100");
    for number in 0..5000 {
        let task = receive(&worker, TIMEOUT).expect("a task comes");
        assert_eq!(text(&task[1]), number.to_string());
        assert!(
            task[0].ends_with(b".1"),
            "the first owner may have delivered it"
        );
        done(&worker, &task);
    }
}

#[test]
fn a_leaving_node_hands_over_its_queues() {
    let (mut mesh, name) = filled_queue();
    let mut leaving = mesh.nodes.remove(1);
    leaving.signal("TERM");
    assert_eq!(leaving.wait_end(), Some(0), "{}", leaving.log());
    let worker = worker(&mesh.nodes[1], &name, "100");
    for number in 0..5000 {
        let task = receive(&worker, TIMEOUT).expect("a task comes");
        assert_eq!(text(&task[1]), number.to_string());
        done(&worker, &task);
    }
}

#[test]
fn a_single_node_reports_the_tasks_that_are_lost_when_it_stops() {
    let mut mesh = Mesh::start(1);
    let sender = pusher(&mesh.nodes[0]);
    sender.send_multipart(["jobs", "a"], 0).unwrap();
    wait::until_true("a task", || {
        queue(&mesh.nodes[0], "jobs").is_some_and(|it| it.ready == 1)
    });
    let node = &mut mesh.nodes[0];
    node.signal("TERM");
    assert_eq!(node.wait_end(), Some(2));
    assert!(
        node.log().contains("1 task of work queues"),
        "{}",
        node.log()
    );
}

#[test]
fn invalid_messages_get_an_error_with_the_remedy_and_have_no_other_effects() {
    let mesh = Mesh::start(1);
    let long = "x".repeat(10_000);
    let socket = worker(&mesh.nodes[0], "jobs", "1");
    let wrong: [&[&str]; 13] = [
        &["$zmesh.work"],
        &["$zmesh.work", "a"],
        &["$zmesh.work", "a", "0"],
        &["$zmesh.work", "a", "9223372036854775808"],
        &["$zmesh.work", "a", "many"],
        &["$zmesh.work", "a", "1", "more"],
        &["$zmesh.work", &long, "1"],
        &["$zmesh.work", "$zmesh.a", "1"],
        &["$zmesh.unwork", "a"],
        &["$zmesh.done", "nonsense"],
        &["$zmesh.done", "0000000000000001-1"],
        &["$zmesh.done"],
        &["$zmesh.failed", "nonsense", "why"],
    ];
    refuses_all(&socket, &wrong);
    // Invalid messages of a PUSH socket are logged. Later messages are accepted.
    let sender = pusher(&mesh.nodes[0]);
    sender.send_multipart([&long, "x"], 0).unwrap();
    sender.send_multipart(["jobs", "good"], 0).unwrap();
    let task = receive(&socket, TIMEOUT).expect("a task comes");
    assert_eq!(task[1], b"good");
    // An ack for a task that the worker no longer has is no error. The worker only gets the next
    // task.
    done(&socket, &task);
    done(&socket, &task);
    let failed = [&b"$zmesh.failed"[..], &task[0], b"why"];
    socket.send_multipart(failed, 0).unwrap();
    socket
        .send_multipart(["$zmesh.done", "$zmesh.error"], 0)
        .unwrap();
    sender.send_multipart(["jobs", "next"], 0).unwrap();
    let task = receive(&socket, TIMEOUT).expect("the next task");
    assert_eq!(task[1], b"next");
    mesh.nodes[0].logged("a message of a PUSH socket was dropped");
    let refused = mesh.nodes[0].metric("zmesh_tasks_ended_total", "outcome=\"refused\"");
    assert!(refused > 0, "it is counted");
}

fn run(node: &Node, arguments: &[&str]) -> Output {
    let mut command = zmesh();
    command.args(arguments).args(["--node", &node.client]);
    command.stdin(Stdio::null()).output().unwrap()
}

#[test]
fn the_commands_for_queues_work() {
    let mesh = Mesh::start(2);
    let [first, second] = [&mesh.nodes[0], &mesh.nodes[1]];
    let nothing = run(first, &["queue", "jobs"]);
    assert_eq!(nothing.status.code(), Some(1));
    for body in ["a", "b"] {
        let pushed = run(first, &["push", "jobs", body, "x"]);
        assert!(pushed.status.success(), "{}", text(&pushed.stderr));
    }
    wait_ready(first, "jobs", 2);
    let pulled = run(second, &["pull", "jobs", "--count", "1"]);
    assert_eq!(text(&pulled.stdout), "a\tx\n", "{}", text(&pulled.stderr));
    let pulled = run(second, &["pull", "jobs", "--ack", "--json", "--count", "1"]);
    assert!(text(&pulled.stdout).ends_with("\"frames\":[\"b\",\"x\"]}\n"));
    let empty = run(second, &["pull", "jobs", "--timeout", "200ms"]);
    assert_eq!(empty.status.code(), Some(1));
    wait::until_true("the end of both", || {
        queue(first, "jobs").is_some_and(|it| it.done_total == 2)
    });
    let queues = run(second, &["queues"]);
    assert!(
        text(&queues.stdout).contains("jobs"),
        "{}",
        text(&queues.stdout)
    );
    let one = run(second, &["queue", "jobs", "--json"]);
    let one: report::Queues = serde_json::from_slice(&one.stdout).unwrap();
    assert_eq!(one.queues[0].done_total, 2);
    let dead = run(second, &["queue", "dead", "jobs"]);
    assert_eq!(text(&dead.stdout), "no dead letters\n");
    let refused = run(first, &["push", "$zmesh.jobs", "a"]);
    assert_eq!(refused.status.code(), Some(2));
    let names: BTreeSet<String> = one.queues.into_iter().map(|it| it.name).collect();
    assert_eq!(names.len(), 1);
}

#[test]
fn a_pull_socket_works_for_the_queue_of_its_port_and_a_written_task_is_done() {
    let mut mesh = Mesh::start(1);
    let flags = ["--work-queue", "jobs:pull-port=0"];
    let options = mesh.next_options().flags(&flags);
    mesh.nodes.push(Node::start(options));
    mesh.settle();
    let endpoint = mesh.nodes[1].worker_endpoint();
    let context = zmq::Context::new();
    let pulling = context.socket(zmq::PULL).unwrap();
    pulling.set_rcvhwm(1).unwrap();
    pulling.set_linger(0).unwrap();
    pulling.connect(&endpoint).unwrap();
    let sender = pusher(&mesh.nodes[0]);
    for number in 0..1000 {
        let number = number.to_string();
        sender.send_multipart(["jobs", &number, ""], 0).unwrap();
    }
    for number in 0..1000 {
        let task = receive(&pulling, TIMEOUT).expect("a task comes");
        assert_eq!(task, [number.to_string().as_bytes(), b""]);
    }
    wait::until_true("the end of all", || {
        queue(&mesh.nodes[0], "jobs").is_some_and(|it| it.done_total == 1000 && it.given == 0)
    });
    // A PULL socket that does not read: tasks that were not written to it go to another worker.
    let large = vec![b'x'; 1 << 20];
    for _ in 0..60 {
        sender.send_multipart([&b"jobs"[..], &large], 0).unwrap();
    }
    let given = || queue(&mesh.nodes[0], "jobs").map_or(0, |it| it.given);
    wait::until_true("tasks that wait for it", || given() > 10);
    let before = queue(&mesh.nodes[0], "jobs").unwrap();
    drop(pulling);
    let worker = worker(&mesh.nodes[0], "jobs", "100");
    wait::until_true("all done", || {
        while let Some(task) = receive(&worker, Duration::ZERO) {
            assert_eq!(task[1].len(), 1 << 20);
            done(&worker, &task);
        }
        queue(&mesh.nodes[0], "jobs").is_some_and(|it| it.done_total == 1060)
    });
    let after = queue(&mesh.nodes[0], "jobs").unwrap();
    assert!(after.again_total > before.again_total, "{after:?}");
    // The port refuses other socket types, and the client port refuses PULL sockets.
    let refused = mesh.nodes[1].closed("unsupported_socket_type");
    let _other = connect(&zmq::Context::new(), zmq::DEALER, &[endpoint]);
    let _elsewhere = connect(&zmq::Context::new(), zmq::PULL, &[mesh.nodes[1].endpoint()]);
    wait::until_true("two refusals", || {
        mesh.nodes[1].closed("unsupported_socket_type") >= refused + 2
    });
}

#[test]
fn the_time_and_the_attempts_of_a_queue_can_be_set() {
    let mut mesh = Mesh::start(0);
    let flags = ["--work-queue", "jobs:time=100ms:attempts=2"];
    let options = mesh.next_options().flags(&flags);
    mesh.nodes.push(Node::start(options));
    let sender = pusher(&mesh.nodes[0]);
    sender.send_multipart(["jobs", "a"], 0).unwrap();
    let slow = worker(&mesh.nodes[0], "jobs", "2");
    let task = receive(&slow, TIMEOUT).expect("a task comes");
    let again = receive(&slow, TIMEOUT).expect("its time is over");
    assert_eq!(text(&again[0]), format!("{}.1", text(&task[0])));
    wait::until_true("a dead task", || {
        queue(&mesh.nodes[0], "jobs").is_some_and(|it| it.dead == 1)
    });
    let node = mesh.nodes[0].client.to_string();
    let retry = zmesh()
        .args(["queue", "retry", "jobs", "--json", "--node", &node])
        .output()
        .unwrap();
    let retried: serde_json::Value = serde_json::from_slice(&retry.stdout).unwrap();
    assert_eq!(retried["tasks"], 1);
    let once_more = receive(&slow, TIMEOUT).expect("it is given once more");
    assert_eq!(once_more, again);
}

#[test]
fn bench_measures_tasks_and_requests() {
    let mesh = Mesh::start(2);
    let address = |node: usize| mesh.nodes[node].client.to_string();
    let (from, to) = (address(0), address(1));
    let bench = |flags: &[&str]| -> serde_json::Value {
        let mut command = zmesh();
        command.arg("bench").args(flags);
        command.args(["--json", "--runs", "1", "--from", &from, "--to", &to]);
        let output = command.stdin(Stdio::null()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let queue = bench(&["queue", "--count", "2000"]);
    assert_eq!(
        (&queue["count"], &queue["redelivered"]),
        (&2000.into(), &0.into())
    );
    assert!(queue["tasks_per_second"]["median"].as_f64().unwrap() > 0.0);
    // The mesh must contain nothing of it afterwards.
    wait::until_true("the end of all", || {
        let queues = mesh.nodes[0].queues();
        queues.iter().all(|it| it.ready + it.given == 0)
    });
    let request = bench(&["request", "--count", "200", "--in-flight", "10"]);
    for key in ["rate_ratio", "p50_ratio"] {
        assert!(request[key]["median"].as_f64().unwrap() > 0.0, "{request}");
    }
}

/// Compares with NATS as well, if it is installed.
#[test]
fn bench_compares_with_a_mesh_of_its_own() {
    let mut command = zmesh();
    command.args(["bench", "compare", "--start", "--json", "--count", "2000"]);
    command.args(["--topics", "3", "--runs", "1", "--seconds", "1"]);
    let output = command.stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    for measured in ["throughput", "latency"] {
        let paths = report[measured].as_array().unwrap().iter();
        let paths: Vec<&str> = paths.map(|it| it["path"].as_str().unwrap()).collect();
        assert_eq!(paths[..2], ["direct", "mesh"], "{report}");
        assert!(matches!(paths[2..], [] | ["NATS"]), "{report}");
    }
}
