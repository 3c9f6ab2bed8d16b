//! The age of a queue's oldest waiting task.

use super::{Jobs, QUEUE};

impl Jobs {
    fn age(&self) -> Option<u64> {
        let ages = self.mesh.nodes.values().map(|it| it.queues());
        let mut ages = ages.flat_map(|it| it.oldest(1, self.mesh.now));
        ages.next().map(|it| it.1.as_secs())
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
fn a_new_owner_counts_from_its_takeover() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["a"]);
    jobs.pass(50);
    jobs.kill(jobs.owner);
    jobs.pass(20);
    assert!(matches!(jobs.age(), Some(15..=30)), "{:?}", jobs.age());
}
