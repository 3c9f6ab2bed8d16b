//! Subscribers and gets that read kept messages while an owner of them dies.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use zmesh_node::core::{ClientKind, ClientMessages, Core, Input, Turn};
use zmesh_node::forward::{ClientId, Instance, Peer, Time, Topology};
use zmesh_node::kept::Message;
use zmesh_node::link::wire::{self, Carried, PROTOCOL};
use zmesh_partition::Partition;

use super::{NOW, new_core, ring};
use crate::support::{message, messages, span};

/// The node of the reader, and the owner that dies while it is asked.
pub(super) const READER: u64 = 1;
pub(super) const DYING: u64 = 2;
pub(super) const NEXT: u64 = 3;

/// The clients at the reader's node.
const PUBLISHER: ClientId = ClientId(1);
const CLIENT: ClientId = ClientId(2);

/// Enough for each node to own some of them.
pub(super) const TOPICS: usize = 50;

/// A node that claims a partition before another one knows the new ring repeats this soon after.
const CLAIM_PAUSE: Time = Time::from_millis(50);

/// The time between two timeouts.
pub(super) const TICK: Time = Time::from_millis(250);

/// Three nodes whose links deliver everything at once.
pub(super) struct Mesh {
    pub(super) now: Time,
    pub(super) nodes: BTreeMap<u64, Core>,
    /// Whether `DYING` answers requests for kept messages at once.
    pub(super) answers: bool,
    /// If it does not: whether it does not even get them.
    drops_requests: bool,
    /// Whether its answer, and all that it sends later to the reader, is delayed.
    is_delayed: bool,
}

/// Encodes and decodes a message, as on a link.
fn over_link(message: &Carried) -> Carried {
    let mut bytes = Vec::new();
    wire::encode_carried(message, |slice| bytes.extend_from_slice(&slice));
    let chunk = Bytes::from(bytes);
    wire::decode(&chunk, &span(&chunk)).expect("a node has encoded it")
}

impl Mesh {
    /// A mesh with a value of each topic.
    pub(super) fn new() -> Self {
        let all = [READER, DYING, NEXT];
        let nodes = all.map(|node| (node, new_core(node))).into();
        let mut mesh = Self {
            now: NOW,
            nodes,
            answers: false,
            drops_requests: true,
            is_delayed: false,
        };
        all.iter().for_each(|node| mesh.view(*node, &all, &all));
        for node in all {
            for peer in all.into_iter().filter(|it| *it != node) {
                mesh.input(node, Input::LinkUp(Instance(peer)));
                mesh.input(node, Input::LinkAccepted(Instance(peer)));
            }
        }
        mesh.run_until_idle();
        all.iter().for_each(|node| mesh.input(*node, Input::Joined));
        mesh.run_until_idle();
        for node in all {
            mesh.open(node, PUBLISHER, ClientKind::Publisher);
        }
        for topic in 0..TOPICS {
            mesh.publish(READER, &topic.to_string(), "value");
        }
        mesh.run_until_idle();
        mesh
    }

    pub(super) fn input(&mut self, node: u64, input: Input<'_>) {
        let now = self.now;
        let core = self.nodes.get_mut(&node).expect("it lives");
        core.handle(input, now);
        while core.poll_output().is_some() {}
    }

    /// A node considers these alive, and these the members of the ring.
    pub(super) fn view(&mut self, node: u64, live: &[u64], members: &[u64]) {
        let others = live.iter().filter(|it| **it != node);
        let peers = others.map(|it| Peer {
            instance: Instance(*it),
            record: Bytes::new(),
            protocol: PROTOCOL,
        });
        let dead = [READER, DYING, NEXT].into_iter();
        let dead = dead.filter(|it| !live.contains(it)).map(Instance);
        let topology = Topology {
            record: Bytes::new(),
            peers: peers.collect(),
            dead: dead.collect(),
            left: HashSet::new(),
            ring: ring(members),
        };
        self.input(node, Input::Topology(topology));
    }

    /// Delivers all messages between nodes, without any time passing.
    pub(super) fn run_until_idle(&mut self) {
        let all: Vec<u64> = self.nodes.keys().copied().collect();
        let pairs = || {
            all.iter()
                .flat_map(|from| all.iter().map(move |to| (*from, *to)))
        };
        while pairs().any(|(from, to)| from != to && self.carry(from, to)) {}
    }

    /// Delivers the next message or ack from one node to another, if there is one.
    fn carry(&mut self, from: u64, to: u64) -> bool {
        let now = self.now;
        if self.is_delayed && (from, to) == (DYING, READER) {
            return false;
        }
        let sender = self.nodes.get_mut(&from).expect("it lives");
        let message = sender.take_message(Instance(to), &mut Turn::default());
        let reply = sender.take_reply(Instance(to));
        while sender.poll_output().is_some() {}
        let has_any = message.is_some() || reply.is_some();
        let receiver = self.nodes.get_mut(&to).expect("it lives");
        let is_fetch = |it: &Carried| matches!(it, Carried::Kept(Message::Fetch(_)));
        let asks = !self.answers && to == DYING && message.as_deref().is_some_and(is_fetch);
        self.is_delayed |= asks;
        if let Some(message) = message.filter(|_| !asks || !self.drops_requests) {
            let handled = receiver.handle_message(Instance(from), over_link(&message), now);
            handled.expect("a valid message");
        }
        if let Some(reply) = reply {
            let handled = receiver.handle_reply(Instance(from), reply, now);
            handled.expect("a valid ack");
        }
        while receiver.poll_output().is_some() {}
        has_any
    }

    pub(super) fn open(&mut self, node: u64, client: ClientId, kind: ClientKind) {
        self.input(node, Input::ClientOpened(client, kind));
    }

    /// A client sends a message to its node.
    pub(super) fn send(&mut self, node: u64, client: ClientId, parts: &[&[u8]]) {
        let chunk = message(parts);
        let messages = ClientMessages {
            identity: b"",
            chunk: &chunk,
            spans: &[span(&chunk)],
        };
        self.input(node, Input::ClientSent(client, messages));
    }

    pub(super) fn publish(&mut self, node: u64, topic: &str, value: &str) {
        self.send(node, PUBLISHER, &[topic.as_bytes(), value.as_bytes()]);
    }

    pub(super) fn subscribe(&mut self, node: u64, client: ClientId, prefix: &[u8]) {
        let (core, now) = (self.nodes.get_mut(&node).expect("it lives"), self.now);
        core.subscribe(client, prefix, now)
            .expect("it may subscribe");
        while core.poll_output().is_some() {}
    }

    /// Simulates this period, with all timers.
    pub(super) fn pass(&mut self, time: Time) {
        let until = self.now + time;
        while self.now < until {
            self.now += TICK;
            let nodes: Vec<u64> = self.nodes.keys().copied().collect();
            for node in &nodes {
                for peer in nodes.iter().filter(|it| *it != node) {
                    self.input(*node, Input::LinkAlive(Instance(*peer)));
                }
                self.input(*node, Input::Timeout);
            }
            self.run_until_idle();
        }
    }

    /// The number of values that the client has received since the last call.
    fn received(&mut self) -> usize {
        let core = self.nodes.get_mut(&READER).expect("it lives");
        let mut count = 0;
        while let Some(segment) = core.take_segment(CLIENT, self.now) {
            let is_value = |it: &Vec<Vec<u8>>| it.last().is_some_and(|last| last == b"value");
            let received = messages(segment.bytes());
            count += received.into_iter().filter(is_value).count();
        }
        while core.poll_output().is_some() {}
        count
    }

    pub(super) fn kill(&mut self) {
        self.nodes.remove(&DYING);
        for node in [READER, NEXT] {
            self.input(node, Input::LinkDown(Instance(DYING)));
            self.input(node, Input::LinkClosed(Instance(DYING)));
        }
    }
}

/// Checks that a client gets the values of a dead owner as soon as the members have changed.
fn check(kind: ClientKind, read: impl Fn(&mut Mesh)) {
    let rest = [READER, NEXT];
    for is_next_late in [false, true] {
        let mut mesh = Mesh::new();
        mesh.open(READER, CLIENT, kind.clone());
        read(&mut mesh);
        mesh.run_until_idle();
        let before = mesh.received();
        assert!((1..TOPICS).contains(&before), "{before}");
        mesh.kill();
        if is_next_late {
            // The next owner knows the death, but not the new ring.
            mesh.view(NEXT, &rest, &[READER, DYING, NEXT]);
            mesh.view(READER, &rest, &rest);
            mesh.run_until_idle();
            mesh.view(NEXT, &rest, &rest);
            mesh.run_until_idle();
            mesh.now += CLAIM_PAUSE;
            rest.iter().for_each(|it| mesh.input(*it, Input::Timeout));
        } else {
            rest.iter().for_each(|it| mesh.view(*it, &rest, &rest));
        }
        mesh.run_until_idle();
        assert_eq!(before + mesh.received(), TOPICS, "late: {is_next_late}");
    }
}

#[test]
fn a_subscriber_gets_the_values_of_a_dead_owner_when_the_members_change() {
    check(ClientKind::Subscriber, |mesh| {
        mesh.subscribe(READER, CLIENT, b"");
    });
}

#[test]
fn a_late_page_of_a_former_owner_hides_no_new_topic() {
    let (all, rest) = ([READER, DYING, NEXT], [READER, NEXT]);
    let owner = |topic: &str, members: &[u64]| {
        let owner = ring(members).owner(Partition::of_topic(topic.as_bytes()));
        owner.expect("a ring with members").0
    };
    let mut topics = (0..).map(|number| format!("new{number}"));
    let topic = topics.find(|it| (owner(it, &all), owner(it, &rest)) == (DYING, NEXT));
    let topic = topic.expect("one of them has these owners");
    let mut mesh = Mesh::new();
    mesh.drops_requests = false;
    mesh.open(READER, CLIENT, ClientKind::Subscriber);
    mesh.subscribe(READER, CLIENT, topic.as_bytes());
    mesh.run_until_idle();
    // The reader's node does not know the new ring yet.
    [DYING, NEXT]
        .iter()
        .for_each(|it| mesh.view(*it, &all, &rest));
    mesh.run_until_idle();
    mesh.publish(NEXT, &topic, "value");
    mesh.run_until_idle();
    mesh.is_delayed = false;
    mesh.run_until_idle();
    mesh.pass(Time::from_secs(1));
    assert_eq!(mesh.received(), 1);
}

#[test]
fn a_client_that_reads_again_gets_the_values_of_its_other_subscriptions() {
    let mut mesh = Mesh::new();
    mesh.answers = true;
    mesh.publish(READER, "large", &"x".repeat(300_000));
    mesh.run_until_idle();
    mesh.open(READER, CLIENT, ClientKind::Subscriber);
    for prefix in ["large", "48", "49"] {
        mesh.subscribe(READER, CLIENT, prefix.as_bytes());
        mesh.run_until_idle();
    }
    assert_eq!(mesh.received(), 0, "the large value takes all room");
    mesh.run_until_idle();
    assert_eq!(mesh.received(), 2);
}

#[test]
fn a_get_returns_the_values_of_a_dead_owner_when_the_members_change() {
    check(ClientKind::Dealer, |mesh| {
        mesh.send(READER, CLIENT, &[b"$zmesh.get", b""])
    });
}

#[test]
fn a_node_that_becomes_the_owner_while_it_answers_has_more() {
    let (mut mesh, rest) = (Mesh::new(), [READER, NEXT]);
    mesh.open(READER, CLIENT, ClientKind::Dealer);
    // This request arrives after the new ring.
    mesh.send(READER, CLIENT, &[b"$zmesh.get", b""]);
    mesh.kill();
    rest.iter().for_each(|it| mesh.view(*it, &rest, &rest));
    mesh.run_until_idle();
    assert_eq!(mesh.received(), TOPICS);
}
