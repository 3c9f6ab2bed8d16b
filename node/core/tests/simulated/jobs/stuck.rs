//! The ages of tasks that wait for something else than a free worker.

use zmesh_core::mesh::Time;
use zmesh_core::settings::{JobRule, WorkQueueRule};

use super::{At, Jobs, QUEUE};

const WARN_AFTER: Time = Time::from_secs(60);

fn with_time_limit(time_limit: Option<Time>) -> Jobs {
    Jobs::with_rule(JobRule {
        warn_after: Some(WARN_AFTER),
        time_limit,
        ..JobRule::default()
    })
}

fn report_progress(jobs: &mut Jobs, worker: At, id: &str, seconds: u64) {
    for _ in 0..seconds / 5 {
        jobs.send(worker, &["$zmesh.working", id]);
        jobs.pass(5);
    }
}

#[test]
fn a_job_with_progress_reports_is_overdue_unless_it_has_a_time_limit() {
    for time_limit in [None, Some(Time::from_secs(3600))] {
        let mut jobs = with_time_limit(time_limit);
        jobs.push(QUEUE, &["hangs"]);
        let worker = jobs.worker(jobs.third, "1");
        let id = jobs.ids(worker).remove(0);
        report_progress(&mut jobs, worker, &id, 50);
        assert!(!jobs.stats().unwrap().longest_job.unwrap().is_overdue);

        report_progress(&mut jobs, worker, &id, 20);
        let job = jobs.stats().unwrap().longest_job.unwrap();
        assert!(job.age > WARN_AFTER, "{job:?}");
        assert_eq!(job.is_overdue, time_limit.is_none());
        jobs.send(worker, &["$zmesh.done", &id]);
        assert_eq!(jobs.stats().unwrap().longest_job, None);
    }
}

#[test]
fn a_worker_that_ignores_the_time_limit_is_overdue_although_it_reports() {
    let mut jobs = with_time_limit(Some(Time::from_secs(10)));
    jobs.push(QUEUE, &["hangs"]);
    let worker = jobs.worker(jobs.third, "1");
    let id = jobs.ids(worker).remove(0);
    report_progress(&mut jobs, worker, &id, 80);
    let job = jobs.stats().unwrap().longest_job.unwrap();
    assert!(job.is_overdue && job.worker.1.0 == worker.1, "{job:?}");
}

#[test]
fn a_long_warn_after_does_not_hide_a_worker_that_ignores_the_time_limit() {
    let mut jobs = Jobs::with_rule(JobRule {
        warn_after: Some(Time::from_secs(3600)),
        time_limit: Some(Time::from_secs(10)),
        ..JobRule::default()
    });
    jobs.push(QUEUE, &["hangs"]);
    let worker = jobs.worker(jobs.third, "1");
    let id = jobs.ids(worker).remove(0);
    for (seconds, is_overdue) in [(70, false), (20, true)] {
        report_progress(&mut jobs, worker, &id, seconds);
        let job = jobs.stats().unwrap().longest_job.unwrap();
        assert_eq!(job.is_overdue, is_overdue, "{job:?}");
    }
}

#[test]
fn tasks_that_wait_in_line_at_a_slow_worker_are_not_overdue() {
    let mut jobs = with_time_limit(None);
    jobs.push(QUEUE, &["slow"; 10]);
    let worker = jobs.worker(jobs.third, "10");
    let ids = jobs.ids(worker);
    for (index, id) in ids.iter().enumerate() {
        for held in &ids[index..] {
            jobs.send(worker, &["$zmesh.working", held]);
        }
        jobs.pass(20);
        assert!(!jobs.stats().unwrap().longest_job.unwrap().is_overdue);
        jobs.send(worker, &["$zmesh.done", id]);
    }
}

#[test]
fn a_worker_that_hangs_without_reports_is_overdue_although_its_task_has_timed_out() {
    for has_colleague in [false, true] {
        let mut jobs = with_time_limit(None);
        jobs.push(QUEUE, &["hangs"]);
        let worker = jobs.worker(jobs.third, "1");
        jobs.pass(40);
        if has_colleague {
            let colleague = jobs.worker(jobs.replica, "1");
            let id = jobs.ids(colleague).remove(0);
            jobs.send(colleague, &["$zmesh.done", &id]);
        }
        jobs.pass(30);
        let job = jobs.stats().unwrap().longest_job.unwrap();
        assert!(job.is_overdue && job.worker.1.0 == worker.1, "{job:?}");
    }
}

#[test]
fn the_debug_log_blames_the_order_of_a_blocked_topic() {
    let mut jobs = Jobs::new();
    let (member, publisher) = (jobs.dealer(jobs.third), jobs.dealer(jobs.third));
    jobs.send(
        member,
        &["$zmesh.subscribe", "ORDER", "billing", "1", "sticky"],
    );
    jobs.pass(1);
    for body in ["created", "paid"] {
        jobs.send(publisher, &["$zmesh.publish", body, "ORDER.7", body]);
    }
    let id = jobs.ids(member).pop().unwrap();
    jobs.send(member, &["$zmesh.retry", &id, "60000", "no such customer"]);

    jobs.start_log();
    jobs.pass(5);
    let log = jobs.take_log();
    assert!(log.contains("earlier messages of their topics"), "{log}");

    for number in 0..150 {
        let key = number.to_string();
        jobs.send(publisher, &["$zmesh.publish", &key, "ORDER.8", "other"]);
        for id in jobs.ids(member) {
            jobs.send(member, &["$zmesh.done", &id]);
        }
        jobs.mesh.pass(Time::from_millis(100));
    }
    let log = jobs.take_log();
    assert!(log.contains("`zmesh queue tasks` [for "), "{log}");
    assert!(!log.contains("`zmesh queue tasks` [no longer]"), "{log}");
}

#[test]
fn a_topic_counts_as_blocked_only_since_its_message_has_failed() {
    let mut jobs = Jobs::new();
    let (member, publisher) = (jobs.dealer(jobs.third), jobs.dealer(jobs.third));
    jobs.send(
        member,
        &["$zmesh.subscribe", "ORDER", "billing", "1", "sticky"],
    );
    jobs.pass(1);
    for body in ["created", "paid"] {
        jobs.send(publisher, &["$zmesh.publish", body, "ORDER.7", body]);
    }
    let blocked_for = |jobs: &Jobs| {
        let ages = jobs
            .mesh
            .nodes
            .values()
            .map(|it| it.queues().longest_block());
        ages.max().unwrap().as_secs_f64().round() as u64
    };
    jobs.pass(20);
    assert_eq!(blocked_for(&jobs), 0);

    let id = jobs.ids(member).pop().unwrap();
    jobs.send(member, &["$zmesh.retry", &id, "10000", "no such customer"]);
    jobs.pass(5);
    assert_eq!(blocked_for(&jobs), 5);
    jobs.pass(10);
    assert_eq!((jobs.ids(member).len(), blocked_for(&jobs)), (1, 15));
}

#[test]
fn postponed_tasks_are_no_outage_but_keep_their_attempts() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["limited"; 12]);
    let worker = jobs.worker(jobs.third, "100");
    for _ in 0..60 {
        for id in jobs.ids(worker) {
            jobs.send(worker, &["$zmesh.retry", &id, "1000", "429"]);
        }
        jobs.pass(1);
        assert_eq!(jobs.stats().unwrap().outage_since, None);
    }
    assert_eq!(jobs.stats().unwrap().dead, 0);
}

#[test]
fn uncommitted_tasks_have_an_age_at_their_pushers_node() {
    let mut jobs = Jobs::new();
    let waits = |jobs: &Jobs| {
        let queues = jobs.mesh.nodes[&jobs.third].queues();
        Vec::from_iter(
            queues
                .waiting_pushes(jobs.mesh.now)
                .map(|it| it.1.as_secs()),
        )
    };
    jobs.set_rules(&[WorkQueueRule {
        tasks: Some(1),
        ..WorkQueueRule::named(QUEUE)
    }]);
    jobs.push(QUEUE, &["stored", "waiting"]);
    jobs.pass(70);
    assert_eq!(waits(&jobs), [70]);

    let worker = jobs.worker(jobs.third, "1");
    let id = jobs.ids(worker).remove(0);
    jobs.send(worker, &["$zmesh.done", &id]);
    jobs.pass(1);
    assert!(waits(&jobs).is_empty());
}
