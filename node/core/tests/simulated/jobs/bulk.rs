//! A backlog holds up no other task, whether it moves or is retried.

use zmesh_core::mesh::Time;
use zmesh_core::queues::Operation;

use super::{At, Jobs, QUEUE};
use crate::support::wide_limits;

const DELAYED: usize = 1000;

impl Jobs {
    /// The owner begins to drain with a backlog for tomorrow, between which three tasks are due.
    /// Its link to the next owner is slow. Returns the pusher and a worker.
    fn with_moving_backlog() -> (Self, At, At) {
        let mut limits = wide_limits();
        limits.queues.window_bytes = 64 << 10;
        let mut jobs = Self::with_limits(limits);
        let (pusher, body) = (jobs.dealer(jobs.third), "x".repeat(1000));
        for id in (1..=DELAYED).map(|it| it.to_string()) {
            jobs.send(
                pusher,
                &["$zmesh.push-later", &id, QUEUE, "86400000", &body],
            );
            if ["300", "600", "900"].contains(&&id[..]) {
                jobs.send(pusher, &["$zmesh.push", &format!("due{id}"), QUEUE, &id]);
            }
        }
        jobs.mesh.separated.insert((jobs.owner, jobs.replica));
        jobs.mesh.leaving.insert(jobs.owner);
        jobs.mesh.update_views();
        let worker = jobs.worker(jobs.third, "10");
        (jobs, pusher, worker)
    }

    fn move_a_little(&mut self) {
        for _ in 0..2 {
            self.mesh.trickle((self.owner, self.replica), &mut 1);
        }
        self.mesh.pass(Time::from_millis(100));
    }

    fn delayed_at(&self, node: u64) -> usize {
        let queue = self.mesh.nodes[&node].queues().queue(QUEUE.as_bytes());
        queue.map_or(0, |it| it.delayed)
    }
}

#[test]
fn due_tasks_move_first_and_new_ones_follow_them_at_once() {
    let (mut jobs, pusher, worker) = Jobs::with_moving_backlog();
    jobs.send(pusher, &["$zmesh.push", "new", QUEUE, "new"]);
    let mut bodies = Vec::new();
    while jobs.delayed_at(jobs.replica) < DELAYED / 2 {
        jobs.move_a_little();
        bodies.extend(jobs.bodies(worker));
    }
    assert_eq!(bodies, ["300", "600", "900", "new"]);
}

#[test]
fn a_move_that_repeats_its_pieces_loses_no_postponed_task() {
    for steps in [0, 3, 10, 60] {
        let (mut jobs, _, worker) = Jobs::with_moving_backlog();
        (0..steps).for_each(|_| jobs.move_a_little());
        jobs.pass(15);
        jobs.mesh.separated.clear();
        jobs.pass(15);
        assert_eq!(jobs.delayed_at(jobs.owner), 0);
        jobs.kill(jobs.owner);
        assert_eq!(jobs.counts(), [0, DELAYED, 3, 0], "{steps}");
        assert_eq!(jobs.bodies(worker), ["300", "600", "900"]);
    }
}

#[test]
fn large_dead_letters_are_retried_in_small_steps() {
    let (mut jobs, body) = (Jobs::new(), "x".repeat(200_000));
    let worker = jobs.worker(jobs.third, "1");
    for _ in 0..10 {
        jobs.push(QUEUE, &[&body]);
        let id = jobs.ids(worker).remove(0);
        jobs.send(worker, &["$zmesh.reject", &id, "no"]);
    }
    let (mut steps, mut next) = (Vec::new(), Some(0));
    while let Some(after) = next {
        let queue = QUEUE.into();
        let retried = (jobs.mesh).at(jobs.owner, |it, now| it.retry_dead(&queue, after, now));
        steps.push(retried.tasks);
        next = retried.next;
    }
    assert_eq!(steps, [3, 3, 3, 1]);
}

#[test]
fn large_tasks_are_purged_in_several_steps() {
    let (mut jobs, body) = (Jobs::new(), "x".repeat(900_000));
    jobs.push(QUEUE, &[&body[..]; 40]);
    let steps = [0; 2].map(|_| jobs.operate(jobs.owner, Operation::Purge));
    assert_eq!(
        steps.map(|it| (it.tasks, it.is_partial)),
        [(38, true), (2, false)]
    );
}
