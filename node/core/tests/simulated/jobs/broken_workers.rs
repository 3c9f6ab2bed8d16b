//! Workers that fail every task beside healthy ones.

use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::settings::{JobRule, WorkQueueRule};

use super::{At, Jobs, NONE, QUEUE};

impl Jobs {
    /// The workers take turns, so that each gets its share of the tasks.
    fn fail_all(&mut self, workers: &[At], seconds: u64) {
        for _ in 0..10 * seconds {
            let mut has_failed = true;
            while std::mem::take(&mut has_failed) {
                for worker in workers {
                    for id in self.ids(*worker) {
                        self.send(*worker, &["$zmesh.failed", &id, "no space left"]);
                        has_failed = true;
                    }
                }
            }
            self.mesh.pass(Time::from_millis(100));
        }
    }

    fn finish_one(&mut self, worker: At) {
        let id = self.ids(worker).remove(0);
        self.send(worker, &["$zmesh.done", &id]);
    }
}

fn with_attempts(attempts: u8) -> Jobs {
    let mut jobs = Jobs::new();
    jobs.set_rules(&[WorkQueueRule {
        attempts,
        ..WorkQueueRule::named(QUEUE)
    }]);
    jobs
}

#[test]
fn a_task_returns_to_the_worker_that_failed_it_only_if_the_other_is_hung() {
    let mut jobs = Jobs::new();
    let _busy = jobs.worker(jobs.third, "1");
    jobs.push(QUEUE, &["long"]);
    let failing = jobs.worker(jobs.replica, "2");
    jobs.push(QUEUE, &["task"]);
    jobs.fail_all(&[failing], 1);
    jobs.pass(25);
    assert_eq!(jobs.bodies(failing), NONE);
    jobs.pass(6);
    assert_eq!(jobs.bodies(failing), ["long", "task"]);
}

#[test]
fn broken_workers_kill_no_task_and_are_named() {
    for count in [1, 4] {
        let mut jobs = with_attempts(3);
        let healthy = jobs.worker(jobs.third, "1");
        let broken = Vec::from_iter((0..count).map(|_| jobs.worker(jobs.replica, "1")));
        jobs.push(QUEUE, &["good"; 40]);
        for _ in 0..40 {
            jobs.fail_all(&broken, 1);
            jobs.finish_one(healthy);
        }
        assert_eq!(jobs.counts(), [0; 4]);
        let named = broken.iter().map(|it| (Instance(it.0), ClientId(it.1)));
        assert_eq!(jobs.stats().unwrap().broken, Vec::from_iter(named));
    }
}

#[test]
fn a_broken_worker_kills_no_task_while_the_healthy_ones_are_away() {
    let mut jobs = with_attempts(3);
    let [healthy, broken] = [(); 2].map(|()| jobs.worker(jobs.third, "1"));
    jobs.push(QUEUE, &["good"; 10]);
    for _ in 0..10 {
        jobs.fail_all(&[broken], 1);
        jobs.finish_one(healthy);
    }
    jobs.send(healthy, &["$zmesh.unwork", QUEUE]);
    jobs.push(QUEUE, &["late"]);
    jobs.fail_all(&[broken], 10);
    let next = jobs.worker(jobs.third, "1");
    jobs.fail_all(&[broken], 2);
    assert_eq!(jobs.bodies(next), ["late"]);
}

#[test]
fn retries_that_wait_for_a_busy_worker_hide_no_later_one() {
    let mut jobs = with_attempts(5);
    let idle = jobs.worker(jobs.replica, "100");
    jobs.push(QUEUE, &["first"; 100]);
    let busy = jobs.worker(jobs.third, "1");
    jobs.push(QUEUE, &["last"]);
    jobs.fail_all(&[idle], 1);
    let last = jobs.ids(busy).remove(0);
    jobs.send(busy, &["$zmesh.failed", &last, "no space left"]);
    jobs.pass(1);
    assert_eq!(jobs.bodies(idle), ["last"]);
}

#[test]
fn a_broken_worker_is_no_outage_and_delays_no_task_until_its_repair() {
    let mut jobs = Jobs::with_rule(JobRule {
        retry_delay: Some(Time::from_secs(2)),
        ..JobRule::default()
    });
    let [healthy, broken] = [(); 2].map(|()| jobs.worker(jobs.third, "1"));
    jobs.push(QUEUE, &["good"; 20]);
    jobs.fail_all(&[broken], 5);
    assert_eq!(jobs.stats().unwrap().outage_since, None);
    (0..20).for_each(|_| jobs.finish_one(healthy));
    jobs.push(QUEUE, &["good"; 2]);
    let id = jobs.ids(broken).remove(0);
    jobs.send(broken, &["$zmesh.failed", &id, "no space left"]);
    assert_eq!(jobs.counts(), [1, 0, 1, 0]);
    jobs.push(QUEUE, &["good"]);
    jobs.finish_one(broken);
    assert!(jobs.stats().unwrap().broken.is_empty());
}

#[test]
fn a_worker_that_crashes_at_each_start_gets_no_last_attempt() {
    let mut jobs = with_attempts(3);
    let healthy = jobs.worker(jobs.third, "1");
    jobs.push(QUEUE, &["long", "good"]);
    for _ in 0..10 {
        jobs.pass(1);
        let crashing = jobs.worker(jobs.third, "1");
        jobs.read(crashing);
        jobs.close(crashing);
    }
    (0..2).for_each(|_| jobs.finish_one(healthy));
    assert_eq!(jobs.counts(), [0; 4]);
}
