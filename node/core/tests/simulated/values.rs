//! The owner, the replica and new owners of kept messages.

mod accumulating;
mod converging;
mod hostile;
mod merging;
mod named;
mod reading;
mod returning;

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use zmesh_core::mesh::{Instance, Ring, Time};
use zmesh_core::output::{Inner, Output};
use zmesh_core::settings::TopicRule;
use zmesh_core::values::LastValues;
use zmesh_core::wire::values::{Fetch, FetchId, Message, Page, Record};
use zmesh_core::wire::{Header, MessageSeq, PartitionId, PartitionSet, StreamId, Term};
use zmesh_partition::Partition;

use crate::mesh::{Driven, Mesh, START as NOW};
use crate::support;

const SECOND: Time = Time::from_secs(1);

/// The node of the publishers, which owns nothing.
const ORIGIN: Instance = Instance(100);

/// Nodes that only keep messages.
type Owners = Mesh<Driven<LastValues>>;

fn ring(members: &[u64]) -> Arc<Ring> {
    support::ring(&members.iter().copied().collect())
}

impl Owners {
    /// Nodes that keep two messages of each topic.
    fn new(count: u64) -> Self {
        Self::of(count, Self::keep)
    }

    fn keep(kept: &mut LastValues) {
        let rule = TopicRule {
            keep: 2,
            ..TopicRule::new("")
        };
        kept.handle_rules(&[rule], 1 << 20, NOW);
    }

    fn of(count: u64, prepare: fn(&mut LastValues)) -> Self {
        let mut mesh = Self::apart(count, NOW, move |me| {
            let mut kept = LastValues::new(me);
            prepare(&mut kept);
            Driven::new(me, kept)
        });
        mesh.tick = Time::from_millis(50);
        let all: Vec<u64> = (1..=count).collect();
        all.iter().for_each(|node| mesh.view(*node, &all));
        mesh.nodes.values_mut().for_each(|it| it.handle_joined(NOW));
        mesh.carry_all();
        mesh
    }

    /// A node considers these alive. It begins a session with each of them.
    fn view(&mut self, node: u64, members: &[u64]) {
        self.know(node, members, members);
    }

    /// A node considers these nodes alive, of which only some are members of the ring.
    fn know(&mut self, node: u64, live: &[u64], members: &[u64]) {
        self.view_of(node, live, members);
        let peers = live.iter().filter(|it| **it != node);
        peers.for_each(|peer| self.link(node, *peer));
    }

    /// An origin sends a message to a node.
    fn publish(&mut self, node: u64, origin: Instance, number: u64, value: &str) {
        let body = Bytes::from([&[1, 1, b'a', 0, value.len() as u8], value.as_bytes()].concat());
        let record = record(origin, b"a", number, body);
        self.at(node, |it, now| it.handle_record(record, None, now));
        self.carry_all();
    }

    /// What was published since the last call: the node and the value.
    fn published(&mut self) -> Vec<(u64, String)> {
        let published = self.outputs.drain(..).filter_map(|it| match it {
            (node, Output::Inner(Inner::SendToSubscribers { body, .. })) => {
                Some((node, text(body)))
            }
            _ => None,
        });
        published.collect()
    }

    /// The answers to readers since the last call of [`Owners::published`].
    fn pages(&self) -> Vec<Page> {
        let pages = self.outputs.iter().filter_map(|(_, output)| match output {
            Output::Inner(Inner::Page(ORIGIN, page)) => Some(Page::clone(page)),
            _ => None,
        });
        pages.collect()
    }

    /// The values of the topic at a node, if it is the owner.
    fn values(&mut self, node: u64) -> Vec<String> {
        let (values, _) = self.at(node, |it, now| it.read(b"", None, 10, now));
        let messages = values.into_iter().flat_map(|(_, messages)| messages);
        messages.map(text).collect()
    }

    /// The last value at a node, if it is the owner.
    fn value(&mut self, node: u64) -> Option<String> {
        self.values(node).pop()
    }
}

/// A record of one message, with this number at its origin.
fn record(origin: Instance, topic: &[u8], number: u64, body: Bytes) -> Record {
    let header = Header {
        stream: StreamId::values(PartitionId::of_topic(topic)),
        publisher: 1,
        first: MessageSeq::new(number),
        count: 1,
        messages: 1,
        length: body.len() as u32,
    };
    let body = body.into();
    Record {
        origin,
        header,
        body,
    }
}

/// The value in a message of [`Owners::publish`].
fn text(message: Bytes) -> String {
    String::from_utf8_lossy(&message[5..]).into_owned()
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
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&[1, 2, 3]);
    mesh.separated.insert((owner, replica));
    mesh.publish(owner, ORIGIN, 1, "1");
    assert_eq!((mesh.published(), mesh.value(owner)), (Vec::new(), None));
    mesh.separated.clear();
    mesh.carry_all();
    assert_eq!(mesh.published(), published_by(owner, &["1"]));
    assert_eq!(mesh.value(owner).as_deref(), Some("1"));
    assert_eq!(mesh.value(replica), None, "only the owner answers");
}

#[test]
fn a_running_mesh_can_begin_to_keep_messages() {
    let mut mesh = Owners::of(3, |_| {});
    mesh.nodes.values_mut().for_each(|it| Owners::keep(it));
    mesh.carry_all();
    let [owner, _] = owners(&[1, 2, 3]);
    mesh.publish(owner, ORIGIN, 1, "1");
    assert_eq!(mesh.published(), published_by(owner, &["1"]));
}

#[test]
fn a_dead_node_does_not_delay_a_drain() {
    let mut mesh = Owners::new(3);
    let [owner, other] = owners(&[1, 2, 3]);
    // The other node is considered dead, and its last message arrives late.
    let rest: Vec<u64> = (1..=3).filter(|it| *it != other).collect();
    mesh.view(owner, &rest);
    mesh.carry_all();
    mesh.separated.insert((owner, other));
    let kept = mesh.nodes.get_mut(&owner).expect("it lives");
    let partitions = [PartitionId::new(0)].into_iter().collect();
    let claim = Message::Claim {
        term: Term::new(9),
        partitions,
    };
    kept.handle_message(Instance(other), claim, NOW);
    mesh.carry_all();
    assert!(mesh.nodes[&owner].is_drained());
}

#[test]
fn a_new_owner_repeats_unfinished_messages_in_the_same_order() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&[1, 2, 3]);
    mesh.publish(owner, Instance(100), 1, "1");
    mesh.publish(owner, Instance(101), 1, "2");
    assert_eq!(mesh.published(), published_by(owner, &["1", "2"]));
    mesh.nodes.remove(&owner);
    let rest: Vec<u64> = mesh.nodes.keys().copied().collect();
    rest.iter().for_each(|node| mesh.view(*node, &rest));
    mesh.carry_all();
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
    let mut mesh = Owners::new(4);
    let [owner, replica] = owners(&[1, 2, 3, 4]);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.publish(owner, ORIGIN, 2, "2");
    mesh.nodes.remove(&owner);
    // The node of the replica is about to stop, so another one claims the topic from it.
    let rest: Vec<u64> = mesh.nodes.keys().copied().collect();
    let members: Vec<u64> = rest.iter().copied().filter(|it| *it != replica).collect();
    rest.iter()
        .for_each(|node| mesh.know(*node, &rest, &members));
    mesh.pass(SECOND);
    assert_eq!(mesh.values(owners(&members)[0]), ["1", "2"]);
}

#[test]
fn an_owner_that_others_consider_dead_publishes_nothing() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&[1, 2, 3]);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.published();
    let rest: Vec<u64> = (1..=3).filter(|it| *it != owner).collect();
    rest.iter().for_each(|node| mesh.view(*node, &rest));
    mesh.carry_all();
    assert_eq!(mesh.published(), published_by(replica, &["1"]));
    mesh.publish(owner, ORIGIN, 2, "2");
    assert_eq!(mesh.published(), [], "the replica's node is the owner now");
    mesh.publish(replica, ORIGIN, 2, "2");
    assert_eq!(mesh.published(), published_by(replica, &["2"]));
}

#[test]
fn a_joining_owner_gets_the_values_of_the_former_one() {
    let mut mesh = Owners::new(3);
    let [owner, _] = owners(&[1, 2, 3]);
    let before: Vec<u64> = (1..=3).filter(|it| *it != owner).collect();
    let former = owners(&before)[0];
    (1..=3).for_each(|node| mesh.view(node, &before));
    mesh.carry_all();
    mesh.publish(former, ORIGIN, 1, "1");
    assert_eq!(mesh.value(former).as_deref(), Some("1"));
    (1..=3).for_each(|node| mesh.view(node, &[1, 2, 3]));
    mesh.pass(SECOND);
    assert_eq!(mesh.value(owner).as_deref(), Some("1"));
    assert_eq!(mesh.value(former), None);
}

#[test]
fn a_restarted_owner_that_was_alone_first_asks_the_others() {
    let mut mesh = Owners::new(3);
    let [owner, _] = owners(&[1, 2, 3]);
    mesh.publish(owner, ORIGIN, 1, "1");
    let rest: Vec<u64> = (1..=3).filter(|it| *it != owner).collect();
    rest.iter().for_each(|node| mesh.view(*node, &rest));
    // It has no seeds, so it owns all partitions until the others find it.
    mesh.start(owner);
    mesh.view(owner, &[owner]);
    mesh.at(owner, |it, now| it.handle_joined(now));
    mesh.carry_all();
    (1..=3).for_each(|node| mesh.view(node, &[1, 2, 3]));
    let partition = PartitionId::of_topic(b"a");
    let fetch = Fetch {
        id: FetchId::new(1),
        prefix: Vec::new(),
        partitions: [partition].into_iter().collect(),
    };
    mesh.at(owner, |it, _| it.handle_fetch(ORIGIN, &fetch));
    let is_read = |page: &Page| page.partitions != PartitionSet::default();
    assert!(!mesh.pages().iter().any(is_read));
    mesh.carry_all();
    assert_eq!(mesh.value(owner).as_deref(), Some("1"));
}

#[test]
fn a_page_of_large_values_ends_early() {
    let mut kept = Driven::new(Instance(1), LastValues::new(Instance(1)));
    let rule = TopicRule {
        keep: 1,
        ..TopicRule::new("")
    };
    kept.handle_rules(&[rule], 1 << 30, NOW);
    kept.handle_members(HashSet::new(), ring(&[1]), NOW);
    kept.handle_joined(NOW);
    for topic in [b"a", b"b", b"c", b"d", b"e"] {
        let body = support::message(&[topic, &[0; 3 << 20]]);
        kept.handle_record(record(ORIGIN, topic, 1, body), None, NOW);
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
