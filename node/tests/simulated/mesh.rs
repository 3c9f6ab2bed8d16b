//! A simulated mesh: nodes with their links, views and a clock. A seed determines all random
//! events.
//!
//! A node here consists of one core, [`Services`] or [`Queues`]. All messages in flight are lost
//! when a link is replaced. The links of whole nodes lose messages only after 20 s of silence or a
//! false death, which is too rare to test the effects. `chaos-tests/src/sim` simulates whole nodes.
//!
//! [`Services`]: zmesh_node::services::Services
//! [`Queues`]: zmesh_node::queues::Queues

mod faults;
mod machine;

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use zmesh_node::forward::{ClientId, Instance, Time};

use crate::support::{message, messages, ring, span};
pub(crate) use machine::Machine;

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
    pub(crate) outputs: Vec<(u64, M::Output)>,
    links: BTreeMap<(u64, u64), Link<M::Message>>,
    /// Pairs of nodes, of which the first reports the second as dead by mistake.
    mistaken: BTreeSet<(u64, u64)>,
    next_node: u64,
    start: Box<dyn Fn(Instance) -> M>,
}

impl<M: Machine> Mesh<M> {
    /// A mesh with this number of nodes, which know each other.
    pub(crate) fn of_seed(seed: u64, count: u64, start: impl Fn(Instance) -> M + 'static) -> Self {
        let all = 1..=count;
        let mut mesh = Self {
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            now: Duration::from_secs(10),
            nodes: all.clone().map(|it| (it, start(Instance(it)))).collect(),
            leaving: BTreeSet::new(),
            outputs: Vec::new(),
            links: BTreeMap::new(),
            mistaken: BTreeSet::new(),
            next_node: count + 1,
            start: Box::new(start),
        };
        mesh.update_views();
        for node in all.clone() {
            all.clone()
                .filter(|it| *it != node)
                .for_each(|it| mesh.link(node, it));
        }
        mesh
    }

    /// Passes an input to a node.
    pub(crate) fn at<T>(&mut self, node: u64, input: impl FnOnce(&mut M, Time) -> T) -> T {
        let machine = self.nodes.get_mut(&node).expect("it lives");
        let result = input(machine, self.now);
        while let Some(output) = machine.poll_output() {
            match M::link_of(&output) {
                Some(to) => self.links.entry((node, to.0)).or_default().is_woken = true,
                None => self.outputs.push((node, output)),
            }
        }
        result
    }

    /// Sends a message from a DEALER socket to its node.
    pub(crate) fn send_frames(&mut self, node: u64, client: ClientId, parts: &[&[u8]]) {
        let chunk = message(parts);
        let span = span(&chunk);
        self.at(node, |it, now| it.handle_frames(client, &chunk, &span, now));
    }

    /// Reads all messages for a client.
    pub(crate) fn read(&mut self, node: u64, client: ClientId) -> Vec<Vec<Vec<u8>>> {
        let mut bytes = Vec::new();
        while let Some(segment) = self.at(node, |it, _| it.take_segment(client)) {
            bytes.extend(segment);
        }
        messages(&bytes)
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
            self.load(from, to);
        } else if let Some(message) = self.next_in_flight(from, to) {
            self.hand_over(from, to, message);
        }
        true
    }

    /// Puts some waiting messages in flight.
    fn load(&mut self, from: u64, to: u64) {
        for _ in 0..self.rng.random_range(1..5) {
            let message = self.at(from, |it, _| it.take_message(Instance(to)));
            let link = self.links.entry((from, to)).or_default();
            let Some(message) = message else {
                link.is_woken = false;
                return;
            };
            link.messages.push_back(message);
        }
    }

    fn next_in_flight(&mut self, from: u64, to: u64) -> Option<M::Message> {
        self.links.get_mut(&(from, to))?.messages.pop_front()
    }

    fn hand_over(&mut self, from: u64, to: u64, message: M::Message) {
        self.at(to, |it, now| {
            it.handle_message(Instance(from), message, now)
        });
    }

    /// Delivers all messages of one link in order. Returns their number.
    pub(crate) fn carry(&mut self, from: u64, to: u64) -> usize {
        let mut count = 0;
        loop {
            let next = self.next_in_flight(from, to);
            let next = next.or_else(|| self.at(from, |it, _| it.take_message(Instance(to))));
            let Some(message) = next else { return count };
            count += 1;
            self.hand_over(from, to, message);
        }
    }

    /// Simulates this period, with all timers.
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

    /// Notifies a node that these nodes are alive, and which of them are in the ring.
    pub(crate) fn view_of(&mut self, node: u64, here: &BTreeSet<u64>, members: &BTreeSet<u64>) {
        let others = here.iter().filter(|it| **it != node);
        let here: HashSet<Instance> = others.map(|it| Instance(*it)).collect();
        self.at(node, |it, now| it.handle_topology(here, ring(members), now));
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
