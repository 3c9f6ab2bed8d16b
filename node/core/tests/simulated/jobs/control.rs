//! Delays between attempts, time limits, tasks in flight, and paused queues.

use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::queues::BulkAction;
use zmesh_core::queues::Operation;
use zmesh_core::settings::JobRule;

use super::{At, Jobs, NONE, QUEUE};

/// The ways in which a queue keeps or changes its owner.
const CHANGES: [fn(&mut Jobs); 3] = [|_| {}, |it| it.kill(it.owner), Jobs::move_queue];

impl Jobs {
    fn move_queue(&mut self) {
        let (all, members) = (self.mesh.ids(), [self.replica, self.third].into());
        all.iter()
            .for_each(|it| self.mesh.view_of(*it, &all, &members));
        self.mesh.carry_all();
    }

    pub(super) fn operate_everywhere(&mut self, operation: Operation) {
        for node in self.mesh.ids() {
            self.mesh
                .at(node, |it, now| it.operate(&QUEUE.into(), operation, now));
        }
        self.mesh.carry_all();
    }

    fn begin_job(&mut self, credit: &str) -> (At, String) {
        let worker = self.worker(self.third, credit);
        self.push(QUEUE, &["job"]);
        (worker, self.ids(worker).remove(0))
    }

    /// The id of a task that arrives after about this time, and not before.
    fn next_after(&mut self, worker: At, seconds: u64) -> String {
        self.pass(seconds - 1);
        assert_eq!(self.ids(worker), NONE);
        self.pass(2);
        self.ids(worker).remove(0)
    }

    fn hang(&mut self, worker: At, id: &str, seconds: u64) -> Vec<Vec<String>> {
        for _ in 0..seconds {
            self.send(worker, &["$zmesh.working", id]);
            self.pass(1);
        }
        self.read(worker)
    }
}

fn limited() -> Jobs {
    Jobs::with_rule(JobRule {
        time_limit: Some(Time::from_secs(20)),
        ..JobRule::default()
    })
}

#[test]
fn the_delays_of_a_rule_double_up_to_their_limit_under_any_owner() {
    for change in CHANGES {
        let [retry_delay, max_retry_delay] = [15, 40].map(|it| Some(Time::from_secs(it)));
        let mut jobs = Jobs::with_rule(JobRule {
            retry_delay,
            max_retry_delay,
            ..JobRule::default()
        });
        let (worker, mut id) = jobs.begin_job("1");
        for (shortest, longest) in [(15, 19), (30, 38), (32, 40)] {
            jobs.send(worker, &["$zmesh.failed", &id, "no"]);
            if shortest == 30 {
                change(&mut jobs);
            }
            jobs.pass(shortest - 1);
            assert_eq!(jobs.ids(worker), NONE);
            jobs.pass(longest - shortest + 2);
            id = jobs.ids(worker).remove(0);
        }
    }
}

#[test]
fn a_worker_chooses_the_delay_over_any_connection_and_while_the_queue_moves() {
    for (is_relayed, moves) in [(false, false), (true, false), (false, true)] {
        let mut jobs = Jobs::new();
        let (worker, id) = jobs.begin_job("1");
        jobs.send(worker, &["$zmesh.retry", &id, "soon", "busy"]);
        assert_eq!(jobs.bodies(worker), ["bad_request"]);
        let reporter = if is_relayed {
            jobs.dealer(jobs.replica)
        } else {
            worker
        };
        jobs.write(reporter, &["$zmesh.retry", &id, "50000", "busy"]);
        if moves {
            jobs.move_queue();
        }
        jobs.mesh.carry_all();
        assert_eq!(jobs.next_after(worker, 50), id + ".1");
    }
}

#[test]
fn a_job_is_listed_with_its_age_and_ends_at_its_limit_under_any_owner() {
    for change in CHANGES {
        let mut jobs = limited();
        let (worker, id) = jobs.begin_job("1");
        jobs.hang(worker, &id, 10);
        change(&mut jobs);
        assert!(jobs.hang(worker, &id, 9).is_empty());
        let nodes = jobs.mesh.nodes.values();
        let running = nodes.flat_map(|it| it.queues().running_tasks(b"jobs", 9, jobs.mesh.now));
        let running = Vec::from_iter(running.map(|it| (it.worker, it.age.as_secs())));
        assert_eq!(
            running,
            [(Some((Instance(worker.0), ClientId(worker.1))), 19)]
        );
        let error = jobs.hang(worker, &id, 2).remove(0);
        assert_eq!([&error[1], &error[3]], ["time_limit", &id]);
        jobs.close(worker);
        let returned = jobs.dealer(jobs.third);
        assert_eq!(jobs.hang(returned, &id, 2)[0][1], "time_limit");
        assert_eq!(jobs.counts(), [1, 0, 0, 0]);
    }
}

#[test]
fn each_expired_job_counts_once() {
    for credit in ["1", "2"] {
        let mut jobs = limited();
        let (worker, mut id) = jobs.begin_job(credit);
        for attempt in 1..=5 {
            let mut messages = jobs.hang(worker, &id, 21);
            jobs.send(worker, &["$zmesh.failed", &id, "killed"]);
            messages.extend(jobs.read(worker));
            messages.retain(|it| it[1] == "job");
            assert_eq!(messages.len(), usize::from(attempt < 5));
            id = messages.pop().map_or(id, |mut it| it.remove(0));
        }
        let counts = jobs.stats().unwrap().counts;
        assert_eq!([counts.expired, counts.dead], [5, 1]);
        jobs.mesh.at(jobs.owner, |it, now| {
            it.bulk_step(&QUEUE.into(), &BulkAction::RetryDead.into(), 0, now)
        });
        jobs.mesh.carry_all();
        let id = jobs.ids(worker).remove(0);
        assert!(jobs.hang(worker, &id, 19).is_empty());
    }
}

#[test]
fn the_limit_holds_for_a_job_whose_task_is_gone() {
    let mut jobs = limited();
    let (worker, id) = jobs.begin_job("1");
    jobs.operate_everywhere(Operation::Delete);
    assert_eq!(jobs.hang(worker, &id, 26)[0][1], "time_limit");
}

#[test]
fn the_limit_holds_for_a_worker_that_returns_after_another_has_done_its_task() {
    for seconds in [1, 21] {
        let mut jobs = limited();
        let (worker, id) = jobs.begin_job("1");
        let other = jobs.worker(jobs.replica, "1");
        jobs.hang(worker, &id, seconds);
        jobs.close(worker);
        jobs.pass(16);
        let again = jobs.ids(other).remove(0);
        jobs.send(other, &["$zmesh.done", &again]);
        let returned = jobs.dealer(jobs.third);
        assert_eq!(jobs.hang(returned, &id, 1).is_empty(), seconds == 1);
        let error = jobs.hang(returned, &id, 5).remove(0);
        assert_eq!([&error[1], &error[3]], ["time_limit", &id]);
    }
}

#[test]
fn a_repeated_rejection_does_not_undo_a_retry_under_any_owner() {
    for change in CHANGES {
        let mut jobs = Jobs::new();
        let (worker, id) = jobs.begin_job("1");
        jobs.send(worker, &["$zmesh.reject", &id, "no"]);
        jobs.close(worker);
        jobs.mesh.at(jobs.owner, |it, now| {
            it.bulk_step(&QUEUE.into(), &BulkAction::RetryDead.into(), 0, now)
        });
        jobs.mesh.carry_all();
        change(&mut jobs);
        let returned = jobs.dealer(jobs.third);
        jobs.send(returned, &["$zmesh.reject", &id, "no"]);
        jobs.pass(5);
        assert_eq!(jobs.counts(), [1, 0, 0, 0]);

        // The rejection of the next run counts, also over another connection.
        jobs.send(returned, &["$zmesh.work", QUEUE, "1"]);
        jobs.pass(3);
        let id = jobs.ids(returned).remove(0);
        jobs.close(returned);
        let last = jobs.dealer(jobs.third);
        jobs.send(last, &["$zmesh.reject", &id, "no"]);
        assert_eq!(jobs.counts(), [0, 0, 0, 1]);
    }
}

#[test]
fn the_limit_holds_without_reports() {
    let mut jobs = limited();
    jobs.begin_job("1");
    let other = jobs.worker(jobs.replica, "1");
    jobs.next_after(other, 20);
}

#[test]
fn a_paused_queue_accepts_tasks_and_acks_but_delivers_nothing_under_any_owner() {
    for change in CHANGES {
        let mut jobs = Jobs::new();
        let (worker, id) = jobs.begin_job("9");
        jobs.operate_everywhere(Operation::Pause(Time::from_secs(1000)));
        jobs.send(worker, &["$zmesh.done", &id]);
        change(&mut jobs);
        jobs.push(QUEUE, &["a", "b"]);
        jobs.pass(10);
        assert_eq!(jobs.counts(), [2, 0, 0, 0]);
        // This owner's clock is behind.
        jobs.operate_everywhere(Operation::Resume(Time::ZERO));
        assert_eq!(jobs.bodies(worker), ["a", "b"]);
    }
}

#[test]
fn deleting_a_queue_ends_its_pause() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["a"]);
    for operation in [
        Operation::Pause(Time::ZERO),
        Operation::Delete,
        Operation::Pause(Time::ZERO),
    ] {
        jobs.operate_everywhere(operation);
    }
    assert_eq!(jobs.stats(), None);
    jobs.begin_job("1");
}

#[test]
fn a_rejection_that_is_repeated_during_a_failover_does_not_undo_a_retry() {
    for (mark, works_at_once) in [("", false), ("", true), (".1", false), (".1", true)] {
        let mut jobs = Jobs::new();
        let (worker, id) = jobs.begin_job("1");
        let rejection = ["$zmesh.reject", &format!("{id}{mark}"), "no"];
        jobs.send(worker, &rejection);
        jobs.close(worker);
        jobs.mesh.at(jobs.owner, |it, now| {
            it.bulk_step(&QUEUE.into(), &BulkAction::RetryDead.into(), 0, now)
        });
        jobs.mesh.carry_all();
        // The worker notices the owner's death before the replica does.
        jobs.mesh.separated.insert((jobs.third, jobs.owner));
        let returned = jobs.dealer(jobs.third);
        jobs.send(returned, &rejection);
        jobs.mesh.pass(Time::from_millis(1500));
        jobs.kill(jobs.owner);
        if works_at_once {
            jobs.send(returned, &["$zmesh.work", QUEUE, "1"]);
        } else {
            jobs.pass(3);
            let other = jobs.worker(jobs.replica, "1");
            assert_eq!(jobs.ids(other).len(), 1);
            jobs.close(other);
        }
        jobs.pass(5);
        let given = usize::from(works_at_once);
        assert_eq!(jobs.counts(), [1 - given, 0, given, 0], "mark {mark}");
    }
}

#[test]
fn tasks_that_fail_together_return_at_different_times() {
    let mut jobs = Jobs::with_rule(JobRule {
        retry_delay: Some(Time::from_secs(40)),
        outage: Some(Time::ZERO),
        ..JobRule::default()
    });
    let worker = jobs.worker(jobs.third, "50");
    jobs.push(QUEUE, &["task"; 50]);
    for id in jobs.ids(worker) {
        jobs.send(worker, &["$zmesh.failed", &id, "no"]);
    }
    let [early, first, second] = [39, 6, 6].map(|seconds| {
        jobs.pass(seconds);
        jobs.ids(worker).len()
    });
    assert_eq!((early, first + second), (0, 50));
    assert!(first.min(second) >= 10, "{first} and {second}");
}
