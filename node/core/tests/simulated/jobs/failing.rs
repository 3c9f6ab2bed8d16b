//! A quiet queue whose tasks only fail says so, and why.

use zmesh_core::mesh::Time;
use zmesh_core::settings::JobRule;

use super::{At, Jobs, QUEUE};

/// A queue with one task and a worker. Retries are 10 s apart, and `warn-after` is 15 s.
fn quiet_queue(outage: Option<Time>) -> (Jobs, At) {
    let mut jobs = Jobs::with_rule(JobRule {
        retry_delay: Some(Time::from_secs(10)),
        max_retry_delay: Some(Time::from_secs(10)),
        warn_after: Some(Time::from_secs(15)),
        outage,
        ..JobRule::default()
    });
    jobs.push(QUEUE, &["invoice"]);
    let worker = jobs.worker(jobs.third, "1");
    (jobs, worker)
}

/// The worker reports so many attempts in the same way.
fn report(jobs: &mut Jobs, worker: At, attempts: u8, verb: &str, rest: &[&str]) {
    for attempt in 0..attempts {
        if attempt > 0 {
            jobs.pass(11);
        }
        let id = jobs.ids(worker).remove(0);
        jobs.send(worker, &[&[verb, &id], rest].concat());
    }
}

fn is_failing(jobs: &Jobs) -> bool {
    jobs.stats().unwrap().failing.is_some()
}

#[test]
fn lasting_failures_and_their_reason_survive_the_owner_and_end_with_a_success() {
    let (mut jobs, worker) = quiet_queue(None);
    report(&mut jobs, worker, 3, "$zmesh.failed", &["wrong password"]);
    assert!(is_failing(&jobs));
    jobs.kill(jobs.owner);
    jobs.pass(3);
    assert_eq!(
        jobs.stats().unwrap().failing.unwrap().reason,
        "wrong password"
    );
    jobs.push(QUEUE, &["good"]);
    report(&mut jobs, worker, 1, "$zmesh.done", &[]);
    assert!(!is_failing(&jobs));
}

#[test]
fn a_bad_task_among_good_ones_is_no_finding_at_the_next_owner() {
    let (mut jobs, worker) = quiet_queue(None);
    report(&mut jobs, worker, 3, "$zmesh.failed", &["bad"]);
    jobs.push("other", &["between"]);
    jobs.push(QUEUE, &["good"]);
    report(&mut jobs, worker, 1, "$zmesh.done", &[]);
    jobs.pass(1);
    jobs.kill(jobs.owner);
    jobs.pass(3);
    assert!(!is_failing(&jobs));
}

#[test]
fn a_single_failure_is_no_finding_but_its_task_shows_the_reason() {
    let (mut jobs, worker) = quiet_queue(None);
    report(
        &mut jobs,
        worker,
        1,
        "$zmesh.retry",
        &["1000", &"ä".repeat(300)],
    );
    let (name, cut) = (QUEUE.as_bytes(), "ä".repeat(100));
    let queues = jobs.mesh.nodes[&jobs.owner].queues();
    assert_eq!(queues.waiting_tasks(name, 1, jobs.mesh.now)[0].reason, cut);
    jobs.pass(20);
    let queues = jobs.mesh.nodes[&jobs.owner].queues();
    assert_eq!(queues.running_tasks(name, 1, jobs.mesh.now)[0].reason, cut);
    assert!(!is_failing(&jobs));
}

#[test]
fn the_failures_of_a_dead_letter_do_not_count_for_the_next_task() {
    let (mut jobs, worker) = quiet_queue(None);
    report(&mut jobs, worker, 5, "$zmesh.failed", &["bad"]);
    assert!(!is_failing(&jobs));
    jobs.push(QUEUE, &["next"]);
    report(&mut jobs, worker, 1, "$zmesh.failed", &["unlucky"]);
    assert!(!is_failing(&jobs));
}

#[test]
fn postponed_tasks_count_unless_the_rule_expects_them() {
    for outage in [None, Some(Time::ZERO)] {
        let (mut jobs, worker) = quiet_queue(outage);
        report(&mut jobs, worker, 3, "$zmesh.retry", &["10000", "not yet"]);
        assert_eq!(is_failing(&jobs), outage.is_none());
    }
}
