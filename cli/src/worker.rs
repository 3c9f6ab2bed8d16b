//! The DEALER socket of a worker of a service, a work queue or a consumer group.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::args::Target;
use crate::connection::{Connection, Polled};
use crate::output::printable_bytes;

/// Timeout of the connection to the node.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for the handshake with a node, even if the timeout for messages is shorter.
const HANDSHAKE: Duration = Duration::from_secs(1);

/// Interval at which an idle worker registers again, because its node may have restarted.
const REGISTER_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which a worker that cannot send looks for another node.
const SEND_INTERVAL: Duration = Duration::from_millis(100);

/// Time for queued messages to reach the node when the program ends.
const LINGER: Duration = Duration::from_secs(1);

const FAIL_REQUEST: &str = "$zmesh.fail-request";

/// A worker, which registers with its node and receives messages.
pub(crate) struct Worker<'a> {
    connection: Connection<'a>,
    /// Messages that arrived while the worker was busy.
    received: VecDeque<Vec<Vec<u8>>>,
    /// The last error that was reported.
    refusal: String,
    /// The last task whose time limit has passed.
    overdue: Option<Vec<u8>>,
    /// The last failure as an ordinary reply, for a node that does not know [`FAIL_REQUEST`].
    failure: Option<[Vec<u8>; 5]>,
    registrations: Vec<Vec<String>>,
    registered_at: Instant,
    /// Whether the worker has received a message, which shows that the node has accepted it.
    is_accepted: bool,
}

impl<'a> Worker<'a> {
    /// Connects to a node, and sends the registrations. Without a timeout, it waits 10 s for a
    /// node, and for ever until the node has joined the mesh.
    pub(crate) fn connect(
        target: &'a Target,
        registrations: Vec<Vec<String>>,
        timeout: Option<Duration>,
    ) -> Result<Self> {
        let reached = target.node().reach_node(timeout.unwrap_or(NODE_TIMEOUT))?;
        let connection = Connection::open(target, reached, zmq::DEALER, |socket| {
            socket.set_linger(LINGER.as_millis() as i32)?;
            // Without this, messages would pile up while the node is down.
            socket.set_immediate(true)
        })?;
        let socket = &connection.socket;
        // A node that joins or leaves the mesh accepts the connection, but no messages.
        let patience = timeout.map(|it| it.max(HANDSHAKE).as_millis());
        let patience = patience.map_or(-1, |it| i32::try_from(it).unwrap_or(i32::MAX));
        socket.set_sndtimeo(patience)?;
        for frames in &registrations {
            socket.send_multipart(frames, 0).with_context(|| {
                let node = target.node();
                format!(
                    "{node} accepts no clients yet: is it joining or leaving the mesh? Use a \
                     longer --timeout, or another --node"
                )
            })?;
        }
        socket.set_sndtimeo(SEND_INTERVAL.as_millis() as i32)?;
        let registered_at = Instant::now();
        Ok(Self {
            connection,
            received: VecDeque::new(),
            refusal: String::new(),
            overdue: None,
            failure: None,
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
            if self.received.is_empty() {
                self.receive(wait)?;
            }
            if let Some(frames) = self.received.pop_front() {
                return Ok(Some(frames));
            }
            if self.registered_at.elapsed() >= REGISTER_INTERVAL {
                for frames in &self.registrations {
                    let _ = self.connection.socket.send_multipart(frames, zmq::DONTWAIT);
                }
                self.registered_at = Instant::now();
            }
            if left.is_some_and(|left| left.is_zero()) {
                return Ok(None);
            }
        }
    }

    /// Waits for one message, which is either an error or added to `received`.
    fn receive(&mut self, wait: Duration) -> Result<()> {
        if self.connection.poll(Some(wait))? != Polled::Message {
            return Ok(());
        }
        let frames = self.connection.socket.recv_multipart(0);
        let frames = frames.context("cannot receive")?;
        if frames[0] != b"$zmesh.error" {
            self.is_accepted = true;
            // A dead letter that is retried can come with the same id.
            self.overdue.take_if(|it| *it == frames[0]);
            self.received.push_back(frames);
            return Ok(());
        }
        if let [_, code, _, id] = &frames[..]
            && code == b"time_limit"
        {
            self.overdue = Some(id.clone());
            return Ok(());
        }
        let reasons = frames[1..].iter().filter(|it| !it.is_empty());
        let reasons: Vec<String> = reasons.map(|it| printable_bytes(it)).collect();
        if reasons.iter().any(|it| it.starts_with(FAIL_REQUEST))
            && let Some(reply) = self.failure.take()
        {
            return self.send(&reply);
        }
        let refusal = format!("the node refuses: {}", reasons.join(": "));
        if !self.is_accepted {
            bail!(refusal);
        }
        // The error is about the worker's last message, such as a reply that is too large. The next
        // one may succeed.
        if refusal != self.refusal {
            eprintln!("{refusal}");
            self.refusal = refusal;
        }
        Ok(())
    }

    /// Reports that the worker is still busy with a task. After a reconnect, this claims the task.
    /// Returns false instead if the time limit of the task has passed.
    pub(crate) fn report_progress(&mut self, id: &[u8]) -> Result<bool> {
        self.receive(Duration::ZERO)?;
        if self.overdue.take().is_some_and(|it| it == id) {
            return Ok(false);
        }
        let report = [&b"$zmesh.working"[..], id];
        // Without a connection, the next report counts.
        let _ = self.connection.socket.send_multipart(report, zmq::DONTWAIT);
        Ok(true)
    }

    /// Gives the requester the error `failed` instead of a reply.
    pub(crate) fn fail_request(&mut self, id: &[u8], reason: &str) -> Result<()> {
        let reason = reason.as_bytes();
        self.failure = Some([id, b"$zmesh.error", b"failed", reason, id].map(<[u8]>::to_vec));
        self.send(&[FAIL_REQUEST.as_bytes(), id, reason])
    }

    /// Sends a message as soon as there is a connection.
    pub(crate) fn send<F: AsRef<[u8]>>(&mut self, frames: &[F]) -> Result<()> {
        loop {
            let frames = frames.iter().map(AsRef::as_ref);
            match self.connection.socket.send_multipart(frames, 0) {
                Err(zmq::Error::EAGAIN | zmq::Error::EINTR) => self.receive(Duration::ZERO)?,
                sent => return Ok(sent?),
            }
        }
    }
}

/// A registration message, from its frames.
pub(crate) fn registration(frames: &[&str]) -> Vec<String> {
    frames.iter().map(|frame| (*frame).to_string()).collect()
}
