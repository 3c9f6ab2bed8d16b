//! The DEALER socket of a worker of a service, a work queue or a consumer group.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::access;
use crate::args::Target;
use crate::output::printable_bytes;

/// Timeout of the connection to the node.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for the handshake with a node, even if the timeout for messages is shorter.
const HANDSHAKE: Duration = Duration::from_secs(1);

/// Interval at which an idle worker registers again, because its node may have restarted.
const REGISTER_INTERVAL: Duration = Duration::from_secs(1);

/// Time for queued messages to reach the node when the program ends.
const LINGER: Duration = Duration::from_secs(1);

/// A worker, which registers with its node and receives messages.
pub(crate) struct Worker {
    socket: zmq::Socket,
    registrations: Vec<Vec<String>>,
    registered_at: Instant,
    /// Whether the worker has received a message, which shows that the node has accepted it.
    is_accepted: bool,
}

impl Worker {
    /// Connects to a node, and sends the registrations. Without a timeout, it waits 10 s for a
    /// node, and for ever until the node has joined the mesh.
    pub(crate) fn connect(
        target: &Target,
        registrations: Vec<Vec<String>>,
        timeout: Option<Duration>,
    ) -> Result<Self> {
        let reached = target.node.reach_node(timeout.unwrap_or(NODE_TIMEOUT))?;
        let socket = zmq::Context::new().socket(zmq::DEALER)?;
        access::prepare(&socket)?;
        socket.set_ipv6(reached.is_ipv6())?;
        socket.set_linger(LINGER.as_millis() as i32)?;
        // Without this, messages would pile up while the node is down.
        socket.set_immediate(true)?;
        socket.connect(&target.node.endpoint(reached))?;
        // A node that joins or leaves the mesh accepts the connection, but no messages.
        let patience = timeout.map(|it| it.max(HANDSHAKE).as_millis());
        let patience = patience.map_or(-1, |it| i32::try_from(it).unwrap_or(i32::MAX));
        socket.set_sndtimeo(patience)?;
        for frames in &registrations {
            socket.send_multipart(frames, 0).with_context(|| {
                let node = &target.node;
                format!(
                    "{node} accepts no clients yet: is it joining or leaving the mesh? Use a \
                     longer --timeout, or another --node"
                )
            })?;
        }
        socket.set_sndtimeo(-1)?;
        let registered_at = Instant::now();
        Ok(Self {
            socket,
            registrations,
            registered_at,
            is_accepted: false,
        })
    }

    /// The next message; `None` if none arrives within this time.
    pub(crate) fn next(&mut self, patience: Option<Duration>) -> Result<Option<Vec<Vec<u8>>>> {
        let start = Instant::now();
        loop {
            let left = patience.map(|patience| patience.saturating_sub(start.elapsed()));
            let wait = left.map_or(REGISTER_INTERVAL, |left| left.min(REGISTER_INTERVAL));
            if self.socket.poll(zmq::POLLIN, wait.as_millis() as i64)? > 0 {
                let frames = self.socket.recv_multipart(0).context("cannot receive")?;
                if frames[0] == b"$zmesh.error" {
                    let reasons = frames[1..].iter().filter(|it| !it.is_empty());
                    let reasons: Vec<String> = reasons.map(|it| printable_bytes(it)).collect();
                    let refused = format!("the node refuses: {}", reasons.join(": "));
                    if !self.is_accepted {
                        bail!(refused);
                    }
                    // The error is about the worker's last message, such as a reply that is too
                    // large. The next one may succeed.
                    eprintln!("{refused}");
                    continue;
                }
                self.is_accepted = true;
                return Ok(Some(frames));
            }
            if left.is_some_and(|left| left <= wait) {
                return Ok(None);
            }
            if self.registered_at.elapsed() >= REGISTER_INTERVAL {
                for frames in &self.registrations {
                    let _ = self.socket.send_multipart(frames, zmq::DONTWAIT);
                }
                self.registered_at = Instant::now();
            }
        }
    }

    /// Sends a message to the node.
    pub(crate) fn send<F: AsRef<[u8]>>(&self, frames: &[F]) -> Result<()> {
        let frames = frames.iter().map(AsRef::as_ref);
        Ok(self.socket.send_multipart(frames, 0)?)
    }
}

/// A registration message, from its frames.
pub(crate) fn registration(frames: &[&str]) -> Vec<String> {
    frames.iter().map(|frame| (*frame).to_string()).collect()
}
