//! Runs the programs of the manual, with only their addresses changed.

use chaos_tests::live::language::python;
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, wait};
use chaos_tests::tidy::root;
use std::fs;
use std::process::Command;

/// The client ports of the nodes of `zmesh dev`.
const PORTS: [u16; 3] = [5555, 5565, 5575];

/// Starts the Python program with this index on a page, with this mesh instead of `zmesh dev`.
fn start(page: &str, index: usize, mesh: &Mesh) -> Program {
    let text = fs::read_to_string(root().join("docs").join(page)).unwrap();
    let below = text.split("```python\n").nth(index + 1).expect("a program");
    let mut program = below.split_once("```").expect("its end").0.to_string();
    for (port, node) in PORTS.iter().zip(&mesh.nodes) {
        let written = format!("\"tcp://127.0.0.1:{port}\"");
        program = program.replace(&written, &format!("\"{}\"", node.endpoint()));
    }
    let mut command = Command::new(python());
    command.arg("-u").arg("-c").arg(program);
    Program::start(command)
}

#[test]
fn the_program_with_notices_learns_that_its_node_is_ready() {
    let mesh = Mesh::start(3);
    let program = start("notices.md", 0, &mesh);
    assert_eq!(program.read_line(), "[b'$zmesh.notice', b'ready']");
}

#[test]
fn the_subscriber_receives_the_first_message() {
    let mesh = Mesh::start(3);
    let program = start("publish-subscribe.md", 0, &mesh);
    assert_eq!(program.read_line(), "[b'STOCK.AAPL', b'187.32']");
}

#[test]
fn the_programs_for_last_values_accept_any_number_of_frames() {
    let mesh = Mesh::start_with(3, &["--topic", "STATE.=keep=1"]);
    let program = start("last-values.md", 0, &mesh);
    mesh.nodes[0].wait_subscribed("STATE.");
    let sender = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    let steps: [(&[&str], &str); 6] = [
        (&["STATE.a", "1"], "{b'STATE.a': [b'1']}"),
        (&["STATE.a"], "{}"),
        (&["STATE.a", "2", "3"], "{b'STATE.a': [b'2', b'3']}"),
        (&["STATE.a", ""], "{}"),
        (&["STATE.a", "4"], "{b'STATE.a': [b'4']}"),
        (&["STATE.a 5 6"], "{b'STATE.a': [b'5 6']}"),
    ];
    for (frames, state) in steps {
        sender.send_multipart(frames, 0).unwrap();
        assert_eq!(program.read_line(), state, "{frames:?}");
    }
    for index in [1, 2] {
        let reader = start("last-values.md", index, &mesh);
        assert_eq!(reader.read_line(), "[b'STATE.a 5 6']");
    }
}

#[test]
fn the_acked_publisher_causes_no_duplicate_when_it_runs_again() {
    let mesh = Mesh::start(3);
    let context = zmq::Context::new();
    let listening = subscriber(&context, mesh.nodes[2].endpoint(), &["fills"]);
    for _ in 0..2 {
        let program = start("acked-publishing.md", 0, &mesh);
        let ack = "[b'$zmesh.published', b'fill-17', b'1']";
        assert_eq!(program.read_line(), ack);
    }
    let after = publisher(&context, mesh.nodes[0].endpoint());
    after.send_multipart(["fills", "last"], 0).unwrap();
    for body in ["17", "last"] {
        let received = receive_data(&listening, TIMEOUT).expect("a message");
        assert_eq!(received, ["fills", body].map(str::as_bytes));
    }
}

#[test]
fn the_worker_replies_to_the_requester() {
    let mesh = Mesh::start(3);
    let _worker = start("request-reply.md", 0, &mesh);
    // The reply is `no_worker` until the owner knows the worker.
    wait::until_true("a reply", || {
        start("request-reply.md", 1, &mesh).read_line() == "[b'HELLO']"
    });
}

#[test]
fn the_worker_finishes_its_task() {
    let mesh = Mesh::start(3);
    let program = start("work-queues.md", 0, &mesh);
    assert_eq!(program.read_line(), "[b'cat.jpg']");
    wait::until_true("the end of the task", || {
        let queues = mesh.nodes[0].queues();
        queues.iter().all(|it| it.ready + it.given == 0)
    });
}

#[test]
fn the_member_of_a_group_receives_a_message() {
    let mesh = Mesh::start(3);
    let member = start("groups.md", 0, &mesh);
    let sender = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    let line = wait::until("a message for the group", || {
        sender.send_multipart(["ORDER.new", "17"], 0).unwrap();
        member.lines().next()
    });
    assert_eq!(line, "[b'ORDER.new', b'17']");
}

#[test]
fn the_subscriber_at_two_nodes_survives_the_loss_of_one() {
    let mut mesh = Mesh::start(3);
    let program = start("failover.md", 0, &mesh);
    for node in &mesh.nodes[1..] {
        node.wait_subscribed("STOCK.");
    }
    let sender = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    let first = "[b'STOCK.AAPL', b'1']";
    sender.send_multipart(["STOCK.AAPL", "1"], 0).unwrap();
    assert_eq!(program.read_line(), first);
    mesh.nodes[1].kill();
    sender.send_multipart(["STOCK.AAPL", "2"], 0).unwrap();
    // A takeover can repeat the last message.
    assert_eq!(program.read_line_except(first), "[b'STOCK.AAPL', b'2']");
}
