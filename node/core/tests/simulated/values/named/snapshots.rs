//! The snapshots of watchers.

use zmesh_core::core::{ClientKind, Input, Rules};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::names::CURRENT_TOPIC;
use zmesh_core::wire::pubsub::{Message, Position};
use zmesh_core::wire::{Carried, MessageSeq, PartitionId, StreamId};

use super::{DYING, NEXT, Nodes, Program, READER, TOPICS, crash, isolate, keep_one, settled};
use crate::support::{plain_rules, wide_limits};

const WATCHER: ClientId = ClientId(20);

fn snapshot(values: usize, marks: usize) -> Vec<&'static str> {
    [
        vec!["begin"],
        vec!["value"; values],
        vec!["complete"; marks],
    ]
    .concat()
}

/// A watcher without a name.
fn watch(mesh: &mut Nodes) -> Program {
    mesh.open(READER, WATCHER, ClientKind::Subscriber);
    for prefix in [CURRENT_TOPIC, b""] {
        mesh.subscribe(READER, WATCHER, prefix);
    }
    let connections = [(READER, (WATCHER, 0))].into();
    Program { connections }
}

#[test]
fn a_takeover_brings_a_snapshot_whose_last_mark_repeats() {
    let (mut mesh, mut program) = settled();
    for (node, client) in [(DYING, 10), (READER, 11)] {
        mesh.subscribe(node, ClientId(client), CURRENT_TOPIC);
    }
    assert_eq!(program.run(&mut mesh, 3), snapshot(TOPICS, 3));
    mesh.publish(NEXT, "1", "");
    mesh.carry_all();
    assert_eq!(program.run(&mut mesh, 1), ["", "complete"]);
    crash(&mut mesh);
    let received = program.run(&mut mesh, 5);
    assert_eq!(received[..TOPICS + 2], snapshot(TOPICS - 1, 2));
}

#[test]
fn a_small_queue_drops_no_part_of_a_snapshot() {
    let (mut mesh, mut limits) = (Nodes::with_values(), wide_limits());
    limits.router.queue.bytes = 200;
    let rules = Rules {
        topics: &[keep_one()],
        ..plain_rules(&limits)
    };
    mesh.input(READER, Input::Rules(rules));
    let mut program = watch(&mut mesh);
    assert_eq!(program.run(&mut mesh, 3), snapshot(TOPICS, 1));
}

#[test]
fn a_watcher_gets_another_snapshot_when_it_asks() {
    let mut mesh = Nodes::with_values();
    let mut program = watch(&mut mesh);
    program.run(&mut mesh, 1);
    mesh.input(READER, Input::Unsubscribe(WATCHER, CURRENT_TOPIC));
    mesh.subscribe(READER, WATCHER, CURRENT_TOPIC);
    assert_eq!(program.run(&mut mesh, 3), snapshot(TOPICS, 1));
}

#[test]
fn new_owners_bring_a_snapshot_only_if_values_expire_in_silence() {
    for keep_for in [None, Some(Time::from_secs(3))] {
        let (mut mesh, mut topics) = (Nodes::with_values(), [keep_one()]);
        topics[0].keep_for = keep_for;
        for node in mesh.ids() {
            let (topics, rules) = (&topics, plain_rules(&wide_limits()));
            mesh.input(node, Input::Rules(Rules { topics, ..rules }));
        }
        let mut program = watch(&mut mesh);
        assert_eq!(program.run(&mut mesh, 4), snapshot(TOPICS, 1));
        crash(&mut mesh);
        let mut marks = program.run(&mut mesh, 3);
        marks.retain(|it| !it.is_empty());
        assert_eq!(marks, keep_for.map_or_else(Vec::new, |_| snapshot(0, 1)));
    }
}

#[test]
fn a_node_that_is_cut_off_repeats_no_value() {
    let (mut mesh, mut program) = settled();
    mesh.subscribe(READER, ClientId(11), CURRENT_TOPIC);
    mesh.cut_off(READER, &[DYING, NEXT], Time::MAX);
    let mut received = program.run(&mut mesh, 4);
    isolate(&mut mesh, READER);
    received.extend(program.run(&mut mesh, 20));
    assert_eq!(received, ["begin", "pending"]);
}

/// As after a merge, the value reaches its owner only after the snapshot.
#[test]
fn a_value_that_another_node_has_delivered_before_a_snapshot_comes_again() {
    let (mut mesh, mut program) = settled();
    mesh.subscribe(READER, ClientId(11), CURRENT_TOPIC);
    mesh.intercept = |_, _, message| {
        if let Carried::PubSub(Message::Clients(states)) = message {
            let stream = (
                Instance(NEXT),
                StreamId::values(PartitionId::of_topic(b"1")),
            );
            states[0].received.push((
                stream,
                Position {
                    last: MessageSeq::new(99),
                    messages: 1,
                },
            ));
        }
    };
    program.run(&mut mesh, 1);
    crash(&mut mesh);
    assert!(program.run(&mut mesh, 5).contains(&"complete".into()));
    mesh.publish(NEXT, "1", "new");
    let received = program.run(&mut mesh, 3);
    assert!(
        received
            .iter()
            .skip_while(|it| *it != "begin")
            .any(|it| it == "new")
    );
}
