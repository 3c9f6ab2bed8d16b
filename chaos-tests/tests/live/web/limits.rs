//! The memory that web clients make a node hold, and the life of their connections.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};

use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::web::frame_head;
use chaos_tests::live::{Mesh, Node};
use serde_json::{Value, json};

use super::websocket::{close_reason, open};
use super::{call, post, subscribe};

const MIB: usize = 1 << 20;
const SMALL: [&str; 2] = ["--max-message=12MiB", "--queue-budget=32MiB"];
const POST: &str = "POST /api/v1/publish?topic=a HTTP/1.1\r\nHost: localhost\r\n";

fn send(node: &Node, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&node.client).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

/// Reads up to this byte.
fn read_to(stream: &TcpStream, last: u8) -> String {
    let mut bytes = Vec::new();
    BufReader::new(stream).read_until(last, &mut bytes).unwrap();
    String::from_utf8(bytes).unwrap()
}

#[test]
fn an_unread_message_counts_once_and_the_longest_stall_ends_at_the_budget() {
    let mesh = Mesh::start_with(1, &SMALL);
    let (node, large) = (&mesh.nodes[0], vec![b'x'; 11 * MIB]);
    let stalled = |topic: &str| {
        let mut socket = open(node, "/sub");
        for prefix in ["$zmesh.ready", topic] {
            socket.send_message(&[format!("\x01{prefix}")], usize::MAX);
        }
        assert_eq!(socket.message()[0], b"$zmesh.ready");
        socket
    };
    let mut sharing = [(); 6].map(|()| stalled("shared"));
    post(node, "publish?topic=shared", &large[..]);
    assert!(sharing.iter_mut().all(|it| it.message()[1] == large));
    let mut all = ["a", "b", "c", "d"].map(|topic| {
        let socket = stalled(topic);
        post(node, &format!("publish?topic={topic}"), &large[..]);
        if topic == "b" {
            // More than half of the budget is taken, and an operator looks for the cause.
            assert_eq!(call(node, "GET search?kind=clients").send().status, 200);
            assert_eq!(node.closed("slow_subscriber"), 0);
        }
        socket
    });
    node.logged("too much waits unread");
    assert!(all[3].message()[1] == large);
}

#[test]
fn stalled_uploads_delay_nobody_while_there_is_room() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let (mut stream, text) = (subscribe(node, "prefix="), "x".repeat(300_000));
    let sockets = [0x82, 0x02].repeat(5).into_iter().map(|first| {
        let mut socket = open(node, "/pub").into_stream();
        socket
            .write_all(&[frame_head(first, MIB), vec![0; MIB / 2]].concat())
            .unwrap();
        socket
    });
    // These are more than the API has slots.
    let chunked = format!("{POST}Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n");
    let mut stalled = Vec::from_iter((0..270).map(|_| send(node, &chunked)).chain(sockets));
    let mut publisher = open(node, "/pub");
    for fragment in [usize::MAX, 70_001] {
        publisher.send_message(&["large", &text], fragment);
        assert!(stream.event().unwrap().1["frames"][0] == text);
    }
    assert_eq!(node.closed("incomplete_message"), 0);
    stalled[0].write_all(b"0\r\n\r\n").unwrap();
    assert!(read_to(&stalled[0], b'\n').contains("200 OK"));
}

#[test]
fn a_stalled_message_in_fragments_ends_when_its_room_is_needed() {
    let mesh = Mesh::start_with(1, &SMALL);
    let node = &mesh.nodes[0];
    let mut stalled = open(node, "/push");
    stalled.write(&[frame_head(0x02, 11 * MIB), vec![0; 10 * MIB]].concat());
    assert!(close_reason(&mut stalled).starts_with("incomplete_message"));
    let mut socket = open(node, "/dealer");
    socket.send_message(&["$zmesh.publish", "1", "a", &"x".repeat(10 * MIB)], MIB);
    assert_eq!(socket.message()[0], b"$zmesh.published");
    socket.write(&[&frame_head(0x89, 2)[..], b"hi"].concat());
    assert_eq!(socket.frame(), (10, b"hi".into()), "a ping gets its pong");
}

#[test]
fn values_have_their_exact_bytes_at_any_node() {
    let mesh = Mesh::start_with(2, &["--topic=V=keep=1"]);
    let text = "ä\\x41\n".repeat(9000);
    post(&mesh.nodes[0], "publish?topic=V1", &text[..]);
    post(&mesh.nodes[0], "publish?topic=V2", [0xff]);
    let expected = json!({"next": null, "silent": [], "values": [
        {"topic": "V1", "messages": [["V1", r"ä\x5cx41\x0a".repeat(9000)]],
            "payloads": [["V1", text]]},
        {"topic": "V2", "messages": [["V2", r"\xff"]], "payloads": [["V2", {"base64": "/w=="}]]},
    ]});
    for node in &mesh.nodes {
        let (_, answer) = call(node, "GET values?prefix=V").send().text();
        assert!(serde_json::from_str::<Value>(&answer).unwrap() == expected);
    }
}

#[test]
fn a_connection_outlasts_the_timeout_of_headers_and_may_half_close() {
    let mesh = Mesh::start(1);
    let (node, request) = (&mesh.nodes[0], format!("{POST}Content-Length: 1\r\n\r\nx"));
    let mut idle = send(node, &request);
    assert!(read_to(&idle, b'}').contains("200 OK"));
    let _silent = send(node, POST);
    wait::until_true("a timeout", || node.closed("bad_http") > 0);
    idle.write_all(request.as_bytes()).unwrap();
    idle.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    idle.read_to_string(&mut response).unwrap();
    assert!(response.ends_with(r#"{"receivers":0}"#), "{response}");
}

#[test]
fn an_oversized_upload_is_refused_before_its_body_which_is_still_read() {
    let mesh = Mesh::start_with(1, &SMALL);
    let mut stream = send(
        &mesh.nodes[0],
        &format!("{POST}Content-Length: {}\r\n\r\n", 20 * MIB),
    );
    assert!(read_to(&stream, b'\n').contains("413"));
    stream.write_all(&vec![0; 20 * MIB]).unwrap();
}

#[test]
fn idle_connections_make_room_for_new_clients_but_streams_do_not() {
    let mesh = Mesh::start_with(1, &["--max-connections=4"]);
    let (node, request) = (&mesh.nodes[0], format!("{POST}Content-Length: 1\r\n\r\nx"));
    let mut stream = subscribe(node, "prefix=a");
    let _idle = [(); 5].map(|()| {
        let idle = wait::until("room for a client", || {
            Some(send(node, &request)).filter(|it| read_to(it, b'\n').contains("200 OK"))
        });
        assert_eq!(stream.event().unwrap().1["topic"], "a");
        idle
    });
}
