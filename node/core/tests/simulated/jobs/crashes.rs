//! Workers that crash, and tasks that they reject.

use zmesh_core::mesh::Time;
use zmesh_core::settings::WorkQueueRule;

use super::{At, Jobs, NONE, QUEUE};

impl Jobs {
    /// A worker of "mails" that runs a suspect with a wait of 16 s.
    fn run_old_suspect(&mut self) -> (At, String) {
        self.set_rules(&[WorkQueueRule {
            attempts: 100,
            ..WorkQueueRule::named(QUEUE)
        }]);
        self.push(QUEUE, &["bad"]);
        for _ in 0..6 {
            let worker = self.worker(self.third, "1");
            self.close(worker);
        }
        let worker = self.worker(self.third, "1");
        self.send(worker, &["$zmesh.work", "mails", "9"]);
        (worker, self.ids(worker).remove(0))
    }

    /// The body and the reason of each dead letter.
    fn dead_letters(&self) -> Vec<[String; 2]> {
        let nodes = self.mesh.nodes.values();
        let dead = nodes.flat_map(|it| it.queues().dead_tasks(QUEUE.as_bytes(), 9));
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        dead.map(|it| [text(&it.body[2..]), text(&it.reason)])
            .collect()
    }
}

#[test]
fn only_the_task_that_crashes_its_workers_dies_even_after_a_failover() {
    for attempts in [1, 5] {
        let mut jobs = Jobs::new();
        jobs.set_rules(&[WorkQueueRule {
            attempts,
            ..WorkQueueRule::named(QUEUE)
        }]);
        jobs.push(QUEUE, &["a", "b", "bad", "c", "d", "e"]);
        let (mut crashes, mut done) = (0, Vec::new());
        let mut worker = jobs.worker(jobs.third, "4");
        for _ in 0..30 {
            let tasks = jobs.read(worker);
            if tasks.iter().any(|it| it[1] == "bad") {
                jobs.close(worker);
                crashes += 1;
                if crashes == 1 {
                    jobs.kill(jobs.owner);
                }
                worker = jobs.worker(jobs.third, "4");
            } else {
                tasks
                    .iter()
                    .for_each(|it| jobs.send(worker, &["$zmesh.done", &it[0]]));
                done.extend(tasks.into_iter().map(|it| it[1].clone()));
            }
            jobs.pass(1);
        }
        assert_eq!((done.concat(), crashes), ("abcde".into(), 1 + attempts));
        assert_eq!(jobs.dead_letters(), [["bad", "its worker went"]]);
    }
}

#[test]
fn one_busy_worker_makes_room_for_suspects_while_the_others_continue() {
    let mut jobs = Jobs::new();
    let crashed = jobs.worker(1, "2");
    jobs.push(QUEUE, &["suspect"; 2]);
    let workers = [jobs.worker(2, "2"), jobs.worker(3, "2")];
    jobs.push(QUEUE, &["backlog"; 40]);
    jobs.close(crashed);
    let mut held = workers.map(|it| jobs.read(it));
    let mut done = Vec::new();
    for index in [0, 1].repeat(5) {
        let task = held[index].remove(0);
        jobs.send(workers[index], &["$zmesh.done", &task[0]]);
        done.push(task[1].clone());
        held[index].extend(jobs.read(workers[index]));
        let has_suspect = held[index].iter().any(|it| it[1] == "suspect");
        assert!(!has_suspect || held[index].len() == 1, "{held:?}");
    }
    assert_eq!(done.iter().filter(|it| *it == "suspect").count(), 2);
    assert!(held.iter().all(|it| it.len() == 2), "{held:?}");
}

#[test]
fn a_rejected_task_is_a_dead_letter_at_once_and_keeps_its_reason() {
    for reconnects in [false, true] {
        let mut jobs = Jobs::new();
        jobs.push(QUEUE, &["bad"]);
        let mut worker = jobs.worker(jobs.third, "1");
        let id = jobs.ids(worker).remove(0);
        if reconnects {
            jobs.close(worker);
            worker = jobs.dealer(jobs.replica);
        }
        jobs.send(worker, &["$zmesh.reject", &id, "no such user"]);
        jobs.kill(jobs.owner);
        jobs.pass(3);
        assert_eq!(jobs.ids(worker), NONE);
        assert_eq!(jobs.dead_letters(), [["bad", "no such user"]]);
    }
}

#[test]
fn only_the_guilty_task_dies_if_its_worker_has_several_queues() {
    for order in [[QUEUE, "mails"], ["mails", QUEUE]] {
        let mut jobs = Jobs::new();
        jobs.push(QUEUE, &["bad"]);
        jobs.push("mails", &["good"]);
        let mut done = Vec::new();
        for _ in 0..7 {
            let worker = jobs.dealer(jobs.third);
            for queue in order {
                jobs.send(worker, &["$zmesh.work", queue, "1"]);
            }
            // It begins all its tasks at once.
            let mut tasks = jobs.read(worker);
            while !tasks.is_empty() && tasks.iter().all(|it| it[1] == "good") {
                jobs.send(worker, &["$zmesh.done", &tasks[0][0]]);
                done.push(tasks[0][1].clone());
                tasks = jobs.read(worker);
            }
            jobs.close(worker);
        }
        assert_eq!(jobs.dead_letters(), [["bad", "its worker went"]]);
        assert_eq!(done, ["good"], "{order:?}");
    }
}

#[test]
fn a_worker_that_keeps_tasks_soon_gets_the_suspects_of_other_queues() {
    let (mut jobs, queues) = (Jobs::new(), [QUEUE, "b", "c", "d", "e", "f", "g", "h"]);
    queues.iter().for_each(|it| jobs.push(it, &["suspect"]));
    for _ in 0..2 {
        let worker = jobs.dealer(jobs.third);
        for queue in queues {
            jobs.send(worker, &["$zmesh.work", queue, "1"]);
        }
        jobs.pass(2);
        assert_eq!(jobs.bodies(worker), ["suspect"; 8]);
        jobs.close(worker);
    }
}

#[test]
fn the_wait_for_a_suspect_grows_until_a_slow_guilty_task_is_alone() {
    let mut jobs = Jobs::new();
    jobs.set_rules(&[WorkQueueRule {
        attempts: 1,
        time: Time::from_secs(600),
        ..WorkQueueRule::named(QUEUE)
    }]);
    jobs.push(QUEUE, &["bad"]);
    for _ in 0..8 {
        jobs.push("mails", &["good"]);
        let worker = jobs.dealer(jobs.third);
        for queue in [QUEUE, "mails"] {
            jobs.send(worker, &["$zmesh.work", queue, "1"]);
        }
        jobs.pass(10);
        jobs.close(worker);
    }
    assert_eq!(jobs.dead_letters(), [["bad", "its worker went"]]);
}

#[test]
fn a_suspect_with_a_long_wait_leaves_other_queues_to_other_workers() {
    let mut jobs = Jobs::new();
    let (busy, id) = jobs.run_old_suspect();
    jobs.push("mails", &["held"]);
    let idle = jobs.dealer(jobs.replica);
    jobs.send(idle, &["$zmesh.work", "mails", "2"]);
    jobs.pass(3);
    jobs.push("mails", &["later", "last"]);
    assert_eq!(jobs.bodies(idle), ["held", "later"]);
    assert_eq!(jobs.bodies(busy), NONE);
    jobs.send(busy, &["$zmesh.done", &id]);
    assert_eq!(jobs.bodies(busy), ["last"]);
}

#[test]
fn a_held_task_gets_no_mark_when_its_worker_leaves() {
    for crashes in [false, true] {
        let mut jobs = Jobs::new();
        let (busy, _) = jobs.run_old_suspect();
        jobs.push("mails", &["held"]);
        match crashes {
            true => jobs.close(busy),
            false => jobs.send(busy, &["$zmesh.unwork", "mails"]),
        }
        let idle = jobs.dealer(jobs.replica);
        jobs.send(idle, &["$zmesh.work", "mails", "1"]);
        let ids = jobs.ids(idle);
        assert!(ids.len() == 1 && !ids[0].contains('.'), "{ids:?}");
    }
}

#[test]
fn a_worker_that_reports_a_held_task_has_it() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["job"]);
    let lost = jobs.worker(jobs.third, "1");
    let id = jobs.ids(lost).remove(0);
    jobs.close(lost);
    jobs.push("mails", &["running"]);
    let worker = jobs.dealer(jobs.third);
    for queue in ["mails", QUEUE] {
        jobs.send(worker, &["$zmesh.work", queue, "1"]);
    }
    jobs.send(worker, &["$zmesh.working", &id]);
    jobs.send(worker, &["$zmesh.unwork", QUEUE]);
    jobs.pass(1);
    assert_eq!(jobs.bodies(worker), ["running"]);
    assert_eq!(jobs.counts(), [0, 0, 1, 0]);
}
