//! A worker keeps its registration and its credit while its queues move.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use rand::RngExt;
use zmesh_core::mesh::ClientId;
use zmesh_core::names::groups;
use zmesh_core::queues::Limits;
use zmesh_core::wire::queues::{Affinity, Message};

use super::net::{Net, nodes, owners, start};
use crate::each_seed;
use crate::mesh::Ends;

const WORKER: u32 = 7;
const STEP: Duration = Duration::from_millis(100);

/// The node that stays while the others drain.
const SURVIVOR: u64 = 1;

#[test]
fn a_task_that_is_sent_back_to_a_former_owner_does_not_unregister_its_worker() {
    let mut net = Net::new(3, Limits::default());
    let roles = owners("jobs", &nodes(3));
    let (owner, node) = (roles[0], roles[2]);
    net.send(node, WORKER, &["$zmesh.work", "jobs", "1"]);
    net.pass(10 * STEP);
    // The task is in flight while the worker takes none, and the refusal while the queue moves.
    net.separated.extend([(owner, node), (node, owner)]);
    net.push(owner, 1, "jobs", b"a");
    net.pass(STEP);
    net.send(node, WORKER, &["$zmesh.unwork", "jobs"]);
    net.separated.remove(&(owner, node));
    net.pass(STEP);
    let (all, stay) = (net.ids(), BTreeSet::from([roles[1], node]));
    all.iter().for_each(|it| net.view_of(*it, &all, &stay));
    net.send(node, WORKER, &["$zmesh.work", "jobs", "1"]);
    net.pass(STEP);
    net.separated.clear();
    net.pass(STEP);
    net.push(node, 1, "jobs", b"b");
    let done = net.finish_all(node, WORKER);
    assert!(done.iter().any(|[_, body]| body == "b"), "{done:?}");
}

#[test]
fn a_registration_that_waits_while_its_queue_moves_does_not_hold_up_a_drain() {
    let mut net = Net::new(3, Limits::default());
    let roles = owners("jobs", &nodes(3));
    let (owner, node) = (roles[0], roles[2]);
    net.send(node, WORKER, &["$zmesh.work", "jobs", "1"]);
    let (all, stay) = (net.ids(), BTreeSet::from([roles[1], node]));
    all.iter().for_each(|it| net.view_of(*it, &all, &stay));
    net.pass(10 * STEP);
    assert!(net.nodes[&owner].is_drained());
}

/// Four nodes, each with one member that has a credit of 1 for three prefixes.
struct Run {
    net: Net,
    groups: [Bytes; 3],
    published: u128,
    received: BTreeSet<String>,
    /// The nodes whose members are connected.
    members: BTreeSet<u64>,
    /// The messages that members have, each with its node.
    held: Vec<(u64, String)>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut net = Net::of_seed(seed, 4, |me| start(me, Limits::default()));
        let groups = [b"A", b"B", b"C"].map(|it| groups::name(format!("g{seed}").as_bytes(), it));
        for node in net.ids() {
            for group in groups.clone() {
                net.at(node, |it, now| {
                    it.handle_member(ClientId(WORKER), group, Some(1), Affinity::None, now);
                });
            }
        }
        net.pass(50 * STEP);
        Self {
            members: net.ids(),
            net,
            groups,
            published: 0,
            received: BTreeSet::new(),
            held: Vec::new(),
        }
    }

    fn publish(&mut self) {
        let group = &self.groups[self.published as usize % self.groups.len()];
        self.net.publish_once(SURVIVOR, group, self.published);
        self.published += 1;
    }

    /// Members read, and finish each message that they have with this probability.
    fn work(&mut self, probability: f64) {
        for node in self.members.clone() {
            for [id, topic] in self.net.receive(node, WORKER) {
                self.received.insert(topic);
                self.held.push((node, id));
            }
        }
        for (node, id) in std::mem::take(&mut self.held) {
            if !self.net.rng.random_bool(probability) {
                self.held.push((node, id));
            } else if self.members.contains(&node) {
                self.net.send(node, WORKER, &["$zmesh.done", &id]);
            }
        }
    }

    /// Some time passes, in which only some messages arrive.
    fn step(&mut self) {
        self.publish();
        self.work(0.2);
        for _ in 0..self.net.rng.random_range(0..60) {
            self.net.deliver();
        }
        self.net.wait(STEP);
    }

    fn pause_survivor(&mut self) {
        let pairs = self.net.pairs().into_iter();
        let cut = pairs.filter(|(from, to)| *from == SURVIVOR || *to == SURVIVOR);
        self.net.separated = cut.collect();
        let survivor = self.net.nodes.remove(&SURVIVOR).expect("it stays");
        self.net.pass(20 * STEP);
        self.net.nodes.insert(SURVIVOR, survivor);
        self.net.separated.clear();
    }

    /// The other nodes drain at once. Each node learns of the drains at its own times.
    fn drain(&mut self) {
        let all = self.net.ids();
        let mut rings = vec![all.clone(); all.len() + 1];
        let pause_at = self.net.rng.random_range(0..20);
        for step in 0.. {
            for node in all.clone() {
                let ring = &mut rings[node as usize];
                let before = ring.len();
                ring.retain(|it| *it == SURVIVOR || self.net.rng.random_bool(0.7));
                if ring.len() < before {
                    self.net.view_of(node, &all, &*ring);
                }
                if node != SURVIVOR && step == 0 {
                    self.net.at(node, |it, now| it.handle_leaving(now));
                }
                if node != SURVIVOR && self.net.rng.random_bool(0.1) && self.members.remove(&node) {
                    let client = ClientId(WORKER);
                    self.net
                        .at(node, |it, now| it.handle_client_closed(client, now));
                }
            }
            if step == pause_at {
                self.pause_survivor();
            }
            self.step();
            if step > pause_at && rings[1..].iter().all(|it| it.len() == 1) {
                return;
            }
        }
    }
}

fn three_drain_at_once(seed: u64) {
    let mut run = Run::new(seed);
    (0..20).for_each(|_| run.step());
    run.drain();
    (0..20).for_each(|_| run.step());
    // A message whose member is not known waits until its time is over.
    for _ in 0..400 {
        run.work(1.0);
        run.net.pass(STEP);
    }
    let counts = (run.received.len() as u128, run.net.tasks());
    assert_eq!(counts, (run.published, 0));
    assert!(run.net.nodes.values().all(|it| it.is_drained()));
}

#[test]
fn the_last_member_gets_all_messages_when_the_other_nodes_drain_at_once() {
    each_seed(three_drain_at_once);
}

#[test]
fn reports_do_not_circle_among_nodes_whose_rings_differ() {
    thread_local!(static HOPS: RefCell<Vec<Ends>> = const { RefCell::new(Vec::new()) });

    for (report, reason) in [("$zmesh.done", None), ("$zmesh.failed", Some("no"))] {
        let mut net = Net::new(4, Limits::default());
        let roles = owners("jobs", &nodes(4));
        let [first, second, third] = [0, 1, 2].map(|it| roles[it]);
        let node = net.ids().into_iter().find(|it| !roles[..3].contains(it));
        let node = node.expect("there is a fourth node");

        net.send(node, WORKER, &["$zmesh.work", "jobs", "1"]);
        net.push(node, 1, "jobs", b"a");
        net.pass(10 * STEP);
        let [id, _] = net.receive(node, WORKER).pop().expect("the task");

        // The first node takes the second for the owner, and the second the third. The third knows
        // of no drain, so its owner is still the first.
        let all = net.ids();
        net.view_of(first, &all, &BTreeSet::from([second, third, node]));
        net.view_of(second, &all, &BTreeSet::from([third, node]));

        net.intercept = |_, ends, message| {
            if matches!(message, Message::Done { .. } | Message::Failed { .. }) {
                HOPS.with_borrow_mut(|hops| hops.push(ends));
            }
        };
        let mut frames = vec![report, &id];
        frames.extend(reason);
        net.send(node, WORKER, &frames);
        net.carry_all();

        let one_round = [
            (node, first),
            (first, second),
            (second, third),
            (third, first),
        ];
        assert_eq!(HOPS.take(), one_round, "{report}");
    }
}
