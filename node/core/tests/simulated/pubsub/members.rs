//! Members whose link is open, but that send nothing over it.

use std::collections::HashSet;
use std::rc::Rc;
use std::time::Duration;

use zmesh_core::mesh::{ClientId, LinkEvent, Time, Topology};
use zmesh_core::pubsub::DropReason;
use zmesh_core::settings::{QueueConfig, QueuePolicy, TopicOrder, TopicRule};
use zmesh_core::wire::pubsub::{Message, Part};
use zmesh_core::wire::{
    self, Batch, Carried, Header, MessageSeq, SessionEpoch, SessionSeq, StreamId,
};

use super::linked::{CLIENT, Node, PEER, linked, topology};
use crate::support::{message, spans};

/// Passes the greeting of the peer, with a subscription to all topics.
fn greet(node: &mut Node, now: Time) {
    let greeting = Message::Greeting {
        record: Vec::new(),
        version: 1,
        knows: true,
        prefixes: Rc::new(vec![Vec::new()]),
        digest: Default::default(),
    };
    begin(node, 1, 1, now);
    take(node, [greeting], now);
}

/// Begins or resumes the session of the peer.
fn begin(node: &mut Node, epoch: u64, next: u64, now: Time) {
    let begin = wire::sessions::Message::Begin {
        epoch: SessionEpoch::new(epoch),
        next: SessionSeq::new(next),
    };
    node.receive(Carried::Session(begin), now);
}

/// Passes messages of the peer.
fn take<const COUNT: usize>(node: &mut Node, messages: [Message; COUNT], now: Time) {
    for message in messages {
        node.receive(Carried::PubSub(message), now);
    }
}

/// The view while the peer is reported dead.
fn without_peer() -> Topology {
    Topology {
        peers: Vec::new(),
        dead: HashSet::from([PEER]),
        ..topology()
    }
}

fn publish(node: &mut Node, now: Time) {
    publish_on(node, b"a", now);
}

fn publish_on(node: &mut Node, topic: &[u8], now: Time) {
    let message = message(&[topic]);
    node.router
        .handle_publish(&mut node.sessions, CLIENT, &message, &spans(&message), now);
}

/// Whether the link has to send a published message.
fn carries_messages(node: &mut Node) -> bool {
    let again: Vec<_> = std::iter::from_fn(|| node.take_resend()).collect();
    let new = std::iter::from_fn(|| node.take_message());
    let mut all = again.into_iter().chain(new);
    all.any(|message| matches!(*message, Carried::PubSub(Message::Deliver(..))))
}

/// A paused process keeps its connections. When it continues, it may have nothing to send.
#[test]
fn a_member_whose_session_ended_gets_messages_again_when_it_answers_a_ping() {
    let mut node = linked();
    greet(&mut node, Time::ZERO);
    node.router.handle_joined(Time::ZERO);
    let mut now = Time::ZERO;
    while node.sessions.is_linked(PEER) {
        assert!(now < Duration::from_secs(30), "its session ends after 20 s");
        now = node.router.next_deadline();
        node.tick(now);
    }
    node.router.handle_link_alive(&mut node.sessions, PEER, now);
    publish(&mut node, now);
    assert!(carries_messages(&mut node));
}

#[test]
fn messages_for_a_member_that_did_not_greet_in_time_are_counted() {
    let unknown = |node: &Node| node.router.stats().dropped[DropReason::InterestUnknown as usize];
    let mut node = linked();
    // The node joins without waiting any longer.
    node.router.handle_joined(Time::ZERO);
    publish(&mut node, Time::ZERO);
    assert_eq!(unknown(&node), 1);
    greet(&mut node, Time::ZERO);
    publish(&mut node, Time::ZERO);
    assert_eq!(unknown(&node), 1);
    assert!(carries_messages(&mut node));
}

/// The same input makes the node the owner of a topic, and ends a pause of its publishers.
#[test]
fn messages_of_a_pause_follow_those_that_a_dead_owner_had() {
    const SUBSCRIBER: ClientId = ClientId(2);
    let mut node = linked();
    node.router.handle_topic_rules(&[TopicRule {
        order: TopicOrder::Topic,
        ..TopicRule::new("")
    }]);
    node.router.handle_client_opened(SUBSCRIBER);
    node.router
        .handle_subscribe(SUBSCRIBER, b"", Time::ZERO)
        .unwrap();
    greet(&mut node, Time::ZERO);
    node.router.handle_joined(Time::ZERO);
    let mut topics = (b'a'..=b'z').map(|letter| [letter]);
    let owned = topics.find(|it| node.router.explain(it, Time::ZERO).sends_to == PEER);
    let topic = owned.expect("the peer owns half of the topics");
    publish_on(&mut node, &topic, Time::ZERO);
    let now = node.router.next_deadline() + Duration::from_secs(2);
    // The mesh notices the pause.
    node.feed(now, |_| {});
    publish_on(&mut node, &topic, now);
    assert!(!node.router.may_read(CLIENT), "the peer has yet to answer");
    node.note_link(LinkEvent::Refused, now);
    node.router.handle_refused(&mut node.sessions, PEER, now);
    node.set_topology(without_peer(), now);
    let segments = std::iter::from_fn(|| node.router.take_segment(SUBSCRIBER, now));
    assert_eq!(segments.map(|it| it.messages).sum::<u32>(), 2);
}

/// The peer does not repeat what this node has acked.
#[test]
fn a_forgotten_member_can_continue_its_session() {
    let mut node = linked();
    let none = Message::Greeting {
        record: Vec::new(),
        version: 1,
        knows: true,
        prefixes: Rc::default(),
        digest: Default::default(),
    };
    let change = Message::Interest {
        version: 2,
        changes: vec![(true, b"a".to_vec())],
    };
    let mut bytes = Vec::new();
    wire::encode(&change, |it| bytes.extend_from_slice(&it));
    let rest = bytes.split_off(bytes.len() / 2);
    let [first, last] = [(false, bytes), (true, rest)].map(|(last, bytes)| {
        let body = vec![bytes.into()];
        Message::Part(Part { last, body })
    });
    begin(&mut node, 1, 1, Time::ZERO);
    take(&mut node, [none, first], Time::ZERO);
    node.router.handle_joined(Time::ZERO);
    node.link_down(Time::ZERO);
    node.note_link(LinkEvent::Closed, Time::ZERO);
    node.router.handle_accepted_closed(&mut node.sessions, PEER);
    node.set_topology(without_peer(), Time::ZERO);
    let mut now = Time::ZERO;
    while now < Duration::from_secs(60) {
        now = node.router.next_deadline();
        node.tick(now);
    }
    assert!(!node.sessions.has_member(PEER));
    node.note_link(LinkEvent::Accepted, now);
    node.router.handle_accepted(&mut node.sessions, PEER, now);
    begin(&mut node, 1, 3, now);
    take(&mut node, [last], now);
    node.link_up(now);
    publish(&mut node, now);
    assert!(carries_messages(&mut node));
}

/// The peer has ended its session to this node, and resumed its publishers.
#[test]
fn a_new_session_announces_the_paused_publishers_again() {
    let mut node = linked();
    let block = QueueConfig {
        bytes: 1,
        policy: QueuePolicy::Block,
    };
    node.router.handle_queue_rules(block, &[], Time::ZERO);
    node.router
        .handle_subscribe(CLIENT, b"a", Time::ZERO)
        .unwrap();
    greet(&mut node, Time::ZERO);
    let body = message(&[b"a"]);
    let delivery = |first: u64| {
        let header = Header {
            stream: StreamId::DIRECT,
            publisher: 7,
            first: MessageSeq::new(first),
            count: 1,
            messages: 1,
            length: body.len() as u32,
        };
        Message::Deliver(
            Batch::received(PEER, vec![header], body.clone()),
            Default::default(),
        )
    };
    take(&mut node, [delivery(1), delivery(2)], Time::ZERO);
    assert_eq!(paused(&mut node), [vec![7]]);
    begin(&mut node, 2, 1, Time::ZERO);
    assert_eq!(paused(&mut node), [vec![7]]);
}

/// The lists of waiting publishers that the link has to send, without empty ones.
fn paused(node: &mut Node) -> Vec<Vec<u32>> {
    while node.take_resend().is_some() {}
    let new = std::iter::from_fn(|| node.take_message());
    let paused = new.filter_map(|message| match &*message {
        Carried::PubSub(Message::Pause { publishers, .. }) => Some(publishers.clone()),
        _ => None,
    });
    paused.filter(|it| !it.is_empty()).collect()
}

#[test]
fn no_publisher_waits_for_a_member_that_has_left() {
    let mut node = linked();
    greet(&mut node, Time::ZERO);
    node.router.handle_joined(Time::ZERO);
    let left = Topology {
        peers: Vec::new(),
        left: HashSet::from([PEER]),
        ..topology()
    };
    node.set_topology(left, Time::ZERO);
    let pause = Message::Pause {
        publishers: vec![CLIENT.0],
        is_full: true,
    };
    take(&mut node, [pause], Time::ZERO);
    assert!(node.router.may_read(CLIENT));
}
