//! A client that is connected to several nodes under one name: one of them delivers, and another
//! takes over without a loss.

mod overflows;
mod reconnects;
mod terms;
mod three_nodes;

use std::collections::BTreeMap;
use std::time::Duration;

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::settings::TopicRule;

use super::message::{Got, READY, Stamp, TOPICS, read};
use super::plan::Plan;
use super::world::{A, B, C, World};
use crate::support::{is_fetch, nothing};

/// A program whose SUB socket is connected to several nodes.
#[derive(Default)]
struct Program {
    connections: BTreeMap<u64, Connection>,
    /// How often it received each message.
    received: BTreeMap<Stamp, u32>,
    confirmations: usize,
    /// The marks of terms, with their nodes.
    marks: Vec<(u64, Option<u64>)>,
}

struct Connection {
    client: ClientId,
    /// Segments that have arrived.
    segments: u64,
    /// Whether data arrives from the node, and acks there.
    is_up: bool,
}

impl Program {
    /// Connects to these nodes, and waits until one of them delivers.
    fn connect(world: &mut World, nodes: &[u64]) -> Self {
        let mut program = Self::default();
        for node in nodes {
            program.connect_to(world, *node);
        }
        program.run(world, Duration::from_secs(1));
        assert_eq!(program.delivering(world).len(), 1);
        program
    }

    fn connect_to(&mut self, world: &mut World, node: u64) {
        let client = world.open(node, ClientKind::Subscriber);
        for prefix in ["", "$zmesh.client.desk"] {
            world.mesh.subscribe(node, client, prefix.as_bytes());
        }
        let connection = Connection {
            client,
            segments: 0,
            is_up: true,
        };
        self.connections.insert(node, connection);
    }

    /// Lets the mesh run, and reads.
    fn run(&mut self, world: &mut World, time: Time) {
        let until = world.mesh.now + time;
        while world.mesh.now < until {
            world.step();
            self.read(world);
        }
    }

    /// Reads everything that the nodes deliver, and acks it.
    fn read(&mut self, world: &mut World) {
        for (node, connection) in &mut self.connections {
            if !connection.is_up || !world.mesh.nodes.contains_key(node) {
                continue;
            }
            let client = connection.client;
            let next = |it: &mut Core, now| it.take_segment(client, now);
            while let Some(segment) = world.mesh.at(*node, next) {
                connection.segments += 1;
                for got in read(segment.bytes()) {
                    match got {
                        Got::Message(stamp) => *self.received.entry(stamp).or_default() += 1,
                        Got::Term(number) => self.marks.push((*node, number)),
                        Got::Ready(_) => self.confirmations += 1,
                    }
                }
                let acked = Input::ClientAcked(client, connection.segments);
                world.mesh.input(*node, acked);
            }
        }
    }

    /// The nodes that deliver.
    fn delivering(&self, world: &World) -> Vec<u64> {
        let delivers = |(node, connection): &(&u64, &Connection)| {
            let core = world.mesh.nodes.get(node);
            let stats = core.and_then(|it| it.router().client_stats(connection.client));
            stats.and_then(|it| it.name) == Some((b"desk".to_vec(), true))
        };
        let connections = self.connections.iter().filter(delivers);
        connections.map(|(node, _)| *node).collect()
    }

    /// How many messages arrived, and how many of them more than once.
    fn counts(&self) -> (usize, usize) {
        let again = self.received.values().filter(|count| **count > 1);
        (self.received.len(), again.count())
    }
}

/// Publishes a message on each topic at each node, and returns their number.
fn publish(world: &mut World) -> usize {
    world.publish_everything();
    world.publishers.len() * TOPICS.len()
}

/// Publishes one message at C.
fn publish_at_c(world: &mut World) {
    let publisher = world.publishers.iter().position(|it| it.node == C);
    assert!(world.publish_on(publisher.expect("each node has one"), 0));
}

fn plans() -> [Plan; 2] {
    [Plan::direct(), Plan::ordered()]
}

#[test]
fn each_message_arrives_once() {
    for plan in plans() {
        let mut world = World::new(&plan);
        let mut program = Program::connect(&mut world, &[A, B]);
        let mut count = 0;
        for _ in 0..50 {
            count += publish(&mut world);
            program.run(&mut world, Duration::from_millis(40));
        }
        program.run(&mut world, Duration::from_secs(1));
        assert_eq!(program.counts(), (count, 0));
        for node in [A, B] {
            let stats = world.router(node).stats();
            assert_eq!(stats.unaccounted(), [0; 3]);
            assert_eq!(
                stats.queued_messages, 0,
                "{node:?} keeps no delivered message"
            );
        }
    }
}

#[test]
fn the_other_node_takes_over_when_one_crashes() {
    for plan in plans() {
        let mut world = World::new(&plan);
        let mut program = Program::connect(&mut world, &[A, B]);
        let mut count = publish(&mut world);
        program.run(&mut world, Duration::from_secs(1));
        let victim = program.delivering(&world)[0];
        // Both nodes have these messages, but neither has delivered them.
        program.connections.get_mut(&victim).unwrap().is_up = false;
        world.publishers.retain(|it| it.node == C);
        count += publish(&mut world);
        world.seconds_later(1);
        assert_eq!(program.counts(), (count - TOPICS.len(), 0));
        world.crash(victim);
        program.run(&mut world, Duration::from_secs(1));
        assert_eq!(program.counts(), (count, 0));
    }
}

#[test]
fn a_node_that_was_cut_off_does_not_deliver_again() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let victim = program.delivering(&world)[0];
    let others: Vec<u64> = [A, B, C].into_iter().filter(|it| *it != victim).collect();
    world.publishers.retain(|it| it.node == C);
    let until = world.mesh.now + Duration::from_secs(8);
    world.mesh.cut_off(victim, &others, until);
    program.connections.get_mut(&victim).unwrap().is_up = false;
    let mut count = publish(&mut world);
    program.run(&mut world, Duration::from_secs(3));
    assert_eq!(
        program.counts(),
        (count, 0),
        "the other node has taken over"
    );
    while world.mesh.now < until {
        count += publish(&mut world);
        program.run(&mut world, Duration::from_millis(100));
    }
    program.connections.get_mut(&victim).unwrap().is_up = true;
    for _ in 0..50 {
        count += publish(&mut world);
        program.run(&mut world, Duration::from_millis(100));
    }
    assert_eq!(program.counts(), (count, 0));
    assert_eq!(program.delivering(&world).len(), 1);
}

#[test]
fn an_earlier_silence_does_not_delay_a_takeover() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let victim = program.delivering(&world)[0];
    let others: Vec<u64> = [A, B, C].into_iter().filter(|it| *it != victim).collect();
    world.publishers.retain(|it| it.node == C);
    let until = world.mesh.now + Duration::from_millis(1100);
    world.mesh.cut_off(victim, &others, until);
    program.run(&mut world, Duration::from_secs(5));
    assert_eq!(program.delivering(&world), [victim]);
    world.mesh.cut_off(victim, &others, Time::MAX);
    program.connections.get_mut(&victim).unwrap().is_up = false;
    let count = publish(&mut world);
    program.run(&mut world, Duration::from_secs(3));
    assert_eq!(program.counts(), (count, 0));
}

#[test]
fn a_subscription_that_becomes_ready_while_its_node_confirms_its_tenure_is_reported() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let node = program.delivering(&world)[0];
    world.mesh.wait(Duration::from_millis(1500));
    assert_eq!(program.delivering(&world).len(), 0, "it has stood still");
    let client = program.connections[&node].client;
    world.mesh.subscribe(node, client, READY.as_bytes());
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(
        (program.delivering(&world)[0], program.confirmations),
        (node, 1)
    );
}

#[test]
fn a_node_that_stops_hands_over_without_a_duplicate() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let leaving = program.delivering(&world)[0];
    let mut count = 0;
    for round in 0..100 {
        if round == 50 {
            world.mesh.input(leaving, Input::Withdrawal);
        }
        count += publish(&mut world);
        program.run(&mut world, Duration::from_millis(20));
    }
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(program.counts(), (count, 0));
    assert!(!program.delivering(&world).contains(&leaving));
    let client = program.connections[&leaving].client;
    assert!(world.router(leaving).is_free(client));
}

#[test]
fn a_second_connection_with_the_same_name_replaces_the_first() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let node = program.delivering(&world)[0];
    let before = program.connections[&node].client;
    program.connect_to(&mut world, node);
    world.mesh.input(node, Input::ClientClosed(before));
    let count = publish(&mut world);
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(program.counts(), (count, 0));
    assert_ne!(
        program.delivering(&world),
        [node],
        "the other node has all messages"
    );
}

#[test]
fn a_client_that_returns_at_once_gets_the_messages_in_the_queue_of_the_other_node() {
    for plan in plans() {
        let mut world = World::new(&plan);
        let mut program = Program::connect(&mut world, &[A, B]);
        program.run(&mut world, Duration::from_secs(1));
        let node = program.delivering(&world)[0];
        program.connections.get_mut(&node).unwrap().is_up = false;
        let count = publish(&mut world);
        world.seconds_later(1);
        let before = program.connections[&node].client;
        world.mesh.input(node, Input::ClientClosed(before));
        program.connect_to(&mut world, node);
        program.run(&mut world, Duration::from_secs(5));
        assert_eq!(program.counts(), (count, 0));
    }
}

#[test]
fn a_message_that_the_delivering_node_never_got_does_not_block_the_queue_of_the_other_one() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let node = program.delivering(&world)[0];
    let client = program.connections[&node].client;
    world.mesh.input(node, Input::Unsubscribe(client, b""));
    publish_at_c(&mut world);
    program.run(&mut world, Duration::from_secs(1));
    world.mesh.subscribe(node, client, b"");
    program.run(&mut world, Duration::from_secs(1));
    world.publishers.retain(|it| it.node != C);
    let mut count = 0;
    for _ in 0..100 {
        count += publish(&mut world);
        program.run(&mut world, Duration::from_secs(1));
    }
    assert_eq!(program.counts(), (count, 0));
    for node in [A, B] {
        let stats = world.router(node).stats();
        assert_eq!(stats.queued_messages, 0, "{node:?} releases its queue");
    }
}

#[test]
fn messages_of_a_node_that_has_gone_are_kept_for_a_client_that_reads_late() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let node = program.delivering(&world)[0];
    program.connections.get_mut(&node).unwrap().is_up = false;
    publish_at_c(&mut world);
    world.seconds_later(1);
    world.crash(C);
    world.seconds_later(100);
    world.crash(node);
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(program.counts(), (1, 0));
}

#[test]
fn a_node_that_stops_does_not_hand_over_while_the_client_reads_kept_messages() {
    let mut plan = Plan::direct();
    plan.topics = vec![TopicRule {
        keep: 1,
        ..TopicRule::new("a")
    }];
    let mut world = World::new(&plan);
    // No other owner answers, so the client does not read everything.
    world.mesh.intercept = |_, _, message| {
        if is_fetch(message) {
            *message = nothing();
        }
    };
    let mut program = Program::connect(&mut world, &[A, B]);
    let leaving = program.delivering(&world)[0];
    world.mesh.input(leaving, Input::Withdrawal);
    program.run(&mut world, Duration::from_secs(5));
    assert_eq!(program.delivering(&world), [leaving]);
}

#[test]
fn a_node_that_is_replaced_delivers_what_the_other_one_never_had() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[B]);
    world.publishers.retain(|it| it.node == C);
    program.connections.get_mut(&B).unwrap().is_up = false;
    let mut count = publish(&mut world);
    world.seconds_later(1);
    program.connect_to(&mut world, A);
    program.run(&mut world, Duration::from_secs(2));
    world
        .mesh
        .cut_off(B, &[A, C], world.mesh.now + Duration::from_secs(4));
    count += publish(&mut world);
    program.run(&mut world, Duration::from_secs(6));
    assert_eq!(program.delivering(&world), [A]);
    program.connections.get_mut(&B).unwrap().is_up = true;
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(program.counts(), (count, 0));
}

#[test]
fn a_node_that_lost_the_other_one_for_long_does_not_deliver_again() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    world.publishers.retain(|it| it.node == C);
    let victim = program.delivering(&world)[0];
    let other = if victim == A { B } else { A };
    // Longer than their session lasts. Both still get all messages of C.
    world
        .mesh
        .cut_off(victim, &[other], world.mesh.now + Duration::from_secs(30));
    program.connections.get_mut(&victim).unwrap().is_up = false;
    let mut count = 0;
    for _ in 0..32 {
        count += publish(&mut world);
        program.run(&mut world, Duration::from_secs(1));
    }
    program.connections.get_mut(&victim).unwrap().is_up = true;
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(program.counts(), (count, 0));
}
