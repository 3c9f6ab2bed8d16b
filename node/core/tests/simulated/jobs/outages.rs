//! Workers that fail every task, and tasks that fail at every worker.

use zmesh_core::mesh::Time;
use zmesh_core::queues::BulkAction;
use zmesh_core::queues::Operation;
use zmesh_core::settings::JobRule;

use super::{At, Jobs, QUEUE};

impl Jobs {
    /// Lets a worker fail all tasks, or only the `bad` ones. Returns the number of deliveries.
    fn serve(&mut self, worker: At, seconds: u64, is_broken: bool) -> usize {
        let mut count = 0;
        for _ in 0..10 * seconds {
            while let tasks @ [_, ..] = &self.read(worker)[..] {
                count += tasks.len();
                for task in tasks {
                    match is_broken || task[1] == "bad" {
                        true => self.write(worker, &["$zmesh.failed", &task[0], "no"]),
                        false => self.write(worker, &["$zmesh.done", &task[0]]),
                    }
                }
                self.mesh.carry_all();
            }
            self.mesh.pass(Time::from_millis(100));
        }
        count
    }

    fn is_in_outage(&self) -> bool {
        self.stats().unwrap().outage_since.is_some()
    }
}

fn start(rule: JobRule, tasks: &[&str]) -> (Jobs, At) {
    let mut jobs = Jobs::with_rule(rule);
    jobs.push(QUEUE, tasks);
    let worker = jobs.worker(jobs.third, "100");
    (jobs, worker)
}

#[test]
fn an_outage_slows_retries_and_uses_no_attempts_under_any_owner() {
    let (mut jobs, worker) = start(JobRule::default(), &["good"; 12]);
    jobs.serve(worker, 1, true);
    assert!((70..=96).contains(&jobs.serve(worker, 70, true)));
    jobs.kill(jobs.owner);
    jobs.serve(worker, 10, true);
    assert!(jobs.is_in_outage());
    let queues = jobs.mesh.nodes[&jobs.replica].queues();
    let waiting = queues.waiting_tasks(QUEUE.as_bytes(), 99, jobs.mesh.now);
    assert!(waiting.len() > 10 && waiting.iter().all(|it| it.attempts == 0));
    assert_eq!(jobs.serve(worker, 2, false), 12);
    assert_eq!((jobs.counts(), jobs.is_in_outage()), ([0; 4], false));
}

#[test]
fn the_debug_log_has_an_outage_until_it_ends() {
    let (mut jobs, worker) = start(JobRule::default(), &["good"; 12]);
    jobs.start_log();
    jobs.serve(worker, 30, true);
    let log = jobs.take_log();
    assert!(log.contains("tasks are retried slowly"), "{log}");
    assert!(!log.contains("all failed [no longer]"), "{log}");

    jobs.serve(worker, 5, false);
    let log = jobs.take_log();
    assert!(log.contains("all failed [no longer]"), "{log}");
}

#[test]
fn a_quiet_queue_gets_back_what_the_outage_has_killed_but_not_what_was_rejected() {
    let (mut jobs, worker) = start(JobRule::default(), &["invalid"]);
    for verb in ["$zmesh.failed", "$zmesh.reject"] {
        let id = jobs.ids(worker).remove(0);
        jobs.send(worker, &[verb, &id, "no"]);
        jobs.pass(1);
    }
    for _ in 0..10 {
        jobs.push(QUEUE, &["good"]);
        jobs.serve(worker, 3, true);
    }
    assert_eq!(jobs.serve(worker, 2, false), 10);
    assert_eq!(jobs.counts(), [0, 0, 0, 1]);
}

#[test]
fn workers_that_crash_with_every_task_are_an_outage() {
    let (mut jobs, mut worker) = start(JobRule::default(), &["good"; 12]);
    for _ in 0..100 {
        jobs.close(worker);
        worker = jobs.worker(jobs.third, "1");
        jobs.pass(1);
    }
    assert_eq!(jobs.serve(worker, 3, false), 12);
}

#[test]
fn bad_tasks_among_good_ones_have_their_usual_attempts() {
    let (mut jobs, worker) = start(JobRule::default(), &["bad", "good"].repeat(30));
    assert_eq!(jobs.serve(worker, 3, false), 30 * 5 + 30);
    assert_eq!(jobs.counts(), [0, 0, 0, 30]);
}

#[test]
fn a_batch_of_bad_tasks_lets_good_ones_pass_and_then_dies() {
    let (mut jobs, worker) = start(JobRule::default(), &["bad"; 30]);
    jobs.serve(worker, 1, false);
    for done in 1..=3 {
        assert!(jobs.is_in_outage());
        jobs.push(QUEUE, &["good"]);
        jobs.serve(worker, 5, false);
        assert_eq!(jobs.stats().unwrap().counts.done, done);
    }
    assert_eq!(jobs.counts(), [0, 0, 0, 30]);
}

#[test]
fn good_tasks_behind_a_bad_batch_do_not_wait() {
    let (mut jobs, worker) = start(JobRule::default(), &["bad"; 200]);
    jobs.serve(worker, 1, false);
    assert!(jobs.is_in_outage());
    jobs.push(QUEUE, &[["bad"; 100], ["good"; 100]].concat());
    jobs.serve(worker, 1, false);
    assert_eq!(jobs.stats().unwrap().counts.done, 100);
}

#[test]
fn new_bad_tasks_do_not_prolong_an_outage() {
    let (mut jobs, worker) = start(JobRule::default(), &["good"; 12]);
    jobs.serve(worker, 1, true);
    jobs.push(QUEUE, &["bad"; 9]);
    jobs.serve(worker, 3, false);
    assert_eq!(jobs.stats().unwrap().counts.done, 12);
}

#[test]
fn jobs_that_began_before_an_outage_neither_hide_nor_end_it() {
    let (mut jobs, worker) = start(JobRule::default(), &["long"; 5]);
    let running = jobs.ids(worker);
    jobs.push(QUEUE, &["good"; 20]);
    for id in jobs.ids(worker) {
        jobs.send(worker, &["$zmesh.failed", &id, "no"]);
    }
    for id in running {
        jobs.send(worker, &["$zmesh.done", &id]);
        jobs.serve(worker, 2, true);
    }
    assert_eq!(jobs.serve(worker, 2, false), 20);
}

#[test]
fn bad_tasks_that_fail_sooner_than_good_ones_end_are_no_outage() {
    let (mut jobs, worker) = start(JobRule::default(), &["long"; 12]);
    for id in jobs.ids(worker) {
        jobs.push(QUEUE, &["bad"]);
        jobs.serve(worker, 2, false);
        jobs.send(worker, &["$zmesh.done", &id]);
    }
    assert_eq!(jobs.counts(), [0, 0, 0, 12]);
}

#[test]
fn dead_letters_that_are_retried_in_an_outage_survive_it() {
    let (mut jobs, worker) = start(JobRule::default(), &["good"; 12]);
    for id in jobs.ids(worker) {
        jobs.send(worker, &["$zmesh.reject", &id, "no"]);
    }
    jobs.mesh.at(jobs.owner, |it, now| {
        it.bulk_step(&QUEUE.into(), &BulkAction::RetryDead.into(), 0, now)
    });
    jobs.serve(worker, 5, true);
    assert_eq!(jobs.serve(worker, 2, false), 12);
}

#[test]
fn an_outage_has_a_limit_which_is_zero_if_a_rule_sets_only_attempts() {
    for (outage, dead) in [(None, 20), (Some(Time::from_secs(10)), 0)] {
        let rule = JobRule {
            outage,
            has_attempts: true,
            ..JobRule::default()
        };
        let (mut jobs, worker) = start(rule, &["good"; 20]);
        jobs.serve(worker, 9, true);
        assert_eq!(jobs.counts()[3], dead);
        jobs.serve(worker, 5, true);
        assert_eq!((jobs.counts()[3], jobs.is_in_outage()), (20, false));
    }
}

#[test]
fn slow_failures_kill_no_task_before_they_show_an_outage() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["good"; 30]);
    let worker = jobs.worker(jobs.third, "1");
    for owner in [jobs.owner, jobs.replica] {
        for _ in 0..15 {
            jobs.pass(1);
            for id in jobs.ids(worker) {
                jobs.send(worker, &["$zmesh.failed", &id, "no"]);
            }
        }
        assert!(jobs.is_in_outage());
        assert_eq!(jobs.stats().unwrap().counts.dead, 0);
        jobs.kill(owner);
    }
}

#[test]
fn a_pause_does_not_use_up_the_time_of_an_outage() {
    let rule = JobRule {
        outage: Some(Time::from_secs(10)),
        ..JobRule::default()
    };
    let (mut jobs, worker) = start(rule, &["good"; 12]);
    jobs.serve(worker, 5, true);
    jobs.operate_everywhere(Operation::Pause(Time::ZERO));
    jobs.serve(worker, 20, true);
    jobs.operate_everywhere(Operation::Resume(Time::ZERO));
    jobs.serve(worker, 8, true);
    assert_eq!(jobs.serve(worker, 2, false), 12);
}
