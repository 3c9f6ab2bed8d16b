//! A publisher that sends values on many topics faster than the mesh takes them.

use std::collections::BTreeMap;

use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::wire::Carried;
use zmesh_core::wire::pubsub::Message;

use super::NOW;
use super::reading::{Nodes, PUBLISHER, TICK, keep_one};
use crate::mesh::Machine;
use crate::support::{message, plain_rules, wide_limits};

const ORIGIN: u64 = 1;
const OTHER: u64 = 2;
const RECEIVER: u64 = 3;
const SUBSCRIBER: ClientId = ClientId(2);

/// One record for each topic takes a little more than half of the budget.
const TOPICS: usize = 260;
const BUDGET: usize = 128 << 10;

fn new_core(me: Instance) -> Core {
    let mut limits = wide_limits();
    limits.router.connection_budget = BUDGET;
    (limits.router.queue.bytes, limits.router.queue_budget) = (1 << 26, 1 << 26);
    let rules = Rules {
        topics: &[keep_one()],
        ..plain_rules(&limits)
    };
    let mut core = Core::new(me, limits, NOW);
    core.handle(Input::Rules(rules), NOW);
    core
}

/// In each round, the publisher sends the round's number on all topics.
struct Flood {
    mesh: Nodes,
    publisher: ClientId,
    rounds: usize,
}

impl Flood {
    fn idle() -> Self {
        let mut mesh = Nodes::apart(3, NOW, new_core);
        mesh.tick = TICK;
        (1..=3).for_each(|node| mesh.update_view(node));
        mesh.move_links();
        mesh.carry_all();
        (1..=3).for_each(|node| mesh.input(node, Input::Joined));
        mesh.open(ORIGIN, PUBLISHER, ClientKind::Publisher);
        mesh.open(RECEIVER, SUBSCRIBER, ClientKind::Subscriber);
        mesh.subscribe(RECEIVER, SUBSCRIBER, b"S.");
        mesh.pass(4 * TICK);
        Self {
            mesh,
            publisher: PUBLISHER,
            rounds: 0,
        }
    }

    /// The first round is in flight, and the others are accumulated.
    fn throttled() -> Self {
        let mut flood = Self::idle();
        flood.use_budget();
        assert!(flood.rounds > 10 && flood.accumulated() == (flood.rounds - 1) * TOPICS);
        flood
    }

    fn publish_round(&mut self) {
        let value = self.rounds.to_string();
        let all = (0..TOPICS).map(|it| message(&[format!("S.{it}").as_bytes(), value.as_bytes()]));
        let chunk = Vec::from_iter(all).concat().into();
        self.mesh.send_chunk(ORIGIN, self.publisher, &chunk);
        self.rounds += 1;
    }

    fn use_budget(&mut self) {
        while self.mesh.at(ORIGIN, |it, _| it.may_read(PUBLISHER)) {
            self.publish_round();
            assert!(self.accumulated() * 16 < BUDGET, "they take up the budget");
        }
    }

    fn accumulated(&self) -> usize {
        let stats = self.mesh.nodes[&ORIGIN].router().stats();
        self.rounds * TOPICS - stats.taken_messages as usize
    }

    /// Checks that the subscriber has all rounds in order, and that the budget is free again.
    #[track_caller]
    fn check(&mut self) {
        let mut values = BTreeMap::<_, Vec<_>>::new();
        for frames in self.mesh.read(RECEIVER, SUBSCRIBER) {
            let value = String::from_utf8_lossy(&frames[1]).into_owned();
            values.entry(frames[0].clone()).or_default().push(value);
        }
        let rounds = Vec::from_iter((0..self.rounds).map(|it| it.to_string()));
        assert_eq!(values.len(), TOPICS);
        values.values().for_each(|it| assert_eq!(*it, rounds));
        assert_eq!(self.mesh.nodes[&ORIGIN].router().stats().undone_bytes, 0);
    }
}

#[test]
fn a_backlog_forms_large_records_and_keeps_the_order_of_each_topic() {
    let mut flood = Flood::throttled();
    let (mut records, mut messages) = (0, 0);
    while flood.rounds < 100 {
        let mesh = &mut flood.mesh;
        while let Some(sent) = mesh.at(ORIGIN, |it, _| Machine::take_message(it, Instance(OTHER))) {
            if let Carried::PubSub(Message::Publish(batch, _)) = &sent {
                records += batch.headers.len() as u64;
                messages += batch.messages();
            }
            mesh.at(OTHER, |it, now| {
                Machine::handle_message(it, Instance(ORIGIN), sent, now)
            });
        }
        for (from, to) in flood.mesh.pairs() {
            flood.mesh.carry(from, to);
        }
        flood.use_budget();
    }
    assert!(messages > 10 * records, "{messages} in {records}");
    flood.mesh.carry_all();
    flood.check();
}

#[test]
fn messages_do_not_wait_once_the_backlog_is_gone() {
    let mut flood = Flood::throttled();
    flood.mesh.carry_all();
    flood.publish_round();
    assert_eq!(flood.accumulated(), 0);
}

#[test]
fn accumulated_messages_outlive_their_publisher_and_an_owner() {
    let mut flood = Flood::throttled();
    flood.mesh.input(ORIGIN, Input::ClientClosed(PUBLISHER));
    assert_eq!(flood.accumulated(), 0);
    flood.mesh.crash(OTHER);
    flood.mesh.update_views();
    flood.mesh.pass(Time::from_secs(3));
    flood.check();
}

#[test]
fn accumulated_messages_do_not_wait_long_for_a_stalled_node() {
    let mut flood = Flood::throttled();
    flood.mesh.separated.insert((ORIGIN, OTHER));
    flood.mesh.carry_all();
    assert!(flood.accumulated() > 0);
    flood.mesh.pass(TICK);
    assert_eq!(flood.accumulated(), 0);
}

#[test]
fn after_a_pause_accumulated_messages_wait_for_the_current_subscriptions() {
    let mut flood = Flood::throttled();
    let before = flood.accumulated();
    flood.mesh.wait(Time::from_secs(5));
    assert_eq!(flood.accumulated(), before);
    flood.mesh.pass(Time::from_secs(3));
    assert_eq!(flood.accumulated(), 0);
}

#[test]
fn a_drain_counts_accumulated_messages() {
    let flood = Flood::throttled();
    let left = flood.mesh.nodes[&ORIGIN].router().left();
    let messages: u64 = left.undone.values().map(|it| it.messages).sum();
    assert_eq!(messages as usize, flood.rounds * TOPICS);
}

#[test]
fn acked_and_large_messages_do_not_overtake_accumulated_ones() {
    let (dealer, large) = (ClientId(3), [b'x'; 5000]);
    let cases: [(_, &[&[u8]]); 2] = [
        (dealer, &[b"$zmesh.publish", b"id", b"S.7", b"acked"]),
        (PUBLISHER, &[b"S.7", &large]),
    ];
    for (client, frames) in cases {
        let Flood {
            mut mesh, rounds, ..
        } = Flood::throttled();
        mesh.open(ORIGIN, dealer, ClientKind::Dealer);
        mesh.send_frames(ORIGIN, client, frames);
        mesh.carry_all();
        let mut received = mesh.read(RECEIVER, SUBSCRIBER);
        received.retain(|it| it[0] == b"S.7");
        assert_eq!(received[rounds..], [&frames[frames.len() - 2..]]);
    }
}

#[test]
fn values_from_an_uplink_do_not_wait_for_larger_records() {
    let mut flood = Flood::idle();
    flood.publisher = ClientId(ClientId::INTERNAL.0 + 1);
    flood
        .mesh
        .open(ORIGIN, flood.publisher, ClientKind::Publisher);
    (0..3).for_each(|_| flood.publish_round());
    assert_eq!(flood.accumulated(), 0);
}
