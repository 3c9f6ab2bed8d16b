//! All clients of a soak run. One thread serves them, because they send little and share the
//! machine with the nodes.

use std::thread;
use std::time::{Duration, Instant};

use super::client::{Client, body};
use super::now;
use super::plan::{ALL, FIRST_MESSAGES, Kind, LIVING, NAMES, QUEUES, TOPICS};
use super::record::Record;
use crate::live::process::Node;
use crate::live::raw::Raw;
use crate::live::socket::connect;
use crate::live::wait::{self, TIMEOUT};
use crate::oracle::Time;
use crate::sim::dice::Dice;

/// Interval at which all sockets are read.
const TICK: Duration = Duration::from_millis(10);

/// Interval between two messages of a client, to be multiplied by the number of clients. So the
/// load does not depend on this number.
const INTERVAL: Duration = Duration::from_millis(1);

/// One of this number of clients hangs, and one connects and disconnects repeatedly.
const FEW: usize = 10;

/// Maximum time that a short-lived client is connected, or disconnected.
const CONNECTED: Duration = Duration::from_secs(2);
const DISCONNECTED: Duration = Duration::from_millis(500);

/// Time for which its socket may deliver a task after it was closed, in milliseconds. It is longer
/// than any pause of a node.
const LINGER: i32 = 90_000;

/// If the last round of messages does not arrive within this time, another round follows.
const ROUND: Duration = Duration::from_secs(2);

/// A client that repeatedly connects, sends a message and disconnects.
struct ShortLived {
    number: u64,
    socket: Option<zmq::Socket>,
    due: Time,
}

/// All clients of a run.
pub(super) struct Clients {
    living: Vec<Client>,
    short_lived: Vec<ShortLived>,
    /// Clients that have sent a message and read nothing. Their libzmq still answers a PING.
    hung: Vec<zmq::Socket>,
    /// Subscribers that do not respond at all, like stopped processes.
    stopped: Vec<Raw>,
    context: zmq::Context,
    endpoints: Vec<String>,
    dice: Dice,
    record: Record,
}

impl Clients {
    /// Connects this number of clients, and waits until their nodes know them.
    pub(super) fn connect(nodes: &[Node], count: usize, seed: u64) -> Self {
        let few = count / FEW;
        let mut clients = Self {
            living: Vec::new(),
            short_lived: Vec::new(),
            hung: Vec::new(),
            stopped: Vec::new(),
            context: zmq::Context::new(),
            endpoints: nodes.iter().map(Node::endpoint).collect(),
            dice: Dice::new(seed),
            record: Record::default(),
        };
        for number in 0..count {
            if number < count - 2 * few {
                clients.add(nodes, number, LIVING[number % LIVING.len()]);
            } else if number < count - few {
                clients.add_hung(nodes, number);
            } else {
                clients.short_lived.push(ShortLived {
                    number: number as u64,
                    socket: None,
                    due: Time::ZERO,
                });
            }
        }
        wait::until_true("all clients to be ready", || {
            clients.work(false);
            clients.living.iter().all(|it| it.is_ready)
        });
        clients
    }

    fn add(&mut self, nodes: &[Node], number: usize, kind: Kind) {
        let node = number % nodes.len();
        let endpoint = match kind {
            Kind::Rep => nodes[node].worker_endpoint_of("service.rep"),
            Kind::Pull => nodes[node].worker_endpoint_of("tasks.pull"),
            _ => nodes[node].endpoint(),
        };
        let client = Client::new(&self.context, number, kind, &endpoint, &mut self.record);
        self.living.push(client);
    }

    fn add_hung(&mut self, nodes: &[Node], number: usize) {
        let node = number % nodes.len();
        match number % 5 {
            0 | 1 => self.add(nodes, number, Kind::HungSub),
            2 => {
                let mut stopped = Raw::handshake(&nodes[node].client, "SUB");
                stopped.subscribe(ALL.as_bytes());
                self.stopped.push(stopped);
            }
            _ => self.hung.push(self.send_first(node, number % 3)),
        }
    }

    /// A new client that has sent one of [`FIRST_MESSAGES`].
    fn send_first(&self, node: usize, which: usize) -> zmq::Socket {
        let (kind, message) = FIRST_MESSAGES[which];
        let socket = connect(&self.context, kind, &self.endpoints[node..=node]);
        let sent = socket.send_multipart(message.iter().copied(), zmq::DONTWAIT);
        sent.expect("there is room");
        socket
    }

    /// Generates load until the condition is true.
    pub(super) fn load_until(&mut self, is_over: impl Fn() -> bool) {
        while !is_over() {
            self.work(true);
            thread::sleep(TICK);
        }
    }

    fn work(&mut self, is_loaded: bool) {
        let interval = INTERVAL * (self.living.len() + self.short_lived.len()) as u32;
        for client in &mut self.living {
            client.work(&mut self.record, interval, is_loaded);
        }
        if is_loaded {
            let mut clients = std::mem::take(&mut self.short_lived);
            clients.iter_mut().for_each(|it| self.turn(it));
            self.short_lived = clients;
        }
    }

    /// Connects or disconnects a client if it is time.
    fn turn(&mut self, client: &mut ShortLived) {
        let now = now();
        if now < client.due {
            return;
        }
        let was_connected = client.socket.take().is_some();
        let longest = if was_connected {
            DISCONNECTED
        } else {
            CONNECTED
        };
        client.due = now + self.dice.time(Duration::ZERO, longest);
        if was_connected {
            return;
        }
        let node = self.dice.below(self.endpoints.len());
        let which = self.dice.below(FIRST_MESSAGES.len() + 1);
        client.socket = Some(match which {
            0 => self.push(node, client.number),
            _ => self.send_first(node, which - 1),
        });
    }

    /// Pushes a task, and closes the socket immediately. The task must be done nevertheless.
    fn push(&mut self, node: usize, client: u64) -> zmq::Socket {
        let socket = connect(&self.context, zmq::PUSH, &self.endpoints[node..=node]);
        let item = self.record.add(QUEUES.start, client, node);
        let queue = NAMES[usize::from(QUEUES.start)].as_bytes();
        let sent = socket.send_multipart([queue, &body(item)], zmq::DONTWAIT);
        sent.and_then(|()| socket.set_linger(LINGER))
            .expect("there is room");
        socket
    }

    /// Ends the load, and waits until all messages are delivered and answered, or until a time-out.
    ///
    /// Publishers send another round of messages. Because topics keep their order, a subscriber
    /// that receives this round has received all earlier messages. The queue of a hung subscriber
    /// may still be full, so there can be further rounds.
    pub(super) fn finish(mut self, nodes: &[Node]) -> Record {
        self.hung.clear();
        self.stopped.clear();
        self.short_lived.iter_mut().for_each(|it| it.socket = None);
        let deadline = Instant::now() + 2 * TIMEOUT;
        while Instant::now() < deadline {
            let (begin, first) = (Instant::now(), self.record.history.messages.len());
            for client in self
                .living
                .iter_mut()
                .filter(|it| it.kind.names() == TOPICS)
            {
                TOPICS.for_each(|_| client.send_next(&mut self.record));
            }
            while begin.elapsed() < ROUND && !self.have_all(first) {
                self.work(false);
                thread::sleep(TICK);
            }
            if self.have_all(first) && self.record.unfinished().count() <= dead_letters(nodes) {
                break;
            }
        }
        // Hung and short-lived workers cause dead letters. Their count excuses as many tasks.
        for task in self.record.unfinished().take(dead_letters(nodes)) {
            task.is_dead = true;
        }
        self.record
    }

    fn have_all(&self, first: usize) -> bool {
        self.living.iter().all(|it| it.has_all(first, &self.record))
    }
}

/// The number of tasks and messages of groups that became dead letters.
fn dead_letters(nodes: &[Node]) -> usize {
    let dead = |it: &Node| it.metric("zmesh_tasks_ended_total", "outcome=\"dead\"") as usize;
    nodes.iter().map(dead).sum()
}
