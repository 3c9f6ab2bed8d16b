//! One client of a soak run: a libzmq socket with its sent and received messages.

use std::collections::VecDeque;
use std::time::Duration;

use zmq::{DONTWAIT, SocketEvent};

use super::account::{Account, Failure};
use super::plan::{Kind, NAMES};
use crate::live::client::READY;
use crate::live::history::{RECORD_BYTES, Record};
use crate::live::namespace::monotonic;
use crate::live::socket::{connect, receive_data, subscriber};
use crate::live::wait;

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
    pub account: Account,
    /// Whether its node has reported that its subscriptions are ready.
    pub is_ready: bool,
    /// Number of received messages of the last round, and the beginning of this round.
    pub got_last: usize,
    pub last_round: u64,
    context: zmq::Context,
    endpoint: String,
    socket: zmq::Socket,
    /// Reports the end of connections.
    monitor: zmq::Socket,
    /// The time of its next message, on the monotonic clock.
    due: u64,
    /// Messages to be published again.
    again: VecDeque<Record>,
}

impl Client {
    /// Connects, and subscribes or registers as a worker.
    pub(super) fn new(context: &zmq::Context, account: Account, endpoint: &str) -> Self {
        let kind = account.kind;
        let (socket, monitor) = open(context, account.number, kind, endpoint);
        let client = Self {
            account,
            is_ready: !(kind.subscribes() || matches!(kind, Kind::Xpub | Kind::Member)),
            got_last: 0,
            last_round: u64::MAX,
            context: context.clone(),
            endpoint: endpoint.into(),
            socket,
            monitor,
            due: 0,
            again: VecDeque::new(),
        };
        client.register();
        client
    }

    fn register(&self) {
        let subscribe = |prefix: &str| match self.account.kind {
            Kind::Xsub => self.send_frames(&[&[b"\x01", prefix.as_bytes()].concat()]),
            _ => self.socket.set_subscribe(prefix.as_bytes()).expect("valid"),
        };
        match self.account.kind {
            _ if self.account.kind.subscribes() => {
                let prefixes = [READY, "$zmesh.dropped", self.account.prefix()];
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
        let probe = format!("probe.{}.", self.account.number);
        let reader = subscriber(&zmq::Context::new(), self.endpoint.clone(), &[&probe]);
        wait::until_true("the node to subscribe to a PUB socket", || {
            self.send_frames(&[probe.as_bytes()]);
            receive_data(&reader, Duration::from_millis(20)).is_some()
        });
    }

    /// The queue of its socket has no limit, so this never fails.
    fn send_frames(&self, frames: &[&[u8]]) {
        let sent = self.socket.send_multipart(frames.iter().copied(), DONTWAIT);
        sent.unwrap_or_else(|error| panic!("{}: {error}", self.account));
    }

    /// Receives messages, and sends the next one if it is time.
    pub(super) fn work(&mut self, now: u64, every: Duration, is_loaded: bool) {
        let hangs = is_loaded && self.account.kind == Kind::HungSub;
        while !hangs && let Ok(message) = self.socket.recv_multipart(DONTWAIT) {
            let frames: Vec<&[u8]> = message.iter().map(Vec::as_slice).collect();
            self.receive(&frames);
        }
        if now < self.due {
            return;
        }
        self.due = now + every.as_nanos() as u64;
        while self.monitor.recv_multipart(DONTWAIT).is_ok() {
            self.account.disconnected.push(now);
        }
        if !self.account.kind.registrations().is_empty() {
            self.send_frames(self.account.kind.registrations());
        }
        let has_room = match self.account.kind.socket() {
            zmq::REQ => self.account.unanswered.is_empty(),
            _ => self.account.unanswered.len() < WINDOW,
        };
        if let Some(record) = self.again.pop_front() {
            self.send(&record);
        } else if is_loaded && has_room && !self.account.kind.names().is_empty() {
            self.send_next();
        }
    }

    /// Sends its next message.
    pub(super) fn send_next(&mut self) {
        let (names, count) = (self.account.kind.names(), self.account.sent.len());
        let record = Record {
            publisher: self.account.number,
            topic: names.start + (count % names.len()) as u16,
            number: (count / names.len()) as u32,
            at: monotonic(),
        };
        self.send(&record);
        self.account.sent.push(record);
    }

    fn send(&mut self, record: &Record) {
        let name = NAMES[usize::from(record.topic)].as_bytes();
        let (id, body) = (format!("{}-{}", record.topic, record.number), body(record));
        match self.account.kind {
            Kind::AckedPublisher => {
                self.send_frames(&[b"$zmesh.publish", id.as_bytes(), name, &body])
            }
            Kind::Requester => self.send_frames(&[b"$zmesh.request", id.as_bytes(), name, &body]),
            Kind::MajordomoClient => self.send_frames(&[b"MDPC01", name, &body]),
            _ => self.send_frames(&[name, &body]),
        }
        if self.account.kind.is_answered() {
            self.account.unanswered.insert(id, *record);
        }
    }

    fn receive(&mut self, frames: &[&[u8]]) {
        use Kind::{HungSub, Member, Pull, Rep, Server, Sub, Worker, Xpub, Xsub};
        match (self.account.kind, frames) {
            (Sub | Xsub | HungSub, [b"$zmesh.ready", prefix]) => {
                self.is_ready |= *prefix == self.account.prefix().as_bytes();
            }
            (Sub | Xsub | HungSub, [b"$zmesh.dropped", count, ..]) => {
                self.account.dropped += text(count).parse::<u64>().expect("a decimal number");
            }
            (Member, [b"$zmesh.subscribed", ..]) | (Xpub, _) => self.is_ready = true,
            (Sub | Xsub | HungSub, [_, body]) | (Pull, [body]) => self.take(body),
            (Worker | Member | Server, [b"$zmesh.error", ..]) => self.complain(frames),
            (Worker | Member, [id, .., body]) => {
                self.account.redelivered += u64::from(id.contains(&b'.'));
                self.take(body);
                self.send_frames(&[b"$zmesh.done", *id]);
            }
            (Server | Rep, _) => self.send_frames(frames),
            (Kind::MajordomoWorker, _) => self.serve_majordomo(frames),
            _ => self.receive_answer(frames),
        }
    }

    /// Reads a message. Returns whether it is valid.
    fn take(&mut self, message: &[u8]) {
        match read(message) {
            Some(record) => {
                self.got_last += usize::from(record.at >= self.last_round);
                let at = monotonic();
                self.account.received.push(Record { at, ..record });
            }
            None => self.complain(&[message]),
        }
    }

    fn serve_majordomo(&mut self, frames: &[&[u8]]) {
        match frames {
            [_, _, b"\x02", request @ ..] => {
                let mut answer: Vec<&[u8]> = vec![b"", b"MDPW01", b"\x03"];
                answer.extend(request);
                self.send_frames(&answer);
            }
            // The node considers it dead. As the protocol requires, it registers again.
            [_, _, b"\x05"] => {
                (self.socket, self.monitor) = open(
                    &self.context,
                    self.account.number,
                    self.account.kind,
                    &self.endpoint,
                );
                self.register();
            }
            _ => {}
        }
    }

    /// Handles the answer to a request or to a published message.
    fn receive_answer(&mut self, frames: &[&[u8]]) {
        let (id, error) = match frames {
            [b"$zmesh.published" | b"$zmesh.reply", id, ..] => (text(id), None),
            [.., b"$zmesh.error", code, _, id] => (text(id), Some(text(code))),
            _ => (String::new(), None),
        };
        // A REQ socket has only one request at a time, without an id.
        let record = match self.account.kind.socket() {
            zmq::REQ => self.account.unanswered.pop_first().map(|it| it.1),
            _ => self.account.unanswered.remove(&id),
        };
        let Some(record) = record else {
            return self.complain(frames);
        };
        match error {
            Some(code) if self.account.kind == Kind::AckedPublisher => {
                *self.account.republished.entry(code).or_default() += 1;
                self.account.unanswered.insert(id, record);
                self.again.push_back(record);
            }
            Some(code) => self.account.failures.push(Failure {
                service: NAMES[usize::from(record.topic)],
                code,
                asked: record.at,
                answered: monotonic(),
            }),
            None if self.account.kind == Kind::AckedPublisher => {}
            None if frames.last() == Some(&&body(&record)[..]) => {}
            None => self.complain(frames),
        }
    }

    fn complain(&mut self, frames: &[&[u8]]) {
        let starts = frames.iter().map(|it| text(&it[..it.len().min(40)]));
        self.account
            .wrong
            .push(format!("{:?}", starts.collect::<Vec<_>>()));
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
    let ends = format!("inproc://ends-{number}-{}", monotonic());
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

/// The body of a message. It contains its record.
pub(super) fn body(record: &Record) -> Vec<u8> {
    let is_large = record.number % LARGE.0 == LARGE.0 - 1;
    let size = if is_large { LARGE.1 } else { SMALL };
    let mut body = vec![record.number as u8; size];
    body[..RECORD_BYTES].copy_from_slice(&record.to_bytes());
    body
}

/// The record in a message's body, or `None` if the body was changed.
fn read(message: &[u8]) -> Option<Record> {
    let record = Record::from_bytes(message.first_chunk()?);
    (message == body(&record)).then_some(record)
}

fn text(frame: &[u8]) -> String {
    String::from_utf8_lossy(frame).into_owned()
}
