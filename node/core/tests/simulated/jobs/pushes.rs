//! Acked and delayed pushes.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::ClientId;
use zmesh_core::settings::{RuleSubject, WorkQueueRule};

use super::{Jobs, NONE, QUEUE};
use crate::support::wide_limits;

#[test]
fn a_push_is_acked_when_the_replica_has_it() {
    let mut jobs = Jobs::new();
    let pusher = jobs.dealer(jobs.third);
    jobs.mesh.separated.insert((jobs.owner, jobs.replica));
    jobs.send(pusher, &["$zmesh.push", "1", QUEUE, "a", "b"]);
    assert_eq!(jobs.ids(pusher), NONE);
    assert!(!jobs.mesh.nodes[&pusher.0].is_idle(ClientId(pusher.1)));
    jobs.mesh.separated.clear();
    jobs.mesh.carry_all();
    assert_eq!(jobs.read(pusher), [["$zmesh.pushed", "1"]]);
    let worker = jobs.worker(jobs.replica, "9");
    assert_eq!(jobs.read(worker)[0][1..], ["a", "b"]);
}

#[test]
fn a_resent_id_adds_no_task_at_any_node_or_owner_even_after_the_first_is_done() {
    let mut jobs = Jobs::new();
    let push = |jobs: &mut Jobs, node, id| {
        let pusher = jobs.dealer(node);
        jobs.send(pusher, &["$zmesh.push", id, QUEUE, id]);
        assert_eq!(jobs.read(pusher), [["$zmesh.pushed", id]]);
    };
    (1..=3).for_each(|node| push(&mut jobs, node, "a"));
    let worker = jobs.worker(jobs.third, "1");
    let id = jobs.ids(worker).remove(0);
    jobs.send(worker, &["$zmesh.done", &id]);
    jobs.close(worker);
    push(&mut jobs, worker.0, "b");
    jobs.kill(jobs.owner);
    ["a", "b", "c"]
        .iter()
        .for_each(|id| push(&mut jobs, worker.0, id));
    assert_eq!(jobs.counts(), [2, 0, 0, 0]);
}

#[test]
fn a_resend_is_one_task_after_a_long_partition_but_an_id_that_is_used_again_is_two() {
    let mut jobs = Jobs::new();
    let (alone, others, all) = (jobs.third, [jobs.owner, jobs.replica], [1, 2, 3]);
    let push = |jobs: &mut Jobs, node, id| {
        let pusher = jobs.dealer(node);
        jobs.send(pusher, &["$zmesh.push", id, QUEUE, id]);
        jobs.pass(3);
        assert_eq!(jobs.read(pusher), [["$zmesh.pushed", id]]);
    };
    for id in ["resent", "here", "there"] {
        push(&mut jobs, alone, id);
    }
    jobs.mesh.view_of(alone, &[alone], &[alone]);
    for node in others {
        jobs.mesh.separated.extend([(node, alone), (alone, node)]);
        jobs.mesh.view_of(node, &others, &others);
    }
    push(&mut jobs, alone, "resent");
    jobs.pass(120);
    push(&mut jobs, alone, "here");
    push(&mut jobs, others[0], "there");
    jobs.pass(200);
    jobs.mesh.separated.clear();
    all.iter().for_each(|it| jobs.mesh.view_of(*it, &all, &all));
    jobs.mesh.accept_links();
    for (from, to) in jobs.mesh.pairs() {
        jobs.mesh.link(from, to);
    }
    jobs.pass(10);
    let worker = jobs.worker(alone, "9");
    let mut bodies = jobs.bodies(worker);
    bodies.sort();
    assert_eq!(bodies, ["here", "here", "resent", "there", "there"]);
}

#[test]
fn a_full_queue_answers_with_a_timeout_and_takes_the_task_once() {
    let mut limits = wide_limits();
    limits.queues.queue_tasks = 1;
    let mut jobs = Jobs::with_limits(limits);
    jobs.push(QUEUE, &["first"]);
    let pusher = jobs.dealer(jobs.third);
    // This lasts longer than the owner remembers the id.
    for _ in 0..5 {
        jobs.send(pusher, &["$zmesh.push", "1", QUEUE, "second"]);
        jobs.pass(32);
        let error = jobs.read(pusher).remove(0);
        assert_eq!([&error[1], &error[3]], ["timeout", "1"]);
    }
    jobs.send(pusher, &["$zmesh.push", "1", QUEUE, "second"]);
    let worker = jobs.worker(jobs.replica, "1");
    for expected in [&["first"][..], &["second"], &[]] {
        let tasks = jobs.read(worker);
        assert_eq!(Vec::from_iter(tasks.iter().map(|it| &it[1])), expected);
        tasks
            .iter()
            .for_each(|it| jobs.send(worker, &["$zmesh.done", &it[0]]));
    }
    assert_eq!(jobs.read(pusher), [["$zmesh.pushed", "1"]]);
}

#[test]
fn the_answer_has_the_envelope_of_a_req_socket_or_a_proxy() {
    let mut jobs = Jobs::new();
    let (req, dealer) = (jobs.open(1, ClientKind::Req), jobs.dealer(1));
    let hop = "\0abcd";
    for (at, envelope) in [
        (req, &[""][..]),
        (req, &["1234", ""]),
        (dealer, &[""]),
        (dealer, &[hop]),
        (dealer, &[hop, "1234", ""]),
    ] {
        jobs.send(at, &[envelope, &["$zmesh.push", "7", QUEUE]].concat());
        assert_eq!(
            jobs.read(at),
            [[envelope, &["$zmesh.pushed", "7"]].concat()]
        );
    }
    assert_eq!(
        jobs.counts()[0],
        2,
        "a socket behind a proxy has its own ids"
    );
}

#[test]
fn a_push_that_is_refused_gets_an_error_with_its_id() {
    let mut jobs = Jobs::new();
    let (pusher, stranger, leaving) = (jobs.dealer(1), jobs.stranger(1), jobs.dealer(3));
    jobs.mesh.input(3, Input::Withdrawal);
    let later = |delay| ["$zmesh.push-later", "7", QUEUE, delay, "x"];
    for (at, frames, code, word) in [
        (pusher, &["$zmesh.push", "7"][..], "bad_request", "formats"),
        (
            pusher,
            &["$zmesh.push", "7", "$group.a b"],
            "bad_request",
            "reserved",
        ),
        (pusher, &later("soon"), "bad_request", "milliseconds"),
        (pusher, &later("-1"), "bad_request", "milliseconds"),
        (pusher, &later("31622400001"), "bad_request", "366 days"),
        (stranger, &later("1"), "denied", "push"),
        (leaving, &later("1"), "busy", "stop"),
    ] {
        jobs.write(at, frames);
        let error = jobs.read(at).remove(0);
        assert_eq!(
            [&error[0], &error[1], &error[3]],
            ["$zmesh.error", code, "7"]
        );
        assert!(error[2].contains(word), "{error:?}");
    }
    assert!(
        jobs.mesh
            .nodes
            .values()
            .all(|it| it.queues().tasks_left() == 0)
    );
}

#[test]
fn a_delay_survives_the_death_and_the_drain_of_owners() {
    let mut jobs = Jobs::new();
    let (pusher, worker) = (jobs.dealer(jobs.third), jobs.worker(jobs.third, "9"));
    jobs.send(pusher, &["$zmesh.push-later", "1", QUEUE, "20000", "later"]);
    jobs.send(pusher, &["$zmesh.push", "2", QUEUE, "now"]);
    assert_eq!(jobs.ids(pusher), ["$zmesh.pushed"; 2]);
    assert_eq!(jobs.bodies(worker), ["now"]);
    assert_eq!(jobs.counts(), [0, 1, 1, 0]);
    jobs.pass(5);
    jobs.kill(jobs.owner);
    jobs.pass(5);
    jobs.mesh.leaving.insert(jobs.replica);
    jobs.mesh.update_views();
    jobs.pass(9);
    assert_eq!(jobs.mesh.nodes[&jobs.third].queues().stats().delayed, 1);
    assert_eq!(jobs.bodies(worker), NONE);
    jobs.pass(2);
    assert_eq!(jobs.bodies(worker), ["later"]);
}

#[test]
fn rules_apply_by_prefix_and_to_groups() {
    let mut jobs = Jobs::new();
    let once = |subject: RuleSubject<'_>| WorkQueueRule {
        attempts: 1,
        ..WorkQueueRule::named(subject.rule_name())
    };
    jobs.set_rules(&[
        once(RuleSubject::Prefix("jo")),
        once(RuleSubject::Group("desk")),
    ]);
    let (worker, publisher) = (jobs.worker(1, "1"), jobs.open(2, ClientKind::Publisher));
    jobs.send(worker, &["$zmesh.work", "mails", "1"]);
    jobs.send(worker, &["$zmesh.subscribe", "news.", "desk", "1"]);
    jobs.pass(1);
    jobs.read(worker);
    jobs.push(QUEUE, &["a"]);
    jobs.push("mails", &["b"]);
    jobs.send(publisher, &["news.1", "c"]);
    for id in jobs.ids(worker) {
        jobs.send(worker, &["$zmesh.failed", &id, "no"]);
    }
    let dead = |queue: &str| -> usize {
        let nodes = jobs.mesh.nodes.values();
        nodes
            .map(|it| it.queues().dead_tasks(queue.as_bytes(), 9).len())
            .sum()
    };
    assert_eq!([QUEUE, "mails", "$group.desk news."].map(dead), [1, 0, 1]);
}

#[test]
fn the_usage_of_a_queue_follows_its_nearest_limit() {
    // A task of four bytes counts as 134 with its header.
    for (tasks, bytes, usage) in [(4, 1340, 0.5), (100, 1340, 0.2), (1, 1340, 1.0)] {
        let mut jobs = Jobs::new();
        jobs.set_rules(&[zmesh_core::settings::WorkQueueRule {
            tasks: Some(tasks),
            bytes: Some(bytes),
            ..zmesh_core::settings::WorkQueueRule::named(QUEUE)
        }]);
        jobs.push(QUEUE, &["task"; 2]);
        let fullest = jobs.mesh.nodes[&jobs.owner].queues().fullest(1);
        assert_eq!(fullest, [(QUEUE.into(), usage)]);
    }
}
