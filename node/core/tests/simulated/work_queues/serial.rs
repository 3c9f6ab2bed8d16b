//! Consumers that have at most one message of a topic in flight.

use std::time::Duration;

use zmesh_core::mesh::ClientId;
use zmesh_core::names::groups;
use zmesh_core::output::Grouped;
use zmesh_core::queues::Limits;
use zmesh_core::wire::queues::Affinity;

use super::net::Net;
use crate::support::message;

const CONSUMER: u32 = 7;

/// A consumer with a credit of 4 at this node, and messages with `|` between their frames.
fn start(node: u64, affinity: Affinity, messages: &[&str]) -> Net {
    let (mut net, group) = (Net::new(3, Limits::default()), groups::name(b"g", b""));
    net.at(node, |it, now| {
        it.handle_member(ClientId(CONSUMER), group.clone(), Some(4), affinity, now);
    });
    let grouped = Vec::from_iter(messages.iter().map(|it| Grouped {
        queue: group.clone(),
        body: message(&Vec::from_iter(it.split('|').map(str::as_bytes))),
        receipt: None,
        publisher: None,
    }));
    net.at(1, |it, now| it.handle_grouped(&grouped, now));
    net.pass(Duration::from_secs(1));
    net
}

/// The id of each message that has arrived, with its topic and word.
fn receive(net: &mut Net, node: u64) -> Vec<[String; 2]> {
    let text = |frames: &[Vec<u8>]| String::from_utf8(frames.join(&b' ')).unwrap();
    let messages = net.read(node, ClientId(CONSUMER)).into_iter();
    Vec::from_iter(messages.map(|it| [text(&it[..1]), text(&it[1..])]))
}

#[test]
fn a_serial_consumer_gets_the_next_message_of_a_topic_only_after_the_last() {
    for node in 1..=3 {
        let messages = ["a 1", "a 2", "a|3", "a 4", "a|5", "b|1"];
        let mut net = start(node, Affinity::Serial, &messages);
        let mut first = receive(&mut net, node);
        first.sort_by_key(|it| it[1].clone());
        assert_eq!(
            Vec::from_iter(first.iter().map(|it| &it[1])),
            ["a 1", "b 1"]
        );

        net.send(node, CONSUMER, &["$zmesh.failed", &first[0][0], "no"]);
        for expected in &messages[..5] {
            net.pass(Duration::from_secs(1));
            let [[id, body]] = receive(&mut net, node).try_into().unwrap();
            assert_eq!(body, expected.replace('|', " "));
            net.send(node, CONSUMER, &["$zmesh.done", &id]);
        }
    }
}

#[test]
fn a_sticky_consumer_still_gets_several_messages_of_a_topic() {
    let mut net = start(2, Affinity::Sticky, &["a 1", "a 2", "a 3"]);
    assert_eq!(receive(&mut net, 2).len(), 3);
}
