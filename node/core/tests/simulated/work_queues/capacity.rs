//! Limits of queues: a pusher without space has to wait, continues later, and does not block
//! others.

use std::time::Duration;

use bytes::Bytes;
use zmesh_core::output::Output;
use zmesh_core::queues::Limits;
use zmesh_core::settings::WorkQueueRule;

use super::net::Net;

/// Memory of a task in a queue, in addition to its body and the frame header.
const OVERHEAD: usize = 128;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Number of tasks that wait for a worker.
fn ready(net: &Net, queue: &str) -> usize {
    let stats = net.nodes[&1].queue(queue.as_bytes());
    stats.map_or(0, |it| it.ready)
}

/// Completes all tasks that a client gets, and returns their number.
fn finish_tasks(net: &mut Net, client: u32, queue: &str) -> usize {
    net.send(1, client, &["$zmesh.work", queue, "10"]);
    let mut count = 0;
    loop {
        net.pass(seconds(1));
        let tasks = net.receive(1, client);
        if tasks.is_empty() {
            return count;
        }
        count += tasks.len();
        for [id, _] in tasks {
            net.send(1, client, &["$zmesh.done", &id]);
        }
    }
}

#[test]
fn a_queue_holds_as_many_tasks_and_bytes_as_its_rule_says() {
    let mut net = Net::new(1, Limits::default());
    let few = WorkQueueRule {
        tasks: Some(5),
        ..WorkQueueRule::named("few")
    };
    let small = WorkQueueRule {
        bytes: Some(10 * OVERHEAD),
        ..WorkQueueRule::named("small")
    };
    net.at(1, |it, _| it.handle_rules(&[few.clone(), small]));
    for queue in ["few", "small", "free"] {
        (0..100).for_each(|_| net.push(1, 1, queue, b"a"));
    }
    let all = |net: &Net| ["few", "small", "free"].map(|queue| ready(net, queue));
    assert_eq!(all(&net), [5, 10, 100]);
    // The limits change while tasks wait.
    let more = WorkQueueRule {
        tasks: Some(7),
        ..few
    };
    net.at(1, |it, _| it.handle_rules(&[more]));
    net.pass(seconds(1));
    assert_eq!(all(&net), [7, 100, 100]);
    assert_eq!(finish_tasks(&mut net, 7, "few"), 100);
}

#[test]
fn a_task_larger_than_its_queue_is_accepted_if_the_queue_is_empty() {
    let mut net = Net::new(1, Limits::default());
    let small = WorkQueueRule {
        bytes: Some(1000),
        ..WorkQueueRule::named("jobs")
    };
    net.at(1, |it, _| it.handle_rules(&[small]));
    (0..3).for_each(|_| net.push(1, 1, "jobs", &[b'x'; 5000]));
    assert_eq!(ready(&net, "jobs"), 1);
    assert_eq!(finish_tasks(&mut net, 7, "jobs"), 3);
}

#[test]
fn a_queue_without_workers_does_not_use_all_memory() {
    let limits = Limits {
        all_bytes: 100 * OVERHEAD,
        ..Limits::default()
    };
    let mut net = Net::new(1, limits);
    (0..500).for_each(|_| net.push(1, 1, "stuck", b"a"));
    assert!(ready(&net, "stuck") <= 100, "{}", ready(&net, "stuck"));
    (0..500).for_each(|_| net.push(1, 2, "jobs", b"a"));
    let share = ready(&net, "jobs");
    assert!((40..=50).contains(&share), "{share} of 100 for two queues");
    assert_eq!(finish_tasks(&mut net, 7, "jobs"), 500);
    assert_eq!(finish_tasks(&mut net, 7, "stuck"), 500);
}

#[test]
fn a_new_queue_waits_until_the_number_of_queues_permits_it() {
    let limits = Limits {
        queues: 1,
        ..Limits::default()
    };
    let mut net = Net::new(1, limits);
    net.push(1, 1, "first", b"a");
    net.push(1, 1, "second", b"b");
    net.send(1, 8, &["$zmesh.work", "third", "1"]);
    let refused = |queue| Output::TooManyQueues(Bytes::from_static(queue));
    assert!(net.had_output(1, &refused(b"second")));
    assert!(net.had_output(1, &refused(b"third")));
    assert_eq!(finish_tasks(&mut net, 7, "first"), 1);
    net.send(1, 7, &["$zmesh.unwork", "first"]);
    // An empty queue stays for ten minutes, because it detects duplicates.
    net.pass(seconds(610));
    assert_eq!(ready(&net, "second"), 1);
    assert_eq!(finish_tasks(&mut net, 7, "second"), 1);
    net.send(1, 7, &["$zmesh.unwork", "second"]);
    net.pass(seconds(610));
    net.push(1, 1, "third", b"c");
    assert_eq!(net.receive(1, 8).len(), 1, "its worker was not forgotten");
}

#[test]
fn dead_letters_do_not_keep_new_queues_out() {
    let limits = Limits {
        queues: 1,
        ..Limits::default()
    };
    let mut net = Net::new(1, limits);
    let once = WorkQueueRule {
        attempts: 1,
        ..WorkQueueRule::named("first")
    };
    net.at(1, |it, _| it.handle_rules(&[once]));
    net.send(1, 7, &["$zmesh.work", "first", "1"]);
    net.push(1, 1, "first", b"a");
    let [[id, _]] = &net.receive(1, 7)[..] else {
        panic!("one task")
    };
    net.send(1, 7, &["$zmesh.failed", id, "no"]);
    net.send(1, 7, &["$zmesh.unwork", "first"]);
    net.pass(seconds(610));
    assert_eq!(net.nodes[&1].stats().dead, 1);
    net.push(1, 1, "second", b"b");
    net.pass(seconds(1));
    assert_eq!(ready(&net, "second"), 1);
    assert_eq!(net.nodes[&1].stats().counts.dead_dropped, 1);
}

#[test]
fn the_dead_tasks_of_all_queues_have_a_limit_that_they_share() {
    let limits = Limits {
        all_dead_bytes: 100 * OVERHEAD,
        all_bytes: 100 * OVERHEAD,
        ..Limits::default()
    };
    let mut net = Net::new(1, limits);
    let queues = ["a", "b", "c", "d"];
    let rules = queues.map(|name| WorkQueueRule {
        attempts: 1,
        ..WorkQueueRule::named(name)
    });
    net.at(1, |it, _| it.handle_rules(&rules));
    for (queue, count) in queues.into_iter().zip([5, 60, 60, 60]) {
        net.send(1, 7, &["$zmesh.work", queue, "100"]);
        (0..count).for_each(|_| net.push(1, 1, queue, b"a"));
        for [id, _] in net.receive(1, 7) {
            net.send(1, 7, &["$zmesh.failed", &id, "no"]);
        }
        net.pass(seconds(1));
    }
    assert_eq!(net.nodes[&1].stats().dead, 185);
    (0..100).for_each(|_| net.push(1, 1, "new", b"a"));
    net.pass(seconds(1));
    let dead = queues.map(|queue| net.nodes[&1].dead_tasks(queue.as_bytes(), 1000).len());
    assert_eq!(dead[0], 5, "a queue with few keeps them");
    assert!(
        dead[1..].iter().all(|it| (30..=32).contains(it)),
        "{dead:?}"
    );
}
