//! A simulated mesh: nodes with their links, views and a clock. A seed determines all random
//! events.
//!
//! Nodes are whole cores ([`Core`]), unless a test needs something that these cannot give it:
//!
//! - [`Services`] and [`Queues`] must survive the loss of messages in flight, many times in a run.
//!   A [`Core`] resends them until its session ends. While it considers the peer alive, this takes
//!   20 s of silence, which is longer than the deadlines of requests and the faults of a run.
//!   Any earlier end needs a new view, so it cannot test a loss that only a new link reports.
//! - The tests of [`LastValues`] choose the origins and numbers of records, leave them unfinished,
//!   and check what each owner publishes again. A [`Core`] numbers, finishes and deduplicates
//!   records itself, and does not show this to its driver.
//!
//! Such a part runs in a [`Driven`].
//!
//! A test delivers messages at random ([`Mesh::deliver`]), at once ([`Mesh::carry_all`]), or with
//! a delay over links that can break ([`Mesh::move_links`]).
//!
//! [`Core`]: zmesh_core::core::Core
//! [`LastValues`]: zmesh_core::values::LastValues
//! [`Services`]: zmesh_core::services::Services
//! [`Queues`]: zmesh_core::queues::Queues

mod cores;
mod driven;
mod faults;
mod links;
mod machine;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) use driven::Driven;
pub(crate) use machine::Edge;
pub(crate) use machine::Machine;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;

use crate::support::{message, messages, topology};

/// The time at which a mesh starts, unless a test needs another one.
pub(crate) const START: Time = Time::from_secs(10);

/// The node that dials a link, and its peer.
pub(crate) type Ends = (u64, u64);

/// The link from one node to another.
struct Link<T> {
    /// Messages in flight.
    messages: VecDeque<T>,
    /// Whether the node has messages for the link.
    is_woken: bool,
}

/// A simulated mesh of cores.
pub(crate) struct Mesh<M: Machine> {
    /// The randomness of a run.
    pub(crate) rng: Xoshiro256PlusPlus,
    pub(crate) now: Time,
    pub(crate) nodes: BTreeMap<u64, M>,
    /// Draining nodes, which own nothing any more.
    pub(crate) leaving: BTreeSet<u64>,
    /// The outputs of the cores for their drivers, except those about links.
    pub(crate) outputs: Vec<(u64, Output)>,
    /// The step of the clock in [`Mesh::pass`].
    pub(crate) tick: Time,
    /// Pairs of nodes whose messages wait in [`Mesh::carry`].
    pub(crate) separated: BTreeSet<Ends>,
    /// Pairs of nodes whose pings get no answer in [`Mesh::pass`].
    pub(crate) unheard: BTreeSet<Ends>,
    /// Links that cannot be established, and until when.
    pub(crate) cuts: BTreeMap<Ends, Time>,
    /// Whether all acks are lost.
    pub(crate) loses_acks: bool,
    /// Sees each message before it arrives, and may change it or the mesh.
    pub(crate) intercept: fn(&mut Self, Ends, &mut M::Message),
    links: BTreeMap<Ends, Link<M::Message>>,
    connections: BTreeMap<Ends, links::Connection>,
    /// Pairs of nodes, of which the first reports the second as dead by mistake, and until when.
    mistaken: BTreeMap<Ends, Time>,
    first_node: u64,
    next_node: u64,
    start: Box<dyn Fn(Instance) -> M>,
}

impl<M: Machine> Mesh<M> {
    /// This number of nodes, which know nothing of each other.
    pub(crate) fn apart(count: u64, now: Time, start: impl Fn(Instance) -> M + 'static) -> Self {
        zmesh_core::invariants::enable();
        Self {
            rng: Xoshiro256PlusPlus::seed_from_u64(0),
            now,
            nodes: (1..=count).map(|it| (it, start(Instance(it)))).collect(),
            leaving: BTreeSet::new(),
            outputs: Vec::new(),
            tick: Time::from_millis(100),
            separated: BTreeSet::new(),
            unheard: BTreeSet::new(),
            cuts: BTreeMap::new(),
            loses_acks: false,
            intercept: |_, _, _| {},
            links: BTreeMap::new(),
            connections: BTreeMap::new(),
            mistaken: BTreeMap::new(),
            first_node: 1,
            next_node: count + 1,
            start: Box::new(start),
        }
    }

    /// A mesh with this number of nodes, which know each other.
    pub(crate) fn of_seed(seed: u64, count: u64, start: impl Fn(Instance) -> M + 'static) -> Self {
        let mut mesh = Self::apart(count, START, start);
        mesh.rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        mesh.update_views();
        for (from, to) in mesh.pairs() {
            mesh.link(from, to);
        }
        mesh
    }

    /// Numbers the nodes from here on, so that they differ from those of another mesh.
    pub(crate) fn number_from(&mut self, first: u64) {
        (self.first_node, self.next_node) = (first, first);
    }

    /// Starts a process, which replaces an earlier one of this number. No node is notified.
    pub(crate) fn start(&mut self, node: u64) {
        self.nodes.insert(node, (self.start)(Instance(node)));
    }

    /// Passes an input to a node.
    pub(crate) fn at<T>(&mut self, node: u64, input: impl FnOnce(&mut M, Time) -> T) -> T {
        let machine = self.nodes.get_mut(&node).expect("it lives");
        machine.enter(self.now);
        let result = input(machine, self.now);
        while let Some(output) = machine.poll_output() {
            match output {
                Output::Link(to) => self.links.entry((node, to.0)).or_default().is_woken = true,
                Output::Accepted(_) => {}
                output => self.outputs.push((node, output)),
            }
        }
        result
    }

    /// A random node that is not draining.
    pub(crate) fn some_node(&mut self) -> u64 {
        let stay = self.nodes.keys().filter(|it| !self.leaving.contains(it));
        let stay: Vec<u64> = stay.copied().collect();
        stay[self.rng.random_range(0..stay.len())]
    }

    /// Sends or delivers a random message. Returns `false` if there is none.
    pub(crate) fn deliver(&mut self) -> bool {
        let is_busy = |link: &Link<_>| link.is_woken || !link.messages.is_empty();
        let busy = || {
            let links = self.links.iter().filter(|(_, link)| is_busy(link));
            links.filter(|((_, to), _)| self.nodes.contains_key(to))
        };
        let count = busy().count();
        if count == 0 {
            return false;
        }
        let index = self.rng.random_range(0..count);
        let (from, to) = *busy().nth(index).expect("there are as many").0;
        if self.links[&(from, to)].is_woken && self.rng.random_bool(0.5) {
            let most = self.rng.random_range(1..5);
            self.load(from, to, most);
        } else if let Some(message) = self.next_in_flight(from, to) {
            self.hand_over(from, to, message);
        }
        true
    }

    /// Puts at most this many waiting messages in flight. Returns their number.
    fn load(&mut self, from: u64, to: u64, most: u32) -> u32 {
        for count in 0..most {
            let message = self.at(from, |it, _| it.take_message(Instance(to)));
            let link = self.links.entry((from, to)).or_default();
            let Some(message) = message else {
                link.is_woken = false;
                return count;
            };
            link.messages.push_back(message);
        }
        most
    }

    fn next_in_flight(&mut self, from: u64, to: u64) -> Option<M::Message> {
        self.links.get_mut(&(from, to))?.messages.pop_front()
    }

    fn hand_over(&mut self, from: u64, to: u64, mut message: M::Message) {
        (self.intercept)(self, (from, to), &mut message);
        self.at(to, |it, now| {
            it.handle_message(Instance(from), message, now)
        });
    }

    /// Delivers all messages and acks from one node to another in order. Returns their number.
    pub(crate) fn carry(&mut self, from: u64, to: u64) -> usize {
        let mut count = 0;
        while !self.separated.contains(&(from, to)) {
            let next = self.next_in_flight(from, to);
            let next = next.or_else(|| self.at(from, |it, _| it.take_message(Instance(to))));
            if let Some(message) = next {
                self.hand_over(from, to, message);
            } else if let Some(ack) = self.take_ack(from, to) {
                self.at(to, |it, now| it.handle_ack(Instance(from), ack, now));
            } else if !self.answer_barrier(from, to) {
                break;
            }
            count += 1;
        }
        count
    }

    /// Lets the nodes answer barriers on those links that have nothing left to deliver.
    pub(crate) fn answer_barriers(&mut self) {
        for (from, to) in self.pairs() {
            let link = self.links.get(&(from, to));
            if link.is_some_and(|it| !it.is_woken && it.messages.is_empty()) {
                self.answer_barrier(from, to);
            }
        }
    }

    fn answer_barrier(&mut self, from: u64, to: u64) -> bool {
        let [own, other] = [from, to].map(|it| self.nodes.get(&it).and_then(M::view));
        let Some((own, other)) = own.zip(other) else {
            return false;
        };
        let agrees = own.is_live(other.me())
            && own.ring().table().members() == other.ring().table().members();
        let own = self.nodes.get_mut(&from).expect("it lives");
        let agrees = agrees && own.has_handed_off(Instance(to));
        self.at(to, |it, now| it.handle_flushed(Instance(from), agrees, now))
    }

    fn take_ack(&mut self, from: u64, to: u64) -> Option<M::Message> {
        let ack = self.at(from, |it, _| it.take_ack(Instance(to)));
        ack.filter(|_| !self.loses_acks)
    }

    /// Delivers all messages until there are none, without any time passing.
    pub(crate) fn carry_all(&mut self) {
        let pairs = self.pairs();
        for _ in 0..1000 {
            let carried = pairs.iter().map(|(from, to)| self.carry(*from, *to));
            if carried.sum::<usize>() == 0 {
                return;
            }
        }
        panic!("there are always new messages");
    }

    /// Simulates this period in ticks. All pings and messages arrive in each of them.
    pub(crate) fn pass(&mut self, time: Time) {
        let end = self.now + time;
        while self.now < end {
            self.now += self.tick;
            for (from, to) in self.pairs() {
                if !self.unheard.contains(&(from, to)) {
                    self.at(from, |it, now| it.handle_pong(Instance(to), now));
                }
            }
            self.wait(Time::ZERO);
            self.carry_all();
        }
    }

    /// Advances the clock, and handles the timers that are due.
    pub(crate) fn wait(&mut self, time: Time) {
        self.now += time;
        for node in self.ids() {
            let due = self.nodes[&node].next_deadline();
            if due.is_some_and(|due| due <= self.now) {
                self.at(node, |it, now| it.handle_timeout(now));
            }
        }
    }

    /// All nodes.
    pub(crate) fn ids(&self) -> BTreeSet<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Each node with each other one.
    pub(crate) fn pairs(&self) -> Vec<Ends> {
        let ids = || self.nodes.keys().copied();
        let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Notifies a node that these nodes are alive, and which of them are in the ring.
    pub(crate) fn view_of<'a, T>(&mut self, node: u64, here: T, members: T)
    where
        T: IntoIterator<Item = &'a u64>,
    {
        let [here, members] = [here, members].map(|it| it.into_iter().copied().collect());
        let mut topology = topology(node, &here, &members);
        let dead = (self.first_node..self.next_node).filter(|it| !here.contains(it));
        topology.dead = dead.map(Instance).collect();
        self.at(node, |it, now| it.handle_topology(topology, now));
    }
}

impl<M: Edge> Mesh<M> {
    /// Sends a message from a client to its node.
    pub(crate) fn send_frames(&mut self, node: u64, client: ClientId, parts: &[&[u8]]) {
        let chunk = message(parts);
        self.at(node, |it, now| it.handle_frames(client, &chunk, now));
    }

    /// Reads all messages that wait for a client.
    pub(crate) fn read(&mut self, node: u64, client: ClientId) -> Vec<Vec<Vec<u8>>> {
        let segments: Vec<_> = self.at(node, |it, now| {
            std::iter::from_fn(|| it.take_bytes(client, now)).collect()
        });
        messages(&segments.concat())
    }
}

impl<T> Default for Link<T> {
    fn default() -> Self {
        Self {
            messages: VecDeque::new(),
            is_woken: false,
        }
    }
}
