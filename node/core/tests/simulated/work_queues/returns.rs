//! Redeliveries: which worker gets a task next, and which tasks become dead letters.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::names::groups;
use zmesh_core::output::{Grouped, Output};
use zmesh_core::queues::Limits;
use zmesh_core::settings::WorkQueueRule;
use zmesh_core::wire::queues::{Affinity, Change, Message, Piece};
use zmesh_core::wire::{MessageSeq, StreamId};

use super::net::{Net, nodes, owners};
use crate::support::message;

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// The queue of a group.
fn group() -> Bytes {
    groups::name(b"g", b"")
}

/// Makes a client a member of this group.
fn join(net: &mut Net, client: u32, credit: Option<u32>, sticky: bool) {
    let affinity = if sticky {
        Affinity::Sticky
    } else {
        Affinity::None
    };
    net.at(1, |it, now| {
        it.handle_member(ClientId(client), group(), credit, affinity, now);
    });
}

/// Publishes messages on these topics.
fn publish(net: &mut Net, topics: &[&str]) {
    let grouped = topics.iter().map(|topic| Grouped {
        queue: group(),
        body: message(&[topic.as_bytes()]),
        receipt: None,
        publisher: None,
    });
    let grouped: Vec<Grouped> = grouped.collect();
    net.at(1, |it, now| it.handle_grouped(&grouped, now));
}

/// The ids of the tasks that a client got, without redelivery marks.
fn received(net: &mut Net, client: u32) -> Vec<String> {
    let all = net.receive(1, client).into_iter();
    all.map(|[id, _]| id.split('.').next().unwrap_or_default().into())
        .collect()
}

#[test]
fn a_failed_task_goes_to_another_worker() {
    let mut net = Net::new(1, Limits::default());
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    net.send(1, 8, &["$zmesh.work", "jobs", "9"]);
    (0..3).for_each(|_| net.push(1, 1, "jobs", b"a"));
    let mine = received(&mut net, 7).remove(0);
    net.receive(1, 8);
    net.send(1, 7, &["$zmesh.failed", &mine, "no"]);
    net.pass(ms(500));
    assert_eq!(
        received(&mut net, 8),
        [mine],
        "7 has less to do, and has tried it"
    );
}

#[test]
fn failed_tasks_that_wait_for_a_busy_worker_do_not_delay_others() {
    let mut net = Net::new(1, Limits::default());
    // Without `attempts`, so many failures would be an outage.
    let mut rule = WorkQueueRule::named("jobs");
    rule.jobs.has_attempts = true;
    net.at(1, |it, _| it.handle_rules(&[rule]));
    net.send(1, 8, &["$zmesh.work", "jobs", "1"]);
    net.push(1, 1, "jobs", b"long");
    net.send(1, 7, &["$zmesh.work", "jobs", "100"]);
    (0..100).for_each(|_| net.push(1, 1, "jobs", b"bad"));
    for id in received(&mut net, 7) {
        net.send(1, 7, &["$zmesh.failed", &id, "no"]);
    }
    net.pass(ms(500));
    assert_eq!(received(&mut net, 7), [""; 0]);
    net.push(1, 1, "jobs", b"good");
    assert_eq!(received(&mut net, 7).len(), 1);
}

#[test]
fn workers_get_their_full_time_again_after_the_machine_was_suspended() {
    let mut net = Net::new(1, Limits::default());
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    net.push(1, 1, "jobs", b"a");
    let task = received(&mut net, 7);
    net.send(1, 8, &["$zmesh.work", "jobs", "1"]);
    net.now += ms(3_600_000);
    net.pass(ms(5_000));
    net.now += ms(1_200);
    net.pass(ms(20_000));
    assert_eq!(received(&mut net, 8), [""; 0]);
    net.pass(ms(10_000));
    assert_eq!(received(&mut net, 8), task);
}

#[test]
fn a_task_waits_longer_after_each_failure() {
    let mut net = Net::new(1, Limits::default());
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    net.push(1, 1, "jobs", b"a");
    let begin = net.now;
    let mut times = Vec::new();
    while net.now < begin + ms(10_000) {
        if let [[id, _]] = &net.receive(1, 7)[..] {
            times.push((net.now - begin).as_millis());
            net.send(1, 7, &["$zmesh.failed", id, ""]);
        }
        net.pass(ms(100));
    }
    // With jitter, and rounded up to the next check.
    assert_eq!(times, [0, 200, 500, 1000, 1900]);
    assert_eq!(net.nodes[&1].dead_tasks(b"jobs", 9).len(), 1);
}

#[test]
fn a_task_that_crashes_workers_does_not_affect_the_next_ones() {
    let mut net = Net::new(1, Limits::default());
    (0..10).for_each(|_| net.push(1, 1, "jobs", b"a"));
    // The first crash has ten suspects. Each of the others counts against one task.
    for worker in 10..21 {
        net.send(1, worker, &["$zmesh.work", "jobs", "100"]);
        net.receive(1, worker);
        net.at(1, |it, now| it.handle_client_closed(ClientId(worker), now));
    }
    let stats = net.nodes[&1].stats();
    assert_eq!((stats.ready, stats.dead), (8, 2));
}

#[test]
fn a_task_that_takes_too_long_does_not_affect_the_next_ones() {
    let mut net = Net::new(1, Limits::default());
    (0..10).for_each(|_| net.push(1, 1, "jobs", b"a"));
    for worker in 10..15 {
        net.send(1, worker, &["$zmesh.work", "jobs", "100"]);
        net.pass(ms(31_000));
    }
    let stats = net.nodes[&1].stats();
    assert_eq!((stats.ready + stats.given, stats.dead), (9, 1));
}

#[test]
fn a_worker_that_forgets_an_ack_gets_tasks_when_it_registers_again() {
    let mut net = Net::new(1, Limits::default());
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    (0..3).for_each(|_| net.push(1, 1, "jobs", b"a"));
    let first = received(&mut net, 7);
    net.pass(ms(40_000));
    assert!(
        received(&mut net, 7).is_empty(),
        "it may be busy with the first"
    );
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    assert_eq!(received(&mut net, 7), first, "there is no other worker");
    net.send(1, 7, &["$zmesh.done", &first[0]]);
    assert_eq!(received(&mut net, 7).len(), 1);
}

#[test]
fn a_timeout_counts_if_the_worker_asks_for_more_at_that_very_moment() {
    let mut net = Net::new(1, Limits::default());
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    net.push(1, 1, "jobs", b"a");
    for _ in 0..5 {
        net.receive(1, 7);
        net.pass(ms(29_900));
        net.now += ms(100);
        net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    }
    assert_eq!(net.nodes[&1].stats().dead, 1);
}

#[test]
fn a_hung_worker_without_acks_keeps_its_tasks_until_it_disconnects() {
    let mut net = Net::new(1, Limits::default());
    join(&mut net, 7, None, false);
    publish(&mut net, &["a", "b", "c"]);
    net.pass(ms(70_000));
    assert!(!net.had_output(1, &Output::CloseClient(ClientId(7))));
    net.at(1, |it, now| it.handle_client_closed(ClientId(7), now));
    join(&mut net, 8, Some(10), false);
    assert_eq!(received(&mut net, 8).len(), 3);
}

#[test]
fn a_slow_member_that_subscribes_again_keeps_what_waits_for_it() {
    let mut net = Net::new(1, Limits::default());
    join(&mut net, 7, None, false);
    publish(&mut net, &["a"]);
    net.pass(ms(20_000));
    // It reads a part of something else.
    net.at(1, |it, now| it.handle_written(ClientId(7), 0, now));
    net.pass(ms(11_000));
    join(&mut net, 7, None, false);
    join(&mut net, 8, None, false);
    net.pass(ms(1_000));
    assert_eq!(net.receive(1, 8).len(), 0);
    assert_eq!(net.receive(1, 7).len(), 1);
}

#[test]
fn a_member_can_start_to_send_acks() {
    let mut net = Net::new(1, Limits::default());
    join(&mut net, 7, None, false);
    publish(&mut net, &["a"]);
    assert_eq!(net.receive(1, 7), [["a", ""]]);
    join(&mut net, 7, Some(5), false);
    publish(&mut net, &["b"]);
    let [[id, topic]] = &net.receive(1, 7)[..] else {
        panic!("one message")
    };
    assert_eq!(topic, "b");
    net.send(1, 7, &["$zmesh.done", id]);
    assert_eq!(net.nodes[&1].stats().counts.done, 1);
}

#[test]
fn the_topic_of_a_member_that_fails_or_hangs_goes_to_another_in_order() {
    for hangs in [false, true] {
        let mut net = Net::new(1, Limits::default());
        for member in [7, 8, 9] {
            join(&mut net, member, Some(2), true);
        }
        publish(&mut net, &["a", "a", "a"]);
        let mut got: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        let mut receive = |net: &mut Net| {
            for member in [7, 8, 9] {
                got.entry(member).or_default().extend(received(net, member));
            }
            got.clone()
        };
        let first = receive(&mut net);
        let (bad, tasks) = first.iter().find(|(_, it)| !it.is_empty()).expect("one");
        assert_eq!(tasks.len(), 2);
        if !hangs {
            let fail = |net: &mut Net, id| net.send(1, *bad, &["$zmesh.failed", id, "no"]);
            tasks.iter().for_each(|id| fail(&mut net, id));
        }
        net.pass(ms(if hangs { 31_000 } else { 1_000 }));
        let all = receive(&mut net);
        let other = all
            .iter()
            .find(|(it, tasks)| *it != bad && !tasks.is_empty());
        let (_, others) = other.expect("another has them now");
        assert_eq!(others, tasks, "in their order");
    }
}

#[test]
fn workers_with_new_names_leave_no_data_behind() {
    let mut net = Net::new(1, Limits::default());
    for number in 0..20_000 {
        let name = groups::name(format!("g{number}").as_bytes(), b"");
        net.at(1, |it, now| {
            it.handle_member(ClientId(7), name.clone(), None, Affinity::Sticky, now);
            it.handle_member_left(ClientId(7), name, now);
        });
    }
    let text = format!("{:?}", *net.nodes[&1]);
    let client = text.find("workers: Workers").expect("it has one");
    let rest = &text[client..];
    let length = rest.len();
    assert!(length < 100_000, "{length} characters describe one client");
}

#[test]
fn messages_in_flight_to_a_leaving_member_go_to_others() {
    let mut net = Net::new(3, Limits::default());
    let owners = owners("$group.g", &nodes(3));
    let (owner, replica, member) = (owners[0], owners[1], owners[2]);
    net.at(member, |it, now| {
        it.handle_member(ClientId(7), group(), None, Affinity::None, now);
    });
    net.carry_all();
    let grouped = Grouped {
        queue: group(),
        body: message(&[b"a"]),
        receipt: None,
        publisher: None,
    };
    net.at(owner, |it, now| it.handle_grouped(&[grouped], now));
    net.carry(owner, replica);
    net.carry(replica, owner);
    assert_eq!(net.nodes[&owner].stats().given, 1);
    net.at(member, |it, now| {
        it.handle_member_left(ClientId(7), group(), now);
    });
    net.carry_all();
    assert!(net.receive(member, 7).is_empty());
    assert_eq!(net.nodes[&owner].stats().ready, 1);
}

#[test]
fn tasks_of_a_worker_without_credit_are_redelivered_when_its_node_dies() {
    let mut net = Net::new(3, Limits::default());
    let owners = owners("jobs", &nodes(3));
    let (owner, other, dies) = (owners[0], owners[1], owners[2]);
    let rule = WorkQueueRule {
        time: Duration::from_secs(24 * 3600),
        ..WorkQueueRule::named("jobs")
    };
    for node in [owner, other, dies] {
        let rules = [rule.clone()];
        net.at(node, |it, _| it.handle_rules(&rules));
    }
    net.send(dies, 7, &["$zmesh.work", "jobs", "1"]);
    net.carry_all();
    net.push(owner, 1, "jobs", b"a");
    net.carry_all();
    assert_eq!(net.receive(dies, 7).len(), 1);
    net.send(dies, 7, &["$zmesh.unwork", "jobs"]);
    net.send(other, 8, &["$zmesh.work", "jobs", "1"]);
    net.pass(ms(1000));
    assert!(net.receive(other, 8).is_empty(), "it may still do it");
    net.kill(dies);
    net.pass(ms(3000));
    assert_eq!(net.receive(other, 8).len(), 1);
}

#[test]
fn a_group_keeps_its_messages_while_its_members_node_drains() {
    let mut net = Net::new(3, Limits::default());
    let all = nodes(3);
    let owners = owners("$group.g", &all);
    let (owner, leaves) = (owners[0], owners[2]);
    net.at(leaves, |it, now| {
        it.handle_member(ClientId(7), group(), None, Affinity::None, now);
    });
    net.carry_all();
    net.at(leaves, |it, now| it.handle_leaving(now));
    let stay = all.iter().copied().filter(|it| *it != leaves).collect();
    all.iter().for_each(|node| net.view_of(*node, &all, &stay));
    net.pass(ms(60_000));
    let grouped = Grouped {
        queue: group(),
        body: message(&[b"a"]),
        receipt: None,
        publisher: None,
    };
    net.at(owner, |it, now| it.handle_grouped(&[grouped], now));
    net.pass(ms(60_000));
    let unclaimed = |net: &Net| {
        net.nodes
            .values()
            .map(|it| it.stats().counts.unclaimed)
            .sum::<u64>()
    };
    assert_eq!(unclaimed(&net), 0);
    // From then on, a member has the usual time to return.
    net.kill(leaves);
    net.pass(ms(25_000));
    assert_eq!(unclaimed(&net), 0);
    net.pass(ms(10_000));
    assert_eq!(unclaimed(&net), 1);
}

#[test]
fn messages_that_go_to_members_with_another_prefix_always_have_a_replica() {
    assert_eq!(moved_to_members(&[7, 8]), 2000);
    // The only member inherits them as it has room, which keeps their order.
    assert_eq!(moved_to_members(&[7]), 2);
}

/// How many of 2000 messages move to these members. The replica must have each at all times.
fn moved_to_members(members: &[u32]) -> usize {
    let mut net = Net::new(2, Limits::default());
    let owners = owners("$group.g", &nodes(2));
    let (owner, replica) = (owners[0], owners[1]);
    let longer = groups::name(b"g", b"A");
    for member in members {
        net.at(owner, |it, now| {
            it.handle_member(ClientId(*member), group(), Some(1), Affinity::None, now);
        });
    }
    let grouped = Grouped {
        queue: longer.clone(),
        body: message(&[b"A"]),
        receipt: None,
        publisher: None,
    };
    net.at(owner, |it, now| {
        it.handle_grouped(&vec![grouped; 2000], now)
    });
    net.carry_all();
    let (mut added, mut gone) = (0, 0);
    for _ in 0..310 {
        net.wait(ms(100));
        while let Some(message) = net.at(owner, |it, _| it.take_message(Instance(replica))) {
            if let Message::Replicate { queue, change, .. } = &message {
                match change {
                    Change::Backlog(Piece { tasks, .. }) if *queue == group() => {
                        assert!(tasks.len() < 1000, "{} in one message", tasks.len());
                        added += tasks.len();
                    }
                    Change::Gone(ids) if *queue == longer => {
                        gone += ids.len();
                        assert!(gone <= added, "{gone} are gone, and {added} were added");
                    }
                    _ => {}
                }
            }
            net.at(replica, |it, now| {
                it.handle_message(Instance(owner), message, now);
            });
        }
        net.carry(replica, owner);
    }
    added
}

#[test]
fn a_task_redelivered_without_its_own_fault_does_not_count_as_failed() {
    let mut net = Net::new(1, Limits::default());
    net.send(1, 7, &["$zmesh.work", "jobs", "2"]);
    (0..2).for_each(|_| net.push(1, 1, "jobs", b"a"));
    let second = net.receive(1, 7).remove(1)[0].clone();
    // The crash counts against neither task.
    net.at(1, |it, now| it.handle_client_closed(ClientId(7), now));
    net.send(1, 8, &["$zmesh.work", "jobs", "2"]);
    let mut failed = 0;
    while net.nodes[&1].stats().dead == 0 {
        net.pass(ms(100));
        for [id, _] in net.receive(1, 8) {
            assert!(id.contains('.'), "{id} has a redelivery mark");
            if id.starts_with(&second) {
                net.send(1, 8, &["$zmesh.failed", &id, "no"]);
                failed += 1;
            } else {
                net.send(1, 8, &["$zmesh.done", &id]);
            }
        }
    }
    assert_eq!(failed, 5);
}

#[test]
fn unacked_messages_delay_a_drain_only_until_clients_are_disconnected() {
    let mut net = Net::new(2, Limits::default());
    let owners = owners("$group.g", &nodes(2));
    let (owner, leaves) = (owners[0], owners[1]);
    let grouped = Grouped {
        publisher: None,
        queue: group(),
        body: message(&[b"a"]),
        receipt: Some((StreamId::new(1), MessageSeq::FIRST)),
    };
    net.at(leaves, |it, now| it.handle_grouped(&[grouped], now));
    // The notice that it is committed does not arrive.
    net.carry(leaves, owner);
    assert_eq!(net.nodes[&leaves].uncommitted().len(), 1);
    assert!(net.nodes[&leaves].is_drained());
    net.at(leaves, |it, _| it.handle_withdrawal());
    assert!(!net.nodes[&leaves].is_drained());
}

#[test]
fn a_late_worker_that_goes_does_not_take_its_task_from_the_next_one() {
    let mut net = Net::new(1, Limits::default());
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    net.push(1, 1, "jobs", b"a");
    let task = received(&mut net, 7);
    net.send(1, 8, &["$zmesh.work", "jobs", "1"]);
    net.pass(ms(31_000));
    assert_eq!(received(&mut net, 8), task);
    net.send(1, 9, &["$zmesh.work", "jobs", "1"]);
    net.at(1, |it, now| it.handle_client_closed(ClientId(7), now));
    net.pass(ms(1_000));
    assert_eq!(received(&mut net, 9), [""; 0]);
    net.at(1, |it, now| it.handle_client_closed(ClientId(8), now));
    net.pass(ms(1_000));
    assert_eq!(received(&mut net, 9), task);
}
