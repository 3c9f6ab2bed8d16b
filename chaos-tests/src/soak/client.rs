//! One client of a soak run: a libzmq socket that records what it sends and receives.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use zmq::{DONTWAIT, SocketEvent};

use super::plan::{Kind, NAMES};
use super::record::{Item, Record};
use super::{NODES, now};
use crate::live::client::READY;
use crate::live::socket::{connect, receive_data, subscriber};
use crate::live::wait;
use crate::oracle::{self, Id, Time};

/// Size of most messages. One of this number of messages is larger.
const SMALL: usize = 120;
const LARGE: (u32, usize) = (8, 16 << 10);

/// Maximum number of unanswered messages of a DEALER socket.
const WINDOW: usize = 20;

/// Number of messages that a hung socket still receives: the default of ZeroMQ. With a lower value,
/// it would later read too slowly to catch up.
const HUNG_HWM: i32 = 1000;

/// One of this number of clients sends heartbeats to its node.
const HEARTBEATS: u16 = 5;

/// Interval and time-out of the heartbeats, in milliseconds. The time-out is longer than any pause
/// of a node, because otherwise the client itself would disconnect.
const HEARTBEAT_IVL: i32 = 2000;
const HEARTBEAT_TIMEOUT: i32 = 100_000;

/// A client with its socket.
pub(super) struct Client {
    pub kind: Kind,
    number: u16,
    node: usize,
    prefix: &'static str,
    /// Its position among the subscribers of the history, if it subscribes.
    subscriber: Option<usize>,
    /// Whether its node has reported that its subscriptions are ready.
    pub is_ready: bool,
    context: zmq::Context,
    endpoint: String,
    socket: zmq::Socket,
    /// Reports the end of connections.
    monitor: zmq::Socket,
    /// The time of its next message.
    due: Time,
    sent: usize,
    /// Unanswered messages, by the id in their command.
    unanswered: BTreeMap<String, Item>,
    /// Messages to be published again.
    again: VecDeque<Item>,
}

impl Client {
    /// Connects, and subscribes or registers as a worker.
    pub(super) fn new(
        context: &zmq::Context,
        number: usize,
        kind: Kind,
        endpoint: &str,
        record: &mut Record,
    ) -> Self {
        let (node, prefix, number) = (number % NODES, kind.prefix(number), number as u16);
        let (socket, monitor) = open(context, number, kind, endpoint);
        let subscriber = kind
            .subscribes()
            .then(|| record.add_subscriber(node, prefix));
        if let Some(index) = subscriber {
            record.history.subscribers[index].is_slow = matches!(kind, Kind::HungSub);
        }

        let client = Self {
            kind,
            number,
            node,
            prefix,
            subscriber,
            is_ready: !(kind.subscribes() || matches!(kind, Kind::Xpub | Kind::Member)),
            context: context.clone(),
            endpoint: endpoint.into(),
            socket,
            monitor,
            due: Time::ZERO,
            sent: 0,
            unanswered: BTreeMap::new(),
            again: VecDeque::new(),
        };
        client.register();
        client
    }

    fn register(&self) {
        let subscribe = |prefix: &str| match self.kind {
            Kind::Xsub => self.send_frames(&[&[b"\x01", prefix.as_bytes()].concat()]),
            _ => self.socket.set_subscribe(prefix.as_bytes()).expect("valid"),
        };
        match self.kind {
            _ if self.kind.subscribes() => {
                let prefixes = [READY, "$zmesh.dropped", self.prefix];
                prefixes.into_iter().for_each(subscribe);
            }
            Kind::Pub => self.reach(),
            Kind::MajordomoWorker => {
                self.send_frames(&[b"", b"MDPW01", b"\x01", b"service.majordomo"])
            }
            _ => {}
        }
    }

    /// A PUB socket drops messages until its node has subscribed to it, and does not report when
    /// this has happened. So it publishes until a message arrives.
    fn reach(&self) {
        let probe = format!("probe.{}.", self.number);
        let reader = subscriber(&zmq::Context::new(), self.endpoint.clone(), &[&probe]);
        wait::until_true("the node to subscribe to a PUB socket", || {
            self.send_frames(&[probe.as_bytes()]);
            receive_data(&reader, Duration::from_millis(20)).is_some()
        });
    }

    /// The queue of its socket has no limit, so this never fails.
    fn send_frames(&self, frames: &[&[u8]]) {
        let sent = self.socket.send_multipart(frames.iter().copied(), DONTWAIT);
        sent.unwrap_or_else(|error| panic!("client {}: {error}", self.number));
    }

    /// Receives messages, and sends the next one if it is time.
    pub(super) fn work(&mut self, record: &mut Record, every: Duration, is_loaded: bool) {
        let hangs = is_loaded && self.kind == Kind::HungSub;
        while !hangs && let Ok(message) = self.socket.recv_multipart(DONTWAIT) {
            let frames: Vec<&[u8]> = message.iter().map(Vec::as_slice).collect();
            if self.receive(&frames, record).is_none() {
                let starts = Vec::from_iter(frames.iter().map(|it| text(&it[..it.len().min(40)])));
                self.complain(record, &format!("got {starts:?}"));
            }
        }
        if now() < self.due {
            return;
        }
        self.due = now() + every;
        while self.monitor.recv_multipart(DONTWAIT).is_ok() {
            self.complain(record, "was disconnected");
        }
        if !self.kind.registrations().is_empty() {
            self.send_frames(self.kind.registrations());
        }
        let has_room = match self.kind.socket() {
            zmq::REQ => self.unanswered.is_empty(),
            _ => self.unanswered.len() < WINDOW,
        };
        if let Some(item) = self.again.pop_front() {
            record.note_resend(item.id);
            self.send(item);
        } else if is_loaded && has_room && !self.kind.names().is_empty() {
            self.send_next(record);
        }
    }

    /// Sends its next message.
    pub(super) fn send_next(&mut self, record: &mut Record) {
        let names = self.kind.names();
        let name = names.start + (self.sent % names.len()) as u8;
        let item = record.add(name, self.number.into(), self.node);
        record.sent(item).expect("it was added").wants_answer = self.kind.is_answered();
        self.sent += 1;
        self.send(item);
    }

    /// Whether the client has all its answers, and all its messages from this id on.
    pub(super) fn has_all(&self, first: usize, record: &Record) -> bool {
        let has_messages = |subscriber: usize| {
            let sent = record.history.messages[first..].iter();
            let received = record.history.subscribers[subscriber].received.iter();
            let wanted = sent.filter(|it| it.name.starts_with(self.prefix)).count();
            received
                .rev()
                .filter(|it| it.0 as usize >= first)
                .take(wanted)
                .count()
                == wanted
        };
        self.unanswered.is_empty() && self.subscriber.is_none_or(has_messages)
    }

    fn send(&mut self, item: Item) {
        let name = NAMES[usize::from(item.name)].as_bytes();
        let (id, body) = (item.id.to_string(), body(item));
        match self.kind {
            Kind::AckedPublisher => {
                self.send_frames(&[b"$zmesh.publish", id.as_bytes(), name, &body])
            }
            Kind::Requester => self.send_frames(&[b"$zmesh.request", id.as_bytes(), name, &body]),
            Kind::MajordomoClient => self.send_frames(&[b"MDPC01", name, &body]),
            _ => self.send_frames(&[name, &body]),
        }
        if self.kind.is_answered() {
            self.unanswered.insert(id, item);
        }
    }

    /// Returns `None` if the client must not get this message. For example, only the queue of a
    /// hung subscriber may drop messages.
    fn receive(&mut self, frames: &[&[u8]], record: &mut Record) -> Option<()> {
        use Kind::{HungSub, MajordomoWorker, Member, Pull, Rep, Server, Sub, Worker, Xpub, Xsub};
        let (prefix, number) = (self.prefix, self.number.into());
        let mut take = |body: &[u8]| {
            let item = read(body)?;
            record.sent(item)?.name.starts_with(prefix).then_some(item)
        };
        match (self.kind, frames) {
            (Sub | Xsub | HungSub, [b"$zmesh.ready", ready]) => {
                self.is_ready |= *ready == prefix.as_bytes();
            }
            (HungSub, [b"$zmesh.dropped", count, ..]) => {
                let count: u64 = text(count).parse().ok()?;
                record.history.subscribers[self.subscriber?].dropped += count;
            }
            (Member, [b"$zmesh.subscribed", ..]) | (Xpub, _) => self.is_ready = true,
            (Sub | Xsub | HungSub, [_, body]) => {
                let arrival = (take(body)?.id, now());
                record.history.subscribers[self.subscriber?]
                    .received
                    .push(arrival);
            }
            (Pull, [body]) => take(body).map(|it| record.finish(it, number, None))?,
            (Worker | Member, [id, .., body]) => {
                let item = take(body)?;
                record.finish(item, number, Some(id.contains(&b'.')));
                self.send_frames(&[b"$zmesh.done", *id]);
            }
            (Server | Rep, [.., body]) | (MajordomoWorker, [_, _, b"\x02", .., body]) => {
                let (id, mut reply) = (take(body)?.id as usize, frames.to_vec());
                record.history.requests[id].workers.push(number);
                if self.kind == MajordomoWorker {
                    reply[2] = b"\x03";
                }
                self.send_frames(&reply);
            }
            // The node considers the worker dead. As the protocol requires, it registers again.
            (MajordomoWorker, [_, _, b"\x05"]) => {
                (self.socket, self.monitor) =
                    open(&self.context, self.number, self.kind, &self.endpoint);
                self.register();
            }
            (MajordomoWorker, _) => {}
            _ => self.receive_answer(frames, record)?,
        }
        Some(())
    }

    /// Handles the answer to a request or to a published message. Returns `None` if it is wrong.
    fn receive_answer(&mut self, frames: &[&[u8]], record: &mut Record) -> Option<()> {
        let (id, error) = match frames {
            [b"$zmesh.published" | b"$zmesh.reply", id, ..] => (text(id), None),
            [.., b"$zmesh.error", code, _, id] => (text(id), Some(text(code))),
            _ => (String::new(), None),
        };
        // A REQ socket has only one request at a time, without an id.
        let item = match self.kind.socket() {
            zmq::REQ => self.unanswered.pop_first()?.1,
            _ => self.unanswered.remove(&id)?,
        };
        match (self.kind == Kind::AckedPublisher, error) {
            (true, Some(_)) => {
                self.unanswered.insert(id, item);
                self.again.push_back(item);
            }
            (false, None) if *frames.last()? != body(item) => return None,
            (_, error) => record.note_answer(item, error),
        }
        Some(())
    }

    fn complain(&self, record: &mut Record, what: &str) {
        let (number, kind, node) = (self.number, self.kind, self.node + 1);
        let text = || {
            format!(
                "{:.1?}: client {number} ({kind:?}) at n{node} {what}",
                now()
            )
        };
        record.verdict.report(oracle::Kind::Refused, text);
    }
}

/// A socket without queue limits that is connected to its node, and a monitor of its connections.
fn open(
    context: &zmq::Context,
    number: u16,
    kind: Kind,
    endpoint: &str,
) -> (zmq::Socket, zmq::Socket) {
    let [socket, monitor] = [kind.socket(), zmq::PAIR].map(|it| connect(context, it, &[]));
    let ends = format!("inproc://ends-{number}-{:?}", now());
    let set = || -> zmq::Result<()> {
        match kind {
            Kind::HungSub => socket.set_rcvhwm(HUNG_HWM)?,
            _ if number.is_multiple_of(HEARTBEATS) => {
                socket.set_heartbeat_ivl(HEARTBEAT_IVL)?;
                socket.set_heartbeat_timeout(HEARTBEAT_TIMEOUT)?;
            }
            _ => {}
        }
        if kind == Kind::AckedPublisher {
            socket.set_identity(format!("soak-{number}").as_bytes())?;
        }
        socket.monitor(&ends, SocketEvent::DISCONNECTED.to_raw().into())?;
        monitor.connect(&ends)?;
        socket.connect(endpoint)
    };
    set().expect("options and endpoints are valid");
    (socket, monitor)
}

/// The body of a message. It begins with the name and the id of its item.
pub(super) fn body(item: Item) -> Vec<u8> {
    let is_large = item.id.is_multiple_of(LARGE.0);
    let mut body = vec![item.id as u8; if is_large { LARGE.1 } else { SMALL }];
    body[0] = item.name;
    body[1..5].copy_from_slice(&item.id.to_le_bytes());
    body
}

/// The item in a message's body, or `None` if the body was changed.
fn read(message: &[u8]) -> Option<Item> {
    let [name, id @ ..] = *message.first_chunk::<5>()?;
    let item = Item {
        name,
        id: Id::from_le_bytes(id),
    };
    (message == body(item)).then_some(item)
}

fn text(frame: &[u8]) -> String {
    String::from_utf8_lossy(frame).into_owned()
}
