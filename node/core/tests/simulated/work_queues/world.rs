//! Pushers and workers of work queues, with random faults of their nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::Output;
use zmesh_core::queues::Limits;

use super::net::{Node, start};
use crate::mesh::Mesh;
use crate::support::{message, span};

pub(crate) const QUEUES: [&str; 3] = ["orders", "mails", "thumbs"];

/// After this time, an unacked task is redelivered.
const TASK_TIME: Time = Duration::from_secs(30);

/// The step of the simulated clock.
pub(crate) const STEP: Time = Duration::from_millis(50);

/// The state of a client program.
pub(super) struct Client {
    pub(super) node: u64,
    /// Its tasks: id and tag.
    pub(super) in_flight: Vec<(Vec<u8>, u64)>,
    /// The other connection of its socket, if it has two.
    pub(super) twin: Option<u32>,
}

/// The events of a run, in addition to pushing and working.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// Nothing.
    Work,
    /// Nodes join and leave.
    Moves,
    /// Nodes also die, and links are replaced.
    Faults,
    /// Nodes also report live ones as dead.
    Mistakes,
    /// Planted bug: nodes with the only replica of a queue die, too.
    Losses,
}

/// The state of a task.
#[derive(Default)]
pub(crate) struct TaskState {
    pub(crate) given: u32,
    pub(crate) unmarked: u32,
    pub(crate) done: u32,
    /// Whether it may be lost, because its pusher's node died before it was committed.
    pub(crate) excused: bool,
}

pub(crate) struct World {
    pub(crate) mesh: Mesh<Node>,
    pub(super) clients: BTreeMap<u32, Client>,
    next_client: u32,
    pub(crate) tasks: BTreeMap<u64, TaskState>,
    /// The tags of the tasks that each node received, in order.
    pushed: BTreeMap<u64, Vec<u64>>,
    pub(crate) deaths: u32,
    /// Planted bug: redelivery marks are ignored.
    pub(crate) hides_marks: bool,
}

impl World {
    pub(crate) fn new(seed: u64, nodes: u64, limits: Limits) -> Self {
        Self {
            mesh: Mesh::of_seed(seed, nodes, move |me| start(me, limits)),
            clients: BTreeMap::new(),
            next_client: 1,
            tasks: BTreeMap::new(),
            pushed: BTreeMap::new(),
            deaths: 0,
            hides_marks: false,
        }
    }

    /// Lets all workers read.
    fn read_all(&mut self) {
        while let Some((node, output)) = self.mesh.outputs.pop() {
            let client = match output {
                Output::Client(client) => client,
                Output::TaskTimeout(..) | Output::Outage(..) => continue,
                _ => panic!("every worker reads, and no queue is refused: {output:?}"),
            };
            for message in self.mesh.read(node, client) {
                self.receive(client.0, &message);
            }
        }
    }

    fn send(&mut self, client: u32, parts: &[&[u8]]) {
        if let Some(state) = self.clients.get(&client) {
            self.mesh.send_frames(state.node, ClientId(client), parts);
            self.read_all();
        }
    }

    /// Connects a pusher, pushes some tasks, and disconnects it.
    fn push(&mut self) {
        let node = self.mesh.some_node();
        let client = ClientId(self.next_client);
        self.next_client += 1;
        self.mesh.at(node, |it, _| it.handle_pusher_opened(client));
        for _ in 0..self.mesh.rng.random_range(1..6) {
            if !self.mesh.nodes[&node].may_read(client) {
                break;
            }
            let tag = self.tasks.len() as u64;
            self.tasks.insert(tag, TaskState::default());
            self.pushed.entry(node).or_default().push(tag);
            let queue = QUEUES[self.mesh.rng.random_range(0..QUEUES.len())];
            let chunk = message(&[queue.as_bytes(), tag.to_string().as_bytes()]);
            let spans = [span(&chunk)];
            let push = |it: &mut Node, now| it.handle_pushes(client, &chunk, &spans, now);
            assert_eq!(self.mesh.at(node, push), None);
        }
        self.mesh.at(node, |it, _| it.handle_pusher_closed(client));
    }

    pub(super) fn add_worker(&mut self) -> u32 {
        let node = self.mesh.some_node();
        let client = self.next_client;
        self.next_client += 1;
        let state = Client {
            node,
            in_flight: Vec::new(),
            twin: None,
        };
        self.clients.insert(client, state);
        let queue = QUEUES[self.mesh.rng.random_range(0..QUEUES.len())];
        let credit = self.mesh.rng.random_range(1..5_u32);
        self.work(client, queue, credit);
        client
    }

    fn work(&mut self, client: u32, queue: &str, credit: u32) {
        let credit = credit.to_string();
        self.send(
            client,
            &[b"$zmesh.work", queue.as_bytes(), credit.as_bytes()],
        );
    }

    /// Handles a message for a worker.
    fn receive(&mut self, id: u32, parts: &[Vec<u8>]) {
        assert_ne!(parts[0], b"$zmesh.error", "{parts:?}");
        let tag: u64 = String::from_utf8_lossy(&parts[1]).parse().expect("a tag");
        let record = self.tasks.get_mut(&tag).expect("it was pushed");
        record.given += 1;
        record.unmarked += u32::from(self.hides_marks || !parts[0].contains(&b'.'));
        assert!(
            record.unmarked <= 1,
            "task {tag} was redelivered without a redelivery mark"
        );
        if let Some(client) = self.clients.get_mut(&id) {
            client.in_flight.push((parts[0].clone(), tag));
        }
    }

    fn finish(&mut self, client: u32, fails: bool) {
        let Some(state) = self.clients.get_mut(&client) else {
            return;
        };
        if state.in_flight.is_empty() {
            return;
        }
        let index = self.mesh.rng.random_range(0..state.in_flight.len());
        let (id, tag) = state.in_flight.remove(index);
        // ZeroMQ may use either connection.
        let twin = state.twin.filter(|_| self.mesh.rng.random_bool(0.5));
        let speaker = twin.unwrap_or(client);
        if fails {
            return self.send(speaker, &[b"$zmesh.failed", &id, b"no"]);
        }
        self.tasks.get_mut(&tag).expect("it is there").done += 1;
        self.send(speaker, &[b"$zmesh.done", &id]);
    }

    fn remove_worker(&mut self, client: u32) {
        if self
            .clients
            .get(&client)
            .is_some_and(|it| it.twin.is_some())
        {
            // Otherwise, tasks that it has acked at the other node would be redelivered before the
            // ack arrives.
            self.deliver_all();
        }
        let Some(state) = self.clients.remove(&client) else {
            return;
        };
        self.mesh.at(state.node, |it, now| {
            it.handle_client_closed(ClientId(client), now);
        });
        state
            .twin
            .into_iter()
            .for_each(|twin| self.remove_worker(twin));
    }

    /// Whether every committed task has a replica.
    fn is_replicated(&self) -> bool {
        let mut nodes = self.mesh.nodes.values();
        nodes.all(|it| it.stats().unreplicated == 0)
    }

    /// Kills a node. The connections of its clients end.
    fn kill(&mut self, node: u64) {
        self.deaths += 1;
        let uncommitted = self.mesh.end(node).uncommitted();
        for (number, tag) in (1..).zip(self.pushed.remove(&node).unwrap_or_default()) {
            let record = self.tasks.get_mut(&tag).expect("it is there");
            record.excused |= uncommitted.contains(&number);
        }
        self.end_connections(node);
    }

    /// Lets a draining node leave as soon as it has handed over everything.
    fn remove_drained(&mut self) {
        for node in self.mesh.leaving.clone() {
            if self.mesh.nodes[&node].is_drained() {
                assert!(self.mesh.end(node).uncommitted().is_empty());
                self.pushed.remove(&node);
                self.end_connections(node);
            }
        }
    }

    fn leave(&mut self) {
        if self.mesh.nodes.len() - self.mesh.leaving.len() >= 3 {
            let node = self.mesh.some_node();
            self.mesh.leaving.insert(node);
            self.mesh.at(node, |it, now| it.handle_leaving(now));
            self.mesh.update_views();
        }
    }

    fn pass(&mut self, time: Time) {
        self.mesh.answer_barriers();
        self.mesh.wait(time);
        self.read_all();
        self.remove_drained();
    }

    /// Delivers messages until none is in flight.
    fn deliver_all(&mut self) {
        while self.mesh.deliver() {
            self.read_all();
        }
    }

    fn some_worker(&mut self) -> Option<u32> {
        let ids: Vec<u32> = self.clients.keys().copied().collect();
        (!ids.is_empty()).then(|| ids[self.mesh.rng.random_range(0..ids.len())])
    }

    /// Kills a node as soon as every queue has a complete replica.
    fn kill_one(&mut self, at_once: bool) {
        for _ in 0..2000 {
            if at_once || self.is_replicated() || !self.mesh.deliver() {
                break;
            }
        }
        self.read_all();
        if at_once || self.is_replicated() {
            let nodes: Vec<u64> = self.mesh.ids().into_iter().collect();
            let node = nodes[self.mesh.rng.random_range(0..nodes.len())];
            self.kill(node);
        }
    }

    pub(crate) fn step(&mut self, scenario: Scenario) {
        let faults = matches!(scenario, Scenario::Faults | Scenario::Losses);
        match self.mesh.rng.random_range(0..100) {
            0..15 => self.push(),
            15..45 => {
                if let Some(worker) = self.some_worker() {
                    self.finish(worker, false);
                }
            }
            45..80 => drop(self.mesh.deliver()),
            80..90 => self.pass(STEP),
            90 => drop(self.add_worker()),
            91 => self.add_multihomed_worker(),
            92 => {
                if let Some(worker) = self.some_worker() {
                    let queue = QUEUES[self.mesh.rng.random_range(0..QUEUES.len())];
                    let credit = self.mesh.rng.random_range(1..5);
                    self.work(worker, queue, credit);
                }
            }
            93 => {
                if let Some(worker) = self.some_worker() {
                    self.finish(worker, true);
                }
            }
            94 => {
                if let Some(worker) = self.some_worker() {
                    self.remove_worker(worker);
                }
            }
            95 if scenario != Scenario::Work
                && self.mesh.nodes.len() < 6
                && self.mesh.rng.random_bool(0.3) =>
            {
                self.mesh.join();
            }
            96 if faults && self.mesh.nodes.len() > 2 => {
                self.kill_one(scenario == Scenario::Losses)
            }
            97 if scenario != Scenario::Work && self.mesh.rng.random_bool(0.3) => self.leave(),
            98 if scenario == Scenario::Mistakes => match self.mesh.is_mistaken() {
                false => self.mesh.mistake(),
                true => self.mesh.correct(),
            },
            98 if faults && self.mesh.nodes.len() > 2 && self.mesh.rng.random_bool(0.3) => {
                self.mesh.misreport_some();
            }
            98 if faults => {
                let node = self.mesh.some_node();
                self.mesh.glimpse(node);
            }
            _ if faults => self.mesh.reset_some_link(),
            _ => {}
        }
        self.read_all();
    }

    /// Lets all workers continue until all tasks are done.
    pub(crate) fn finish_tasks(&mut self, seed: u64) {
        self.mesh.correct();
        for queue in QUEUES {
            let worker = self.add_worker();
            self.work(worker, queue, 5);
        }
        // A small queue receives only a few tasks of a hand-off at a time, and some of them wait
        // for workers that have disconnected.
        let end = self.mesh.now + 100 * TASK_TIME;
        loop {
            self.deliver_all();
            for worker in self.clients.keys().copied().collect::<Vec<_>>() {
                while self
                    .clients
                    .get(&worker)
                    .is_some_and(|it| !it.in_flight.is_empty())
                {
                    self.finish(worker, false);
                }
            }
            self.deliver_all();
            let left = |it: &Node| it.stats().ready + it.stats().given + it.stats().uncommitted;
            if self.mesh.nodes.values().all(|it| {
                left(it) + it.moving().handing_off.items == 0 && it.moving().unreplicated.items == 0
            }) {
                return;
            }
            let stats: Vec<_> = self.mesh.nodes.values().map(|it| it.stats()).collect();
            assert!(self.mesh.now < end, "seed {seed}: {stats:#?}");
            self.pass(STEP);
        }
    }
}
