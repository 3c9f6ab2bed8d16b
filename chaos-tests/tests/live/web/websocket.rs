//! ZeroMQ over WebSocket.

use std::process::Command;

use chaos_tests::live::language::python;
use chaos_tests::live::running::Program;
use chaos_tests::live::web::{Call, Response};
use chaos_tests::live::{Mesh, Node};

use super::{root, subscribe};

const CLOSE: u8 = 8;

/// A socket after the exchange of routing ids.
pub(super) fn open(node: &Node, path: &str) -> Response {
    Call::new(&node.client, &format!("GET {path}")).websocket()
}

/// The reason in the next frame, which must close the connection.
pub(super) fn close_reason(socket: &mut Response) -> String {
    let (opcode, data) = socket.frame();
    assert_eq!(opcode, CLOSE, "{data:?}");
    String::from_utf8(data[2..].into()).unwrap()
}

fn run(program: &str, script: &str, mesh: &Mesh) -> Program {
    let mut command = Command::new(program);
    command.arg(root().join("chaos-tests/clients").join(script));
    command.args(mesh.nodes.iter().map(|it| format!("ws://{}", it.client)));
    Program::start(command)
}

#[test]
fn jszmq_uses_every_pattern() {
    let mesh = Mesh::start(2);
    let client = run("node", "jszmq.mjs", &mesh);
    for expected in ["news 1000000 end", "HELLO", "task", "$zmesh.pushed 7"] {
        assert_eq!(client.read_line(), expected);
    }
}

#[test]
fn libzmq_connects_with_null_and_plain() {
    let mesh = Mesh::start(1);
    let client = run(python(), "libzmq_ws.py", &mesh);
    for expected in ["[4, 1000000]", "[b'task']"] {
        assert_eq!(client.read_line(), expected);
    }
}

#[test]
fn mistakes_are_answered_with_the_remedy() {
    let mesh = Mesh::start_with(1, &["--max-message", "16KiB"]);
    let node = &mesh.nodes[0];
    for path in ["/", "/pull", "/api/v1/node"] {
        assert_eq!(
            Call::new(&node.client, &format!("GET {path}"))
                .upgrade()
                .status,
            400
        );
    }
    for (length, data, remedy) in [(1, &[7][..], "flags"), (1 << 20, &[], "--max-message")] {
        let mut socket = open(node, "/dealer");
        socket.send_frame(length, data);
        assert!(close_reason(&mut socket).contains(remedy));
    }
}

#[test]
fn stalled_large_messages_make_room_for_others() {
    let mesh = Mesh::start_with(1, &["--memory-limit=512MiB"]);
    let node = &mesh.nodes[0];
    let mut stream = subscribe(node, "prefix=");
    // The buffers of TCP take less, so the write ends only when the node reads this message.
    let large = vec![0; 12 << 20];
    let mut stalled = open(node, "/push");
    stalled.send_frame(14 << 20, &large);
    let mut socket = open(node, "/pub");
    socket.send_frame(2, b"\x01a");
    socket.send_frame(
        large.len(),
        &[&[0][..], &vec![b'x'; large.len() - 1]].concat(),
    );
    assert!(close_reason(&mut stalled).starts_with("incomplete_message"));
    assert_eq!(stream.event().unwrap().1["topic"], "a");
}

#[test]
fn a_node_that_stops_takes_what_a_publisher_sends_before_it_closes() {
    let mut mesh = Mesh::start(2);
    let mut stream = subscribe(&mesh.nodes[0], "prefix=last");
    // It never answers the Close frame, and must not make the drain fail.
    let silent = open(&mesh.nodes[1], "/sub");
    let mut socket = open(&mesh.nodes[1], "/pub");
    assert_eq!(socket.frame(), (2, vec![0, 1]), "the node subscribes");
    mesh.nodes[1].signal("TERM");
    assert!(close_reason(&mut socket).starts_with("leaving"));
    socket.send_frame(5, b"\0last");
    assert_eq!(stream.event().unwrap().1["topic"], "last");
    drop(socket);
    assert_eq!(mesh.nodes[1].wait_end(), Some(0));
    drop(silent);
}
