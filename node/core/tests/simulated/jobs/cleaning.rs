//! After a repair, an operator retries failed tasks at once, and sorts dead letters by reason.

use zmesh_core::mesh::Time;
use zmesh_core::queues::{Bulk, BulkAction, BulkStep, Operation};
use zmesh_core::settings::JobRule;
use zmesh_core::wire::queues::TaskId;

use super::{At, Jobs, NONE, QUEUE};

impl Jobs {
    /// A worker reports each of three tasks with this command, and its body as the reason. A fourth
    /// task is for tomorrow.
    fn after_bad_deployment(command: &str) -> (Self, At, Vec<String>) {
        let mut jobs = Self::with_rule(JobRule {
            retry_delay: Some(Time::from_secs(3600)),
            ..JobRule::default()
        });
        jobs.push(QUEUE, &["KeyError: a", "timeout", "KeyError: b"]);
        let worker = jobs.worker(jobs.third, "9");
        let tasks = jobs.read(worker);
        for task in &tasks {
            jobs.send(worker, &[command, &task[0], &task[1]]);
        }
        let pusher = jobs.dealer(jobs.third);
        jobs.send(pusher, &["$zmesh.push-later", "1", QUEUE, "86400000", "x"]);
        jobs.pass(1);
        (
            jobs,
            worker,
            tasks.into_iter().map(|it| it[0].clone()).collect(),
        )
    }

    fn bulk(&mut self, node: u64, action: BulkAction, reason: &str) -> BulkStep {
        let reason = reason.into();
        let bulk = Bulk { action, reason };
        let step = (self.mesh).at(node, |it, now| it.bulk_step(&QUEUE.into(), &bulk, 0, now));
        self.mesh.carry_all();
        step
    }
}

#[test]
fn a_failed_task_is_retried_now_and_keeps_its_failures() {
    let (mut jobs, worker, ids) = Jobs::after_bad_deployment("$zmesh.failed");
    let retry = Operation::Retry(TaskId::parse(ids[1].as_bytes()).unwrap());
    let counts = [0; 2].map(|_| jobs.operate(jobs.owner, retry).tasks);
    assert_eq!(counts, [1, 0]);
    jobs.mesh.carry_all();
    assert_eq!(jobs.read(worker), [[&format!("{}.1", ids[1]), "timeout"]]);
}

#[test]
fn all_failed_tasks_are_retried_now_but_no_scheduled_one() {
    let (mut jobs, worker, _) = Jobs::after_bad_deployment("$zmesh.failed");
    assert_eq!(jobs.bodies(worker), NONE);
    jobs.bulk(jobs.owner, BulkAction::RetryFailed, "time");
    assert_eq!(jobs.bodies(worker), ["timeout"]);
    assert_eq!(jobs.bulk(jobs.owner, BulkAction::RetryFailed, "").tasks, 2);
    assert_eq!(jobs.counts(), [0, 1, 3, 0]);
}

#[test]
fn the_next_owner_knows_that_a_delay_has_ended() {
    let (mut jobs, worker, _) = Jobs::after_bad_deployment("$zmesh.failed");
    jobs.close(worker);
    jobs.bulk(jobs.owner, BulkAction::RetryFailed, "");
    jobs.kill(jobs.owner);
    jobs.pass(3);
    assert_eq!(jobs.counts(), [3, 1, 0, 0]);
}

#[test]
fn dead_letters_are_listed_retried_and_discarded_by_their_reason() {
    let (mut jobs, worker, _) = Jobs::after_bad_deployment("$zmesh.reject");
    let (queues, now) = (jobs.mesh.nodes[&jobs.owner].queues(), jobs.mesh.now);
    let (second, count) = queues.find_dead_tasks(QUEUE.as_bytes(), "Key", 1..9, now);
    assert_eq!((&second[0].reason[..], count), (&b"KeyError: b"[..], 2));
    assert_eq!((second.len(), second[0].age.as_secs()), (1, 1));

    jobs.bulk(jobs.owner, BulkAction::RetryDead, "timeout");
    assert_eq!(jobs.bodies(worker), ["timeout"]);
    let discard = |it| jobs.bulk(jobs.owner, BulkAction::DiscardDead, it).tasks;
    assert_eq!(["Error: a", "other", ""].map(discard), [1, 0, 1]);
    jobs.kill(jobs.owner);
    jobs.pass(3);
    let counts = jobs.counts();
    assert_eq!((counts.iter().sum::<usize>(), counts[3]), (2, 0));
}

#[test]
fn a_discard_waits_until_the_queue_has_moved() {
    let (mut jobs, ..) = Jobs::after_bad_deployment("$zmesh.reject");
    jobs.mesh.separated.insert((jobs.owner, jobs.replica));
    let (all, stay) = ([1, 2, 3], [jobs.replica, jobs.third]);
    (1..=3).for_each(|node| jobs.mesh.view_of(node, &all[..], &stay[..]));
    for node in [jobs.owner, jobs.replica] {
        let step = jobs.bulk(node, BulkAction::DiscardDead, "");
        assert_eq!((step.tasks, step.next), (0, Some(0)));
    }

    jobs.mesh.separated.clear();
    jobs.pass(1);
    let step = jobs.bulk(jobs.replica, BulkAction::DiscardDead, "");
    assert_eq!((step.tasks, step.next), (3, None));
}
