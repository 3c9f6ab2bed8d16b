//! Acked and delayed pushes, long jobs, crashed workers, purging, and requests to all workers, on
//! whole cores.

mod absences;
mod ages;
mod backlogs;
mod broken_workers;
mod bulk;
mod cancelling;
mod cleaning;
mod control;
mod crashes;
mod failing;
mod full_queues;
mod isolation;
mod leaving;
mod lost_owners;
mod notices;
mod operations;
mod outages;
mod progress;
mod pushes;
mod requests;
mod rings;
mod stuck;

use std::sync::Arc;

use zmesh_core::core::{ClientKind, Core, Input, Limits, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::queues::QueueStats;
use zmesh_core::settings::{ClientRule, JobRule, WorkQueueRule};
use zmesh_partition::Partition;

use crate::mesh::{Mesh, START};
use crate::support::{plain_rules, ring, wide_limits};

const QUEUE: &str = "jobs";

/// A client: its node and its number there.
type At = (u64, u32);

/// Three nodes.
struct Jobs {
    mesh: Mesh<Core>,
    /// The owner of [`QUEUE`], the node of its replica, and the third node.
    owner: u64,
    replica: u64,
    third: u64,
    last_client: u32,
}

impl Jobs {
    fn new() -> Self {
        Self::with_limits(wide_limits())
    }

    fn with_limits(limits: Limits) -> Self {
        let mut mesh = Mesh::of_seed(0, 3, move |me| Core::new(me, limits, START));
        mesh.accept_links();
        (1..=3).for_each(|node| mesh.input(node, Input::Joined));
        mesh.pass(Time::from_secs(5));
        let ring = ring(&mesh.ids());
        let row = Vec::from_iter(ring.owners(Partition::of_topic(QUEUE.as_bytes())));
        Self {
            mesh,
            owner: row[0].0,
            replica: row[1].0,
            third: row[2].0,
            last_client: 0,
        }
    }

    fn set_rules(&mut self, queues: &[WorkQueueRule]) {
        for node in self.mesh.ids() {
            let rules = Rules {
                queues,
                ..plain_rules(&wide_limits())
            };
            self.mesh.input(node, Input::Rules(rules));
        }
    }

    fn with_rule(rule: JobRule) -> Self {
        let mut jobs = Self::new();
        jobs.set_rules(&[WorkQueueRule {
            jobs: rule,
            ..WorkQueueRule::named(QUEUE)
        }]);
        jobs
    }

    fn open(&mut self, node: u64, kind: ClientKind) -> At {
        self.last_client += 1;
        self.mesh.open(node, ClientId(self.last_client), kind);
        (node, self.last_client)
    }

    fn dealer(&mut self, node: u64) -> At {
        self.open(node, ClientKind::Dealer)
    }

    /// A client that has asked for notices.
    fn listener(&mut self, node: u64) -> At {
        let at = self.dealer(node);
        self.send(at, &["$zmesh.notices"]);
        assert_eq!(self.read(at), [["$zmesh.notice", "ready"]]);
        at
    }

    /// A client that may only use the queues and services that begin with `other`.
    fn stranger(&mut self, node: u64) -> At {
        let (at, other) = (self.dealer(node), || Some(vec!["other".into()]));
        let rule = ClientRule {
            push: other(),
            work: other(),
            serve: other(),
            request: other(),
            ..ClientRule::default()
        };
        let allowed = Input::ClientAllowed(ClientId(at.1), Some(Arc::new(rule)));
        self.mesh.input(node, allowed);
        at
    }

    fn worker(&mut self, node: u64, credit: &str) -> At {
        let at = self.dealer(node);
        self.send(at, &["$zmesh.work", QUEUE, credit]);
        at
    }

    fn close(&mut self, at: At) {
        self.mesh.input(at.0, Input::ClientClosed(ClientId(at.1)));
        self.mesh.carry_all();
    }

    /// Sends a message, but carries nothing to other nodes.
    fn write(&mut self, at: At, frames: &[&str]) {
        let frames = Vec::from_iter(frames.iter().map(|it| it.as_bytes()));
        self.mesh.send_frames(at.0, ClientId(at.1), &frames);
    }

    fn send(&mut self, at: At, frames: &[&str]) {
        self.write(at, frames);
        self.mesh.carry_all();
    }

    /// Pushes tasks from a PUSH socket.
    fn push(&mut self, queue: &str, bodies: &[&str]) {
        let pusher = self.open(self.third, ClientKind::Pusher);
        bodies.iter().for_each(|it| self.send(pusher, &[queue, it]));
    }

    fn read(&mut self, at: At) -> Vec<Vec<String>> {
        let text = |frame: Vec<u8>| String::from_utf8_lossy(&frame).into_owned();
        let messages = self.mesh.read(at.0, ClientId(at.1)).into_iter();
        messages
            .map(|it| it.into_iter().map(text).collect())
            .collect()
    }

    /// One frame of each message that a client reads.
    fn frames(&mut self, at: At, index: usize) -> Vec<String> {
        let messages = self.read(at).into_iter();
        messages.map(|mut it| it.swap_remove(index)).collect()
    }

    fn ids(&mut self, at: At) -> Vec<String> {
        self.frames(at, 0)
    }

    fn bodies(&mut self, at: At) -> Vec<String> {
        self.frames(at, 1)
    }

    fn pass(&mut self, seconds: u64) {
        self.mesh.pass(Time::from_secs(seconds));
    }

    fn kill(&mut self, node: u64) {
        self.mesh.end(node);
        self.mesh.carry_all();
    }

    /// Turns on the debug log of all nodes, and drops its lines so far.
    fn start_log(&mut self) {
        for core in self.mesh.nodes.values_mut() {
            core.set_explaining(true);
        }
        self.take_log();
    }

    fn take_log(&mut self) -> String {
        let nodes = self.mesh.nodes.values_mut();
        let lines = nodes.flat_map(|core| std::iter::from_fn(move || core.take_decision()));
        Vec::from_iter(lines).join("\n")
    }

    /// The queue at its current owner.
    fn stats(&self) -> Option<QueueStats> {
        let mut nodes = self.mesh.nodes.values();
        nodes.find_map(|it| it.queues().queue(QUEUE.as_bytes()))
    }

    /// The number of its ready, delayed, given and dead tasks.
    fn counts(&self) -> [usize; 4] {
        let counts = |it: QueueStats| [it.ready, it.delayed, it.given, it.dead];
        self.stats().map(counts).unwrap_or_default()
    }
}

const NONE: [&str; 0] = [];
