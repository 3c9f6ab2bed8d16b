//! Tests of work queues with an exact order of events.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance, LinkEvent};
use zmesh_core::output::Output;
use zmesh_core::queues::Limits;
use zmesh_core::settings::WorkQueueRule;
use zmesh_core::wire::queues::{Message, NewEntry, Pushed};

use super::net::{Net, nodes, owners};
use crate::mesh::Machine;

/// The owner of the queue `jobs` in a mesh of three, the node of its replica, and the third node.
fn roles() -> [u64; 3] {
    let owners = owners("jobs", &nodes(3));
    [owners[0], owners[1], owners[2]]
}

#[test]
fn a_new_link_to_the_owner_of_a_full_queue_resends_each_task_once() {
    let limits = Limits {
        queue_tasks: 5,
        ..Limits::default()
    };
    let mut net = Net::new(3, limits);
    let [owner, _, pusher] = roles();
    for _ in 0..2000 {
        net.push(pusher, 1, "jobs", b"a");
    }
    net.carry_all();
    net.link(pusher, owner);
    let mut carried = 0;
    for _ in 0..10 {
        carried += net.carry(pusher, owner) + net.carry(owner, pusher);
    }
    assert!(carried < 50, "{carried} messages");
    assert_eq!(net.carry(pusher, owner), 0);
}

#[test]
fn an_acked_task_stays_done_although_its_worker_disconnects_immediately() {
    for closes in [false, true] {
        let mut net = Net::new(3, Limits::default());
        let [owner, _, other] = roles();
        net.send(other, 7, &["$zmesh.work", "jobs", "1"]);
        net.carry_all();
        net.push(other, 1, "jobs", b"a");
        net.carry_all();
        let [[id, _]] = &net.receive(other, 7)[..] else {
            panic!("one task")
        };
        net.send(owner, 8, &["$zmesh.work", "jobs", "1"]);
        net.carry_all();
        net.send(other, 7, &["$zmesh.done", id]);
        match closes {
            true => net.at(other, |it, now| it.handle_client_closed(ClientId(7), now)),
            false => net.send(other, 7, &["$zmesh.unwork", "jobs"]),
        }
        net.carry_all();
        assert!(net.receive(owner, 8).is_empty(), "closes: {closes}");
    }
}

#[test]
fn a_queue_continues_after_the_node_of_its_replica_reported_the_owner_dead() {
    let mut net = Net::new(3, Limits::default());
    let [owner, replica, third] = roles();
    net.push(third, 1, "jobs", b"a");
    net.carry_all();
    let all = nodes(3);
    let others: BTreeSet<u64> = all.iter().copied().filter(|it| *it != owner).collect();
    net.view(replica, &others);
    net.carry_all();
    net.pass(Duration::from_secs(1));
    net.view(replica, &all);
    // This node replaces its link. The link of the owner was open all the time.
    net.link(replica, owner);
    net.carry_all();
    net.push(third, 1, "jobs", b"b");
    net.pass(Duration::from_secs(5));
    assert!(net.nodes[&third].uncommitted().is_empty());
    assert_eq!(net.nodes[&owner].stats().unreplicated, 0);
    net.kill(owner);
    net.send(third, 7, &["$zmesh.work", "jobs", "5"]);
    net.pass(Duration::from_secs(5));
    let bodies: Vec<String> = net
        .receive(third, 7)
        .into_iter()
        .map(|[_, it]| it)
        .collect();
    assert_eq!(bodies, ["a", "b"]);
}

#[test]
fn an_unneeded_replica_is_removed_although_the_notice_was_lost() {
    let (all, three) = (nodes(4), nodes(3));
    // The fourth node must get the replica, and nothing else.
    let names = (0..).map(|it| format!("q{it}"));
    let mut names = names.map(|it| (owners(&it, &three), owners(&it, &all), it));
    let found = names.find(|(before, after, _)| before[0] == after[0] && before[1] != after[1]);
    let (before, after, queue) = found.expect("there are many names");
    let (owner, old, new) = (before[0], before[1], after[1]);
    let mut net = Net::new(4, Limits::default());
    all.iter().for_each(|it| net.view_of(*it, &all, &three));
    net.carry_all();
    net.push(owner, 1, &queue, b"a");
    net.carry_all();
    all.iter().for_each(|it| net.view(*it, &all));
    net.carry(owner, new);
    net.carry(new, owner);
    net.link(owner, old);
    net.carry_all();
    net.send(owner, 7, &["$zmesh.work", &queue, "1"]);
    net.pass(Duration::from_secs(5));
    let [[id, _]] = &net.receive(owner, 7)[..] else {
        panic!("one task")
    };
    net.send(owner, 7, &["$zmesh.done", id]);
    net.carry_all();
    net.kill(owner);
    let ready = net.nodes.values().map(|it| it.stats().ready);
    assert_eq!(ready.sum::<usize>(), 0, "it was done long ago");
}

#[test]
fn a_new_time_limit_applies_to_tasks_in_flight() {
    let mut net = Net::new(1, Limits::default());
    let rule = |time| WorkQueueRule {
        time: Duration::from_secs(time),
        ..WorkQueueRule::named("jobs")
    };
    net.at(1, |it, _| it.handle_rules(&[rule(24 * 3600)]));
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    net.push(1, 1, "jobs", b"a");
    net.send(1, 8, &["$zmesh.work", "jobs", "1"]);
    net.pass(Duration::from_secs(60));
    assert!(net.receive(1, 8).is_empty());
    net.at(1, |it, _| it.handle_rules(&[rule(10)]));
    net.pass(Duration::from_secs(1));
    assert_eq!(net.receive(1, 8).len(), 1);
}

#[test]
fn a_client_that_leaves_errors_unread_is_disconnected() {
    let limits = Limits {
        client_bytes: 10_000,
        ..Limits::default()
    };
    let mut net = Net::new(1, limits);
    for _ in 0..100 {
        net.send(1, 7, &["$zmesh.done", "x"]);
    }
    assert!(net.had_output(1, &Output::CloseClient(ClientId(7))));
}

#[test]
fn all_queues_of_a_dead_owner_continue() {
    let limits = Limits {
        queues: 8,
        ..Limits::default()
    };
    let mut net = Net::new(2, limits);
    let names = (0..).map(|it| format!("q{it}"));
    for owner in [1, 2] {
        let owned = names.clone();
        let owned = owned.filter(|name| owners(name, &nodes(2))[0] == owner);
        owned.take(6).for_each(|name| net.push(1, 1, &name, b"a"));
    }
    net.carry_all();
    assert!(net.nodes[&1].uncommitted().is_empty());
    net.kill(2);
    assert_eq!(net.nodes[&1].stats().ready, 12);
}

#[test]
fn a_pusher_is_not_throttled_because_of_others() {
    let limits = Limits {
        queue_tasks: 10,
        uncommitted_bytes: 10_000,
        ..Limits::default()
    };
    let mut net = Net::new(3, limits);
    let [owner, _, node] = roles();
    let open = |net: &mut Net, client| net.at(node, |it, _| it.handle_pusher_opened(client));
    open(&mut net, ClientId(1));
    for _ in 0..80 {
        net.push(node, 1, "stuck", &[b'x'; 100]);
    }
    net.carry_all();
    net.send(owner, 7, &["$zmesh.work", "jobs", "100"]);
    net.carry_all();
    open(&mut net, ClientId(2));
    assert!(!net.nodes[&node].may_read(ClientId(1)));
    assert!(net.nodes[&node].may_read(ClientId(2)));
    net.push(node, 2, "jobs", b"a");
    assert!(!net.nodes[&node].may_read(ClientId(2)));
    net.outputs.clear();
    net.carry_all();
    assert!(net.nodes[&node].may_read(ClientId(2)));
    assert!(net.had_output(node, &Output::Client(ClientId(2))));
    // But the number of short-lived pushers is limited, too.
    for client in (100..1000).map(ClientId) {
        open(&mut net, client);
        if net.nodes[&node].may_read(client) {
            net.push(node, client.0, "stuck", &[b'x'; 100]);
        }
        net.at(node, |it, _| it.handle_pusher_closed(client));
    }
    assert!(net.nodes[&node].uncommitted().len() < 150);
    // A pusher that waits for space in the blocked queue is notified when there is some.
    open(&mut net, ClientId(3));
    assert!(!net.nodes[&node].may_read(ClientId(3)));
    net.outputs.clear();
    let workers = owners("stuck", &nodes(3))[0];
    net.send(workers, 8, &["$zmesh.work", "stuck", "10"]);
    net.pass(Duration::from_secs(1));
    for [id, _] in net.receive(workers, 8) {
        net.send(workers, 8, &["$zmesh.done", &id]);
    }
    net.carry_all();
    assert!(net.nodes[&node].may_read(ClientId(3)));
    assert!(net.had_output(node, &Output::Client(ClientId(3))));
}

#[test]
fn a_full_queue_is_handed_over_although_its_pushers_are_throttled() {
    let limits = Limits {
        queue_tasks: 10,
        ..Limits::default()
    };
    let mut net = Net::new(3, limits);
    let [owner, next, pusher] = roles();
    for _ in 0..30 {
        net.push(pusher, 1, "jobs", b"a");
    }
    net.carry_all();
    assert_eq!(net.nodes[&owner].stats().ready, 10);
    net.at(owner, |it, now| it.handle_leaving(now));
    let all = nodes(3);
    let stay: BTreeSet<u64> = all.iter().copied().filter(|it| *it != owner).collect();
    // The pusher's node gets the new view first, and fills the new queue.
    for node in [pusher, next, owner] {
        net.view_of(node, &all, &stay);
        net.carry_all();
    }
    net.pass(Duration::from_secs(1));
    assert!(net.nodes[&owner].is_drained());
    let stats = net.nodes[&next].stats();
    assert!(stats.ready >= 20, "{stats:?}");
}

#[test]
fn a_waiting_task_does_not_keep_its_whole_read_buffer() {
    let mut net = Net::new(3, Limits::default());
    let [owner, _, pusher] = roles();
    let buffer = Bytes::from(vec![0; 256 << 10]);
    let task = Pushed {
        number: 1,
        again: false,
        body: buffer.slice(0..2).into(),
    };
    let push = Message::Tasks {
        queue: Bytes::from_static(b"jobs"),
        after: 0,
        tasks: vec![NewEntry { previous: 0, task }],
        acked: Default::default(),
    };
    net.at(owner, |it, now| {
        it.handle_message(Instance(pusher), push, now)
    });
    net.carry_all();
    assert_eq!(net.nodes[&owner].stats().ready, 1);
    assert!(buffer.is_unique());
}

#[test]
fn a_task_of_any_size_reaches_its_worker() {
    let limits = Limits {
        client_bytes: 10_000,
        ..Limits::default()
    };
    let mut net = Net::new(1, limits);
    net.send(1, 7, &["$zmesh.work", "jobs", "10"]);
    net.push(1, 1, "jobs", &[b'x'; 20_000]);
    assert!(!net.had_output(1, &Output::CloseClient(ClientId(7))));
    assert_eq!(net.receive(1, 7).len(), 1);
    // A worker that does not read gets no more tasks.
    (0..2).for_each(|_| net.push(1, 1, "jobs", &[b'x'; 20_000]));
    let stats = net.nodes[&1].stats();
    assert_eq!((stats.given, stats.ready), (2, 1));
    assert_eq!(net.receive(1, 7).len(), 1);
    net.pass(Duration::from_millis(100));
    assert_eq!(net.receive(1, 7).len(), 1);
    assert!(!net.had_output(1, &Output::CloseClient(ClientId(7))));
}

#[test]
fn tasks_in_flight_in_many_messages_are_not_lost() {
    let mut net = Net::new(3, Limits::default());
    let [owner, _, other] = roles();
    for _ in 0..2000 {
        net.push(owner, 1, "jobs", b"a");
    }
    net.carry_all();
    net.send(other, 7, &["$zmesh.work", "jobs", "10000"]);
    net.carry(other, owner);
    let first = net.at(owner, |it, _| it.take_message(Instance(other)));
    let first = first.expect("there are more");
    net.at(other, |it, now| {
        it.handle_message(Instance(owner), first, now)
    });
    net.send(other, 7, &["$zmesh.work", "jobs", "9999"]);
    net.carry(other, owner);
    net.carry_all();
    assert_eq!(net.receive(other, 7).len(), 2000);
}

#[test]
fn a_new_credit_causes_no_duplicate_of_a_task_in_flight() {
    let mut net = Net::new(3, Limits::default());
    let [owner, replica, other] = roles();
    let work = |net: &mut Net, credit| net.send(other, 7, &["$zmesh.work", "jobs", credit]);
    work(&mut net, "1");
    net.carry_all();
    for _ in 0..3 {
        net.push(other, 1, "jobs", b"a");
        net.carry_all();
        for [id, _] in net.receive(other, 7) {
            net.send(other, 7, &["$zmesh.done", &id]);
        }
        net.carry_all();
    }
    net.send(other, 7, &["$zmesh.unwork", "jobs"]);
    net.carry_all();
    work(&mut net, "1");
    net.carry_all();
    net.push(owner, 1, "jobs", b"b");
    net.carry(owner, replica);
    net.carry(replica, owner);
    work(&mut net, "2");
    net.carry(other, owner);
    net.carry_all();
    assert_eq!(net.receive(other, 7).len(), 1);
}

#[test]
fn a_leaving_owner_waits_for_acks_of_workers_at_other_nodes() {
    let mut net = Net::new(3, Limits::default());
    let [owner, next, other] = roles();
    net.send(other, 7, &["$zmesh.work", "jobs", "9"]);
    (0..5).for_each(|_| net.push(other, 1, "jobs", b"a"));
    net.carry_all();
    let tasks = net.receive(other, 7);
    tasks
        .iter()
        .for_each(|[id, _]| net.send(other, 7, &["$zmesh.done", id]));
    // The new owner gets the queue before the old owner gets the acks.
    net.at(owner, |it, now| it.handle_leaving(now));
    let all = nodes(3);
    let stay: BTreeSet<u64> = all.iter().copied().filter(|it| *it != owner).collect();
    for node in [owner, next] {
        net.view_of(node, &all, &stay);
    }
    for _ in 0..5 {
        net.carry(owner, next);
        net.carry(next, owner);
        net.carry(owner, other);
    }
    assert_eq!(net.nodes[&next].stats().queues, 1);
    assert!(!net.nodes[&owner].is_drained());
    net.view_of(other, &all, &stay);
    net.pass(Duration::from_secs(1));
    assert!(net.nodes[&owner].is_drained());
    net.kill(owner);
    net.pass(Duration::from_secs(60));
    assert!(net.receive(other, 7).is_empty(), "they were done");
}

#[test]
fn a_node_without_a_link_gets_no_replica_if_another_node_is_available() {
    let mut net = Net::new(3, Limits::default());
    let [owner, next, other] = roles();
    net.at(owner, |it, now| {
        it.handle_link(Instance(next), LinkEvent::Down, now)
    });
    net.push(owner, 1, "jobs", b"a");
    let replica = |net: &Net| net.nodes[&owner].queue(b"jobs").and_then(|it| it.replica);
    for _ in 0..60 {
        net.now += Duration::from_millis(100);
        net.at(owner, |it, now| it.handle_timeout(now));
        net.carry(owner, other);
        net.carry(other, owner);
    }
    assert_eq!(replica(&net), Some((Instance(other), true)));
    assert_eq!(net.nodes[&owner].stats().ready, 1);
    net.link(owner, next);
    net.carry_all();
    assert_eq!(replica(&net), Some((Instance(next), true)));
}

#[test]
fn tasks_keep_their_order_although_another_node_joins_after_the_new_owner() {
    let (all, three, four) = (nodes(5), nodes(3), nodes(4));
    let mut names = (0..).map(|it| format!("q{it}"));
    let moves = |it: &String| owners(it, &four)[0] == 4 && owners(it, &all)[0] == 4;
    let queue = names.find(moves).expect("there are many names");
    let old = owners(&queue, &three)[0];
    let mut net = Net::new(5, Limits::default());
    all.iter().for_each(|it| net.view_of(*it, &all, &three));
    net.carry_all();
    net.push(old, 1, &queue, b"a");
    net.carry_all();
    // The new owner learns of both joins and gets newer tasks before the old owner learns anything.
    net.view_of(4, &all, &four);
    net.view(4, &all);
    net.send(4, 7, &["$zmesh.work", &queue, "5"]);
    net.push(4, 2, &queue, b"b");
    net.carry_all();
    all.iter().for_each(|it| net.view(*it, &all));
    net.carry_all();
    net.pass(Duration::from_secs(1));
    let bodies: Vec<String> = net.receive(4, 7).into_iter().map(|[_, it]| it).collect();
    assert_eq!(bodies, ["a", "b"]);
}

#[test]
fn a_replica_stays_where_it_is_while_its_node_receives_another_large_one() {
    let mut net = Net::new(3, Limits::default());
    let [owner, next, _] = roles();
    let mut names = (0..).map(|it| format!("q{it}"));
    let small = names.find(|it| owners(it, &nodes(3))[..2] == [owner, next]);
    let small = small.expect("there are many names");
    (0..100).for_each(|_| net.push(owner, 1, "jobs", b"a"));
    net.push(owner, 1, &small, b"b");
    let replica = |net: &Net| net.nodes[&owner].queue(small.as_bytes())?.replica;
    // One message arrives every 100 ms, so those of the small queue wait for 10 s.
    while let Some(message) = net.at(owner, |it, _| it.take_message(Instance(next))) {
        assert_eq!(replica(&net).map(|(at, _)| at), Some(Instance(next)));
        net.at(next, |it, now| {
            it.handle_message(Instance(owner), message, now)
        });
        net.carry(next, owner);
        net.wait(Duration::from_millis(100));
    }
    assert_eq!(replica(&net), Some((Instance(next), true)));
}

#[test]
fn a_replica_is_completed_although_each_message_takes_longer_than_a_node_may_be_silent() {
    let mut net = Net::new(3, Limits::default());
    let [owner, next, _] = roles();
    net.push(owner, 1, "jobs", b"a");
    for _ in 0..20 {
        let message = net.at(owner, |it, _| it.take_message(Instance(next)));
        (0..60).for_each(|_| net.wait(Duration::from_millis(100)));
        if let Some(message) = message {
            net.at(next, |it, now| {
                it.handle_message(Instance(owner), message, now)
            });
            net.carry(next, owner);
        }
    }
    assert_eq!(net.nodes[&owner].stats().ready, 1);
}
