//! A simulated mesh with manual delivery, for tests that need an exact order of events.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::output::{Grouped, Output};
use zmesh_core::queues::{Limits, Queues};
use zmesh_partition::Partition;

use crate::mesh::{Driven, Mesh};
use crate::support::{message, ring, span};

pub(crate) type Net = Mesh<Node>;

/// The queues of one node, with the mesh that they see.
pub(crate) type Node = Driven<Queues>;

pub(crate) fn start(me: Instance, limits: Limits) -> Node {
    Driven::new(me, Queues::new(me, limits))
}

/// Nodes with these numbers.
pub(crate) fn nodes(count: u64) -> BTreeSet<u64> {
    (1..=count).collect()
}

/// The owner of a queue, the node of its replica, and the next successor.
pub(crate) fn owners(queue: &str, members: &BTreeSet<u64>) -> Vec<u64> {
    let owners = ring(members);
    let owners = owners.owners(Partition::of_topic(queue.as_bytes()));
    owners.map(|it| it.0).collect()
}

impl Net {
    pub(crate) fn new(count: u64, limits: Limits) -> Self {
        let mut net = Self::of_seed(0, count, move |me| start(me, limits));
        net.carry_all();
        // After this time, no node waits because the ring is new.
        net.now += Duration::from_secs(10);
        net
    }

    /// Notifies a node that exactly these members exist.
    pub(crate) fn view(&mut self, node: u64, members: &BTreeSet<u64>) {
        self.view_of(node, members, members);
    }

    /// Kills a node, and notifies the others.
    pub(crate) fn kill(&mut self, node: u64) {
        self.end(node);
        self.carry_all();
    }

    /// Sends a message from a DEALER socket to its node.
    pub(crate) fn send(&mut self, node: u64, client: u32, frames: &[&str]) {
        let frames: Vec<&[u8]> = frames.iter().map(|it| it.as_bytes()).collect();
        self.send_frames(node, ClientId(client), &frames);
    }

    /// Pushes a task from a PUSH socket to its node.
    pub(crate) fn push(&mut self, node: u64, client: u32, queue: &str, body: &[u8]) {
        let chunk = message(&[queue.as_bytes(), body]);
        let spans = [span(&chunk)];
        self.at(node, |it, now| {
            it.handle_pushes(ClientId(client), &chunk, &spans, now)
        });
    }

    /// The first two frames of each message that a client got.
    pub(crate) fn receive(&mut self, node: u64, client: u32) -> Vec<[String; 2]> {
        let text = |frame: Option<&Vec<u8>>| {
            let frame = frame.map(Vec::as_slice).unwrap_or_default();
            String::from_utf8_lossy(frame).into_owned()
        };
        let all = self.read(node, ClientId(client)).into_iter();
        all.map(|it| [text(it.first()), text(it.get(1))]).collect()
    }

    /// Publishes a message with an id for a group.
    pub(crate) fn publish_once(&mut self, node: u64, group: &Bytes, id: u128) {
        let topic = format!("$zmesh.once {id:032x} A{id}");
        let grouped = Grouped {
            queue: group.clone(),
            body: message(&[topic.as_bytes()]),
            receipt: None,
            publisher: None,
        };
        self.at(node, |it, now| it.handle_grouped(&[grouped], now));
    }

    /// Lets a worker do all tasks that it gets within five seconds. Returns their ids and bodies.
    pub(crate) fn finish_all(&mut self, node: u64, client: u32) -> Vec<[String; 2]> {
        let mut done = Vec::new();
        for _ in 0..50 {
            for task in self.receive(node, client) {
                self.send(node, client, &["$zmesh.done", &task[0]]);
                done.push(task);
            }
            self.pass(Duration::from_millis(100));
        }
        done
    }

    /// The number of tasks at all owners.
    pub(crate) fn tasks(&self) -> usize {
        self.nodes.values().map(|it| it.tasks_left()).sum()
    }

    /// Whether a node's core had this output.
    pub(crate) fn had_output(&self, node: u64, output: &Output) -> bool {
        let mut outputs = self.outputs.iter();
        outputs.any(|(at, it)| *at == node && it == output)
    }
}
