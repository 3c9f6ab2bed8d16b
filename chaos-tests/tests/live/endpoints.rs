//! Endpoints: programs that know nothing of zmesh, at addresses that a node binds or connects to.

mod durable;
mod failover;
mod files;
mod moving;
mod observe;
mod programs;
mod reload;
mod requests;
mod rights;
mod sites;
mod table;
mod topics;

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use chaos_tests::live::options::own_host;
use chaos_tests::live::socket::{self, Message, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, Options};
use tempfile::TempDir;
use zmesh_node::report;
use zmq::{Socket, SocketType};

/// Lets a node choose the port.
const ANY_PORT: &str = "tcp://127.0.0.1:0";

/// A mesh in which each node has a configuration file.
struct Site {
    mesh: Mesh,
    folder: TempDir,
}

impl Site {
    /// Starts a node for each text.
    fn start(texts: &[&str]) -> Self {
        Self::start_with(texts, |options| options)
    }

    fn start_with(texts: &[&str], change: impl Fn(Options) -> Options) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mesh = Mesh::start_each(texts.len(), |node, options| {
            let path = folder.path().join(format!("{node}.toml"));
            fs::write(&path, texts[node]).unwrap();
            change(options).flags(&["--config", path.to_str().unwrap()])
        });
        Self { mesh, folder }
    }

    fn node(&self, node: usize) -> &Node {
        &self.mesh.nodes[node]
    }

    /// Replaces the file of a node, and waits until the node has reloaded it.
    fn reload(&self, node: usize, text: &str) {
        fs::write(self.folder.path().join(format!("{node}.toml")), text).unwrap();
        let node = self.node(node);
        let applied = || node.metric("zmesh_config_reloads_total", "result=\"applied\"");
        let before = applied();
        node.signal("HUP");
        wait::until_true("the reload", || applied() > before);
    }

    /// The address of an endpoint, once it listens.
    fn address(&self, node: usize, index: usize) -> String {
        wait_state(self.node(node), index, "listening").address
    }
}

/// The table of an endpoint. `more` has further lines.
fn endpoint(role: &str, address: &str, socket: SocketType, more: &str) -> String {
    format!("[[endpoint]]\n{role} = \"{address}\"\nsocket = \"{socket:?}\"\n{more}\n")
}

fn endpoints(node: &Node) -> Vec<report::Endpoint> {
    let ask = || node.ask::<report::Endpoints>("/api/v1/endpoints");
    wait::until("the endpoints", ask).endpoints
}

/// Waits until an endpoint meets a condition.
fn wait_until(
    node: &Node,
    index: usize,
    what: &str,
    condition: impl Fn(&report::Endpoint) -> bool,
) -> report::Endpoint {
    let mut last = None;
    let is_met = wait::comes_true(|| {
        last = endpoints(node).into_iter().nth(index);
        last.as_ref().is_some_and(&condition)
    });
    assert!(is_met, "waited for {what}: {last:?}");
    last.unwrap()
}

fn wait_state(node: &Node, index: usize, state: &str) -> report::Endpoint {
    wait_until(node, index, state, |it| it.state == state)
}

fn wait_error(node: &Node, index: usize, part: &str) -> report::Endpoint {
    wait_until(node, index, part, |it| {
        it.last_error.as_ref().is_some_and(|it| it.contains(part))
    })
}

/// An address for a program that starts later, or that cannot tell its port.
fn free_address() -> String {
    let listener = TcpListener::bind((own_host(), 0)).unwrap();
    format!("tcp://{}", listener.local_addr().unwrap())
}

fn ipc(folder: &TempDir, name: &str) -> String {
    format!("ipc://{}", folder.path().join(name).display())
}

/// A socket with a context of its own, so that dropping it ends its connections.
fn open(kind: SocketType) -> Socket {
    let socket = socket::connect(&zmq::Context::new(), kind, &[]);
    socket.set_ipv6(false).unwrap();
    socket.set_sndtimeo(TIMEOUT.as_millis() as i32).unwrap();
    socket
}

fn connected(kind: SocketType, address: &str) -> Socket {
    let socket = open(kind);
    socket.connect(address).unwrap();
    socket
}

/// A socket that binds, and its real address.
fn bound(kind: SocketType, address: &str) -> (Socket, String) {
    let socket = open(kind);
    socket.bind(address).unwrap();
    let address = socket.get_last_endpoint().unwrap().unwrap();
    (socket, address)
}

fn subscribed(socket: Socket, prefix: &str) -> Socket {
    match socket.get_socket_type().unwrap() {
        zmq::XSUB => socket.send(&format!("\u{1}{prefix}"), 0).unwrap(),
        _ => socket.set_subscribe(prefix.as_bytes()).unwrap(),
    }
    socket
}

fn send(socket: &Socket, frames: &[&str]) {
    socket.send_multipart(frames, 0).unwrap();
}

fn next(socket: &Socket) -> Message {
    receive(socket, TIMEOUT).expect("a message")
}

/// The next message, as text.
fn next_text(socket: &Socket) -> Vec<String> {
    let frames = next(socket).into_iter();
    let text = |frame: Vec<u8>| String::from_utf8_lossy(&frame).into_owned();
    frames.map(text).collect()
}

/// Publishes probes that begin with these frames until one arrives, and receives all of them.
fn reach(publisher: &Socket, subscriber: &Socket, start: &[&str]) {
    let probe = |last| send(publisher, &[start, &[last]].concat());
    wait::until_true(&format!("{start:?} to arrive"), || {
        probe("probe");
        let message = receive(subscriber, Duration::from_millis(10));
        message.is_some_and(|it| it.last().unwrap() == b"probe")
    });
    probe("last probe");
    while next(subscriber).last().unwrap() != b"last probe" {}
}
