//! The sockets of a run, connected and subscribed.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::ends::{Publisher, RECEIVE_TIMEOUT, RECEIVE_TIMEOUT_MS, Received, Subscriber};
use super::limits::MAX_CONTEXTS;
use super::plan::{Path, Plan};
use super::{bare, nats, rust};

/// After this time without a message, the missing ones count as lost.
pub(super) const SILENCE: Duration = Duration::from_secs(5);
/// Pause between two rounds of probes.
const ROUND_MS: u16 = 50;
/// Connections that may wait for a publisher to accept them, unless it has more subscribers. This
/// is libzmq's default.
const BACKLOG: usize = 100;

/// The sockets.
pub(super) struct Session {
    pub(super) publishers: Vec<Publisher>,
    pub(super) subscribers: Vec<Subscriber>,
}

impl Session {
    /// Connects all sockets, and waits until each subscriber has received a probe from each
    /// publisher on each of its topics.
    pub(super) fn open(plan: &Plan) -> Result<Self> {
        let session = match &plan.path {
            Path::Direct => Self::connect_directly(plan),
            Path::Mesh { from, to } => Self::connect(plan, *from, to),
            Path::Rust {
                from,
                to,
                is_encrypted,
            } => Self::connect_with_rust(plan, *from, to, *is_encrypted),
            Path::Bare { from, to } => Self::connect_bare(plan, *from, to),
            Path::Nats { from, to } => Self::connect_to_nats(plan, *from, to),
        };
        let mut session = session.context("cannot connect the sockets")?;
        session.wait_for_paths(plan)?;
        Ok(session)
    }

    fn connect_directly(plan: &Plan) -> Result<Self> {
        let mut publishers = Vec::new();
        let mut endpoints = Vec::new();
        for socket in sockets(zmq::PUB, plan.publishers)? {
            socket.set_backlog(plan.subscribers.max(BACKLOG).try_into()?)?;
            socket.bind("tcp://127.0.0.1:*")?;
            let endpoint = socket.get_last_endpoint()?;
            endpoints.push(endpoint.map_err(|_| anyhow::anyhow!("an endpoint without a name"))?);
            publishers.push(Publisher::Zmq(socket));
        }
        let connect =
            |_, socket: &zmq::Socket| Ok(endpoints.iter().try_for_each(|it| socket.connect(it))?);
        Ok(Self {
            publishers,
            subscribers: connect_subscribers(plan, connect)?,
        })
    }

    fn connect(plan: &Plan, from: SocketAddr, to: &[SocketAddr]) -> Result<Self> {
        let mut publishers = Vec::new();
        for socket in sockets(zmq::PUB, plan.publishers)? {
            connect_to_node(&socket, from)?;
            publishers.push(Publisher::Zmq(socket));
        }
        let connect = |number, socket: &zmq::Socket| connect_to_node(socket, to[number % to.len()]);
        Ok(Self {
            publishers,
            subscribers: connect_subscribers(plan, connect)?,
        })
    }

    fn connect_with_rust(
        plan: &Plan,
        from: SocketAddr,
        to: &[SocketAddr],
        is_encrypted: bool,
    ) -> Result<Self> {
        let options = |node| rust::options(node, is_encrypted, plan.timeout);
        let publisher = |_| rust::Program::new(options(from)).map(Publisher::Rust);
        let subscriber = |index: usize| {
            let options = options(to[index % to.len()]);
            let subscriber = rust::Subscriber::connect(options, plan.prefix(index), plan.timeout)?;
            Ok(Subscriber::Rust(Box::new(subscriber)))
        };
        Ok(Self {
            publishers: (0..plan.publishers).map(publisher).collect::<Result<_>>()?,
            subscribers: (0..plan.subscribers)
                .map(subscriber)
                .collect::<Result<_>>()?,
        })
    }

    fn connect_bare(plan: &Plan, from: SocketAddr, to: &[SocketAddr]) -> Result<Self> {
        let connect = |node, kind| bare::Socket::connect(node, kind, Some(plan.timeout));
        let publisher = |_| connect(from, "PUB").map(Publisher::Bare);
        let subscriber = |index: usize| {
            let mut socket = connect(to[index % to.len()], "SUB")?;
            socket.send(&[&[b"\x01", plan.prefix(index).as_bytes()].concat()]);
            socket.flush()?;
            socket.stream().set_read_timeout(Some(RECEIVE_TIMEOUT))?;
            Ok(Subscriber::Bare(socket))
        };
        Ok(Self {
            publishers: (0..plan.publishers).map(publisher).collect::<Result<_>>()?,
            subscribers: (0..plan.subscribers)
                .map(subscriber)
                .collect::<Result<_>>()?,
        })
    }

    fn connect_to_nats(plan: &Plan, from: SocketAddr, to: &[SocketAddr]) -> Result<Self> {
        let publishers = (0..plan.publishers).map(|_| nats::Publisher::connect(from));
        let subscriber = |it| nats::Subscriber::connect(to[it % to.len()], plan.prefix(it));
        let subscribers = (0..plan.subscribers).map(subscriber);
        let publishers = publishers.map(|it| it.map(Publisher::Nats));
        let subscribers = subscribers.map(|it| it.map(Subscriber::Nats));
        Ok(Self {
            publishers: publishers.collect::<std::io::Result<_>>()?,
            subscribers: subscribers.collect::<std::io::Result<_>>()?,
        })
    }

    /// Sends probes until one has arrived on every path.
    fn wait_for_paths(&mut self, plan: &Plan) -> Result<()> {
        let paths = plan.publishers * plan.topics.len();
        // As with messages, path `n` leads to the subscribers with subscription `n % step`.
        let step = plan.subscriptions();
        let mut heard = vec![vec![false; paths / step]; plan.subscribers];
        let deadline = Instant::now() + plan.timeout;
        loop {
            let is_silent = |path: &usize| {
                let mut subscribers = heard.iter().skip(path % step).step_by(step);
                subscribers.any(|heard| !heard[path / step])
            };
            let silent: Vec<usize> = (0..paths).filter(is_silent).collect();
            if silent.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let silent = silent.len();
                let waited = plan.timeout.as_secs_f64();
                bail!(
                    "{silent} of {paths} paths from publishers to subscribers are silent after \
                     {waited} s: do `zmesh members --node HOST:PORT` of both ends agree?"
                );
            }

            for path in silent {
                let publisher = path / plan.topics.len();
                let topic = path % plan.topics.len();
                self.publishers[publisher].probe(&plan.topics[topic], path as u64)?;
            }
            self.receive_probes(&mut heard, step)?;
        }
    }

    /// Receives probes until none arrives for a while.
    fn receive_probes(&mut self, heard: &mut [Vec<bool>], step: usize) -> Result<()> {
        let mut timeout_ms = ROUND_MS;
        for (subscriber, heard) in self.subscribers.iter_mut().zip(heard) {
            while heard.contains(&false) {
                if !subscriber.wait(timeout_ms)? {
                    // The probes of the other subscribers have had the same time to arrive.
                    timeout_ms = 0;
                    break;
                }
                if let Received::Probe(path) = subscriber.receive()?
                    && let Some(heard) = heard.get_mut(path as usize / step)
                {
                    *heard = true;
                }
            }
        }
        Ok(())
    }
}

/// The subscribers of a plan. `connect` gets the number and the socket of each.
fn connect_subscribers(
    plan: &Plan,
    connect: impl Fn(usize, &zmq::Socket) -> Result<()>,
) -> Result<Vec<Subscriber>> {
    let subscriber = |(number, socket): (usize, zmq::Socket)| {
        socket.set_subscribe(plan.prefix(number).as_bytes())?;
        connect(number, &socket)?;
        Ok(Subscriber::Zmq(socket, zmq::Message::new()))
    };
    let sockets = sockets(zmq::SUB, plan.subscribers)?;
    sockets.into_iter().enumerate().map(subscriber).collect()
}

fn connect_to_node(socket: &zmq::Socket, node: SocketAddr) -> Result<()> {
    socket.set_ipv6(node.is_ipv6())?;
    Ok(socket.connect(&format!("tcp://{node}"))?)
}

/// Each socket has its own context, and so its own I/O thread, like a separate program. More than
/// [`MAX_CONTEXTS`] sockets share the contexts.
fn sockets(kind: zmq::SocketType, count: usize) -> Result<Vec<zmq::Socket>> {
    let contexts = std::iter::repeat_with(zmq::Context::new);
    let contexts: Vec<_> = contexts.take(count.min(MAX_CONTEXTS)).collect();
    let in_turn = contexts.iter().cycle().take(count);
    in_turn.map(|context| socket(context, kind)).collect()
}

fn socket(context: &zmq::Context, kind: zmq::SocketType) -> Result<zmq::Socket> {
    let socket = context.socket(kind)?;
    // The sockets themselves must not drop messages, so that missing messages were lost on the
    // path.
    socket.set_sndhwm(0)?;
    socket.set_rcvhwm(0)?;
    socket.set_linger(0)?;
    socket.set_rcvtimeo(RECEIVE_TIMEOUT_MS)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::super::plan::topics;
    use super::*;

    #[test]
    fn a_path_that_carries_nothing_is_told() {
        let nobody = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = nobody.local_addr().expect("bound");
        let plan = Plan {
            path: Path::Mesh {
                from: address,
                to: vec![address],
            },
            size: 1,
            publishers: 1,
            subscribers: 1,
            topics: topics("t", 2),
            topic_per_subscriber: false,
            timeout: Duration::from_millis(200),
        };
        let error = Session::open(&plan)
            .err()
            .expect("nobody answers")
            .to_string();
        assert!(error.starts_with("2 of 2 paths"), "{error}");
    }
}
