//! Programs that know only ZeroMQ, each with one socket at the node of its host.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::PREFIXES;
use super::libzmq::Socket;
use crate::oracle::Kind;
use crate::sim::Time;
use crate::sim::dice::Dice;
use crate::sim::network::HostId;
use crate::sim::outside::Outside;

/// A PULL socket or a durable subscriber, which gets numbers.
pub(super) struct Consumer {
    socket: Socket,
    /// The time that it needs for each message.
    pub(super) work: Time,
    busy_until: Time,
    pub(super) got: BTreeSet<u64>,
    /// The first number that has come after a higher one, unless it was a repetition.
    pub(super) overtaken: Option<u64>,
}

/// A REQ socket that calls in a loop, without a timeout.
pub(super) struct Requester {
    socket: Socket,
    name: u64,
    /// When it sends its next request, or `None` while it waits for a reply.
    ask_at: Option<Time>,
    pause: Time,
    pub(super) replies: u64,
    pub(super) answered_at: Time,
}

/// A REP socket that returns each request, with some padding.
pub(super) struct Server {
    socket: Socket,
    pub(super) work: Time,
    padding: Vec<u8>,
    request: Option<(Time, Vec<Bytes>)>,
}

impl Consumer {
    pub(super) fn new(socket_type: &'static str, host: HostId, dice: &mut Dice) -> Self {
        let mut socket = Socket::new(socket_type, host, dice.pick(&[1, 20, 1000]).unwrap_or(1));
        if socket_type == "SUB" {
            PREFIXES.into_iter().for_each(|it| socket.subscribe(it));
        }
        Self {
            socket,
            work: Time::from_millis(dice.pick(&[0, 50, 500]).unwrap_or(0)),
            busy_until: Time::ZERO,
            got: BTreeSet::new(),
            overtaken: None,
        }
    }

    pub(super) fn run(&mut self, outside: &mut Outside<'_>) {
        loop {
            while outside.now >= self.busy_until
                && let Some(frames) = self.socket.receive()
            {
                let body = frames.last().and_then(|it| it.first_chunk());
                let number = u64::from_be_bytes(*body.expect("each message has a number"));
                if self.got.insert(number) && self.got.last() != Some(&number) {
                    (outside.watch).trace(|| format!("{frames:?} was overtaken"));
                    self.overtaken.get_or_insert(number);
                }
                self.busy_until = outside.now + self.work;
            }
            if !self.socket.poll(outside) {
                return;
            }
        }
    }
}

impl Requester {
    pub(super) fn new(host: HostId, dice: &mut Dice) -> Self {
        Self {
            socket: Socket::new("REQ", host, 1000),
            name: dice.number(),
            ask_at: Some(Time::ZERO),
            pause: Time::from_millis(dice.pick(&[0, 0, 100, 700]).unwrap_or(0)),
            replies: 0,
            answered_at: Time::ZERO,
        }
    }

    pub(super) fn run(&mut self, outside: &mut Outside<'_>) {
        loop {
            if let Some(reply) = self.socket.receive() {
                if self.ask_at.is_some() || reply[1] != self.request() {
                    let text = format!("{:?} answers {}", reply[1], self.request());
                    outside.watch.report(Kind::WrongAnswer, text);
                }
                self.replies += 1;
                (self.answered_at, self.ask_at) = (outside.now, Some(outside.now + self.pause));
            }
            if self.ask_at.take_if(|at| outside.now >= *at).is_some() {
                outside.watch.trace(|| self.request());
                self.socket.send(&[b"", self.request().as_bytes()]);
            }
            if !self.socket.poll(outside) {
                return;
            }
        }
    }

    fn request(&self) -> String {
        format!("request {} of {:x}", self.replies, self.name)
    }
}

impl Server {
    pub(super) fn new(host: HostId, dice: &mut Dice) -> Self {
        Self {
            socket: Socket::new("REP", host, 1000),
            work: Time::from_millis(dice.pick(&[10, 10, 400]).unwrap_or(10)),
            padding: vec![0; dice.pick(&[0, 12_000]).unwrap_or(0)],
            request: None,
        }
    }

    pub(super) fn run(&mut self, outside: &mut Outside<'_>) {
        if let Some((_, frames)) = self.request.take_if(|it| outside.now >= it.0) {
            let frames = frames.iter().map(Bytes::as_ref).chain([&self.padding[..]]);
            self.socket.send(&Vec::from_iter(frames));
        }
        while self.socket.poll(outside) {}
        if self.request.is_none() {
            self.request = self
                .socket
                .receive()
                .map(|it| (outside.now + self.work, it));
        }
    }
}
