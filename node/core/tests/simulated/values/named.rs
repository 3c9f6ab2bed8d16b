//! Programs that read kept messages under one name at two nodes.

mod snapshots;

use std::collections::BTreeMap;

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{ClientId, Instance, Time};

use super::reading::{DYING, NEXT, Nodes, READER, TICK, TOPICS, keep_one};
use crate::support::{is_fetch, messages, nothing, plain_rules, wide_limits};

/// How a program names itself.
const NAME: &[u8] = b"$zmesh.client.desk";

/// A program whose SUB socket is connected to several nodes.
#[derive(Default)]
struct Program {
    /// Its connections, and how many segments have arrived at each.
    connections: BTreeMap<u64, (ClientId, u64)>,
}

impl Program {
    /// Connects to a node, which closes an earlier connection with this name.
    fn connect(&mut self, mesh: &mut Nodes, node: u64, client: u32) {
        let client = ClientId(client);
        mesh.open(node, client, ClientKind::Subscriber);
        for prefix in [NAME, b""] {
            mesh.subscribe(node, client, prefix);
        }
        if let Some((former, _)) = self.connections.insert(node, (client, 0)) {
            mesh.input(node, Input::ClientClosed(former));
        }
        mesh.carry_all();
    }

    /// Reads and acks everything, and returns the last frames of the messages.
    fn read(&mut self, mesh: &mut Nodes) -> Vec<String> {
        let mut received = Vec::new();
        for (node, (client, segments)) in &mut self.connections {
            while let Some(core) = mesh.nodes.get_mut(node)
                && let Some(segment) = core.take_segment(*client, mesh.now)
            {
                *segments += 1;
                received.extend(messages(segment.bytes()));
                mesh.input(*node, Input::ClientAcked(*client, *segments));
                mesh.carry_all();
            }
        }
        let last = |it: Vec<Vec<u8>>| String::from_utf8_lossy(&it[it.len() - 1]).into_owned();
        received.into_iter().map(last).collect()
    }

    /// Lets time pass, and reads.
    fn run(&mut self, mesh: &mut Nodes, seconds: u64) -> Vec<String> {
        let (mut received, until) = (Vec::new(), mesh.now + Time::from_secs(seconds));
        while mesh.now < until {
            mesh.pass(TICK);
            received.extend(self.read(mesh));
        }
        received
    }
}

/// A program that has read all values at `DYING`, which delivers.
fn start() -> (Nodes, Program) {
    let (mut mesh, mut program) = (Nodes::with_values(), Program::default());
    program.connect(&mut mesh, DYING, 10);
    assert_eq!(program.run(&mut mesh, 2), vec!["value"; TOPICS]);
    program.connect(&mut mesh, READER, 11);
    assert_eq!(program.run(&mut mesh, 2), [""; 0]);
    (mesh, program)
}

/// The same, after so long that a takeover repeats no values.
fn settled() -> (Nodes, Program) {
    let (mut mesh, mut program) = start();
    program.run(&mut mesh, 121);
    (mesh, program)
}

/// Cuts a node off from the others, but not from the program.
fn isolate(mesh: &mut Nodes, node: u64) {
    let rest = Vec::from_iter(mesh.ids().into_iter().filter(|it| *it != node));
    mesh.cut_off(node, &rest, Time::MAX);
    mesh.view_of(node, &[node], &[node]);
    rest.iter()
        .for_each(|it| mesh.view_of(*it, &rest[..], &rest[..]));
}

fn heal(mesh: &mut Nodes) {
    mesh.cuts.clear();
    mesh.move_links();
    mesh.update_views();
}

/// `DYING` crashes, and the others notice it.
fn crash(mesh: &mut Nodes) {
    let rest = [READER, NEXT];
    mesh.crash(DYING);
    rest.iter().for_each(|it| mesh.view_of(*it, &rest, &rest));
    mesh.carry_all();
}

#[test]
fn a_takeover_after_a_broken_connection_repeats_no_value() {
    let (mut mesh, mut program) = start();
    program.connect(&mut mesh, READER, 12);
    assert_eq!(program.run(&mut mesh, 121), [""; 0]);
    crash(&mut mesh);
    assert_eq!(program.run(&mut mesh, 2), [""; 0]);
}

#[test]
fn a_node_that_reads_values_again_leaves_no_new_message_out() {
    let (mut mesh, mut program) = start();
    program.connect(&mut mesh, READER, 12);
    assert_eq!(program.run(&mut mesh, 2), [""; 0]);
    // With this much in its queue, the node does not begin to read.
    mesh.publish(NEXT, "1", &"x".repeat(300 << 10));
    crash(&mut mesh);
    mesh.pass(Time::from_secs(3));
    let new = ["1", "2", "3"];
    new.iter().for_each(|it| mesh.publish(NEXT, "2", it));
    let received = program.run(&mut mesh, 2);
    assert!(new.iter().all(|it| received.iter().any(|got| got == it)));
}

#[test]
fn a_program_that_restarts_reads_the_values_again() {
    let (mut mesh, mut program) = start();
    // The host of the former process has died.
    let (former, _) = program.connections.remove(&DYING).expect("it is connected");
    program.connect(&mut mesh, READER, 12);
    mesh.publish(NEXT, "new", "");
    mesh.carry_all();
    let core = mesh.nodes.get_mut(&DYING).expect("it lives");
    assert!(core.take_segment(former, mesh.now).is_some());
    assert_eq!(program.run(&mut mesh, 2), [""; 0]);
    mesh.input(DYING, Input::ClientSilent(former));
    let mut received = program.run(&mut mesh, 2);
    received.retain(|it| it == "value");
    assert_eq!(received.len(), TOPICS);
}

#[test]
fn a_client_that_gives_up_its_name_reads_the_values() {
    let (mut mesh, mut program) = (Nodes::with_values(), Program::default());
    program.connect(&mut mesh, DYING, 10);
    mesh.pass(Time::from_secs(2));
    program.connect(&mut mesh, READER, 11);
    program.connections.remove(&DYING);
    assert_eq!(program.run(&mut mesh, 2), [""; 0]);
    mesh.input(READER, Input::Unsubscribe(ClientId(11), NAME));
    mesh.carry_all();
    assert_eq!(program.read(&mut mesh), vec!["value"; TOPICS]);
}

#[test]
fn a_node_that_stops_while_a_client_reads_values_hands_over_without_a_loss() {
    let (mut mesh, mut program) = (Nodes::with_values(), Program::default());
    // The node does not read all of this ahead.
    for topic in 0..TOPICS {
        mesh.publish(READER, &topic.to_string(), &"x".repeat(19 << 10));
        mesh.carry_all();
    }
    program.connect(&mut mesh, DYING, 10);
    mesh.pass(Time::from_secs(2));
    program.connect(&mut mesh, READER, 11);
    mesh.pass(Time::from_secs(2));
    mesh.input(DYING, Input::Withdrawal);
    for value in ["first", "last"] {
        for topic in 0..TOPICS {
            mesh.publish(NEXT, &topic.to_string(), value);
        }
    }
    mesh.carry_all();
    let received = program.run(&mut mesh, 5);
    let count = |value: &str| received.iter().filter(|it| *it == value).count();
    assert_eq!(count("first"), TOPICS);
    assert!(count("last") >= TOPICS);
    assert!(mesh.nodes[&DYING].router().is_free(ClientId(10)));
}

#[test]
fn a_program_that_succeeds_one_at_another_node_reads_the_values_once() {
    for hangs in [false, true] {
        let (mut mesh, mut program) = start();
        let (former, _) = program.connections.remove(&DYING).expect("it is connected");
        mesh.publish(NEXT, "0", "new");
        mesh.carry_all();
        let core = mesh.nodes.get_mut(&DYING).expect("it lives");
        assert!(core.take_segment(former, mesh.now).is_some());
        assert_eq!(program.run(&mut mesh, 1), [""; 0]);
        match hangs {
            true => mesh.input(DYING, Input::ClientSilent(former)),
            false => mesh.input(DYING, Input::ClientClosed(former)),
        }
        let mut expected = vec!["value"; TOPICS];
        expected[0] = "new";
        assert_eq!(program.run(&mut mesh, 3), expected);
    }
}

#[test]
fn a_drain_repeats_no_value() {
    let (mut mesh, mut program) = start();
    let (all, rest) = ([READER, DYING, NEXT], [READER, NEXT]);
    all.iter().for_each(|it| mesh.view_of(*it, &all[..], &rest));
    mesh.input(DYING, Input::Withdrawal);
    assert_eq!(program.run(&mut mesh, 3), [""; 0]);
    mesh.publish(NEXT, "0", "new");
    assert_eq!(program.run(&mut mesh, 1), ["new"]);
    assert!(mesh.nodes[&DYING].router().is_free(ClientId(10)));
}

#[test]
fn a_value_that_a_crashed_node_has_dropped_arrives_from_the_next() {
    let (mut mesh, mut program) = start();
    let limits = wide_limits();
    let mut rules = plain_rules(&limits);
    let topics = [keep_one()];
    (rules.topics, rules.queue.bytes) = (&topics, 1);
    mesh.input(DYING, Input::Rules(rules));
    // Topics with one key share a stream, so the last message hides the dropped one.
    mesh.publish(NEXT, "a 1", "first");
    mesh.carry_all();
    mesh.publish(NEXT, "a 2", "dropped");
    mesh.carry_all();
    mesh.intercept = |_, (from, _), message| {
        if from == DYING && is_fetch(message) {
            *message = nothing();
        }
    };
    assert_eq!(program.read(&mut mesh), ["first"]);
    mesh.publish(NEXT, "a 1", "last");
    mesh.carry_all();
    assert_eq!(program.read(&mut mesh), ["last"]);
    crash(&mut mesh);
    mesh.input(READER, Input::LinkRefused(Instance(DYING)));
    mesh.input(NEXT, Input::LinkRefused(Instance(DYING)));
    let mut received = Vec::new();
    for _ in 0..20 {
        mesh.wait(TICK);
        mesh.carry_all();
        received.extend(program.read(&mut mesh));
    }
    assert!(received.iter().any(|it| it == "dropped"), "{received:?}");
}

#[test]
fn a_successor_that_stands_by_gets_the_values_when_the_other_node_crashes() {
    let (mut mesh, mut program) = start();
    crash(&mut mesh);
    for node in [READER, NEXT] {
        mesh.input(node, Input::LinkRefused(Instance(DYING)));
    }
    assert_eq!(program.run(&mut mesh, 5), vec!["value"; TOPICS]);
}

#[test]
fn a_value_that_waits_in_the_socket_of_a_cut_off_node_is_not_the_last_one() {
    // The node keeps its tenure, gives it up, or takes over again after that.
    for gives_up in [None, Some(0), Some(5)] {
        let (mut mesh, mut program) = settled();
        isolate(&mut mesh, READER);
        program.run(&mut mesh, 5);
        let (client, segments) = program
            .connections
            .remove(&READER)
            .expect("it is connected");
        mesh.publish(READER, "0", "late");
        program.run(&mut mesh, 1);
        assert!(
            mesh.at(READER, |it, now| it.take_segment(client, now))
                .is_some()
        );
        mesh.publish(NEXT, "0", "later");
        assert_eq!(program.run(&mut mesh, 1), ["later"]);
        if let Some(seconds) = gives_up {
            mesh.input(READER, Input::ClientSilent(client));
            program.run(&mut mesh, seconds);
        }
        heal(&mut mesh);
        program.run(&mut mesh, 1);
        mesh.input(READER, Input::ClientAcked(client, segments + 1));
        program.connections.insert(READER, (client, segments + 1));
        let received = program.run(&mut mesh, 10);
        assert_eq!(
            received.last().map(String::as_str),
            Some("later"),
            "{gives_up:?}"
        );
    }
}

#[test]
fn a_superseded_message_does_not_shift_the_position_of_a_named_client() {
    let (mut mesh, mut program) = settled();
    isolate(&mut mesh, NEXT);
    program.run(&mut mesh, 1);
    for (node, topic, value) in [
        (NEXT, "a 1", "late"),
        (NEXT, "a 2", "other"),
        (READER, "a 1", "later"),
    ] {
        mesh.publish(node, topic, value);
        mesh.pass(TICK);
    }
    heal(&mut mesh);
    assert_eq!(program.run(&mut mesh, 8), ["later", "other"]);
    crash(&mut mesh);
    assert_eq!(program.run(&mut mesh, 2), [""; 0]);
}

#[test]
fn a_cut_of_the_node_that_stands_by_repeats_no_value() {
    let (mut mesh, mut program) = settled();
    isolate(&mut mesh, READER);
    program.run(&mut mesh, 5);
    mesh.publish(NEXT, "0", "new");
    assert_eq!(program.run(&mut mesh, 1), ["new"]);
    heal(&mut mesh);
    assert_eq!(program.run(&mut mesh, 10), [""; 0]);
}
