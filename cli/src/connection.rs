//! A ZeroMQ socket at one node. If the command has several nodes, it moves to the next one when its
//! connection ends or its node hangs.

mod silence;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use self::silence::{PROBE_INTERVAL, Probed, Silence};
pub(crate) use self::silence::{TEST_TOPIC, test_connection};
use crate::access;
use crate::target::Target;

/// Pause between attempts while no node is ready.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Interval of heartbeats, which detect a node that hangs.
const HEARTBEAT_MS: i32 = 2000;

/// What [`Connection::poll`] has found.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Polled {
    Message,
    /// There is a new connection, so the node does not know earlier messages.
    Moved,
    Nothing,
}

pub(crate) struct Connection<'a> {
    pub(crate) socket: zmq::Socket,
    kind: zmq::SocketType,
    target: &'a Target,
    /// `None` after the connection has ended.
    endpoint: Option<String>,
    /// Reports the end of a connection, if there are several nodes.
    monitor: Option<zmq::Socket>,
}

impl<'a> Connection<'a> {
    /// Connects a socket to the address that [`crate::address::Address::reach`] has found.
    /// `prepare` sets its options.
    pub(crate) fn open(
        target: &'a Target,
        reached: SocketAddr,
        kind: zmq::SocketType,
        prepare: impl FnOnce(&zmq::Socket) -> zmq::Result<()>,
    ) -> Result<Self> {
        let context = zmq::Context::new();
        let (socket, mut monitor) = (context.socket(kind)?, None);
        access::prepare(&socket)?;
        prepare(&socket)?;
        if target.has_several() {
            // A subscriber that reads slowly would take its node for dead.
            if kind == zmq::DEALER {
                socket.set_heartbeat_ivl(HEARTBEAT_MS)?;
            }
            let events = [
                zmq::SocketEvent::DISCONNECTED,
                zmq::SocketEvent::CONNECT_RETRIED,
            ];
            let events = events.iter().map(|it| i32::from(it.to_raw())).sum();
            socket.monitor("inproc://monitor", events)?;
            let pair = monitor.insert(context.socket(zmq::PAIR)?);
            pair.connect("inproc://monitor")?;
        }
        let mut connection = Self {
            socket,
            kind,
            target,
            endpoint: None,
            monitor,
        };
        connection.connect(reached)?;
        Ok(connection)
    }

    fn connect(&mut self, reached: SocketAddr) -> Result<()> {
        let endpoint = self.target.node().endpoint(reached);
        self.socket.set_ipv6(reached.is_ipv6())?;
        let connected = self.socket.connect(&endpoint);
        connected.with_context(|| format!("cannot connect to {endpoint}"))?;
        self.endpoint = Some(endpoint);
        Ok(())
    }

    /// Waits for a message, for this time or without end.
    pub(crate) fn poll(&mut self, wait: Option<Duration>) -> Result<Polled> {
        let (start, mut silence) = (Instant::now(), Silence::default());
        loop {
            let left = wait.map(|it| it.saturating_sub(start.elapsed()));
            if self.endpoint.is_none() && self.target.choose() && self.move_on()? {
                return Ok(Polled::Moved);
            }
            let pause = self.endpoint.is_none().then_some(RETRY_PAUSE);
            let is_probed = self.kind == zmq::SUB && self.endpoint.is_some();
            let probe = is_probed.then_some(PROBE_INTERVAL);
            let step = [left, pause, probe].into_iter().flatten().min();
            let millis = step.map_or(-1, |it| it.as_millis().try_into().unwrap_or(i64::MAX));
            let sockets = [Some(&self.socket), self.monitor.as_ref()]
                .into_iter()
                .flatten();
            let mut items = Vec::from_iter(sockets.map(|it| it.as_poll_item(zmq::POLLIN)));
            match zmq::poll(&mut items, millis) {
                Ok(_) if items[0].is_readable() => return Ok(Polled::Message),
                Ok(0) if step == left => return Ok(Polled::Nothing),
                Ok(0) if is_probed && self.probe(&mut silence)? => return Ok(Polled::Moved),
                Ok(0) | Err(zmq::Error::EINTR) => {}
                Ok(_) => self.take_event()?,
                Err(error) => return Err(error).context("cannot receive"),
            }
        }
    }

    /// Closes the connection if the monitor's next event is about it.
    fn take_event(&mut self) -> Result<()> {
        let event = self.monitor.as_ref().map(|it| it.recv_multipart(0));
        event.transpose()?.map_or(Ok(()), |_| self.disconnect())
    }

    fn disconnect(&mut self) -> Result<()> {
        if let Some(endpoint) = self.endpoint.take() {
            self.socket.disconnect(&endpoint)?;
        }
        Ok(())
    }

    /// Probes a node that sends nothing. Returns whether the socket has moved.
    fn probe(&mut self, silence: &mut Silence) -> Result<bool> {
        let (target, node) = (self.target, self.target.node());
        let leaves = match silence.probe(node) {
            None => false,
            Some(Probed::Answers) => test_connection(&self.socket).map(|()| false)?,
            Some(Probed::Elsewhere) => true,
            // Without another node, it is better to stay: this one may recover with its messages.
            Some(Probed::Silent) => {
                target.has_several() && target.choose() && target.node() != node
            }
        };
        if !leaves {
            return Ok(false);
        }
        eprintln!("the connection to {node} is lost: messages may be missing");
        self.disconnect()?;
        self.move_on()
    }

    /// Connects to the chosen node, if it can be reached.
    fn move_on(&mut self) -> Result<bool> {
        let Ok(reached) = self.target.node().reach(Duration::ZERO) else {
            return Ok(false);
        };
        // The remaining events are about the former connection.
        while (self.monitor.as_ref()).is_some_and(|it| it.recv_multipart(zmq::DONTWAIT).is_ok()) {}
        self.connect(reached)?;
        eprintln!("now connected to {}", self.target.node());
        Ok(true)
    }
}
