//! Idempotency keys and tombstones fit into a node's memory.

use std::ops::Range;

use super::*;

const KEY_BYTES: usize = 150;

/// The memory limit of a node whose budget holds this many keys.
fn memory_for(keys: usize) -> Input<'static> {
    Input::Memory(Some(4 * keys * KEY_BYTES))
}

impl Stored {
    fn write_values(&mut self, ids: Range<usize>) {
        for id in ids.map(|it| it.to_string()) {
            let frames = ["$zmesh.publish", &id, "v", &id].map(str::as_bytes);
            self.mesh.send_frames(1, CLIENT, &frames);
        }
    }

    fn keys(&self, node: u64) -> usize {
        self.table_bytes(node, "keys") / KEY_BYTES
    }
}

#[test]
fn expired_keys_are_held_for_a_dead_host_only_while_they_fit() {
    let mut stored = Stored::new(3);
    stored.mesh.input(2, memory_for(2000));
    stored.kill(3);
    let mut held = Vec::new();
    for ids in [0..600, 600..1200] {
        stored.write_values(ids);
        stored.pass(150);
        held.push([1, 2].map(|it| stored.keys(it)));
    }
    assert_eq!(held, [[600, 600], [1200, 1000]]);
    assert!(!stored.mesh.nodes[&2].slows_writes());
}

#[test]
fn a_start_loads_no_more_expired_keys_than_fit() {
    let mut stored = Stored::new(3);
    stored.kill(3);
    stored.write_values(0..1200);
    stored.pass(150);
    let table = stored.kill(2);
    stored.kill(1);

    let node = stored.boot(table);
    stored.mesh.input(node, memory_for(400));
    let mut most = 0;
    for _ in 0..300 {
        stored.mesh.wait(Time::from_millis(50));
        most = most.max(stored.keys(node));
    }
    assert_eq!(most, 200);
}

#[test]
fn expired_keys_of_tasks_go_as_soon_as_they_no_longer_fit() {
    let mut stored = Stored::new(3);
    for node in [1, 2] {
        stored.mesh.input(node, memory_for(4000));
    }
    stored.kill(3);
    let push = |stored: &mut Stored, ids: Range<usize>| {
        for id in ids.map(|it| it.to_string()) {
            let frames = ["$zmesh.push", &id, "jobs", "x"].map(str::as_bytes);
            stored.mesh.send_frames(1, CLIENT, &frames);
        }
    };
    push(&mut stored, 0..600);
    stored.pass(150);
    assert_eq!([1, 2].map(|it| stored.keys(it)), [600; 2]);

    // These keys would fit, if the tasks took none of their room.
    push(&mut stored, 600..900);
    stored.pass(10);
    assert_eq!([1, 2].map(|it| stored.keys(it)), [300; 2]);
}

#[test]
fn writes_at_another_node_are_slowed_and_no_young_key_is_forgotten() {
    const BUDGET: usize = 20_000;
    let mut stored = Stored::new(2);
    stored.mesh.input(2, memory_for(BUDGET));
    let (mut written, mut acks) = (0, 0);
    for _ in 0..4 * 110 {
        if stored.mesh.at(1, |it, _| it.may_read(CLIENT)) {
            stored.write_values(written..written + 250);
            written += 250;
        }
        stored.pass_in_steps(1, Time::from_millis(250));
        acks += stored.mesh.read(1, CLIENT).len();
    }
    acks += stored.read(1).len();
    assert!((BUDGET * 4 / 5..=BUDGET).contains(&written), "{written}");
    assert_eq!([acks, stored.keys(2)], [written; 2]);
    let slowing = |stored: &Stored| [1, 2].map(|it| stored.mesh.nodes[&it].slows_writes());
    assert_eq!(slowing(&stored), [false, true]);

    stored.pass(60);
    assert_eq!(slowing(&stored), [false, false]);
    stored.write_values(written..written + 1000);
    assert!(stored.mesh.at(1, |it, _| it.may_read(CLIENT)));
}

#[test]
fn keys_give_up_to_half_of_their_budget_to_tasks_and_replicas() {
    for (task_bytes, slows) in [(100, false), (2000 * KEY_BYTES, true)] {
        let mut stored = Stored::new(2);
        stored.send(1, &["$zmesh.push", "task", "jobs", &"x".repeat(task_bytes)]);
        for node in [1, 2] {
            stored.mesh.input(node, memory_for(2000));
        }
        stored.write_values(0..800);
        stored.pass(1);
        for node in stored.mesh.nodes.values() {
            assert_eq!(node.slows_writes(), slows);
            let tables = node.tables();
            let keys = tables.iter().find(|it| it.table == "keys").unwrap();
            assert_eq!(keys.budget == 1000 * KEY_BYTES, slows, "{keys:?}");
        }
    }
}

#[test]
fn a_worker_that_writes_is_slowed_too_but_is_read_every_second() {
    let mut stored = Stored::new(1);
    stored.send(1, &["$zmesh.push", "task", "jobs", "task"]);
    stored.send(1, &["$zmesh.work", "jobs", "1"]);
    stored.mesh.input(1, memory_for(2000));
    stored.write_values(0..1600);
    stored.pass(1);
    assert!(stored.mesh.nodes[&1].slows_writes());

    stored.write_values(1600..1900);
    let may_read = |stored: &mut Stored| stored.mesh.at(1, |it, _| it.may_read(CLIENT));
    assert!(!may_read(&mut stored));
    stored.pass(1);
    assert!(may_read(&mut stored));
}

#[test]
fn clients_that_write_once_take_turns_while_writes_are_slowed() {
    let mut stored = Stored::new(1);
    let last_of_200 = |stored: &mut Stored| {
        let turns = (0..200).map(|_| stored.mesh.at(1, Core::take_write_turn));
        turns.max().unwrap()
    };
    stored.mesh.input(1, memory_for(2000));
    assert_eq!(last_of_200(&mut stored), Time::ZERO);

    stored.write_values(0..1600);
    stored.pass(1);
    // The rate is 64 writes a second, and the credit half a second.
    assert_eq!(last_of_200(&mut stored), Time::from_millis(2625));
}

#[test]
fn partitions_show_their_memory_and_forget_departed_origins() {
    let mut stored = Stored::new(2);
    for node in [1, 2] {
        stored.send(node, &["$zmesh.publish", "id", "v", &node.to_string()]);
    }
    stored.pass(20);
    let before = stored.table_bytes(1, "partitions");
    stored.leave(2);
    stored.pass_in_steps(300, Time::from_secs(30));
    let after = stored.table_bytes(1, "partitions");
    assert!(0 < after && after < before, "{before} {after}");
}

#[test]
fn tombstones_that_go_early_are_counted_and_reported() {
    let mut stored = Stored::new(1);
    let tombstones = |stored: &Stored| stored.mesh.nodes[&1].values().tombstones();
    let delete_topics = |stored: &mut Stored, topics: Range<usize>| {
        for topic in topics.map(|it| format!("v{it:0>1000}")) {
            for (id, value) in [("set", "x"), ("delete", "")] {
                let id = format!("{id}{}", &topic[990..]);
                let frames = ["$zmesh.publish", &id, &topic, value].map(str::as_bytes);
                stored.mesh.send_frames(1, CLIENT, &frames);
            }
            stored.pass_in_steps(1, Time::from_millis(1));
        }
        stored.pass(150);
        tombstones(stored)
    };
    let few = delete_topics(&mut stored, 0..100);
    assert!(few.bytes > 0 && few.dropped == 0 && !few.are_dropping);
    let many = delete_topics(&mut stored, 100..2000);
    assert!(many.bytes <= many.budget && many.dropped > 0 && many.are_dropping);
    stored.pass(600);
    assert!(!tombstones(&stored).are_dropping);
}

#[test]
fn subscribed_prefixes_take_at_most_an_eighth_of_the_memory() {
    const SUBSCRIBER: ClientId = ClientId(2);
    let mut stored = Stored::new(1);
    stored.mesh.input(1, Input::Memory(Some(8 * 20_000)));
    stored.mesh.open(1, SUBSCRIBER, ClientKind::Subscriber);
    let is_taken = |number: &usize| {
        let prefix = format!("{number:x<200}");
        let subscribe = |it: &mut Core, now| it.subscribe(SUBSCRIBER, prefix.as_bytes(), now);
        stored.mesh.at(1, subscribe).is_ok()
    };
    assert_eq!((0..200).take_while(is_taken).count(), 100);
    assert_eq!(stored.table_bytes(1, "prefixes"), 20_000);
}
