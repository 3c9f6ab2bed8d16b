//! A worker reports a failure while the queue's owner is lost, and nobody knows that yet.

use zmesh_core::mesh::Time;

use super::{At, Jobs, NONE, QUEUE};
use crate::support::wide_limits;

/// Returns the mesh and the worker of each case: at either node, with and without reports of
/// progress, and whichever node first learns of the loss.
fn after_report(verb: &str, arguments: &[&str]) -> Vec<(Jobs, At)> {
    let cases = (0..8).map(|case| {
        let mut jobs = Jobs::new();
        let survivors = [jobs.replica, jobs.third];
        let worker = jobs.worker(survivors[case % 2], "1");
        jobs.push(QUEUE, &["job"]);
        let id = jobs.ids(worker).remove(0);
        if case / 2 % 2 == 1 {
            jobs.send(worker, &["$zmesh.working", &id]);
        }
        jobs.pass(1);

        for node in survivors {
            let both_ways = [(node, jobs.owner), (jobs.owner, node)];
            jobs.mesh.separated.extend(both_ways);
        }
        jobs.send(worker, &[&[verb, &id], arguments].concat());
        jobs.mesh
            .view_of(survivors[case / 4], &survivors, &survivors);
        jobs.mesh.pass(Time::from_millis(500));
        jobs.kill(jobs.owner);
        (jobs, worker)
    });
    cases.collect()
}

#[test]
fn a_rejection_reaches_the_next_owner() {
    for (case, (mut jobs, worker)) in (0..).zip(after_report("$zmesh.reject", &["invalid"])) {
        jobs.pass(60);
        assert_eq!(jobs.ids(worker), NONE, "{case}");
        assert_eq!(jobs.counts(), [0, 0, 0, 1], "{case}");
    }
}

#[test]
fn rejections_wait_for_a_replica_that_is_promoted_in_steps() {
    let mut limits = wide_limits();
    limits.queues.window_bytes = 4 << 10;
    let mut jobs = Jobs::with_limits(limits);
    let worker = jobs.worker(jobs.replica, "50");
    jobs.push(QUEUE, &["job"; 50]);
    jobs.pass(1);

    jobs.mesh
        .separated
        .extend([(jobs.replica, jobs.owner), (jobs.owner, jobs.replica)]);
    for id in jobs.ids(worker) {
        jobs.send(worker, &["$zmesh.reject", &id, "invalid"]);
    }
    jobs.kill(jobs.owner);
    jobs.pass(60);
    assert_eq!(jobs.ids(worker), NONE);
    assert_eq!(jobs.counts(), [0, 0, 0, 50]);
}

#[test]
fn a_postponement_reaches_the_next_owner() {
    for (case, (mut jobs, worker)) in (0..).zip(after_report("$zmesh.retry", &["50000", "busy"])) {
        jobs.pass(49);
        assert_eq!(jobs.ids(worker), NONE, "{case}");
        jobs.pass(3);
        assert_eq!(jobs.bodies(worker), ["job"], "{case}");
    }
}

#[test]
fn a_failed_job_is_not_reserved_for_its_worker_at_the_next_owner() {
    for (case, (mut jobs, worker)) in (0..).zip(after_report("$zmesh.failed", &["no"])) {
        jobs.pass(5);
        assert_eq!(jobs.bodies(worker), ["job"], "{case}");
    }
}
