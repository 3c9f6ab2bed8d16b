//! libzmq sockets within the test, for high message rates or custom loops.

use super::client::READY;
use super::process::Node;
use super::wait::{self, TIMEOUT};
use std::time::{Duration, Instant};

/// The frames of a message.
pub type Message = Vec<Vec<u8>>;

/// A socket of this type without queue limits, connected to these endpoints.
pub fn connect(context: &zmq::Context, kind: zmq::SocketType, endpoints: &[String]) -> zmq::Socket {
    let socket = context
        .socket(kind)
        .expect("a context has room for sockets");
    let set = || -> zmq::Result<()> {
        socket.set_ipv6(true)?;
        socket.set_sndhwm(0)?;
        socket.set_rcvhwm(0)?;
        socket.set_linger(0)?;
        socket.set_reconnect_ivl(50)?;
        endpoints
            .iter()
            .try_for_each(|endpoint| socket.connect(endpoint))
    };
    set().expect("options and endpoints are valid");
    socket
}

/// A SUB socket whose subscriptions are known to all nodes.
///
/// # Panics
/// If this takes too long.
pub fn subscriber(context: &zmq::Context, endpoint: String, prefixes: &[&str]) -> zmq::Socket {
    let socket = connect(context, zmq::SUB, &[endpoint]);
    for prefix in [READY].iter().chain(prefixes) {
        socket
            .set_subscribe(prefix.as_bytes())
            .expect("any prefix is valid");
    }
    let mut missing: Vec<&[u8]> = prefixes.iter().map(|prefix| prefix.as_bytes()).collect();
    while !missing.is_empty() {
        let message = receive(&socket, TIMEOUT).expect("subscriptions become ready");
        assert_eq!(
            message[0],
            READY.as_bytes(),
            "nothing has been published yet"
        );
        missing.retain(|prefix| *prefix != message[1]);
    }
    socket
}

/// An XPUB socket whose node has subscribed, so no message is lost.
///
/// # Panics
/// If this takes too long.
pub fn publisher(context: &zmq::Context, endpoint: String) -> zmq::Socket {
    let socket = connect(context, zmq::XPUB, &[endpoint]);
    let asked = receive(&socket, TIMEOUT).expect("the node asks for messages");
    assert_eq!(asked, [[1]], "for all of them");
    socket
}

/// Publishes messages of 16 KiB until the condition is true.
pub fn publish_until(node: &Node, topic: &str, what: &str, condition: impl Fn() -> bool) {
    let sender = publisher(&zmq::Context::new(), node.endpoint());
    wait::until_true(what, || {
        for _ in 0..100 {
            let frames = [topic.as_bytes(), &[b'.'; 16 << 10]];
            sender.send_multipart(frames, 0).expect("no limit");
        }
        condition()
    });
}

/// Returns the next message that is not a notice of a ready subscription, if one arrives in time.
pub fn receive_data(socket: &zmq::Socket, patience: Duration) -> Option<Message> {
    let deadline = Instant::now() + patience;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let message = receive(socket, left)?;
        if message[0] != READY.as_bytes() {
            return Some(message);
        }
    }
}

/// Returns the next message, if one arrives in time.
pub fn receive(socket: &zmq::Socket, patience: Duration) -> Option<Message> {
    let milliseconds = i64::try_from(patience.as_millis()).unwrap_or(i64::MAX);
    let ready = socket
        .poll(zmq::POLLIN, milliseconds)
        .expect("the socket is open");
    (ready > 0).then(|| socket.recv_multipart(0).expect("a message is there"))
}

/// Sends messages that the node must refuse, each with the remedy.
///
/// # Panics
/// If the node accepts one, or does not answer in time.
pub fn refuses_all(socket: &zmq::Socket, wrong: &[&[&str]]) {
    for frames in wrong {
        socket.send_multipart(*frames, 0).expect("a connection");
        let answer = receive(socket, TIMEOUT).expect("an answer");
        let start = [&b"$zmesh.error"[..], b"bad_request"];
        assert_eq!(answer[..2], start, "{frames:?}");
        assert!(!answer[2].is_empty());
    }
}

/// Sends a message of text frames.
pub(crate) fn send(socket: &zmq::Socket, frames: &[&str]) {
    let sent = socket.send_multipart(frames.iter().map(|it| it.as_bytes()), 0);
    sent.expect("the socket has no limit");
}

/// The messages that have arrived at a socket.
pub(super) fn unread(socket: &zmq::Socket) -> impl Iterator<Item = Vec<String>> {
    std::iter::from_fn(|| {
        // With `ZMQ_IMMEDIATE`, libzmq 4.3.4 aborts if it learns of a closed connection between two
        // frames. This call lets it learn of that between two messages.
        socket.get_events().ok()?;
        Some(text(&socket.recv_multipart(zmq::DONTWAIT).ok()?))
    })
}

pub(super) fn text(message: &Message) -> Vec<String> {
    let frames = message.iter();
    frames
        .map(|it| String::from_utf8_lossy(it).into())
        .collect()
}
