//! Workers that do not know zmesh: REP and PULL sockets on ports of their own, and Majordomo
//! workers.

use std::time::Duration;

use bytes::Bytes;

use super::requests::{RequestPlan, SERVICES};
use super::tasks::QUEUES;
use super::{Node, Program, Socket};
use crate::sim::Time;
use crate::sim::dice::Dice;

/// Interval of the heartbeats of Majordomo workers.
const HEARTBEAT: Time = Duration::from_millis(2500);

/// The protocol of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    /// A REP socket.
    Rep,
    /// A DEALER socket that speaks MDP/0.1.
    Majordomo,
}

/// A worker for one service that handles one request at a time.
pub struct SerialWorker {
    protocol: Protocol,
    service: usize,
    mean: Time,
    /// Since when it can read.
    read_at: Option<Time>,
    beat_at: Time,
    /// Its current request: when it will be done, its id and its reply.
    in_flight: Option<(Time, Bytes, Vec<u8>)>,
    /// Whether it was told to disconnect. A real worker connects again then.
    is_dismissed: bool,
}

impl SerialWorker {
    /// A worker with a random service and protocol.
    pub fn new(dice: &mut Dice, plan: &RequestPlan) -> Self {
        let manners = [Protocol::Rep, Protocol::Majordomo];
        Self {
            protocol: dice.pick(&manners).unwrap_or(Protocol::Rep),
            service: dice.below(SERVICES.len()),
            mean: plan.work,
            read_at: None,
            beat_at: Time::ZERO,
            in_flight: None,
            is_dismissed: false,
        }
    }

    fn send(&mut self, frames: &[&[u8]], node: &mut Node<'_, '_>) {
        let head: [&[u8]; 2] = [b"", b"MDPW01"];
        node.send(&[&head[..], frames].concat());
        self.beat_at = node.now + HEARTBEAT;
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (id, body) = match (self.protocol, message) {
            (Protocol::Rep, [empty, body @ ..]) if empty.is_empty() => (empty, body),
            (Protocol::Majordomo, [_, _, command, id, _, body @ ..]) if command[..] == [2] => {
                (id, body)
            }
            (Protocol::Majordomo, [_, _, command]) if matches!(command[..], [4 | 5]) => {
                self.is_dismissed |= command[0] == 5;
                return Some(());
            }
            _ => return None,
        };
        let reply = node.outside.watch.serves(node.at(), body)?;
        let through = node.now + node.outside.dice.wait(self.mean);
        let earlier = self.in_flight.replace((through, id.clone(), reply));
        earlier.is_none().then_some(())
    }

    fn answer(&mut self, id: &Bytes, reply: &[u8], node: &mut Node<'_, '_>) {
        match self.protocol {
            Protocol::Rep => node.send(&[b"", reply]),
            Protocol::Majordomo => self.send(&[&[3], id, b"", reply], node),
        }
    }
}

impl Program for SerialWorker {
    fn socket(&self) -> Socket {
        match self.protocol {
            Protocol::Rep => Socket::Rep(self.service),
            Protocol::Majordomo => Socket::Dealer,
        }
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.in_flight, self.is_dismissed) = (None, false);
        if self.protocol == Protocol::Majordomo {
            self.send(&[&[1], SERVICES[self.service].as_bytes()], node);
        }
    }

    fn deadline(&self) -> Option<Time> {
        let through = self.in_flight.as_ref().map(|(at, ..)| *at);
        let beat =
            (self.protocol == Protocol::Majordomo && !self.is_dismissed).then_some(self.beat_at);
        [self.read_at, through, beat].into_iter().flatten().min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            node.take_all(|message, node| self.take(message, node));
        }
        if let Some((_, id, reply)) = self.in_flight.take_if(|(at, ..)| *at <= node.now) {
            self.answer(&id, &reply, node);
        }
        if self.protocol == Protocol::Majordomo && !self.is_dismissed && self.beat_at <= node.now {
            self.send(&[&[4]], node);
        }
    }

    fn wind_down(&mut self, now: Time) {
        self.mean = Time::ZERO;
        if let Some((at, ..)) = &mut self.in_flight {
            *at = now;
        }
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}

    fn outlives_connection(&self) -> bool {
        self.is_dismissed
    }

    fn switches_node(&self) -> bool {
        self.is_dismissed
    }
}

/// A PULL socket. Each task is done as soon as it is written to the socket.
pub struct Puller {
    queue: usize,
    read_at: Option<Time>,
}

impl Puller {
    /// A client of a random queue.
    pub fn new(dice: &mut Dice) -> Self {
        Self {
            queue: dice.below(QUEUES.len()),
            read_at: None,
        }
    }
}

impl Program for Puller {
    fn socket(&self) -> Socket {
        Socket::Pull(self.queue)
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        node.outside.watch.churn(node.at());
    }

    fn deadline(&self) -> Option<Time> {
        self.read_at
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.read_at = None;
        node.take_all(|message, node| match message {
            [body] => node.outside.watch.given(node.at(), None, body).map(drop),
            _ => None,
        });
    }

    fn wind_down(&mut self, _: Time) {}

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}
