//! A backlog holds up no other task, whether it moves or is retried.

use zmesh_core::mesh::{Instance, Time};
use zmesh_core::queues::BulkAction;
use zmesh_core::queues::Operation;
use zmesh_core::wire::queues::Message;
use zmesh_core::wire::{Carried, Trailing};

use super::{At, Jobs, QUEUE};
use crate::support::wide_limits;

const DELAYED: usize = 1000;

impl Jobs {
    /// The owner begins to drain with a backlog for tomorrow, between which three tasks are due.
    /// Its link to the next owner is slow. Returns the pusher and a worker.
    fn with_moving_backlog() -> (Self, At, At) {
        Self::with_backlog(|_, _| {})
    }

    /// The same, with a last step before the drain.
    fn with_backlog(prepare: impl FnOnce(&mut Self, At)) -> (Self, At, At) {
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
        prepare(&mut jobs, pusher);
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
fn a_new_owner_waits_for_the_finished_ids_of_a_peer_that_answers() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["task"]);
    let announce = Carried::Queue(Message::Announce {
        queue: QUEUE.into(),
        tasks: 1,
        bytes: 1,
        has_sent_due: Trailing::default(),
    });
    let (owner, from) = (jobs.replica, Instance(jobs.third));
    jobs.mesh.separated.insert((owner, jobs.third));
    jobs.kill(jobs.owner);
    let handled = (jobs.mesh).at(owner, |it, now| it.handle_message(from, announce, now));
    handled.unwrap();

    let worker = jobs.worker(owner, "1");
    jobs.pass(30);
    assert_eq!(jobs.bodies(worker), [""; 0]);
    assert_eq!(jobs.mesh.nodes[&owner].overdue_news(jobs.mesh.now), [from]);
    jobs.mesh.separated.clear();
    jobs.pass(1);
    assert_eq!(jobs.bodies(worker), ["task"]);
}

#[test]
fn a_resent_delayed_task_does_not_hold_up_a_moving_queue() {
    let (mut jobs, pusher, worker) = Jobs::with_backlog(|jobs, pusher| {
        // The pusher's node misses these acks, and so resends both tasks to the next owner.
        jobs.mesh.separated.insert((jobs.owner, jobs.third));
        jobs.send(
            pusher,
            &["$zmesh.push-later", "a", QUEUE, "86400000", "later"],
        );
        jobs.send(pusher, &["$zmesh.push", "b", QUEUE, "resent"]);
    });
    jobs.mesh.separated.remove(&(jobs.owner, jobs.third));
    jobs.send(pusher, &["$zmesh.push", "new", QUEUE, "new"]);
    let mut bodies = Vec::new();
    while jobs.delayed_at(jobs.replica) < DELAYED / 2 {
        jobs.move_a_little();
        bodies.extend(jobs.bodies(worker));
    }
    assert_eq!(bodies, ["300", "600", "900", "resent", "new"]);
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
        let retried = (jobs.mesh).at(jobs.owner, |it, now| {
            it.bulk_step(&queue, &BulkAction::RetryDead.into(), after, now)
        });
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

impl Jobs {
    /// Applies an operation at all nodes as the HTTP API does, while the backlog moves slowly.
    /// Returns the number of changed tasks.
    fn command(&mut self, operation: Operation) -> usize {
        let (mut tasks, mut complete_rounds) = (0, 0);
        for _ in 0..20 {
            let nodes = self.mesh.ids().into_iter();
            let results = Vec::from_iter(nodes.map(|it| (it, self.operate(it, operation))));
            (0..5).for_each(|_| self.move_a_little());
            tasks += results.iter().map(|it| it.1.tasks).sum::<usize>();
            let is_complete = results.iter().all(|(node, it)| {
                let queues = self.mesh.nodes[node].queues();
                !it.is_partial && queues.is_confirmed(QUEUE.as_bytes(), it.change)
            });
            complete_rounds = if is_complete { complete_rounds + 1 } else { 0 };
            if complete_rounds == 2 {
                return tasks;
            }
        }
        panic!("{operation:?} was not confirmed");
    }

    fn begin_move(&mut self) {
        while self.delayed_at(self.replica) == 0 {
            self.move_a_little();
        }
    }

    fn end_move(&mut self) {
        self.mesh.separated.clear();
        self.pass(15);
    }
}

#[test]
fn a_pause_is_confirmed_and_shown_while_the_queue_moves() {
    let (mut jobs, ..) = Jobs::with_moving_backlog();
    jobs.begin_move();
    jobs.command(Operation::Pause(Time::from_secs(1)));
    assert!(jobs.delayed_at(jobs.replica) < DELAYED);
    for node in [jobs.owner, jobs.replica] {
        let queues = jobs.mesh.nodes[&node].queues();
        assert!(queues.queue(QUEUE.as_bytes()).unwrap().is_paused);
    }
}

#[test]
fn a_purge_removes_the_tasks_that_have_not_moved_yet() {
    let (mut jobs, _, worker) = Jobs::with_moving_backlog();
    jobs.begin_move();
    assert_eq!(jobs.bodies(worker).len(), 3);
    let left = jobs.operate(jobs.owner, Operation::Purge).tasks;
    assert!(left > DELAYED / 2, "{left}");
    assert_eq!(left + jobs.command(Operation::Purge), DELAYED);
    jobs.end_move();
    jobs.kill(jobs.owner);
    assert_eq!(jobs.counts(), [0, 0, 3, 0]);
}

#[test]
fn a_task_that_has_not_moved_yet_can_be_cancelled() {
    let (mut jobs, pusher, _) = Jobs::with_moving_backlog();
    let queues = jobs.mesh.nodes[&jobs.owner].queues();
    let mut tasks = queues.waiting_tasks(QUEUE.as_bytes(), usize::MAX, jobs.mesh.now);
    let id = tasks.pop().unwrap().id.shown(0);
    jobs.begin_move();
    jobs.read(pusher);
    for _ in 0..2 {
        jobs.send(pusher, &["$zmesh.cancel", "c", QUEUE, &id]);
        (0..10).for_each(|_| jobs.move_a_little());
        assert_eq!(
            jobs.read(pusher),
            [["$zmesh.cancellation", "c", "cancelled"]]
        );
    }
    assert!(jobs.delayed_at(jobs.replica) < DELAYED / 2);
    jobs.end_move();
    assert_eq!(jobs.delayed_at(jobs.replica), DELAYED - 1);
}

#[test]
fn the_metrics_of_a_moving_queue_count_the_tasks_to_come() {
    let (mut jobs, ..) = Jobs::with_moving_backlog();
    jobs.begin_move();
    let stats = jobs.mesh.nodes[&jobs.replica].queues().busiest(1).remove(0);
    assert_eq!(stats.ready + stats.delayed + stats.given, DELAYED + 3);
}

#[test]
fn a_repeated_command_does_not_wait_for_the_pieces_that_have_moved_since() {
    for operation in [Operation::Pause(Time::from_secs(1)), Operation::Purge] {
        let (mut jobs, ..) = Jobs::with_moving_backlog();
        jobs.begin_move();
        jobs.operate(jobs.replica, operation);
        (0..5).for_each(|_| jobs.move_a_little());

        // The new owner's replica acks nothing more, while the queue changes further.
        jobs.mesh.separated.insert((jobs.third, jobs.replica));
        let before = jobs.operate(jobs.replica, operation).change;
        let pusher = jobs.dealer(jobs.replica);
        jobs.send(pusher, &["$zmesh.push", "new", QUEUE, "new"]);
        assert_eq!(jobs.operate(jobs.replica, operation).change, before);
    }
}
