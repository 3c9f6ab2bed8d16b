//! What operators remove stays removed.

use zmesh_core::mesh::Time;
use zmesh_core::queues::BulkAction;
use zmesh_core::queues::{Operated, Operation};

use super::{Jobs, QUEUE};

impl Jobs {
    /// Two ready tasks, a delayed one, one in flight and two dead letters.
    fn with_all_states() -> Self {
        let mut jobs = Self::new();
        jobs.push(QUEUE, &["dead", "dead", "given"]);
        let worker = jobs.worker(jobs.third, "3");
        jobs.send(worker, &["$zmesh.unwork", QUEUE]);
        for id in &jobs.ids(worker)[..2] {
            jobs.send(worker, &["$zmesh.reject", id, "no"]);
        }
        jobs.push(QUEUE, &["ready"; 2]);
        jobs.send(worker, &["$zmesh.push-later", "1", QUEUE, "60000", "later"]);
        assert_eq!(jobs.counts(), [2, 1, 1, 2]);
        jobs
    }

    pub(super) fn operate(&mut self, node: u64, operation: Operation) -> Operated {
        let queue = QUEUE.into();
        self.mesh
            .at(node, |it, now| it.operate(&queue, operation, now))
    }
}

#[test]
fn removed_tasks_stay_removed_when_the_owner_dies() {
    for (operation, removed) in [(Operation::Purge, 3), (Operation::Delete, 6)] {
        let mut jobs = Jobs::with_all_states();
        let (owner, now) = (jobs.owner, jobs.mesh.now);
        let waiting = jobs.mesh.nodes[&owner]
            .queues()
            .waiting_tasks(QUEUE.as_bytes(), 9, now);
        let delays = Vec::from_iter(waiting.iter().map(|it| it.delay.as_secs()));
        assert_eq!(delays, [0, 0, 60]);
        let operated = jobs.operate(owner, operation);
        assert_eq!((operated.tasks, operated.is_partial), (removed, false));
        let is_replicated = |jobs: &Jobs| {
            let queues = jobs.mesh.nodes[&owner].queues();
            queues.is_replicated(QUEUE.as_bytes(), operated.change)
        };
        assert!(!is_replicated(&jobs));
        jobs.mesh.carry_all();
        assert!(is_replicated(&jobs));
        assert_eq!(jobs.stats().is_none(), operation == Operation::Delete);
        jobs.kill(owner);
        assert_eq!(jobs.counts().iter().sum::<usize>(), 6 - removed);
    }
}

#[test]
fn a_former_owner_that_returns_brings_no_purged_task_back() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["a", "b"]);
    let (owner, others) = (jobs.owner, [jobs.replica, jobs.third]);
    for other in others {
        jobs.mesh.separated.extend([(owner, other), (other, owner)]);
        jobs.mesh.view_of(other, &others, &others);
    }
    jobs.pass(3);
    assert_eq!(jobs.operate(jobs.replica, Operation::Purge).tasks, 2);
    jobs.mesh.separated.clear();
    jobs.mesh.update_views();
    jobs.pass(5);
    assert!(
        jobs.mesh
            .nodes
            .values()
            .all(|it| it.queues().tasks_left() == 0)
    );
}

#[test]
fn an_operation_must_be_repeated_while_the_queue_moves() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["a", "b"]);
    jobs.mesh.separated.insert((jobs.owner, jobs.replica));
    let (all, stay) = ([1, 2, 3], [jobs.replica, jobs.third]);
    (1..=3).for_each(|node| jobs.mesh.view_of(node, &all[..], &stay[..]));
    for node in [jobs.owner, jobs.replica] {
        assert!(jobs.operate(node, Operation::Purge).is_partial);
    }
    jobs.mesh.separated.clear();
    jobs.pass(1);
    let operated = jobs.operate(jobs.replica, Operation::Purge);
    assert_eq!((operated.tasks, operated.is_partial), (2, false));
}

#[test]
fn single_dead_letters_are_retried_or_discarded() {
    let mut jobs = Jobs::with_all_states();
    let owner = jobs.owner;
    let dead = jobs.mesh.nodes[&owner]
        .queues()
        .dead_tasks(QUEUE.as_bytes(), 9);
    let (retry, discard) = (Operation::Retry(dead[0].id), Operation::Discard(dead[1].id));
    let all = [retry, retry, Operation::Discard(dead[0].id), discard];
    assert_eq!(all.map(|it| jobs.operate(owner, it).tasks), [1, 0, 0, 1]);
    jobs.mesh.carry_all();
    jobs.kill(owner);
    jobs.pass(1);
    assert_eq!(
        (jobs.counts().iter().sum::<usize>(), jobs.counts()[3]),
        (5, 0)
    );
}

#[test]
fn a_retried_task_that_is_rejected_again_stays_dead_when_an_older_copy_returns() {
    let mut jobs = Jobs::new();
    let reject = |jobs: &mut Jobs, why| {
        let worker = jobs.worker(jobs.third, "1");
        jobs.pass(3);
        let id = jobs.ids(worker).remove(0);
        jobs.send(worker, &["$zmesh.reject", &id, why]);
        jobs.close(worker);
    };
    jobs.push(QUEUE, &["bad"]);
    reject(&mut jobs, "first");
    let owner = jobs.owner;
    jobs.mesh.at(owner, |it, now| {
        it.bulk_step(&QUEUE.into(), &BulkAction::RetryDead.into(), 0, now)
    });
    jobs.mesh.carry_all();
    for other in [jobs.replica, jobs.third] {
        jobs.mesh.separated.extend([(owner, other), (other, owner)]);
        jobs.mesh.misreport_until(other, owner, Time::MAX);
    }
    reject(&mut jobs, "second");
    jobs.mesh.separated.clear();
    jobs.mesh.correct();
    jobs.pass(5);
    let dead = jobs.mesh.nodes[&owner]
        .queues()
        .dead_tasks(QUEUE.as_bytes(), 9);
    assert_eq!(jobs.counts(), [0, 0, 0, 1]);
    assert!(format!("{dead:?}").contains("second"), "{dead:?}");
}
