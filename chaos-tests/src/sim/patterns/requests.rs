//! Request/reply: requesters that send numbered requests, and workers.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::services::Limits;
use zmesh_core::settings::ServiceRule;

use super::others::SerialWorker;
use super::{Node, Program, Socket};
use crate::oracle::Request;
use crate::sim::Time;
use crate::sim::dice::Dice;
use crate::sim::process::ProcessId;
use crate::sim::world::World;

/// The services. They have different owners and settings.
pub const SERVICES: [&str; 4] = ["prices", "orders", "risk", "reports"];

/// The limit of `reports`.
const MOST_REPORTS: u32 = 6;

/// Failures in a row that open the circuit breaker.
const BREAKER: u32 = 3;

/// Interval after which a worker repeats its registration.
const REGISTER_INTERVAL: Time = Duration::from_secs(1);

/// Mean time of requests that a worker answers late.
const LATE: Time = Duration::from_secs(5);

/// The parameters of request/reply in a run.
#[derive(Clone, Copy, Debug)]
pub struct RequestPlan {
    /// Maximum number of requesters at each node, or 0 if the run has no requests.
    pub requesters: usize,
    /// Maximum number of workers at each node.
    pub workers: usize,
    /// Mean time between two bursts of a requester.
    pub ask_every: Time,
    /// Maximum number of requests in a burst.
    pub burst: usize,
    /// Maximum number of requests in flight of one requester.
    pub in_flight: usize,
    /// The shortest `deadline` of a service.
    pub deadline: Time,
    /// Mean time that a worker needs for a request.
    pub work: Time,
    /// Share of the requests that a worker answers much later, or never.
    pub late: f64,
    /// How long requesters with DEALER sockets wait, if they tell their nodes.
    pub timeout: Option<Time>,
}

impl RequestPlan {
    /// Random parameters. Only some runs have requests.
    pub fn draw(dice: &mut Dice) -> Self {
        let ms = Duration::from_millis;
        if dice.chance(0.4) {
            return Self {
                requesters: 0,
                workers: 0,
                late: 0.0,
                ..Self::calm()
            };
        }
        Self {
            requesters: dice.between(1, 2) as usize,
            workers: dice.between(1, 3) as usize,
            ask_every: dice.time(ms(50), ms(1000)),
            burst: dice.between(1, 6) as usize,
            in_flight: dice.pick(&[4, 1000]).unwrap_or(1000),
            deadline: dice.time(ms(300), ms(4000)),
            work: dice.time(ms(1), ms(300)),
            late: dice.pick(&[0.0, 0.02, 0.1]).unwrap_or(0.0),
            timeout: None,
        }
    }

    /// Parameters without late answers.
    pub fn calm() -> Self {
        Self {
            requesters: 2,
            workers: 3,
            ask_every: Duration::from_millis(200),
            burst: 4,
            in_flight: 1000,
            deadline: Duration::from_secs(2),
            work: Duration::from_millis(5),
            late: 0.0,
            timeout: None,
        }
    }

    /// Limits of the cores.
    pub fn limits(&self) -> Limits {
        Limits {
            client_in_flight: self.in_flight,
            ..Limits::default()
        }
    }

    /// A request with the settings of this service.
    pub fn request(&self, service: usize) -> Request {
        let rule = &self.rules()[service];
        Request {
            deadline: rule.deadline,
            is_idempotent: rule.idempotent,
            may_be_busy: rule.breaker > 0 || rule.in_flight == MOST_REPORTS,
            ..Request::default()
        }
    }

    /// The settings of each service.
    pub fn rules(&self) -> [ServiceRule; SERVICES.len()] {
        let rule = |name, times: u32| ServiceRule {
            deadline: self.deadline * times,
            breaker: 0,
            ..ServiceRule::named(name)
        };
        let [prices, orders, risk, reports] = SERVICES;
        [
            ServiceRule {
                idempotent: true,
                ..rule(prices, 1)
            },
            rule(orders, 2),
            ServiceRule {
                breaker: BREAKER,
                ..rule(risk, 1)
            },
            ServiceRule {
                in_flight: MOST_REPORTS,
                ..rule(reports, 3)
            },
        ]
    }
}

/// How a requester sends requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    /// A REQ socket: one request at a time, after an empty frame.
    Req,
    /// A DEALER socket without ids of its own.
    Plain,
    /// A DEALER socket that gives each request an id.
    Named,
}

/// A client that sends requests.
pub struct Requester {
    protocol: Protocol,
    plan: RequestPlan,
    next_at: Time,
    /// Since when it can read.
    read_at: Option<Time>,
    /// Whether it is throttled.
    paused: bool,
    quiet: bool,
    /// Whether a REQ socket waits for its reply.
    waits: bool,
}

impl Requester {
    /// A requester with these parameters.
    fn new(protocol: Protocol, plan: RequestPlan) -> Self {
        Self {
            protocol,
            plan,
            next_at: Time::ZERO,
            read_at: None,
            paused: false,
            quiet: false,
            waits: false,
        }
    }

    /// Tells the node how long it waits for its later requests. Empty means without a limit.
    fn set_timeout(&self, milliseconds: &str, node: &mut Node<'_, '_>) {
        if self.protocol != Protocol::Req {
            node.send(&[b"$zmesh.timeout", milliseconds.as_bytes()]);
        }
    }

    /// Sends a request to each of these services. Returns `false` if the requester is throttled.
    fn ask(&mut self, services: &[usize], node: &mut Node<'_, '_>) -> bool {
        if !node.core.may_read(node.client) {
            self.paused = true;
            return false;
        }
        for &service in services {
            if self.protocol == Protocol::Req && std::mem::replace(&mut self.waits, true) {
                return true;
            }
            let request = self.plan.request(service);
            let tag = (node.outside.watch).asks(node.at(), SERVICES[service], request);
            let number = node.core.services().next_request_number();
            node.outside.watch.numbers(node.process, number, tag);
            let body = tag.body();
            let service = SERVICES[service].as_bytes();
            match self.protocol {
                Protocol::Req => node.send(&[b"", service, &body, b""]),
                Protocol::Plain => node.send(&[service, &body, b""]),
                Protocol::Named => node.send(&[b"$zmesh.request", &body, service, &body, b""]),
            }
        }
        true
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        self.waits = false;
        let (me, watch) = (node.at(), &mut node.outside.watch);
        match &message[usize::from(self.protocol == Protocol::Req && message[0].is_empty())..] {
            [verb, code, _, id] if verb == "$zmesh.error" => watch.failed(me, id, code),
            [verb, id, reply @ ..] if verb == "$zmesh.reply" => watch.replied(me, Some(id), reply),
            reply => watch.replied(me, None, reply),
        }
    }
}

impl Program for Requester {
    fn socket(&self) -> Socket {
        match self.protocol {
            Protocol::Req => Socket::Req,
            Protocol::Plain | Protocol::Named => Socket::Dealer,
        }
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        self.next_at = node.now + node.outside.dice.wait(self.plan.ask_every);
        if let Some(timeout) = self.plan.timeout {
            self.set_timeout(&timeout.as_millis().to_string(), node);
        }
    }

    fn deadline(&self) -> Option<Time> {
        let asks = !self.paused && !self.quiet;
        self.read_at
            .into_iter()
            .chain(asks.then_some(self.next_at))
            .min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
        if std::mem::take(&mut self.paused) {
            self.next_at = self.next_at.max(now);
        }
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            node.take_all(|message, node| self.take(message, node));
        }
        while self.deadline().is_some_and(|at| at <= node.now) {
            let dice = &mut node.outside.dice;
            let count = dice.between(1, self.plan.burst as u64);
            let services: Vec<usize> = (0..count).map(|_| dice.below(SERVICES.len())).collect();
            if !self.ask(&services, node) {
                return;
            }
            self.next_at = self.next_at.max(node.now) + node.outside.dice.wait(self.plan.ask_every);
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
    }

    fn send_final_round(&mut self, node: &mut Node<'_, '_>) {
        if self.plan.timeout.is_some() {
            self.set_timeout("", node);
        }
        let first = node.outside.dice.below(SERVICES.len());
        let services = [0, 1, 2, 3].map(|it| (first + it) % SERVICES.len());
        self.ask(&services, node);
    }
}

/// A worker for some services.
pub struct Worker {
    /// Its credit for each service. If it has none, it chooses some services when it connects.
    credits: BTreeMap<usize, u32>,
    mean: Time,
    late: f64,
    register_at: Time,
    /// Since when it can read.
    read_at: Option<Time>,
    /// Its current requests, by the time when they will be done: id and reply.
    in_flight: BTreeMap<(Time, u64), (Bytes, Vec<u8>)>,
    /// Number of received requests.
    got: u64,
}

impl Worker {
    /// A worker with these parameters.
    fn new(plan: &RequestPlan) -> Self {
        Self {
            credits: BTreeMap::new(),
            mean: plan.work,
            late: plan.late,
            register_at: Time::ZERO,
            read_at: None,
            in_flight: BTreeMap::new(),
            got: 0,
        }
    }

    /// A worker for all services.
    pub fn of_all(plan: &RequestPlan) -> Self {
        Self {
            credits: (0..SERVICES.len()).map(|service| (service, 10)).collect(),
            ..Self::new(plan)
        }
    }

    /// Registers for its services. This also works after a reconnection.
    fn send(&mut self, node: &mut Node<'_, '_>) {
        for (service, credit) in &self.credits {
            let (service, credit) = (SERVICES[*service].as_bytes(), credit.to_string());
            node.send(&[b"$zmesh.serve", service, credit.as_bytes()]);
        }
        self.register_at = node.now + REGISTER_INTERVAL;
    }

    /// When it will answer a request that it gets now.
    fn through(&self, node: &mut Node<'_, '_>) -> Time {
        let dice = &mut node.outside.dice;
        match dice.chance(self.late) {
            true if dice.chance(0.1) => Time::MAX,
            true => node.now + dice.wait(LATE),
            false => node.now + dice.wait(self.mean),
        }
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (id, body) = message.split_first()?;
        let reply = node.outside.watch.serves(node.at(), body)?;
        self.got += 1;
        let through = self.through(node);
        self.in_flight
            .insert((through, self.got), (id.clone(), reply));
        Some(())
    }
}

impl Program for Worker {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        if self.credits.is_empty() {
            let dice = &mut node.outside.dice;
            for _ in 0..dice.between(1, 3) {
                let credit = dice.between(1, 5) as u32;
                self.credits.insert(dice.below(SERVICES.len()), credit);
            }
        }
        self.send(node);
    }

    fn deadline(&self) -> Option<Time> {
        let through = self.in_flight.keys().next().map(|(at, _)| *at);
        let times = [Some(self.register_at), self.read_at, through];
        times.into_iter().flatten().min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            node.take_all(|message, node| self.take(message, node));
        }
        while let Some(entry) = self.in_flight.first_entry()
            && entry.key().0 <= node.now
        {
            let (id, reply) = entry.remove();
            node.send(&[&id, &reply]);
        }
        if self.register_at <= node.now {
            self.send(node);
        }
    }

    fn wind_down(&mut self, now: Time) {
        (self.mean, self.late) = (Time::ZERO, 0.0);
        let in_flight = std::mem::take(&mut self.in_flight).into_iter();
        self.in_flight = in_flight
            .map(|((_, number), it)| ((now, number), it))
            .collect();
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}

impl World {
    /// Connects requesters and workers to a node.
    pub(super) fn open_requests(&mut self, at: ProcessId) {
        let plan = self.plan.requests;
        if plan.requesters == 0 {
            return;
        }
        for _ in 0..self.dice.between(1, plan.requesters as u64) {
            let manners = [Protocol::Req, Protocol::Plain, Protocol::Named];
            let protocol = self.dice.pick(&manners).unwrap_or(Protocol::Plain);
            self.open_program(at, Box::new(Requester::new(protocol, plan)));
        }
        for _ in 0..self.dice.between(0, plan.workers as u64) {
            self.open_program(at, Box::new(Worker::new(&plan)));
        }
        if self.dice.chance(0.3) {
            let servant = SerialWorker::new(&mut self.dice, &plan);
            self.open_program(at, Box::new(servant));
        }
    }
}
