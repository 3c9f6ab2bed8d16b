//! Copies that meet after splits, drains and deaths, and acked messages that are sent again.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::output::{Inner, Output};
use zmesh_core::settings::TopicRule;
use zmesh_core::wire::pubsub::RecordAck;
use zmesh_core::wire::values::{Fetch, FetchId, LastHeard, Message};
use zmesh_core::wire::{MessageSeq, PartitionId, Stamp};

use super::returning::{ALL, OTHER, others, pause, resume};
use super::{ORIGIN, Owners, SECOND, owners, published_by, record, ring};
use crate::support;

impl Owners {
    /// The nodes of each side consider all others dead, and get none of their messages.
    fn split(&mut self, sides: &[&[u64]]) {
        let is_inside =
            |(a, b): &(u64, u64)| sides.iter().any(|it| it.contains(a) && it.contains(b));
        self.separated = self
            .pairs()
            .into_iter()
            .filter(|it| !is_inside(it))
            .collect();
        for side in sides {
            side.iter().for_each(|node| self.view(*node, side));
        }
        self.pass(SECOND);
    }

    /// All nodes see each other. Returns the owner of the topic.
    pub(super) fn heal(&mut self) -> u64 {
        let all: Vec<u64> = self.nodes.keys().copied().collect();
        self.split(&[&all]);
        (0..3).for_each(|_| self.pass(SECOND));
        owner_in(&all)
    }

    /// A node dies. Returns the next owner of the topic.
    pub(super) fn kill(&mut self, node: u64) -> u64 {
        self.nodes.remove(&node);
        self.heal()
    }

    /// An origin sends an acked message. Returns the report that all subscribers have it.
    fn send_acked(&mut self, node: u64, id: (Instance, u64), key: u128, value: &str) -> RecordAck {
        let topic = format!("$zmesh.once {key:032x} a");
        let body: Bytes = support::message(&[topic.as_bytes(), value.as_bytes()]);
        let record = record(id.0, b"a", id.1, body);
        let ack = RecordAck {
            stream: record.header.stream,
            last: record.header.last(),
            receivers: 1,
        };
        self.at(node, |it, now| it.handle_record(record, None, now));
        self.carry_all();
        ack
    }

    /// An origin sends an acked message. All subscribers get what is published. Returns the number
    /// of published records, and of those that the owner has reported as done without that.
    fn publish_acked(
        &mut self,
        node: u64,
        id: (Instance, u64),
        key: u128,
        value: &str,
    ) -> [usize; 2] {
        self.outputs.clear();
        let ack = self.send_acked(node, id, key, value);
        self.at(node, |it, _| it.handle_finished(id.0, ack));
        let count =
            |is_it: fn(&Output) -> bool| self.outputs.iter().filter(|it| is_it(&it.1)).count();
        let published = count(|it| matches!(it, Output::Inner(Inner::SendToSubscribers { .. })));
        [
            published,
            count(|it| matches!(it, Output::Inner(Inner::AckToOrigin(..)))),
        ]
    }

    /// The nodes that have the topic.
    fn holders(&self) -> Vec<u64> {
        let holders = self.nodes.iter().filter(|(_, it)| it.stats().topics > 0);
        holders.map(|(node, _)| *node).collect()
    }
}

fn owner_in(members: &[u64]) -> u64 {
    let partition = zmesh_partition::Partition::of_topic(b"a");
    ring(members).owner(partition).expect("there is one").0
}

#[test]
fn a_node_that_was_alone_rolls_back_no_value_and_no_deletion() {
    for (alone, last) in ALL.into_iter().flat_map(|it| [(it, "new"), (it, "")]) {
        let mut mesh = Owners::new(3);
        mesh.publish(owner_in(&ALL), ORIGIN, 1, "old");
        // Each change of its view gives the lonely node a higher term.
        for _ in 0..3 {
            mesh.view(alone, &ALL);
            mesh.split(&[&[alone], &others(alone)]);
        }
        mesh.publish(owner_in(&others(alone)), ORIGIN, 2, last);
        let owner = mesh.heal();
        assert_eq!(mesh.value(owner).unwrap_or_default(), last, "node {alone}");
    }
}

#[test]
fn the_messages_of_both_sides_of_a_split_are_merged_by_their_stamps() {
    for alone in ALL {
        let mut mesh = Owners::new(3);
        mesh.split(&[&[alone], &others(alone)]);
        mesh.publish(owner_in(&others(alone)), ORIGIN, 1, "1");
        mesh.pass(SECOND);
        mesh.publish(alone, OTHER, 1, "2");
        let owner = mesh.heal();
        assert_eq!(mesh.values(owner), ["1", "2"], "node {alone}");
        let next = mesh.kill(owner);
        assert_eq!(mesh.values(next), ["1", "2"], "node {alone}");
    }
}

#[test]
fn a_record_that_has_lost_a_merge_is_published_again_with_its_first_stamp() {
    let mut stamps = Vec::new();
    for alone in ALL {
        let mut mesh = Owners::new(3);
        let send = |mesh: &mut Owners, node, origin, stamp| {
            let record = record(origin, b"a", 1, support::message(&[b"a", b"1"]));
            mesh.at(node, |it, now| it.handle_record(record, Some(stamp), now));
            mesh.carry_all();
        };
        mesh.split(&[&[alone], &others(alone)]);
        send(&mut mesh, alone, ORIGIN, Stamp::new(1000));
        send(&mut mesh, owner_in(&others(alone)), OTHER, Stamp::new(2000));
        let owner = mesh.heal();
        mesh.outputs.clear();
        // The log that continues knows only one of them.
        send(&mut mesh, owner, ORIGIN, Stamp::new(1000));
        stamps.extend(mesh.outputs.iter().filter_map(|it| match it.1 {
            Output::Inner(Inner::SendToSubscribers { stamp, .. }) => Some(stamp),
            _ => None,
        }));
    }
    stamps.dedup();
    assert_eq!(stamps, [Stamp::new(1000)]);
}

#[test]
fn the_first_message_is_published_only_when_the_replica_has_stored_it() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&ALL);
    mesh.intercept = |mesh, _, _| {
        let is_publish =
            |it: &(u64, Output)| matches!(it.1, Output::Inner(Inner::SendToSubscribers { .. }));
        assert!(!mesh.outputs.iter().any(is_publish) || mesh.holders().len() == 2);
    };
    mesh.publish(owner, ORIGIN, 1, "1");
    assert_eq!(mesh.published(), published_by(owner, &["1"]));
    assert_eq!(mesh.nodes[&replica].stats().topics, 1);
}

#[test]
fn a_refusal_is_no_ack() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&ALL);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.published();
    // The replica finds a gap, and the copy that it asks for does not arrive.
    mesh.intercept = |mesh, ends, message| match message {
        Message::Append(records) => records[0].logged.first += 1,
        Message::Incomplete(_) => drop(mesh.separated.insert((ends.1, ends.0))),
        _ => {}
    };
    mesh.publish(owner, ORIGIN, 2, "2");
    assert_eq!(mesh.nodes[&replica].stats().messages, 1);
    assert_eq!(mesh.published(), []);
    mesh.separated.clear();
    mesh.carry_all();
    assert_eq!(mesh.published(), published_by(owner, &["2"]));
}

#[test]
fn a_replica_stays_wherever_the_owner_has_put_it() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    // Only the owner considers the next node in the row dead.
    mesh.know(owner, &others(next), &ALL);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.tick = SECOND / 4;
    (0..100).for_each(|_| mesh.pass(SECOND));
    let next = mesh.kill(owner);
    assert_eq!(mesh.values(next), ["1"]);
}

#[test]
fn a_draining_node_keeps_its_copy_until_two_nodes_that_stay_have_it() {
    for role in 0..2 {
        let mut mesh = Owners::new(3);
        mesh.publish(owner_in(&ALL), ORIGIN, 1, "1");
        let leaving = owners(&ALL)[role];
        let [owner, replica] = owners(&others(leaving));
        mesh.separated.insert((owner, replica));
        (ALL.iter()).for_each(|it| mesh.view_of(*it, &ALL[..], &others(leaving)[..]));
        if role == 0 {
            // The claim passes, but not the copy for the new replica.
            mesh.separated.clear();
            mesh.intercept = |mesh, ends, message| {
                if matches!(message, Message::Claimed { .. }) && ends.0 != owners(&ALL)[0] {
                    mesh.separated.insert((ends.1, ends.0));
                }
            };
        }
        (0..3).for_each(|_| mesh.pass(SECOND));
        let node = &mesh.nodes[&leaving];
        assert!(!node.is_drained() && node.topics_left() == 1, "role {role}");
        mesh.intercept = |_, _, _| {};
        mesh.separated.clear();
        mesh.pass(SECOND);
        assert!(mesh.nodes[&leaving].is_drained(), "role {role}");
        assert_eq!(mesh.holders(), others(leaving));
    }
}

#[test]
fn an_offer_without_a_receipt_is_repeated() {
    let mut mesh = Owners::new(3);
    let [owner, _] = owners(&ALL);
    let alone = others(owner)[0];
    mesh.split(&[&[alone], &others(alone)]);
    mesh.publish(alone, ORIGIN, 1, "1");
    mesh.intercept = |_, _, message| {
        if matches!(message, Message::Merge(_)) {
            *message = Message::Finished(Vec::new());
        }
    };
    mesh.heal();
    assert_eq!(mesh.holders(), [alone]);
    mesh.intercept = |_, _, _| {};
    (0..3).for_each(|_| mesh.pass(SECOND));
    assert_eq!(mesh.values(owner), ["1"]);
}

#[test]
fn a_resent_message_changes_no_value_and_reaches_no_subscriber_after_a_newer_one() {
    for last in ["new", ""] {
        let mut mesh = Owners::new(3);
        let owner = owner_in(&ALL);
        assert_eq!(mesh.publish_acked(owner, (ORIGIN, 1), 1, "old"), [1, 0]);
        // While it is the last message, subscribers that have missed it may get it.
        assert_eq!(mesh.publish_acked(owner, (ORIGIN, 2), 1, "old"), [1, 0]);
        assert_eq!(mesh.values(owner), ["old"]);
        mesh.publish_acked(owner, (ORIGIN, 3), 2, last);
        assert_eq!(mesh.publish_acked(owner, (OTHER, 1), 1, "old"), [0, 1]);
        // The third node gets the keys with the copy.
        mesh.pass(SECOND);
        let next = mesh.kill(owner);
        let next = mesh.kill(next);
        assert_eq!(mesh.publish_acked(next, (OTHER, 2), 1, "old"), [0, 1]);
        assert_eq!(mesh.value(next).unwrap_or_default(), last);
        mesh.now += Time::from_secs(120);
        assert_eq!(mesh.publish_acked(next, (OTHER, 3), 1, "again"), [1, 0]);
        assert_eq!(mesh.value(next).as_deref(), Some("again"));
    }
}

#[test]
fn a_resend_changes_no_value_although_its_key_expires_on_the_way_to_the_replica() {
    // The resend reaches the owner after the replica's ack of the original, or before it.
    for is_original_stored in [true, false] {
        let mut mesh = Owners::new(3);
        let [owner, next] = owners(&ALL);
        mesh.publish_acked(owner, (ORIGIN, 1), 9, "first");
        if !is_original_stored {
            mesh.separated.insert((next, owner));
        }
        mesh.send_acked(owner, (ORIGIN, 2), 1, "old");
        mesh.send_acked(owner, (ORIGIN, 3), 2, "new");
        mesh.separated = [(owner, next)].into();
        mesh.send_acked(owner, (OTHER, 1), 1, "old");
        assert_eq!(mesh.value(owner).as_deref(), Some("new"));

        mesh.now += Time::from_secs(180);
        mesh.separated.clear();
        mesh.carry_all();
        assert_eq!(mesh.values(owner), ["old", "new"]);
        assert_eq!(mesh.kill(owner), next);
        assert_eq!(mesh.values(next), ["old", "new"]);
    }
}

#[test]
fn two_attempts_on_two_sides_of_a_split_count_as_the_first() {
    for alone in ALL {
        let mut mesh = Owners::new(3);
        mesh.split(&[&[alone], &others(alone)]);
        let owner = owner_in(&others(alone));
        mesh.publish_acked(owner, (ORIGIN, 1), 1, "old");
        mesh.publish_acked(owner, (ORIGIN, 2), 2, "");
        mesh.pass(SECOND);
        mesh.publish_acked(alone, (OTHER, 1), 1, "old");
        let owner = mesh.heal();
        assert_eq!(mesh.value(owner), None, "node {alone}");
    }
}

#[test]
fn a_topic_does_not_go_back_behind_a_value_that_a_second_attempt_has_overwritten() {
    for alone in ALL {
        let mut mesh = Owners::new(3);
        mesh.split(&[&[alone], &others(alone)]);
        let owner = owner_in(&others(alone));
        mesh.publish_acked(owner, (ORIGIN, 1), 1, "");
        mesh.publish_acked(owner, (ORIGIN, 2), 2, "older");
        mesh.pass(SECOND);
        mesh.publish_acked(alone, (OTHER, 1), 3, "newer");
        mesh.pass(SECOND);
        mesh.publish_acked(alone, (OTHER, 2), 1, "");
        let owner = mesh.heal();
        assert_eq!(mesh.value(owner), None, "node {alone}");
    }
}

#[test]
fn a_draining_node_keeps_its_replica_while_the_ring_names_the_dead_owner() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&ALL);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.nodes.remove(&owner);
    for node in others(owner) {
        mesh.view_of(node, &others(owner)[..], &others(replica)[..]);
    }
    (0..3).for_each(|_| mesh.pass(SECOND));
    let node = &mesh.nodes[&replica];
    assert!(!node.is_drained() && node.topics_left() == 1);
}

#[test]
fn a_message_that_waited_at_a_paused_owner_does_not_return() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    pause(&mut mesh, owner);
    let stamp = mesh.nodes[&next].clock_start().after(mesh.now);
    let send = |mesh: &mut Owners, node| {
        let record = record(ORIGIN, b"a", 1, support::message(&[b"a", b"old"]));
        mesh.at(node, |it, now| it.handle_record(record, Some(stamp), now));
        mesh.carry_all();
    };
    send(&mut mesh, next);
    mesh.publish(next, OTHER, 1, "");
    // It finds itself alone, and publishes what was in its sockets.
    mesh.view(owner, &[owner]);
    mesh.pass(SECOND);
    send(&mut mesh, owner);
    resume(&mut mesh, owner);
    assert_eq!(mesh.value(owner), None);
}

/// Nodes learn of joins, drains and splits one by one, while messages arrive at random.
fn run(seed: u64) {
    let mut mesh = Owners::new(4);
    mesh.rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    // The step in which each value was first published. A value is the step that has sent it.
    let (all, mut published) = ([1, 2, 3, 4], BTreeMap::new());
    let views: [&[u64]; 5] = [&all, &[1, 2, 3], &[2, 3, 4], &[1, 4], &[1, 3]];
    for step in 0..60 {
        let node = mesh.rng.random_range(1..=4);
        let view = views[mesh.rng.random_range(0..views.len())];
        match mesh.rng.random_range(0..4) {
            0 if view.contains(&node) => mesh.view(node, view),
            0 => mesh.know(node, &all, view),
            1 => mesh.wait(SECOND / 4),
            _ => {
                mesh.now += Time::from_millis(1);
                let body = support::message(&[b"a", format!("{step:02}").as_bytes()]);
                let record = record(Instance(100 + step), b"a", 1, body);
                mesh.at(node, |it, now| it.handle_record(record, None, now));
            }
        }
        for _ in 0..mesh.rng.random_range(0..40) {
            mesh.deliver();
        }
        for (_, value) in mesh.published() {
            published.entry(value).or_insert(format!("{step:02}"));
        }
    }
    let owner = mesh.heal();
    let value = mesh.value(owner);
    // The last value cannot have been published before another published one was even sent.
    let latest = published.keys().next_back();
    let since = value.as_ref().and_then(|it| published.get(it).or(latest));
    assert!(since >= latest, "seed {seed}: {value:?} of {published:?}");
    assert_eq!(
        mesh.holders().len(),
        2 * usize::from(value.is_some()),
        "seed {seed}"
    );
    let (values, next) = (mesh.values(owner), mesh.kill(owner));
    assert_eq!(mesh.values(next), values, "seed {seed}");
}

#[test]
fn after_any_views_the_owner_and_its_replica_have_the_only_copies_and_they_are_equal() {
    (0..12).for_each(run);
}

#[test]
fn a_new_message_does_not_bring_expired_ones_back() {
    let mut mesh = Owners::of(1, |kept| {
        let rule = TopicRule {
            keep: 2,
            keep_for: Some(SECOND),
            ..TopicRule::new("")
        };
        kept.handle_rules(&[rule], 1 << 20, super::NOW);
    });
    mesh.publish(1, ORIGIN, 1, "expired");
    // No search for old topics runs in this time.
    mesh.now += SECOND;
    mesh.publish(1, ORIGIN, 2, "new");
    assert_eq!(mesh.values(1), ["new"]);
}

/// An acked message of `OTHER` that has waited since before the first value. Returns the receivers
/// that its owner reports at once.
fn publish_late(mesh: &mut Owners, owner: u64) -> Option<u32> {
    let topic = format!("$zmesh.once {:032x} a", 99);
    let body = support::message(&[topic.as_bytes(), b"late"]);
    let record = record(OTHER, b"a", 1, body);
    mesh.outputs.clear();
    mesh.at(owner, |it, now| {
        it.handle_record(record, Some(Stamp::new(1)), now)
    });
    mesh.carry_all();
    mesh.outputs.iter().find_map(|it| match it.1 {
        Output::Inner(Inner::AckToOrigin(_, ack)) => Some(ack.receivers),
        _ => None,
    })
}

/// A mesh in which that message has failed, and its owner.
fn with_failed_record() -> (Owners, u64) {
    let (mut mesh, owner) = (Owners::new(3), owner_in(&ALL));
    mesh.publish_acked(owner, (ORIGIN, 1), 1, "new");
    assert_eq!(publish_late(&mut mesh, owner), Some(u32::MAX));
    (mesh, owner)
}

#[test]
fn a_failed_record_gets_no_ack_when_its_origin_sends_it_again() {
    let (mut mesh, owner) = with_failed_record();
    assert_eq!(publish_late(&mut mesh, owner), Some(u32::MAX));
    mesh.pass(SECOND);
    let next = mesh.kill(owner);
    assert_eq!(publish_late(&mut mesh, next), Some(u32::MAX));
}

/// Its reader would wait for each later owner whose log lacks that record.
#[test]
fn a_page_does_not_count_a_failed_record() {
    let (mut mesh, owner) = with_failed_record();
    let partition = PartitionId::of_topic(b"a");
    let fetch = Fetch {
        id: FetchId::new(1),
        prefix: Vec::new(),
        partitions: [partition].into_iter().collect(),
    };
    mesh.at(owner, |it, _| it.handle_fetch(ORIGIN, &fetch));
    let heard = LastHeard {
        partition,
        origin: ORIGIN,
        number: MessageSeq::FIRST,
    };
    assert_eq!(mesh.pages()[0].heard, [heard]);
}
