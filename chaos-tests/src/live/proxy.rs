//! A ROUTER/DEALER proxy between clients and a node, as described in the ZeroMQ guide.

use super::socket::connect;
use std::thread::{self, JoinHandle};

/// A running proxy. It ends when this is dropped.
pub struct Proxy {
    /// The endpoint for its clients.
    pub endpoint: String,
    control: zmq::Socket,
    thread: Option<JoinHandle<()>>,
}

impl Proxy {
    /// Starts a proxy to a node, or to another proxy.
    ///
    /// # Panics
    /// If this machine has no free port.
    pub fn start(to: &str) -> Self {
        let context = zmq::Context::new();
        let mut front = connect(&context, zmq::ROUTER, &[]);
        let mut back = connect(&context, zmq::DEALER, &[]);
        // With this option, the proxy first sends an empty message. Nodes must accept this.
        let set = back.set_probe_router(true).and_then(|()| back.connect(to));
        set.expect("the endpoint is valid");
        front.bind("tcp://127.0.0.1:*").expect("a port is free");
        let endpoint = front.get_last_endpoint().expect("it is bound");
        let control = connect(&context, zmq::PAIR, &[]);
        control.bind("inproc://control").expect("the first there");
        let mut controlled = connect(&context, zmq::PAIR, &["inproc://control".into()]);
        let thread = thread::spawn(move || {
            let ended = zmq::proxy_steerable(&mut front, &mut back, &mut controlled);
            ended.expect("the proxy ends on request");
        });
        Self {
            endpoint: endpoint.expect("endpoints are text"),
            control,
            thread: Some(thread),
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let sent = self.control.send("TERMINATE", 0);
        if let Some(thread) = self.thread.take().filter(|_| sent.is_ok()) {
            // The test's output already contains the reason of a failure.
            let _ = thread.join();
        }
    }
}
