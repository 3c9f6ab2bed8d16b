//! Three nodes with their clients, in virtual time and without randomness.

use std::collections::BTreeSet;
use std::time::Duration;

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::Output;
use zmesh_core::pubsub::Router;
use zmesh_partition::Partition;

use super::acked::{Acked, DEALER};
use super::clients::{Publisher, Subscriber};
use super::plan::Plan;
use crate::mesh::Mesh;
use crate::support::ring;

pub(crate) const A: u64 = 1;
pub(crate) const B: u64 = 2;
pub(crate) const C: u64 = 3;
const NODES: [u64; 3] = [A, B, C];

/// Everything within one step happens at the same time.
const STEP: Time = Duration::from_millis(20);

/// Maximum time until the mesh is idle.
const TIMEOUT: Time = Duration::from_secs(60);

pub(crate) struct World {
    pub(crate) mesh: Mesh<Core>,
    joined: BTreeSet<u64>,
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
pub(crate) fn owner(topic: &str) -> Option<u64> {
    let owner = ring(&NODES.into()).owner(Partition::of_topic(topic.as_bytes()));
    owner.map(|it| it.0)
}

impl World {
    /// Nodes that know each other, with a publisher and a subscriber each.
    pub(crate) fn new(plan: &Plan) -> Self {
        let (plan, now) = (plan.clone(), Duration::from_secs(100));
        let mut world = Self {
            mesh: Mesh::apart(3, now, move |me| plan.start(me, now)),
            joined: BTreeSet::new(),
            publishers: Vec::new(),
            subscribers: Vec::new(),
            acked: Acked::default(),
            violations: Vec::new(),
            passed_over: 0,
            last_client: DEALER.0,
        };
        NODES.iter().for_each(|it| world.mesh.update_view(*it));
        // The other nodes need one that has already joined.
        world.join(A);
        assert!(world.run_until_idle(), "{:?}", world.pending_work());
        world
    }

    fn join(&mut self, node: u64) {
        self.joined.insert(node);
        self.mesh.input(node, Input::Joined);
        self.mesh.open(node, DEALER, ClientKind::Dealer);
        self.open_publisher(node);
        self.open_subscriber(node);
    }

    pub(crate) fn router(&self, node: u64) -> &Router {
        self.mesh.nodes[&node].router()
    }

    /// Connects a client with an unused id.
    pub(crate) fn open(&mut self, node: u64, kind: ClientKind) -> ClientId {
        self.last_client += 1;
        self.mesh.open(node, ClientId(self.last_client), kind);
        ClientId(self.last_client)
    }

    /// Handles the outputs of all nodes.
    pub(crate) fn take_outputs(&mut self) {
        for (node, output) in std::mem::take(&mut self.mesh.outputs) {
            match output {
                Output::Client(DEALER) => self.read_answers(node),
                Output::Client(client) => self.wake(client),
                Output::PassedOver(peer) => {
                    self.passed_over += 1;
                    self.violations
                        .push(format!("{node} ended its session with {peer:?}"));
                }
                _ => {}
            }
        }
    }

    fn wake(&mut self, client: ClientId) {
        let publishers = self.publishers.iter_mut();
        let publisher = publishers.filter(|it| it.client == client);
        publisher.for_each(|it| it.waiting = false);
        let subscribers = self.subscribers.iter_mut();
        let subscriber = subscribers.filter(|it| it.client == client);
        subscriber.for_each(|it| it.awake = true);
    }

    /// Ends a process, and notifies the other nodes.
    pub(crate) fn crash(&mut self, victim: u64) {
        self.take_outputs();
        self.publishers.retain(|it| it.node != victim);
        self.subscribers.retain(|it| it.node != victim);
        self.mesh.crash(victim);
        for node in self.mesh.ids() {
            self.mesh.update_view(node);
        }
    }

    pub(crate) fn step(&mut self) {
        self.mesh.wait(STEP);
        self.mesh.correct_expired();
        for node in NODES {
            if !self.joined.contains(&node) && self.router(node).may_join(self.mesh.now) {
                self.join(node);
            }
        }
        self.mesh.move_links();
        self.move_clients();
    }

    pub(crate) fn seconds_later(&mut self, seconds: u64) {
        let until = self.mesh.now + Duration::from_secs(seconds);
        while self.mesh.now < until {
            self.step();
        }
    }

    /// Simulates until the mesh is idle. Returns `false` if this takes too long.
    pub(crate) fn run_until_idle(&mut self) -> bool {
        self.take_outputs();
        let until = self.mesh.now + TIMEOUT;
        while self.pending_work().is_some() {
            if self.mesh.now > until {
                return false;
            }
            self.step();
        }
        true
    }

    /// Returns what is not done yet, or `None` if the mesh is idle.
    pub(crate) fn pending_work(&self) -> Option<String> {
        for (node, core) in &self.mesh.nodes {
            let stats = core.router().stats();
            let owing = (stats.undone_bytes, stats.unacked_bytes);
            if owing != (0, 0) || stats.moving_partitions > 0 || !self.joined.contains(node) {
                return Some(format!("{node:?}: undone, unacked: {owing:?}"));
            }
        }
        let mut links = self.mesh.pairs().into_iter();
        if let Some(ends) = links.find(|ends| !self.mesh.is_idle(*ends)) {
            return Some(format!("link {ends:?}"));
        }
        self.pending_work_of_clients()
    }
}
