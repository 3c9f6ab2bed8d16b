//! Web clients that send and receive large messages. Most of them stall halfway.

use std::collections::VecDeque;
use std::io::Write;
use std::net::TcpStream;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Stop;
use crate::live::Node;
use crate::live::web::{Call, Response, frame_head};

const MIB: usize = 1 << 20;

/// The size of the messages of healthy clients, and the pause between them.
const HEALTHY_BYTES: usize = 300_000;
const PAUSE: Duration = Duration::from_millis(500);

/// One client in so many is a healthy subscriber.
const HEALTHY_SHARE: usize = 10;

/// Starts about so many clients in all. The healthy ones return their summaries.
pub(super) fn start<'a>(
    scope: &'a Scope<'a, '_>,
    (nodes, clients): (&'a [Node], usize),
    stop: &'a Stop,
) -> Vec<ScopedJoinHandle<'a, Result<String>>> {
    let each = clients.div_ceil(nodes.len());
    let readers = each.div_ceil(HEALTHY_SHARE);
    let pairs = nodes.iter().zip(nodes.iter().cycle().skip(1));
    Vec::from_iter(pairs.map(|(from, to)| {
        scope.spawn(move || stall(from, each - readers, stop));
        scope.spawn(move || exchange((from, to), readers, stop))
    }))
}

/// Publishes by POST, by WebSocket and in fragments, and expects each message at all subscribers.
fn exchange((from, to): (&Node, &Node), readers: usize, stop: &Stop) -> Result<String> {
    let topic = format!("WEB.{}", from.options.name);
    let mut sockets = Vec::from_iter((0..readers).map(|_| subscriber(to, &topic)));
    let mut events = Call::new(&to.client, &format!("GET /api/v1/subscribe?prefix={topic}")).send();
    events.until_ready();
    let (mut publisher, mut count) = (Call::new(&from.client, "GET /pub").websocket(), 0);
    while stop.pace(PAUSE) {
        let body = format!("{count:010}").repeat(HEALTHY_BYTES / 10);
        match count % 3 {
            0 => {
                let status = publish(from, &topic, body.as_bytes());
                ensure!(status == 200, "{topic}: status {status} instead of an ack");
            }
            1 => publisher.send_message(&[&topic, &body], usize::MAX),
            _ => publisher.send_message(&[&topic, &body], 128 << 10),
        }
        for socket in &mut sockets {
            let is_right = socket.message() == [topic.as_bytes(), body.as_bytes()];
            ensure!(is_right, "{topic}: a WebSocket misses message {count}");
        }
        let (_, event) = events.event().context("the stream has ended")?;
        ensure!(
            event["frames"][0] == body,
            "{topic}: the stream misses message {count}"
        );
        count += 1;
    }
    Ok(format!(
        "{topic}: all {count} arrived at {} clients",
        readers + 1
    ))
}

fn subscriber(node: &Node, prefix: &str) -> Response {
    let mut socket = Call::new(&node.client, "GET /sub").websocket();
    for prefix in ["$zmesh.ready", prefix] {
        socket.send_message(&[format!("\x01{prefix}")], usize::MAX);
    }
    assert_eq!(socket.message()[0], b"$zmesh.ready");
    socket
}

fn publish(node: &Node, topic: &str, body: &[u8]) -> u16 {
    let line = format!("POST /api/v1/publish?topic={topic}");
    Call::new(&node.client, &line).body(body).send().status
}

/// Keeps so many stalled clients, and replaces the oldest all the time.
fn stall(node: &Node, most: usize, stop: &Stop) {
    let (mut all, body) = (VecDeque::new(), vec![0; 4 * MIB]);
    let open = |head: &str| {
        let mut stream = TcpStream::connect(&node.client).expect("the node listens");
        write!(stream, "{head}\r\nHost: localhost\r\n\r\n").expect("it is open");
        stream
    };
    let socket = |path: &str| Call::new(&node.client, &format!("GET {path}")).websocket();
    let upload = |head: &[u8]| [head, &body].concat();
    let post = "POST /api/v1/publish?topic=HALF HTTP/1.1\r\n";
    for number in (0..).take_while(|_| stop.pace_harm(Duration::from_millis(100))) {
        let (mut stream, start) = match number % 7 {
            0 => (
                open("GET /api/v1/subscribe?prefix=VALUE. HTTP/1.1"),
                Vec::new(),
            ),
            1 => (
                open("GET /api/v1/values?prefix=VALUE. HTTP/1.1"),
                Vec::new(),
            ),
            2 => (
                socket("/sub").into_stream(),
                [&frame_head(0x82, 6), &b"\0\x01BULK"[..]].concat(),
            ),
            3 => (
                socket("/pub").into_stream(),
                upload(&frame_head(0x82, 8 * MIB)),
            ),
            4 => (
                socket("/pub").into_stream(),
                upload(&frame_head(0x02, 8 * MIB)),
            ),
            5 => (
                open(&format!("{post}Content-Length: {}", 8 * MIB)),
                upload(b""),
            ),
            _ => (
                open(&format!("{post}Transfer-Encoding: chunked")),
                upload(b"f0000\r\n")[..MIB / 2].into(),
            ),
        };
        // The node may not read all of it.
        let _ = stream
            .set_nonblocking(true)
            .and_then(|()| stream.write(&start));
        all.push_back(stream);
        if all.len() > most {
            all.pop_front();
        }
    }
}
