//! With `min-copies = 2`, a node that is alone acks no task, group message or value.

use std::collections::BTreeSet;
use std::time::Duration;

use chaos_tests::live::mesh::settle;
use chaos_tests::live::options::own_host;
use chaos_tests::live::socket::{connect, receive, receive_data, subscriber};
use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::web::Call;
use chaos_tests::live::{Mesh, Node};
use serde_json::Value;

use crate::jobs::{printed, run};

/// A drain that waits for a replica outlasts the test.
const FLAGS: [&str; 3] = [
    "--min-copies=2",
    "--topic=STATE.=keep=1",
    "--drain-timeout=1h",
];

/// A DEALER socket that has sent these messages.
fn client(node: &Node, messages: &[&[&str]]) -> zmq::Socket {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    for frames in messages {
        socket.send_multipart(*frames, 0).unwrap();
    }
    socket
}

fn next(socket: &zmq::Socket) -> Vec<String> {
    let frames = receive(socket, TIMEOUT).expect("a message").into_iter();
    frames.map(|it| String::from_utf8(it).unwrap()).collect()
}

fn wait_uncommitted(node: &Node, tasks: u64) {
    wait::until_true("the uncommitted tasks", || {
        node.queues().iter().map(|it| it.untaken).sum::<u64>() == tasks
    });
}

#[test]
fn writes_are_acked_only_when_a_second_node_has_joined() {
    let mesh = Mesh::start_with(1, &FLAGS);
    let node = &mesh.nodes[0];
    let reader = subscriber(&zmq::Context::new(), node.endpoint(), &["STATE."]);
    let member = client(node, &[&["$zmesh.subscribe", "ORDER.", "billing", "10"]]);
    assert_eq!(next(&member)[0], "$zmesh.subscribed");
    let writer = client(
        node,
        &[
            &["$zmesh.push", "task", "jobs", "resize"],
            &["$zmesh.publish", "grouped", "ORDER.1", "paid"],
            &["$zmesh.publish", "value", "STATE.door", "open"],
        ],
    );
    wait_uncommitted(node, 2);
    let value = receive_data(&reader, TIMEOUT).expect("subscribers do not wait");
    assert_eq!(value, [&b"STATE.door"[..], b"open"]);
    // The node has handled the three writes, so their acks would come before this one.
    let ordinary = ["$zmesh.publish", "ordinary", "NEWS", "hello"];
    writer.send_multipart(ordinary, 0).unwrap();
    assert_eq!(next(&writer)[..2], ["$zmesh.published", "ordinary"]);
    assert_eq!(receive(&member, Duration::ZERO), None);

    let _second = Node::start(mesh.next_options().flags(&FLAGS));
    let acks = BTreeSet::from_iter((0..3).map(|_| next(&writer)[..2].join(" ")));
    let expected = [
        "$zmesh.published grouped",
        "$zmesh.published value",
        "$zmesh.pushed task",
    ];
    assert_eq!(Vec::from_iter(acks), expected);
    assert_eq!(next(&member)[1..], ["ORDER.1", "paid"]);
}

#[test]
fn a_group_gets_what_two_new_disks_have_acked_before_its_own_disk_returned() {
    let mut stored = StoredMesh::start(3, &FLAGS[..1]);
    let subscribe = ["$zmesh.subscribe", "ORDER.", "billing", "10"];
    let member = client(&stored.mesh.nodes[0], &[&subscribe]);
    assert_eq!(next(&member)[0], "$zmesh.subscribed");
    drop(member);
    // These acks wait for the disks, which then have the group, too.
    crate::disks::fill(&stored.mesh.nodes[0]);
    stored.kill_all();

    let seeds = Vec::from_iter(stored.mesh.nodes.iter().map(|it| it.gossip.clone()));
    for index in [1, 2] {
        std::fs::remove_dir_all(stored.folder(index)).unwrap();
        let node = &mut stored.mesh.nodes[index];
        node.options.seeds.clone_from(&seeds);
        node.spawn_again();
    }
    stored.mesh.nodes[1..].iter_mut().for_each(Node::wait_ready);
    settle(&[&stored.mesh.nodes[1], &stored.mesh.nodes[2]]);
    let writers = [1, 2].map(|it| client(&stored.mesh.nodes[it], &[]));
    let bodies = BTreeSet::from_iter((0..4).map(|it| it.to_string()));
    for (body, writer) in bodies.iter().zip(writers.iter().cycle()) {
        let publish = ["$zmesh.publish", body, "ORDER.1", body];
        writer.send_multipart(publish, 0).unwrap();
        assert_eq!(next(writer), ["$zmesh.published", body, "0"]);
    }

    stored.start_all([0]);
    let member = client(&stored.mesh.nodes[0], &[&subscribe]);
    let messages = std::iter::repeat_with(|| next(&member)).filter(|it| !it[0].starts_with('$'));
    let delivered = messages.take(4).map(|it| it[2].clone());
    assert_eq!(BTreeSet::from_iter(delivered), bodies);
}

#[test]
fn a_restart_gives_a_new_group_no_earlier_messages_while_a_seed_is_down() {
    let stale_seed = format!("--seed={}:1", own_host());
    let mut stored = StoredMesh::start(2, &[FLAGS[0], &stale_seed]);
    let writer = client(&stored.mesh.nodes[0], &[]);
    let publish = |body: &str| {
        let frames = ["$zmesh.publish", body, "ORDER.1", body];
        writer.send_multipart(frames, 0).unwrap();
        assert_eq!(next(&writer)[0], "$zmesh.published");
    };
    publish("earlier");
    let subscribe = ["$zmesh.subscribe", "ORDER.", "billing", "10"];
    let join = |node: &Node| {
        let member = client(node, &[&subscribe]);
        assert_eq!(next(&member)[0], "$zmesh.subscribed");
        member
    };
    drop(join(&stored.mesh.nodes[1]));
    stored.start_all([1]);

    let member = join(&stored.mesh.nodes[1]);
    publish("later");
    assert_eq!(next(&member)[2], "later");
}

#[test]
fn the_last_node_stops_without_waiting_for_a_replica() {
    let mut mesh = Mesh::start_with(1, &FLAGS);
    let node = &mut mesh.nodes[0];
    let pusher = client(node, &[&["$zmesh.push", "task", "jobs", "resize"]]);
    wait_uncommitted(node, 1);
    node.signal("TERM");
    let answer = next(&pusher);
    assert_eq!(answer[..2], ["$zmesh.error", "timeout"]);
    assert!(answer[2].contains("min-copies"), "{answer:?}");
    assert!(node.wait_end().is_some(), "it exits by itself");
}

#[test]
fn the_commands_explain_a_task_that_waits_for_a_replica() {
    let mesh = Mesh::start_with(1, &FLAGS);
    let node = &mesh.nodes[0];
    let _pusher = client(node, &[&["$zmesh.push", "task", "jobs", "resize"]]);
    wait_uncommitted(node, 1);
    assert!(printed(node, &["queues"]).contains("1 uncommitted"));
    let push = run(node, &["push", "--ack", "--timeout=1s", "jobs", "crop"]);
    let error = String::from_utf8_lossy(&push.stderr);
    assert!(error.contains("min-copies = 2"), "{error}");
}

#[test]
fn a_retry_that_waits_for_a_replica_names_the_place_to_continue_at() {
    const LETTERS: u64 = 100;
    let mesh = Mesh::start_with(2, &FLAGS);
    let (owner, replica) = (&mesh.nodes[0], &mesh.nodes[1]);
    let (queue, body) = (mesh.topic_owned_by(0, "jobs"), "x".repeat(100_000));
    let worker = client(owner, &[&["$zmesh.work", &queue, "1"]]);
    for id in 0..LETTERS {
        let pusher = client(owner, &[&["$zmesh.push", &id.to_string(), &queue, &body]]);
        assert_eq!(next(&pusher)[0], "$zmesh.pushed");
        let reject = ["$zmesh.reject", &next(&worker)[0], "broken"];
        worker.send_multipart(reject, 0).unwrap();
    }
    let counts = || owner.queues().first().map(|it| (it.dead, it.workers.len()));
    wait::until_true("the dead letters", || counts() == Some((LETTERS, 1)));
    drop(worker);
    wait::until_true("the worker to leave", || counts() == Some((LETTERS, 0)));

    let retry = |route: &str, after: &str| {
        let line = format!("POST /api/v1/{route}?queue={queue}&after={after}");
        let (status, body) = Call::new(&owner.client, &line).send().text();
        assert_eq!(status, 200, "{body}");
        let answer: Value = serde_json::from_str(&body).unwrap();
        let next = answer["next"].as_str().map(str::to_owned);
        (answer["tasks"].as_u64().unwrap(), next)
    };
    replica.signal("STOP");
    let (mut retried, mut after) = retry("dead-tasks-here", "");
    replica.signal("CONT");
    assert!((1..LETTERS).contains(&retried) && after.is_some());

    while let Some(place) = after {
        let (tasks, next) = retry("dead-tasks", &place);
        (retried, after) = (retried + tasks, next);
    }
    assert_eq!(retried, LETTERS);
    wait::until_true("the tasks", || {
        owner.queues().first().is_some_and(|it| it.ready == LETTERS)
    });
}
