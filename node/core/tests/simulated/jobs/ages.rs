//! The age of a queue's oldest waiting task, and its limit.

use zmesh_core::disk::Rows;
use zmesh_core::mesh::Time;
use zmesh_core::settings::{JobRule, WorkQueueRule};

use super::{Jobs, QUEUE};

/// The wall-clock time of a backup and of its restore.
const WALL: Time = Time::from_secs(1_000_000);

impl Jobs {
    fn age(&self) -> Option<u64> {
        let ages = self.mesh.nodes.values().map(|it| it.queues());
        let mut ages = ages.flat_map(|it| it.oldest(1, self.mesh.now));
        ages.next().map(|it| it.1.as_secs())
    }

    fn backup(&mut self) -> Rows {
        let owner = self.owner;
        let mesh = &mut self.mesh;
        let page = mesh.at(owner, |it, now| it.read_backup(b"", Some(WALL), now));
        page.unwrap().rows
    }

    fn set_max_age(&mut self, seconds: u64) {
        let mut rule = WorkQueueRule::named(QUEUE);
        rule.jobs.max_age = Some(Time::from_secs(seconds));
        self.set_rules(&[rule]);
        self.pass(1);
    }

    /// Returns the number of added, present, finished, refused and too old tasks.
    fn restore(&mut self, backup: &Rows) -> [u64; 5] {
        let mut part = backup.clone();
        part.resume_at(WALL);
        let owner = self.owner;
        let mesh = &mut self.mesh;
        let added = mesh.at(owner, |it, now| it.add_backup(part, false, now));
        self.pass(1);

        let it = added.restored.tasks;
        [it.added, it.present, it.finished, it.refused, it.too_old]
    }
}

#[test]
fn the_age_is_that_of_the_first_task_that_no_worker_has() {
    let mut jobs = Jobs::new();
    for body in ["a", "b", "c"] {
        jobs.push(QUEUE, &[body]);
        jobs.pass(20);
    }
    assert_eq!(jobs.age(), Some(60));
    let worker = jobs.worker(jobs.third, "1");
    for age in [Some(40), Some(20), None] {
        assert_eq!(jobs.age(), age);
        let id = jobs.ids(worker).remove(0);
        jobs.send(worker, &["$zmesh.done", &id]);
    }
    jobs.push(QUEUE, &["d", "e"]);
    assert_eq!(jobs.age(), Some(0), "the earlier backlog does not count");
}

#[test]
fn a_delay_does_not_count() {
    let mut jobs = Jobs::new();
    let pusher = jobs.dealer(jobs.third);
    jobs.send(pusher, &["$zmesh.push-later", "1", QUEUE, "30000", "a"]);
    jobs.pass(29);
    assert_eq!(jobs.age(), None);
    jobs.pass(11);
    assert!(matches!(jobs.age(), Some(9 | 10)), "{:?}", jobs.age());
}

#[test]
fn a_new_owner_knows_the_age() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["a"]);
    jobs.pass(50);
    jobs.kill(jobs.owner);
    jobs.pass(20);
    assert_eq!(jobs.age(), Some(70));
    jobs.kill(jobs.replica);
    jobs.pass(10);
    assert_eq!(jobs.age(), Some(80));
}

#[test]
fn tasks_are_dropped_at_their_max_age_but_not_while_they_run_or_before_they_are_due() {
    let mut jobs = Jobs::with_rule(JobRule {
        max_age: Some(Time::from_secs(10)),
        ..JobRule::default()
    });
    let (worker, pusher) = (jobs.worker(jobs.third, "1"), jobs.dealer(jobs.third));
    jobs.send(pusher, &["$zmesh.push-later", "1", QUEUE, "20000", "late"]);
    jobs.push(QUEUE, &["running", "old"]);
    jobs.pass(9);
    assert_eq!(jobs.counts(), [1, 1, 1, 0]);
    jobs.pass(3);
    assert_eq!(jobs.counts(), [0, 1, 1, 0]);
    let queues = jobs.mesh.nodes[&jobs.owner].queues();
    assert_eq!(queues.stats().counts.too_old, 1);
    jobs.pass(15);
    let id = jobs.ids(worker).remove(0);
    jobs.send(worker, &["$zmesh.done", &id]);
    assert_eq!(jobs.bodies(worker), ["late"]);
}

#[test]
fn a_task_that_has_grown_too_old_in_flight_is_not_redelivered() {
    let mut jobs = Jobs::with_rule(JobRule {
        max_age: Some(Time::from_secs(10)),
        ..JobRule::default()
    });
    let first = jobs.worker(jobs.third, "1");
    jobs.push(QUEUE, &["task"]);
    let second = jobs.worker(jobs.third, "1");
    jobs.pass(12);
    jobs.close(first);
    assert_eq!((jobs.read(second).len(), jobs.counts()), (0, [0; 4]));
}

#[test]
fn a_restore_refuses_tasks_beyond_max_age_and_adds_them_once_it_is_raised() {
    let mut source = Jobs::new();
    let worker = source.worker(source.third, "1");
    source.push(QUEUE, &["dead"]);
    let id = source.ids(worker).remove(0);
    source.send(worker, &["$zmesh.unwork", QUEUE]);
    source.send(worker, &["$zmesh.reject", &id, "no"]);
    let pusher = source.dealer(source.third);
    source.send(pusher, &["$zmesh.push-later", "1", QUEUE, "900000", "late"]);
    source.push(QUEUE, &["old"]);
    source.pass(100);
    source.push(QUEUE, &["young"]);
    assert_eq!(source.counts(), [2, 1, 0, 1]);
    let backup = source.backup();

    let mut target = Jobs::new();
    target.set_max_age(60);
    assert_eq!(target.restore(&backup), [3, 0, 0, 1, 1]);
    assert_eq!(target.counts(), [1, 1, 0, 1]);
    // The end of a later task must not make the refused one count as finished.
    let worker = target.worker(target.third, "1");
    let id = target.ids(worker).remove(0);
    target.send(worker, &["$zmesh.done", &id]);

    target.set_max_age(600);
    assert_eq!(target.restore(&backup), [1, 2, 1, 0, 0]);
    assert_eq!(target.bodies(worker), ["old"]);
}
