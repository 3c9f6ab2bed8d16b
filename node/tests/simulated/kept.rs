//! The owner, the replica and new owners of kept messages.

mod named;
mod reading;
mod returning;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_node::config::{TopicOrder, TopicRule};
use zmesh_node::core::{ClientKind, ClientMessages, Core, Input, Rules, Turn};
use zmesh_node::forward::{self, ClientId, Header, Instance, Page, Peer, Ring, Time, Topology};
use zmesh_node::kept::{Fetch, KEPT, Kept, Message, Output, PartitionSet, Record};
use zmesh_node::link::wire::{Carried, OLDEST, PROTOCOL};
use zmesh_node::output::Inner;
use zmesh_partition::Partition;

use crate::support;

const NOW: Time = Time::from_secs(10);

/// The node of the publishers, which owns nothing.
const ORIGIN: Instance = Instance(100);

/// Nodes that exchange all messages at once, except those between separated ones.
struct Mesh {
    now: Time,
    nodes: BTreeMap<u64, Kept>,
    /// Pairs of nodes whose messages wait.
    separated: HashSet<(u64, u64)>,
    /// What each node has published.
    published: Vec<(u64, Bytes)>,
    /// Answers to readers.
    pages: Vec<Page>,
}

fn ring(members: &[u64]) -> Arc<Ring> {
    support::ring(&members.iter().copied().collect())
}

impl Mesh {
    /// Nodes that keep two messages of each topic.
    fn new(count: u64) -> Self {
        Self::of(count, Self::keep)
    }

    fn keep(kept: &mut Kept) {
        let rule = TopicRule {
            keep: 2,
            ..TopicRule::new("")
        };
        kept.handle_rules(&[rule], 1 << 20, NOW);
    }

    fn of(count: u64, prepare: impl Fn(&mut Kept)) -> Self {
        let start = |node: u64| {
            let mut kept = Kept::new(Instance(node));
            prepare(&mut kept);
            (node, kept)
        };
        let mut mesh = Self {
            now: NOW,
            nodes: (1..=count).map(start).collect(),
            separated: HashSet::new(),
            published: Vec::new(),
            pages: Vec::new(),
        };
        let all: Vec<u64> = (1..=count).collect();
        all.iter().for_each(|node| mesh.view(*node, &all));
        mesh.nodes.values_mut().for_each(|it| it.handle_joined(NOW));
        mesh.run_until_idle();
        mesh
    }

    /// A node considers these alive. It begins a session with each of them.
    fn view(&mut self, node: u64, members: &[u64]) {
        self.know(node, members, members);
    }

    /// A node considers these nodes alive, of which only some are members of the ring.
    fn know(&mut self, node: u64, live: &[u64], members: &[u64]) {
        let all = live;
        let live: HashSet<Instance> = live.iter().map(|it| Instance(*it)).collect();
        let others = live.iter().filter(|it| it.0 != node).copied();
        let others: HashSet<Instance> = others.collect();
        let kept = self.nodes.get_mut(&node).expect("it lives");
        kept.handle_topology(others, ring(members), self.now);
        for peer in all.iter().filter(|it| **it != node) {
            kept.handle_session(Instance(*peer), self.now);
        }
    }

    /// A second passes.
    fn wait(&mut self) {
        for _ in 0..20 {
            self.now += Time::from_millis(50);
            let now = self.now;
            let nodes = self.nodes.values_mut();
            nodes.for_each(|it| it.handle_timeout(now));
            self.run_until_idle();
        }
    }

    /// Exchanges messages until there are none.
    fn run_until_idle(&mut self) {
        let all: Vec<u64> = self.nodes.keys().copied().collect();
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            for from in &all {
                self.drain(*from);
                for to in all.iter().filter(|to| *to != from) {
                    while !self.separated.contains(&(*from, *to))
                        && let Some(node) = self.nodes.get_mut(from)
                        && let Some(message) = node.take_message(Instance(*to))
                    {
                        is_busy = true;
                        if let Some(node) = self.nodes.get_mut(to) {
                            node.handle_message(Instance(*from), message, self.now);
                        }
                    }
                }
            }
        }
    }

    fn drain(&mut self, node: u64) {
        let Some(kept) = self.nodes.get_mut(&node) else {
            return;
        };
        while let Some(output) = kept.poll_output() {
            match output {
                Output::Inner(Inner::Publish { body, .. }) => self.published.push((node, body)),
                Output::Inner(Inner::Page(_, page)) => self.pages.push(*page),
                _ => {}
            }
        }
    }

    /// An origin sends a message to a node.
    fn publish(&mut self, node: u64, origin: Instance, number: u64, value: &str) {
        let body = Bytes::from([&[1, 1, b'a', 0, value.len() as u8], value.as_bytes()].concat());
        let header = Header {
            partition: Partition::of_topic(b"a").get() | KEPT,
            publisher: 1,
            first: number,
            count: 1,
            messages: 1,
            length: body.len() as u32,
        };
        let body = body.into();
        let record = Record {
            origin,
            header,
            body,
        };
        let kept = self.nodes.get_mut(&node).expect("it lives");
        kept.handle_record(record, self.now);
        self.run_until_idle();
    }

    /// What was published since the last call: the node and the value.
    fn published(&mut self) -> Vec<(u64, String)> {
        let all = std::mem::take(&mut self.published).into_iter();
        let value = |body: Bytes| String::from_utf8_lossy(&body[5..]).into_owned();
        all.map(|(node, body)| (node, value(body))).collect()
    }

    /// The values of the topic at a node, if it is the owner.
    fn values(&mut self, node: u64) -> Vec<String> {
        let kept = self.nodes.get_mut(&node).expect("it lives");
        let (values, _) = kept.read(b"", None, 10, self.now);
        let messages = values.into_iter().flat_map(|(_, messages)| messages);
        let text = |message: Bytes| String::from_utf8_lossy(&message[5..]).into_owned();
        messages.map(text).collect()
    }

    /// The last value at a node, if it is the owner.
    fn value(&mut self, node: u64) -> Option<String> {
        self.values(node).pop()
    }
}

/// The owner of the topic, and the node of its replica.
fn owners(members: &[u64]) -> [u64; 2] {
    let ring = ring(members);
    let mut owners = ring.owners(Partition::of_topic(b"a"));
    [(); 2].map(|()| owners.next().expect("there are two").0)
}

fn published_by(node: u64, values: &[&str]) -> Vec<(u64, String)> {
    values.iter().map(|it| (node, (*it).into())).collect()
}

#[test]
fn a_message_is_published_when_its_replica_exists() {
    let mut mesh = Mesh::new(3);
    let [owner, replica] = owners(&[1, 2, 3]);
    mesh.separated.insert((owner, replica));
    mesh.publish(owner, ORIGIN, 1, "1");
    assert_eq!((mesh.published(), mesh.value(owner)), (Vec::new(), None));
    mesh.separated.clear();
    mesh.run_until_idle();
    assert_eq!(mesh.published(), published_by(owner, &["1"]));
    assert_eq!(mesh.value(owner).as_deref(), Some("1"));
    assert_eq!(mesh.value(replica), None, "only the owner answers");
}

#[test]
fn a_running_mesh_can_begin_to_keep_messages() {
    let mut mesh = Mesh::of(3, |_| {});
    mesh.nodes.values_mut().for_each(Mesh::keep);
    mesh.run_until_idle();
    let [owner, _] = owners(&[1, 2, 3]);
    mesh.publish(owner, ORIGIN, 1, "1");
    assert_eq!(mesh.published(), published_by(owner, &["1"]));
}

#[test]
fn a_dead_node_does_not_delay_a_drain() {
    let mut mesh = Mesh::new(3);
    let [owner, other] = owners(&[1, 2, 3]);
    // The other node is considered dead, and its last message arrives late.
    let rest: Vec<u64> = (1..=3).filter(|it| *it != other).collect();
    mesh.view(owner, &rest);
    mesh.run_until_idle();
    mesh.separated.insert((owner, other));
    let kept = mesh.nodes.get_mut(&owner).expect("it lives");
    let partitions = [0].into_iter().collect();
    let claim = Message::Claim {
        term: 9,
        partitions,
    };
    kept.handle_message(Instance(other), claim, NOW);
    mesh.run_until_idle();
    assert!(mesh.nodes[&owner].is_drained());
}

#[test]
fn a_new_owner_repeats_unfinished_messages_in_the_same_order() {
    let mut mesh = Mesh::new(3);
    let [owner, replica] = owners(&[1, 2, 3]);
    mesh.publish(owner, Instance(100), 1, "1");
    mesh.publish(owner, Instance(101), 1, "2");
    assert_eq!(mesh.published(), published_by(owner, &["1", "2"]));
    mesh.nodes.remove(&owner);
    let rest: Vec<u64> = mesh.nodes.keys().copied().collect();
    rest.iter().for_each(|node| mesh.view(*node, &rest));
    mesh.run_until_idle();
    assert_eq!(owners(&rest)[0], replica);
    assert_eq!(mesh.published(), published_by(replica, &["1", "2"]));
    // The origins send them again in another order, and the last value stays.
    mesh.publish(replica, Instance(101), 1, "2");
    mesh.publish(replica, Instance(100), 1, "1");
    assert_eq!(mesh.published(), []);
    assert_eq!(mesh.value(replica).as_deref(), Some("2"));
}

#[test]
fn a_new_owner_has_each_message_once() {
    let mut mesh = Mesh::new(4);
    let [owner, replica] = owners(&[1, 2, 3, 4]);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.publish(owner, ORIGIN, 2, "2");
    mesh.nodes.remove(&owner);
    // The node of the replica is about to stop, so another one claims the topic from it.
    let rest: Vec<u64> = mesh.nodes.keys().copied().collect();
    let members: Vec<u64> = rest.iter().copied().filter(|it| *it != replica).collect();
    rest.iter()
        .for_each(|node| mesh.know(*node, &rest, &members));
    mesh.wait();
    assert_eq!(mesh.values(owners(&members)[0]), ["1", "2"]);
}

#[test]
fn an_owner_that_others_consider_dead_publishes_nothing() {
    let mut mesh = Mesh::new(3);
    let [owner, replica] = owners(&[1, 2, 3]);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.published();
    let rest: Vec<u64> = (1..=3).filter(|it| *it != owner).collect();
    rest.iter().for_each(|node| mesh.view(*node, &rest));
    mesh.run_until_idle();
    assert_eq!(mesh.published(), published_by(replica, &["1"]));
    mesh.publish(owner, ORIGIN, 2, "2");
    assert_eq!(mesh.published(), [], "the replica's node is the owner now");
    mesh.publish(replica, ORIGIN, 2, "2");
    assert_eq!(mesh.published(), published_by(replica, &["2"]));
}

#[test]
fn a_joining_owner_gets_the_values_of_the_former_one() {
    let mut mesh = Mesh::new(3);
    let [owner, _] = owners(&[1, 2, 3]);
    let before: Vec<u64> = (1..=3).filter(|it| *it != owner).collect();
    let former = owners(&before)[0];
    (1..=3).for_each(|node| mesh.view(node, &before));
    mesh.run_until_idle();
    mesh.publish(former, ORIGIN, 1, "1");
    assert_eq!(mesh.value(former).as_deref(), Some("1"));
    (1..=3).for_each(|node| mesh.view(node, &[1, 2, 3]));
    mesh.wait();
    assert_eq!(mesh.value(owner).as_deref(), Some("1"));
    assert_eq!(mesh.value(former), None);
}

#[test]
fn a_restarted_owner_that_was_alone_first_asks_the_others() {
    let mut mesh = Mesh::new(3);
    let [owner, _] = owners(&[1, 2, 3]);
    mesh.publish(owner, ORIGIN, 1, "1");
    let rest: Vec<u64> = (1..=3).filter(|it| *it != owner).collect();
    rest.iter().for_each(|node| mesh.view(*node, &rest));
    // It has no seeds, so it owns all partitions until the others find it.
    let mut kept = Kept::new(Instance(owner));
    Mesh::keep(&mut kept);
    mesh.nodes.insert(owner, kept);
    mesh.view(owner, &[owner]);
    let kept = mesh.nodes.get_mut(&owner).expect("it lives");
    kept.handle_joined(NOW);
    mesh.run_until_idle();
    (1..=3).for_each(|node| mesh.view(node, &[1, 2, 3]));
    let kept = mesh.nodes.get_mut(&owner).expect("it lives");
    let partition = Partition::of_topic(b"a").get();
    let fetch = Fetch {
        id: 1,
        prefix: Vec::new(),
        partitions: [partition].into_iter().collect(),
    };
    kept.handle_fetch(ORIGIN, &fetch);
    let mut outputs = std::iter::from_fn(|| kept.poll_output());
    let is_read = |page: &Page| page.partitions != PartitionSet::default();
    assert!(!outputs.any(|it| matches!(it, Output::Inner(Inner::Page(_, page)) if is_read(&page))));
    mesh.run_until_idle();
    assert_eq!(mesh.value(owner).as_deref(), Some("1"));
}

#[test]
fn a_page_of_large_values_ends_early() {
    let mut kept = Kept::new(Instance(1));
    let rule = TopicRule {
        keep: 1,
        ..TopicRule::new("")
    };
    kept.handle_rules(&[rule], 1 << 30, NOW);
    kept.handle_topology(HashSet::new(), ring(&[1]), NOW);
    kept.handle_joined(NOW);
    for topic in [b"a", b"b", b"c", b"d", b"e"] {
        let body = support::message(&[topic, &[0; 3 << 20]]);
        let header = Header {
            partition: Partition::of_topic(topic).get() | KEPT,
            publisher: 1,
            first: 1,
            count: 1,
            messages: 1,
            length: body.len() as u32,
        };
        let (origin, body) = (ORIGIN, body.into());
        let record = Record {
            origin,
            header,
            body,
        };
        kept.handle_record(record, NOW);
    }
    let mut read = |after: Option<&[u8]>| {
        let (values, last) = kept.read(b"", after, 10, NOW);
        let names: Vec<Bytes> = values.into_iter().map(|(name, _)| name).collect();
        (names.concat(), last)
    };
    assert_eq!(read(None), (b"ab".to_vec(), Some("b".into())));
    assert_eq!(read(Some(b"b")), (b"cd".to_vec(), Some("d".into())));
    assert_eq!(read(Some(b"d")), (b"e".to_vec(), None));
}

/// A node that keeps one message of each topic.
fn new_core(me: u64) -> Core {
    let limits = support::wide_limits();
    let rule = TopicRule {
        keep: 1,
        order: TopicOrder::Topic,
        ..TopicRule::new("")
    };
    let rules = Rules {
        queue: limits.router.queue,
        queue_budget: limits.router.queue_budget,
        queue_rules: &[],
        topics: &[rule],
        kept_size: 1 << 20,
        services: &[],
        queues: &[],
    };
    let mut core = Core::new(Instance(me), limits, NOW);
    feed(&mut core, Input::Rules(rules));
    core
}

/// A node that has joined a mesh with this owner.
fn core_beside(owner: Peer) -> Core {
    let instance = owner.instance;
    let topology = Topology {
        record: Bytes::new(),
        peers: vec![owner],
        dead: HashSet::new(),
        left: HashSet::new(),
        ring: ring(&[instance.0]),
    };
    let mut core = new_core(1);
    for input in [
        Input::Topology(topology),
        Input::LinkUp(instance),
        Input::Joined,
    ] {
        feed(&mut core, input);
    }
    core
}

fn feed(core: &mut Core, input: Input<'_>) {
    core.handle(input, NOW);
    while core.poll_output().is_some() {}
}

/// The partition of the record in which a node sends a message to its owner, which supports this
/// version of links.
fn partition_for(protocol: u16) -> u16 {
    let (owner, client) = (Instance(2), ClientId(1));
    let mut core = core_beside(Peer {
        instance: owner,
        record: Bytes::new(),
        protocol,
    });
    let chunk = support::message(&[b"a"]);
    let messages = ClientMessages {
        identity: b"",
        chunk: &chunk,
        spans: &[support::span(&chunk)],
    };
    let opened = Input::ClientOpened(client, ClientKind::Publisher);
    feed(&mut core, opened);
    feed(&mut core, Input::ClientSent(client, messages));
    let sent = std::iter::from_fn(|| core.take_message(owner, &mut Turn::default()));
    let mut records = sent.filter_map(|message| match &*message {
        Carried::Core(forward::Message::Publish(batch)) => Some(batch.headers[0].partition),
        _ => None,
    });
    records.next().expect("the message is sent to its owner")
}

#[test]
fn an_older_owner_gets_messages_in_a_form_that_it_supports() {
    let partition = Partition::of_topic(b"a").get();
    assert_eq!(partition_for(OLDEST), partition);
    assert_eq!(partition_for(PROTOCOL), partition | KEPT);
}
