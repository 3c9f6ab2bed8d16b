//! Nodes that are paused for so long that the others declare them dead, and then return. They have
//! not noticed anything themselves.

use std::collections::BTreeSet;
use std::time::Duration;

use zmesh_core::mesh::Instance;
use zmesh_core::queues::Limits;

use super::net::{Net, nodes, owners};
use crate::mesh::Machine;

/// The owner of the queue `jobs` in a mesh of three, the node of its replica, and the third node.
fn roles() -> [u64; 3] {
    let owners = owners("jobs", &nodes(3));
    [owners[0], owners[1], owners[2]]
}

/// Pauses a node of three. The others declare it dead, and go on for some seconds.
fn pause(net: &mut Net, paused: u64, mut go_on: impl FnMut(&mut Net)) {
    let others: BTreeSet<u64> = nodes(3).into_iter().filter(|it| *it != paused).collect();
    others.iter().for_each(|it| net.view(*it, &others));
    for _ in 0..60 {
        net.now += Duration::from_millis(100);
        for node in &others {
            net.at(*node, |it, now| it.handle_timeout(now));
        }
        for from in &others {
            others.iter().filter(|to| *to != from).for_each(|to| {
                net.carry(*from, *to);
            });
        }
        go_on(net);
    }
}

/// The others see that a paused node is alive. They replace their links to it.
fn resume(net: &mut Net, paused: u64) {
    for node in nodes(3).into_iter().filter(|it| *it != paused) {
        net.view(node, &nodes(3));
        net.link(node, paused);
    }
}

/// A client does all tasks that it has got. Returns their ids and bodies.
fn finish_tasks(net: &mut Net, node: u64, client: u32) -> Vec<[String; 2]> {
    let tasks = net.receive(node, client);
    for [id, _] in &tasks {
        net.send(node, client, &["$zmesh.done", id]);
    }
    tasks
}

#[test]
fn a_worker_gets_more_tasks_after_the_owner_was_paused() {
    let mut net = Net::new(3, Limits::default());
    let [owner, next, other] = roles();
    net.send(other, 7, &["$zmesh.work", "jobs", "1"]);
    net.push(owner, 1, "jobs", b"a");
    net.carry_all();
    let mut done = Vec::new();
    net.push(next, 1, "jobs", b"b");
    pause(&mut net, owner, |net| {
        done.extend(finish_tasks(net, other, 7))
    });
    assert_eq!(done.len(), 2, "{done:?}");
    resume(&mut net, owner);
    net.push(other, 1, "jobs", b"c");
    for _ in 0..50 {
        net.pass(Duration::from_millis(100));
        done.extend(finish_tasks(&mut net, other, 7));
    }
    assert!(done.iter().any(|[_, body]| body == "c"), "{done:?}");
}

#[test]
fn a_paused_owner_marks_tasks_that_others_may_have_delivered() {
    let mut net = Net::new(3, Limits::default());
    let [owner, _, other] = roles();
    (0..10).for_each(|_| net.push(owner, 1, "jobs", b"a"));
    net.carry_all();
    net.send(other, 7, &["$zmesh.work", "jobs", "5"]);
    let mut done = Vec::new();
    pause(&mut net, owner, |net| {
        done.extend(finish_tasks(net, other, 7))
    });
    assert_eq!(done.len(), 10);
    resume(&mut net, owner);
    for _ in 0..50 {
        for [id, _] in finish_tasks(&mut net, other, 7) {
            assert!(id.contains('.'), "{id} has no redelivery mark");
        }
        net.pass(Duration::from_millis(100));
    }
    // New tasks have no mark.
    net.push(owner, 1, "jobs", b"b");
    net.carry_all();
    let [[id, _]] = &net.receive(other, 7)[..] else {
        panic!("one task")
    };
    assert!(!id.contains('.'), "{id}");
}

#[test]
fn a_replica_stays_until_the_next_one_is_complete() {
    let all = nodes(2);
    let [owner, next] = owners("jobs", &all)[..] else {
        panic!("two nodes")
    };
    for is_declared_dead in [false, true] {
        // The owner dies after this number of messages.
        for count in 0..8 {
            let mut net = Net::new(2, Limits::default());
            (0..3).for_each(|_| net.push(owner, 1, "jobs", b"a"));
            net.carry_all();
            if is_declared_dead {
                net.view(owner, &BTreeSet::from([owner]));
                net.view(owner, &all);
            }
            net.link(owner, next);
            for _ in 0..count {
                if let Some(message) = net.at(owner, |it, _| it.take_message(Instance(next))) {
                    net.at(next, |it, now| {
                        it.handle_message(Instance(owner), message, now)
                    });
                }
            }
            net.kill(owner);
            let ready = net.nodes[&next].stats().ready;
            assert_eq!(ready, 3, "{is_declared_dead}, {count} messages");
        }
    }
}

#[test]
fn a_returned_owner_holds_a_resent_task_while_its_successor_may_deliver_it() {
    let mut net = Net::new(3, Limits::default());
    let [owner, next, other] = roles();
    net.send(owner, 7, &["$zmesh.work", "jobs", "1"]);
    net.pass(Duration::from_secs(1));
    pause(&mut net, owner, |_| {});
    net.push(other, 1, "jobs", b"a");
    net.carry(other, next);
    // The successor has not handed the queue back when the pusher's node resends the task.
    net.view(other, &nodes(3));
    net.view_of(next, &nodes(3), &BTreeSet::from([next, other]));
    net.link(other, owner);
    net.link(next, owner);
    net.carry(other, owner);
    net.pass(Duration::from_millis(500));
    assert_eq!(net.nodes[&owner].stats().ready, 1);
    net.view(next, &nodes(3));
    assert_eq!(net.finish_all(owner, 7).len(), 1);
}

#[test]
fn a_returned_owner_does_not_deliver_what_its_successor_has_finished() {
    for has_arrived in [true, false] {
        let mut net = Net::new(3, Limits::default());
        let [owner, next, other] = roles();
        net.push(other, 1, "jobs", b"a");
        net.pass(Duration::from_secs(3));
        net.push(other, 1, "jobs", b"b");
        if has_arrived {
            net.carry_all();
        }
        let in_socket = net.at(other, |it, _| it.take_message(Instance(owner)));
        net.send(next, 7, &["$zmesh.work", "jobs", "5"]);
        let mut done = 0;
        pause(&mut net, owner, |net| {
            done += finish_tasks(net, next, 7).len()
        });
        assert_eq!(done, 2);
        if let Some(push) = in_socket {
            net.at(owner, |it, now| {
                it.handle_message(Instance(other), push, now)
            });
        }
        net.send(owner, 7, &["$zmesh.work", "jobs", "5"]);
        resume(&mut net, owner);
        net.pass(Duration::from_secs(5));
        assert_eq!([owner, next].map(|it| net.receive(it, 7).len()), [0, 0]);
    }
}

#[test]
fn an_owner_delivers_between_short_pauses() {
    let mut net = Net::new(3, Limits::default());
    let [owner, ..] = roles();
    net.push(owner, 1, "jobs", b"a");
    net.pass(Duration::from_secs(3));
    for _ in 0..4 {
        net.wait(Duration::from_millis(1200));
        net.send(owner, 7, &["$zmesh.work", "jobs", "1"]);
        net.pass(Duration::from_millis(200));
    }
    assert_eq!(net.receive(owner, 7).len(), 1);
}

#[test]
fn a_short_pause_does_not_use_up_the_wait_after_a_long_one() {
    let mut net = Net::new(3, Limits::default());
    let [owner, next, _] = roles();
    net.push(owner, 1, "jobs", b"a");
    net.pass(Duration::from_secs(3));
    net.send(next, 7, &["$zmesh.work", "jobs", "1"]);
    let mut done = 0;
    pause(&mut net, owner, |net| {
        done += finish_tasks(net, next, 7).len()
    });
    assert_eq!(done, 1);
    net.send(owner, 7, &["$zmesh.work", "jobs", "1"]);
    for ms in [0, 1800, 300] {
        net.wait(Duration::from_millis(ms));
    }
    resume(&mut net, owner);
    net.push(owner, 1, "jobs", b"b");
    let done = net
        .finish_all(owner, 7)
        .into_iter()
        .chain(net.finish_all(next, 7));
    assert_eq!(String::from_iter(done.map(|[_, body]| body)), "b");
}
