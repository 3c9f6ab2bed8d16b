//! A node keeps what it takes over beyond its limits. New writes evict only for their own size.

use bytes::Bytes;
use zmesh_core::mesh::{Instance, LinkEvent, Time};
use zmesh_core::output::Output;
use zmesh_core::queues::BulkAction;
use zmesh_core::queues::{BulkStep, Limits};

use super::net::{Net, nodes, owners};

/// The size of a dead letter of [`reject`].
const LETTER_BYTES: usize = 131;

/// Three queues for each of two nodes.
fn names(prefix: &str, suffix: &str) -> Vec<String> {
    let of = |node| {
        let all = (0..).map(|it| format!("{prefix}{it}{suffix}"));
        all.filter(move |it| owners(it, &nodes(2))[0] == node)
            .take(3)
    };
    of(1).chain(of(2)).collect()
}

fn pass(net: &mut Net, seconds: u64) {
    net.pass(Time::from_secs(seconds));
}

/// Makes one dead letter.
fn reject(net: &mut Net, node: u64, queue: &str) {
    net.send(node, 7, &["$zmesh.work", queue, "1"]);
    net.push(node, 1, queue, b"a");
    pass(net, 5);
    let [id, _] = net.receive(node, 7).pop().expect("a task");
    net.send(node, 7, &["$zmesh.reject", &id, "no"]);
    net.send(node, 7, &["$zmesh.unwork", queue]);
    pass(net, 1);
}

/// The dead letters, those that were dropped, and the log lines about them.
fn dead(net: &Net) -> (usize, u64, usize) {
    let stats = || net.nodes.values().map(|it| it.stats());
    let logged = net
        .outputs
        .iter()
        .filter(|it| matches!(it.1, Output::TasksDropped(..)));
    (
        stats().map(|it| it.dead).sum(),
        stats().map(|it| it.counts.dead_dropped).sum(),
        logged.count(),
    )
}

#[test]
fn dead_letters_survive_a_takeover_and_a_new_task_evicts_one() {
    let (mut small, mut few) = (Limits::default(), Limits::default());
    (small.all_dead_bytes, few.queues) = (3 * LETTER_BYTES, 3);
    small.all_bytes = LETTER_BYTES;
    for limits in [small, few] {
        let mut net = Net::new(2, limits);
        names("q", "").iter().for_each(|it| reject(&mut net, 1, it));
        net.kill(2);
        pass(&mut net, 100);
        assert_eq!(dead(&net), (6, 0, 0));
        reject(&mut net, 1, "new");
        assert_eq!(dead(&net), (6, 1, 1));
    }
}

#[test]
fn a_merged_queue_keeps_its_dead_letters_without_the_evicted_ones() {
    let (mut small, mut few) = (Limits::default(), Limits::default());
    (small.dead_bytes, few.dead_tasks) = (2 * LETTER_BYTES, 2);
    (small.queue_bytes, few.queue_tasks) = (LETTER_BYTES, 1);
    for limits in [small, few] {
        let (mut net, queue) = (Net::new(2, limits), &names("q", "")[0]);
        reject(&mut net, 1, queue);
        net.separated.extend([(1, 2), (2, 1)]);
        (1..=2).for_each(|it| net.view(it, &[it].into()));
        for node in [1, 1, 1, 2, 2] {
            reject(&mut net, node, queue);
        }
        net.separated.clear();
        (1..=2).for_each(|it| net.view(it, &nodes(2)));
        net.link(1, 2);
        net.link(2, 1);
        pass(&mut net, 20);
        assert_eq!(dead(&net), (5, 1, 1));
        reject(&mut net, 1, queue);
        assert_eq!(dead(&net), (5, 2, 1));
    }
}

#[test]
fn a_backlog_that_dies_keeps_its_room_until_new_tasks_need_it() {
    let mut limits = Limits::default();
    (limits.queue_tasks, limits.dead_tasks) = (10, 2);
    let mut net = Net::new(1, limits);
    (0..10).for_each(|_| net.push(1, 1, "jobs", b"a"));
    net.send(1, 7, &["$zmesh.work", "jobs", "10"]);
    for [id, _] in net.receive(1, 7) {
        net.send(1, 7, &["$zmesh.reject", &id, "no"]);
    }
    (0..2).for_each(|_| net.push(1, 1, "jobs", b"a"));
    assert_eq!(dead(&net), (10, 0, 0));
    (0..20).for_each(|_| net.push(1, 1, "jobs", b"a"));
    assert_eq!(dead(&net), (2, 8, 1));
}

#[test]
fn dead_letters_beyond_the_allowance_have_short_reasons_and_are_retried_in_parts() {
    let (mut net, count) = (Net::new(1, Limits::default()), BulkStep::MAX_TASKS + 1);
    net.send(1, 7, &["$zmesh.work", "jobs", "1"]);
    for _ in 0..count {
        net.push(1, 1, "jobs", b"a");
        let [id, _] = net.receive(1, 7).remove(0);
        net.send(1, 7, &["$zmesh.reject", &id, &"x".repeat(500)]);
    }
    let letters = net.nodes[&1].dead_tasks(b"jobs", count);
    let reasons = [count - 2, count - 1].map(|at| letters[at].reason.len());
    assert_eq!(reasons, [500, 128]);
    let (mut after, mut parts) = (Some(0), Vec::new());
    while let Some(position) = after {
        net.at(1, |it, now| {
            let retried =
                it.bulk_step(&"jobs".into(), &BulkAction::RetryDead.into(), position, now);
            after = retried.next;
            parts.push(retried.tasks);
        });
    }
    assert_eq!((parts, dead(&net).0), (vec![4003, 4003, 1995], 0));
}

#[test]
fn with_little_memory_small_tasks_count_as_larger_ones() {
    let mut limits = Limits::default();
    (limits.all_bytes, limits.shared_bytes) = (400 * 128, 100 * 128);
    let mut net = Net::new(1, limits);
    (0..400).for_each(|_| net.push(1, 1, "jobs", b"a"));
    pass(&mut net, 1);
    assert_eq!(net.nodes[&1].stats().ready, 100);
}

#[test]
fn with_little_memory_replicas_take_room_too() {
    let mut limits = Limits::default();
    (limits.all_bytes, limits.shared_bytes) = (100_000, 25_000);
    let mut net = Net::new(2, limits);
    for number in 0..240 {
        net.push(1, 1, &format!("jobs{}", number % 20), &[0; 1000]);
        if number % 10 == 9 {
            pass(&mut net, 1);
        }
    }
    let ready = net.nodes[&1].stats().ready + net.nodes[&2].stats().ready;
    assert!((80..130).contains(&ready), "{ready}");
}

#[test]
fn unused_queues_beyond_their_limit_are_forgotten_at_once() {
    let limits = Limits {
        unused_queues: 3,
        ..Limits::default()
    };
    let mut net = Net::new(1, limits);
    net.push(1, 1, "waiting", b"a");
    for queue in (0..20).map(|it| format!("job.{it}")) {
        net.send(1, 7, &["$zmesh.work", &queue, "1"]);
        net.send(1, 7, &["$zmesh.unwork", &queue]);
    }
    pass(&mut net, 1);
    let stats = net.nodes[&1].stats();
    assert_eq!((stats.queues, stats.ready), (4, 1));
}

#[test]
fn backlogs_survive_a_takeover_and_a_new_task_evicts_one() {
    let (mut small, mut few) = (Limits::default(), Limits::default());
    (small.all_bytes, few.queues) = (600, 3);
    for limits in [small, few] {
        let mut net = Net::new(2, limits);
        for group in names("$group.g", " A") {
            net.publish_once(1, &Bytes::from(group), 1);
        }
        pass(&mut net, 1);
        net.kill(2);
        // No member can be behind a cut.
        net.at(1, |it, now| {
            it.handle_link(Instance(2), LinkEvent::Refused, now)
        });
        pass(&mut net, 100);
        assert_eq!(net.nodes[&1].stats().of_groups, 6);
        // The first one is within the share of its queue.
        (0..2).for_each(|_| net.push(1, 1, "new", b"a"));
        pass(&mut net, 5);
        let stats = net.nodes[&1].stats();
        assert_eq!((stats.of_groups, stats.uncommitted), (5, 0));
    }
}
