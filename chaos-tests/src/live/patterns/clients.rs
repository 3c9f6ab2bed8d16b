//! The sockets of the load. The body of each message is the id of its operation.

use super::names::{ACKED, Names, PLAIN, TOPICS, VALUES};
use super::operations::{Kind, Operations};
use crate::live::client::READY;
use crate::live::socket::{self, send, unread};
use crate::live::wait::TIMEOUT;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// In each step, one node begins one operation of each kind.
const STEP: Duration = Duration::from_millis(100);

/// Workers answer at once, so they never use this up.
const CREDIT: &str = "100";

/// A context has 1023 sockets. Beyond this limit, the oldest reader stays without an answer.
const MAX_READERS: usize = 400;

pub(super) struct Clients {
    context: zmq::Context,
    /// By their owner.
    names: Vec<Names>,
    hosts: Vec<Sockets>,
    /// Subscribers at the further nodes. Their messages stay in their sockets.
    _unchecked: Vec<zmq::Socket>,
    readers: Vec<Reader>,
    steps: usize,
    next_step: Instant,
}

/// The lasting connections to one node.
struct Sockets {
    endpoint: String,
    publisher: zmq::Socket,
    subscriber: zmq::Socket,
    requester: zmq::Socket,
    server: zmq::Socket,
    worker: zmq::Socket,
    member: zmq::Socket,
}

/// A get or a new subscriber, with a connection of its own.
struct Reader {
    id: usize,
    socket: zmq::Socket,
    /// The prefixes whose `$zmesh.end` or `$zmesh.ready` has not arrived.
    prefixes: Vec<String>,
    /// The values that were acked before it began, until they or later ones arrive.
    missing: BTreeMap<String, usize>,
}

impl Clients {
    /// libzmq's threads start here. So later sockets open in the caller's namespace, too.
    pub(super) fn connect(mut endpoints: Vec<String>, names: Vec<Names>, hosts: usize) -> Self {
        let context = zmq::Context::new();
        let further = endpoints.split_off(hosts).into_iter();
        let connect = |(host, endpoint)| Sockets::connect(&context, endpoint, host, &names);
        Self {
            hosts: endpoints.into_iter().enumerate().map(connect).collect(),
            _unchecked: further
                .map(|it| socket::subscriber(&context, it, &[TOPICS]))
                .collect(),
            context,
            names,
            readers: Vec::new(),
            steps: 0,
            next_step: Instant::now(),
        }
    }

    /// Waits for a message or the next step.
    pub(super) fn wait(&self) {
        let lasting = self.hosts.iter().flat_map(Sockets::receivers);
        let all = lasting.chain(self.readers.iter().map(|it| &it.socket));
        let mut items = Vec::from_iter(all.map(|it| it.as_poll_item(zmq::POLLIN)));
        let left = self.next_step.saturating_duration_since(Instant::now());
        // An interruption only makes the next turn early.
        let _ = zmq::poll(&mut items, left.as_millis() as i64 + 1);
    }

    /// Reads all sockets, and sends what is due.
    pub(super) fn turn(&mut self, operations: &mut Operations) {
        let now = Instant::now();
        for (host, sockets) in self.hosts.iter().enumerate() {
            sockets.read(host, operations, now);
        }
        self.readers.retain_mut(|reader| {
            let Some(answer) = reader.read() else {
                return true;
            };
            operations.handle_answer(reader.id, answer.map(|()| now));
            false
        });
        if now >= self.next_step {
            self.step(operations, now);
            (self.steps, self.next_step) = (self.steps + 1, now + STEP);
        }
    }

    /// The steps go through all combinations of sender, owner and worker.
    fn step(&mut self, operations: &mut Operations, now: Instant) {
        let (hosts, owners) = (operations.hosts(), self.names.len());
        let (host, round) = (hosts[self.steps % hosts.len()], self.steps / hosts.len());
        let worker = hosts[(self.steps + round % owners + round / owners) % hosts.len()];
        let (sockets, names) = (&self.hosts[host], &self.names[round % owners]);
        for (kind, topic) in [(Kind::Plain, PLAIN), (Kind::Ordered, &names.ordered)] {
            let id = operations.begin(kind, host, topic, now).to_string();
            send(&sockets.publisher, &[topic, &id]);
        }
        for (kind, command, name) in [
            (Kind::Acked, "$zmesh.publish", ACKED),
            (Kind::Value, "$zmesh.publish", &names.values[host]),
            (Kind::Group, "$zmesh.publish", &names.group),
            (Kind::Push, "$zmesh.push", &names.queue),
            (Kind::Request, "$zmesh.request", &names.services[worker]),
        ] {
            let id = operations.begin(kind, host, name, now).to_string();
            send(&sockets.requester, &[command, &id, name, &id]);
        }
        for (kind, socket_type) in [(Kind::Get, zmq::DEALER), (Kind::Subscription, zmq::SUB)] {
            let id = operations.begin(kind, host, VALUES, now);
            let endpoints = std::slice::from_ref(&sockets.endpoint);
            let socket = socket::connect(&self.context, socket_type, endpoints);
            let acked = operations.acked_values().clone();
            self.readers.push(Reader::start(id, kind, socket, acked));
        }
        self.readers
            .drain(..self.readers.len().saturating_sub(MAX_READERS));
    }
}

impl Sockets {
    fn connect(context: &zmq::Context, endpoint: String, host: usize, names: &[Names]) -> Self {
        let dealer = |()| socket::connect(context, zmq::DEALER, std::slice::from_ref(&endpoint));
        let [requester, server, worker, member] = [(); 4].map(dealer);
        for names in names {
            send(&server, &["$zmesh.serve", &names.services[host], CREDIT]);
            send(&worker, &["$zmesh.work", &names.queue, CREDIT]);
            send(
                &member,
                &["$zmesh.subscribe", &names.group, &names.group, CREDIT],
            );
            let answer = socket::receive(&member, TIMEOUT).expect("the member joins its group");
            assert_eq!(answer[0], b"$zmesh.subscribed");
        }
        Self {
            publisher: socket::publisher(context, endpoint.clone()),
            subscriber: socket::subscriber(context, endpoint.clone(), &[TOPICS]),
            endpoint,
            requester,
            server,
            worker,
            member,
        }
    }

    fn receivers(&self) -> [&zmq::Socket; 5] {
        [
            &self.subscriber,
            &self.requester,
            &self.server,
            &self.worker,
            &self.member,
        ]
    }

    fn read(&self, host: usize, operations: &mut Operations, now: Instant) {
        for message in unread(&self.subscriber).filter(|it| it[0] != READY) {
            operations.handle_arrival(last_id(&message), host, now);
        }
        for message in unread(&self.requester) {
            match error(&message) {
                Some(error) => operations.handle_answer(last_id(&message), Err(error)),
                None => operations.handle_answer(last_id(&message[..2]), Ok(now)),
            }
        }
        while let Ok(request) = self.server.recv_multipart(zmq::DONTWAIT) {
            let sent = self.server.send_multipart(request, 0);
            sent.expect("the socket has no limit");
        }
        for socket in [&self.worker, &self.member] {
            for task in unread(socket) {
                operations.handle_arrival(last_id(&task), host, now);
                send(socket, &["$zmesh.done", &task[0]]);
            }
        }
    }
}

impl Reader {
    fn start(id: usize, kind: Kind, socket: zmq::Socket, missing: BTreeMap<String, usize>) -> Self {
        let mut prefixes = vec![VALUES.to_string()];
        if kind == Kind::Get {
            send(&socket, &["$zmesh.get", VALUES]);
        } else {
            // Only a prefix that is new at its node has to reach the other nodes.
            prefixes.push(format!("new.{id}."));
            for prefix in [READY, VALUES, &prefixes[1]] {
                let subscribed = socket.set_subscribe(prefix.as_bytes());
                subscribed.expect("any prefix is valid");
            }
        }
        Self {
            id,
            socket,
            prefixes,
            missing,
        }
    }

    /// Returns the outcome, once there is one.
    fn read(&mut self) -> Option<Result<(), String>> {
        for message in unread(&self.socket) {
            if let Some(error) = error(&message) {
                return Some(Err(error));
            }
            if [READY, "$zmesh.end"].contains(&&*message[0]) {
                self.prefixes.retain(|it| *it != message[1]);
            } else {
                let topic = &message[message.len() - 2];
                if self.missing.get(topic) <= Some(&last_id(&message)) {
                    self.missing.remove(topic);
                }
            }
            if self.prefixes.is_empty() {
                let missing = self.missing.keys().next();
                return Some(missing.map_or(Ok(()), |it| Err(format!("lacks the value of {it}"))));
            }
        }
        None
    }
}

fn error(message: &[String]) -> Option<String> {
    (message[0] == "$zmesh.error").then(|| message[1..3].join(": "))
}

fn last_id(frames: &[String]) -> usize {
    let id = frames.last().and_then(|it| it.parse().ok());
    id.unwrap_or_else(|| panic!("a client received {frames:?}"))
}
