//! Copies of a queue that meet: no task is lost, and no finished one returns.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance, LinkEvent};
use zmesh_core::names::groups;
use zmesh_core::queues::Limits;
use zmesh_core::wire::Body;
use zmesh_core::wire::queues::{
    Affinity, Attempts, Carried, Change, Entry, FinishedIds, Message, Piece, Standing, TaskId,
};

use super::net::{Net, nodes, owners};
use crate::support::message;

const WORKER: u32 = 7;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn group() -> Bytes {
    groups::name(b"g", b"")
}

/// A mesh of three, with the owner of a queue, the node of its replica and the third node.
fn three(queue: &str) -> (Net, [u64; 3]) {
    let roles = owners(queue, &nodes(3));
    let net = Net::new(3, Limits::default());
    (net, [roles[0], roles[1], roles[2]])
}

/// Such a mesh with ten committed tasks.
fn with_tasks() -> (Net, [u64; 3]) {
    let (mut net, roles) = three("jobs");
    (0..10).for_each(|_| net.push(roles[2], 1, "jobs", b"a"));
    net.pass(seconds(1));
    (net, roles)
}

fn without(net: &Net, node: u64) -> BTreeSet<u64> {
    net.ids().into_iter().filter(|it| *it != node).collect()
}

/// Cuts a node off. Both sides consider the other dead.
fn isolate(net: &mut Net, node: u64) {
    let others = without(net, node);
    for other in &others {
        net.separated.extend([(node, *other), (*other, node)]);
        net.view(*other, &others);
    }
    net.view(node, &BTreeSet::from([node]));
    net.pass(seconds(1));
}

fn heal(net: &mut Net) {
    let (cut, all) = (std::mem::take(&mut net.separated), net.ids());
    all.iter().for_each(|node| net.view(*node, &all));
    cut.into_iter().for_each(|(from, to)| net.link(from, to));
    net.pass(seconds(3));
}

fn join_group(net: &mut Net, node: u64) {
    net.at(node, |it, now| {
        it.handle_member(ClientId(WORKER), group(), Some(100), Affinity::None, now);
    });
}

#[test]
fn finished_tasks_do_not_return_with_their_former_owner() {
    // After ten minutes, the queue is no longer listed.
    for absence in [1, 700] {
        let (mut net, [owner, _, other]) = with_tasks();
        isolate(&mut net, owner);
        net.send(other, WORKER, &["$zmesh.work", "jobs", "5"]);
        assert_eq!(net.finish_all(other, WORKER).len(), 10);
        net.send(other, WORKER, &["$zmesh.unwork", "jobs"]);
        net.tick = Duration::from_millis(500);
        net.pass(seconds(absence));
        let listed = net.nodes.values().filter(|it| it.queue(b"jobs").is_some());
        assert_eq!(listed.count(), if absence == 1 { 2 } else { 1 });
        heal(&mut net);
        assert_eq!(net.tasks(), 0, "after {absence} s");
        net.kill(owner);
        assert_eq!(net.tasks(), 0, "the replica has dropped them, too");
    }
}

#[test]
fn tasks_from_both_sides_of_a_partition_stay() {
    let (mut net, [owner, _, other]) = with_tasks();
    isolate(&mut net, owner);
    net.push(owner, 1, "jobs", b"b");
    net.push(other, 1, "jobs", b"c");
    heal(&mut net);
    net.kill(owner);
    assert_eq!(net.tasks(), 12);
}

#[test]
fn a_draining_owner_keeps_its_tasks_until_its_successor_knows_that_it_owns_them() {
    let (mut net, [owner, next, other]) = with_tasks();
    let (all, stay) = (net.ids(), without(&net, owner));
    net.view_of(owner, &all, &stay);
    // The successor still takes the draining node for the owner, and hands the queue back.
    for _ in 0..100 {
        net.pass(Duration::from_millis(100));
        assert!(!net.nodes[&owner].is_drained());
        assert_eq!(net.nodes[&owner].tasks_left(), 10);
    }
    net.view_of(next, &all, &stay);
    net.view_of(other, &all, &stay);
    net.pass(seconds(1));
    assert!(net.nodes[&owner].is_drained());
    net.kill(owner);
    net.kill(next);
    assert_eq!(net.tasks(), 10);
}

#[test]
fn a_hand_off_is_not_acked_before_the_new_owner_has_a_replica() {
    let (mut net, [owner, next, other]) = with_tasks();
    let (all, stay) = (net.ids(), without(&net, owner));
    net.separated.insert((next, other));
    all.iter().for_each(|node| net.view_of(*node, &all, &stay));
    net.pass(seconds(1));
    assert_eq!(net.nodes[&owner].tasks_left(), 10);
    net.separated.clear();
    net.pass(seconds(1));
    assert_eq!(net.nodes[&owner].tasks_left(), 0);
}

#[test]
fn a_hand_off_without_an_ack_is_repeated() {
    let (mut net, [owner, ..]) = with_tasks();
    net.intercept = |_, _, message| {
        if let Message::Moved { seq, .. } = message {
            *seq = u64::MAX;
        }
    };
    let (all, stay) = (net.ids(), without(&net, owner));
    all.iter().for_each(|node| net.view_of(*node, &all, &stay));
    net.pass(seconds(1));
    assert!(!net.nodes[&owner].is_drained());
    net.intercept = |_, _, _| {};
    net.pass(seconds(5));
    assert!(net.nodes[&owner].is_drained());
    assert_eq!(net.tasks(), 10);
}

#[test]
fn a_draining_node_keeps_its_replica_until_the_next_one_is_complete() {
    let (mut net, [owner, next, other]) = with_tasks();
    let (all, stay) = (net.ids(), without(&net, next));
    net.separated.insert((owner, other));
    all.iter().for_each(|node| net.view_of(*node, &all, &stay));
    net.pass(seconds(1));
    assert!(!net.nodes[&next].is_drained());
    net.separated.clear();
    net.pass(seconds(1));
    assert!(net.nodes[&next].is_drained());
}

#[test]
fn a_draining_node_keeps_the_replica_of_an_owner_that_it_cannot_reach() {
    let (mut net, [owner, next, other]) = with_tasks();
    let (all, stay) = (net.ids(), without(&net, next));
    net.nodes.remove(&owner);
    net.at(next, |it, now| {
        it.handle_link(Instance(owner), LinkEvent::Down, now)
    });
    net.view_of(next, &all, &stay);
    net.pass(seconds(7));
    let node = &net.nodes[&next];
    assert!(!node.is_drained() && node.tasks_left() == 10);
    for node in [next, other] {
        net.view_of(node, &net.ids(), &BTreeSet::from([other]));
    }
    net.pass(seconds(1));
    assert!(net.nodes[&next].is_drained());
    assert_eq!(net.nodes[&other].tasks_left(), 10);
}

#[test]
fn a_complete_replica_outlasts_two_incomplete_ones() {
    let mut net = Net::new(4, Limits::default());
    let (all, owner) = (net.ids(), owners("jobs", &nodes(4))[0]);
    (0..10).for_each(|_| net.push(owner, 1, "jobs", b"a"));
    net.pass(seconds(1));
    let first = owners("jobs", &all)[1];
    for other in all.iter().filter(|it| ![owner, first].contains(it)) {
        net.separated.insert((owner, *other));
        net.view_of(owner, &all, &BTreeSet::from([owner, *other]));
        net.carry_all();
    }
    net.kill(owner);
    assert_eq!(net.tasks(), 10);
}

#[test]
fn a_message_that_both_sides_have_accepted_is_one_task_wherever_the_queue_goes() {
    let (mut net, [owner, _, other]) = three("$group.g");
    isolate(&mut net, owner);
    for id in 0..10 {
        net.publish_once(owner, &group(), id);
        net.publish_once(other, &group(), id);
    }
    heal(&mut net);
    assert_eq!(net.tasks(), 10);
    net.kill(owner);
    join_group(&mut net, other);
    let topics = net.finish_all(other, WORKER).into_iter().map(|[_, it]| it);
    assert_eq!(topics.collect::<BTreeSet<_>>().len(), 10);
    (0..10).for_each(|id| net.publish_once(other, &group(), id));
    assert_eq!(net.finish_all(other, WORKER).len(), 0, "they are resent");
}

#[test]
fn a_message_is_finished_when_any_of_its_tasks_is_done() {
    for side in [0, 2] {
        let (mut net, roles) = three("$group.g");
        isolate(&mut net, roles[0]);
        net.publish_once(roles[0], &group(), 1);
        net.publish_once(roles[2], &group(), 1);
        join_group(&mut net, roles[side]);
        assert_eq!(net.finish_all(roles[side], WORKER).len(), 1);
        net.at(roles[side], |it, now| {
            it.handle_member_left(ClientId(WORKER), group(), now);
        });
        heal(&mut net);
        assert_eq!(net.tasks(), 0);
    }
}

#[test]
fn an_id_that_is_used_again_after_two_minutes_makes_a_task_of_its_own() {
    let (mut net, [owner, _, other]) = three("$group.g");
    net.at(other, |it, now| {
        it.handle_member(ClientId(WORKER), group(), Some(1), Affinity::None, now);
    });
    // The member keeps the first message, so that the others wait.
    net.publish_once(other, &group(), 1);
    net.publish_once(other, &group(), 2);
    net.tick = Duration::from_millis(500);
    net.pass(seconds(121));
    net.publish_once(other, &group(), 2);
    net.carry_all();
    net.kill(owner);
    assert_eq!(net.tasks(), 3);
}

#[test]
fn a_returning_owner_does_not_drop_messages_because_it_had_no_members() {
    let (mut net, [owner, _, other]) = three("$group.g");
    join_group(&mut net, other);
    net.pass(seconds(1));
    isolate(&mut net, owner);
    net.pass(seconds(40));
    net.publish_once(other, &group(), 1);
    net.carry_all();
    // The hand-off arrives before the member's registration.
    let all = net.ids();
    net.separated.retain(|ends| *ends == (other, owner));
    for node in without(&net, other) {
        net.view(node, &all);
        net.link(node, all.iter().sum::<u64>() - other - node);
    }
    net.pass(seconds(2));
    assert_eq!(net.nodes[&owner].stats().counts.unclaimed, 0);
    assert_eq!(net.tasks(), 1);
}

#[test]
fn the_finished_ids_of_interleaved_queues_are_one_range() {
    let (mut net, [owner, next, other]) = three("jobs");
    net.send(other, WORKER, &["$zmesh.work", "jobs", "100"]);
    for _ in 0..50 {
        net.push(other, 1, "jobs", b"a");
        net.push(other, 1, "other", b"a");
        net.carry_all();
    }
    assert_eq!(net.finish_all(other, WORKER).len(), 50);
    let (all, stay) = (net.ids(), without(&net, owner));
    net.view_of(owner, &all, &stay);
    let sent = std::iter::from_fn(|| net.at(owner, |it, _| it.take_message(Instance(next))));
    let ranges = sent.filter_map(|message| match message {
        Message::Handoff { queue, piece, .. } if queue == "jobs" => Some(piece.finished),
        _ => None,
    });
    let ranges: Vec<_> = ranges.flatten().flat_map(|it| it.ranges).collect();
    assert_eq!(ranges, [(1, 99)]);
}

#[test]
fn a_replica_that_its_owner_does_not_list_is_merged() {
    let (mut net, [owner, replica, third]) = three("jobs");
    (0..5).for_each(|_| net.push(third, 1, "jobs", b"a"));
    net.pass(seconds(1));
    net.at(replica, |it, now| {
        it.handle_message(Instance(owner), Message::Replicas(Vec::new()), now)
    });
    net.kill(owner);
    net.send(third, WORKER, &["$zmesh.work", "jobs", "10"]);
    assert_eq!(net.finish_all(third, WORKER).len(), 5);
}

#[test]
fn a_task_that_has_overtaken_a_handoff_stays_behind_it_when_the_new_owner_dies() {
    for has_arrived in [true, false] {
        let (mut net, [owner, next, other]) = three("jobs");
        let (all, others) = (nodes(3), without(&net, owner));
        all.iter().for_each(|it| net.view_of(*it, &all, &others));
        net.push(other, 1, "jobs", b"a");
        net.carry_all();
        net.push(next, 1, "jobs", b"b");
        net.pass(seconds(5));
        net.push(other, 1, "jobs", b"c");
        net.carry_all();
        all.iter().for_each(|it| net.view(*it, &all));
        net.push(other, 1, "jobs", b"d");
        net.carry(other, owner);
        net.carry(owner, next);
        if has_arrived {
            net.pass(seconds(5));
        }
        net.kill(owner);
        net.send(other, WORKER, &["$zmesh.work", "jobs", "1"]);
        let bodies = net
            .finish_all(other, WORKER)
            .into_iter()
            .map(|[_, body]| body);
        assert_eq!(String::from_iter(bodies), "abcd", "{has_arrived}");
    }
}

#[test]
fn a_lost_ack_is_replaced_after_its_queue_has_moved_away_and_back() {
    for count in 1..=3 {
        let (mut net, [owner, replica, pusher]) = three("jobs");
        (0..count).for_each(|_| net.push(pusher, 1, "jobs", b"a"));
        net.carry(pusher, owner);
        // The pusher's node sees none of these changes.
        let (live, members) = (without(&net, pusher), BTreeSet::from([replica]));
        for node in [owner, replica] {
            net.view_of(node, &live, &members);
        }
        net.pass(seconds(5));
        assert_eq!(net.nodes[&pusher].stats().uncommitted, count);
        for node in [owner, replica] {
            net.view(node, &nodes(3));
            net.link(node, pusher);
        }
        net.pass(seconds(5));
        assert_eq!(net.nodes[&pusher].stats().uncommitted, 0);
        assert_eq!(net.nodes[&owner].stats().ready, count);
    }
}

/// Which of the tasks 1 to 3 of a hand-off of `jobs` a worker gets, if the owner has another node's
/// replica of this queue with this range of finished ids.
fn delivered_beside_replica(queue: &'static str, range: (u64, u64)) -> String {
    let (mut net, [owner, newer, older]) = three("jobs");
    net.send(owner, WORKER, &["$zmesh.work", "jobs", "10"]);
    net.pass(seconds(1));
    let origin = 99;
    let finished = Piece {
        finished: vec![FinishedIds {
            origin,
            age_ms: 0,
            ranges: vec![range],
        }],
        ..Piece::default()
    };
    let changes = [
        Change::Reset,
        Change::Seen(Vec::new()),
        Change::Merge(finished),
    ];
    for (after, change) in (0..).zip(changes) {
        let change = Message::Replicate {
            queue: queue.into(),
            after,
            seq: after + 1,
            change,
        };
        net.at(owner, |it, now| {
            it.handle_message(Instance(newer), change, now)
        });
    }
    let tasks = (1..=3).map(|number| Entry {
        previous: number - 1,
        task: Carried {
            id: TaskId { origin, number },
            attempt: Attempts::NONE,
            standing: Standing::Ready,
            body: Body(message(&[number.to_string().as_bytes()])),
        },
    });
    let handoff = Message::Handoff {
        queue: "jobs".into(),
        seq: 1,
        last: true,
        piece: Piece {
            tasks: tasks.collect(),
            ..Piece::default()
        },
    };
    net.at(owner, |it, now| {
        it.handle_message(Instance(older), handoff, now)
    });
    let done = net.finish_all(owner, WORKER);
    assert_eq!(net.tasks(), 0);
    done.into_iter().map(|[_, body]| body).collect()
}

#[test]
fn a_handoff_brings_back_no_task_that_is_finished_in_a_replica_at_the_owner() {
    assert_eq!(delivered_beside_replica("jobs", (1, 2)), "3");
    assert_eq!(delivered_beside_replica("jobs", (1, 3)), "");
}

#[test]
fn a_replica_at_the_owner_finishes_no_other_tasks_of_a_handoff() {
    assert_eq!(delivered_beside_replica("jobs", (4, 5)), "123");
    assert_eq!(delivered_beside_replica("other", (1, 3)), "123");
}
