//! Three nodes with their links, views and clients, in virtual time and without randomness.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use bytes::Bytes;
use zmesh_node::forward::{ClientId, Instance, Output, Peer, PublishError, Router, Time, Topology};
use zmesh_node::output::Inner;
use zmesh_partition::Partition;

use super::acked::Acked;
use super::clients::{Publisher, Subscriber};
use super::links::Link;
use super::plan::Plan;
use crate::support::ring;

pub(crate) const A: Instance = Instance(1);
pub(crate) const B: Instance = Instance(2);
pub(crate) const C: Instance = Instance(3);
pub(crate) const NODES: [Instance; 3] = [A, B, C];

/// Everything within one step happens at the same time.
const STEP: Time = Duration::from_millis(20);

/// Maximum time until the mesh is idle.
const TIMEOUT: Time = Duration::from_secs(60);

/// A running process.
pub(crate) struct Process {
    pub(crate) router: Router,
    has_joined: bool,
    /// Live nodes that it reports as dead, and until when.
    misreported: BTreeMap<Instance, Time>,
}

pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) processes: BTreeMap<Instance, Process>,
    /// The link from one node to another.
    pub(crate) links: BTreeMap<(Instance, Instance), Link>,
    /// Links that cannot be established, and until when.
    pub(crate) cuts: BTreeMap<(Instance, Instance), Time>,
    /// Whether all acks are lost.
    pub(crate) loses_acks: bool,
    pub(crate) publishers: Vec<Publisher>,
    pub(crate) subscribers: Vec<Subscriber>,
    pub(crate) acked: Acked,
    /// Violations that were found.
    pub(crate) violations: Vec<String>,
    /// How often a node ended its session with another one.
    pub(crate) passed_over: u64,
    last_client: u32,
}

/// The owner of a topic while all nodes are alive.
pub(crate) fn owner(topic: &str) -> Option<Instance> {
    let ring = ring(&NODES.map(|it| it.0).into());
    ring.owner(Partition::of_topic(topic.as_bytes()))
}

impl World {
    /// Nodes that know each other, with a publisher and a subscriber each.
    pub(crate) fn new(plan: &Plan) -> Self {
        let now = Duration::from_secs(100);
        let start = |me| {
            let mut router = Router::new(me, plan.limits(), now);
            router.handle_queue_rules(plan.queue, &plan.rules, Time::ZERO);
            router.handle_topic_rules(&plan.topic_rules());
            let process = Process {
                router,
                has_joined: false,
                misreported: BTreeMap::new(),
            };
            (me, process)
        };
        let mut world = Self {
            now,
            processes: NODES.map(start).into(),
            links: BTreeMap::new(),
            cuts: BTreeMap::new(),
            loses_acks: false,
            publishers: Vec::new(),
            subscribers: Vec::new(),
            acked: Acked::default(),
            violations: Vec::new(),
            passed_over: 0,
            last_client: 0,
        };
        NODES.into_iter().for_each(|node| world.refresh(node));
        // The other nodes need one that has already joined.
        world.join(A);
        assert!(world.run_until_idle(), "{:?}", world.pending_work());
        world
    }

    fn join(&mut self, node: Instance) {
        self.process(node).has_joined = true;
        self.input(node, Router::handle_joined);
        self.open_publisher(node);
        self.open_subscriber(node);
    }

    pub(crate) fn process(&mut self, instance: Instance) -> &mut Process {
        let process = self.processes.get_mut(&instance);
        process.expect("only living processes are spoken of")
    }

    /// An unused client id.
    pub(crate) fn new_client(&mut self) -> ClientId {
        self.last_client += 1;
        ClientId(self.last_client)
    }

    /// Passes an input to a core, and handles its outputs.
    pub(crate) fn input<T>(
        &mut self,
        at: Instance,
        input: impl FnOnce(&mut Router, Time) -> T,
    ) -> T {
        let now = self.now;
        let result = input(&mut self.process(at).router, now);
        while let Some(output) = self.process(at).router.poll_output() {
            match output {
                Output::Client(client) => self.wake(client),
                Output::Inner(Inner::Published { id, .. }) => self.note_answer(at, &id, false),
                Output::Inner(Inner::Unpublished { id, why, .. }) => {
                    self.acked.unconfirmed += 1;
                    self.note_answer(at, &id, why == PublishError::Full);
                }
                Output::PassedOver(peer) => {
                    self.passed_over += 1;
                    self.violations
                        .push(format!("{at:?} ended its session with {peer:?}"));
                }
                _ => {}
            }
        }
        result
    }

    fn wake(&mut self, client: ClientId) {
        let publishers = self.publishers.iter_mut();
        let publisher = publishers.filter(|it| it.client == client);
        publisher.for_each(|it| it.waiting = false);
        let subscribers = self.subscribers.iter_mut();
        let subscriber = subscribers.filter(|it| it.client == client);
        subscriber.for_each(|it| it.awake = true);
    }

    /// Makes a node report a live one as dead until this time.
    pub(crate) fn misreport(&mut self, node: Instance, other: Instance, until: Time) {
        self.process(node).misreported.insert(other, until);
        self.refresh(node);
    }

    /// Tells a core the current state of the other nodes.
    fn refresh(&mut self, me: Instance) {
        let misreported: HashSet<Instance> = self.process(me).misreported.keys().copied().collect();
        let all = NODES.into_iter();
        let (here, dead): (Vec<_>, Vec<_>) =
            all.partition(|it| self.processes.contains_key(it) && !misreported.contains(it));
        let record = |instance: Instance| Bytes::copy_from_slice(&instance.0.to_le_bytes());
        let peers = here.iter().filter(|it| **it != me).map(|it| Peer {
            instance: *it,
            record: record(*it),
            protocol: zmesh_node::link::wire::PROTOCOL,
        });
        let topology = Topology {
            record: record(me),
            peers: peers.collect(),
            dead: dead.into_iter().collect(),
            left: HashSet::new(),
            ring: ring(&here.iter().map(|it| it.0).collect()),
        };
        self.input(me, |router, now| router.handle_topology(topology, now));
    }

    /// Ends a process, and notifies the other nodes.
    pub(crate) fn crash(&mut self, victim: Instance) {
        self.publishers.retain(|it| it.node != victim);
        self.subscribers.retain(|it| it.node != victim);
        let links: BTreeSet<_> = self.links.keys().copied().collect();
        let its_own = links.iter().filter(|it| it.0 == victim || it.1 == victim);
        its_own.for_each(|it| self.break_link(*it));
        self.processes.remove(&victim);
        for node in self.nodes() {
            self.refresh(node);
        }
    }

    pub(crate) fn nodes(&self) -> Vec<Instance> {
        self.processes.keys().copied().collect()
    }

    pub(crate) fn step(&mut self) {
        self.pass_time(STEP);
        for node in self.nodes() {
            let now = self.now;
            let misreported = &mut self.process(node).misreported;
            let count = misreported.len();
            misreported.retain(|_, until| *until > now);
            if misreported.len() < count {
                self.refresh(node);
            }
            let process = &self.processes[&node];
            if !process.has_joined && process.router.queries().may_join(now) {
                self.join(node);
            }
        }
        self.move_links();
        self.move_clients();
    }

    /// Simulates this period, with all timers.
    pub(crate) fn pass_time(&mut self, time: Time) {
        self.now += time;
        for node in self.nodes() {
            if self.process(node).router.queries().next_deadline() <= self.now {
                self.input(node, Router::handle_timeout);
            }
        }
    }

    pub(crate) fn seconds_later(&mut self, seconds: u64) {
        let until = self.now + Duration::from_secs(seconds);
        while self.now < until {
            self.step();
        }
    }

    /// Simulates until the mesh is idle. Returns `false` if this takes too long.
    pub(crate) fn run_until_idle(&mut self) -> bool {
        let until = self.now + TIMEOUT;
        while self.pending_work().is_some() {
            if self.now > until {
                return false;
            }
            self.step();
        }
        true
    }

    /// Returns what is not done yet, or `None` if the mesh is idle.
    pub(crate) fn pending_work(&self) -> Option<String> {
        for (node, process) in &self.processes {
            let stats = process.router.queries().stats();
            let owing = (stats.undone_bytes, stats.unacked_bytes);
            if owing != (0, 0) || stats.moving_partitions > 0 || !process.has_joined {
                return Some(format!("{node:?}: undone, unacked: {owing:?}"));
            }
            for other in self.processes.keys().filter(|other| *other != node) {
                let link = self.links.get(&(*node, *other));
                if !link.is_some_and(|link| link.is_idle) {
                    return Some(format!("link from {node:?} to {other:?}"));
                }
            }
        }
        self.pending_work_of_clients()
    }
}
