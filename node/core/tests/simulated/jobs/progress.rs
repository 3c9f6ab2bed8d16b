//! Long jobs, reclaims, and reports that come late.

use zmesh_core::mesh::Time;
use zmesh_core::output::Output;
use zmesh_core::settings::WorkQueueRule;
use zmesh_core::wire::queues::TaskId;

use super::{At, Jobs, NONE, QUEUE};

impl Jobs {
    /// A worker at a node with one task, and the id of this task.
    fn start_job(&mut self, node: u64) -> (At, String) {
        let worker = self.worker(node, "1");
        self.push(QUEUE, &["job"]);
        (worker, self.ids(worker).remove(0))
    }

    /// A worker reports progress every five seconds.
    fn work_for(&mut self, worker: At, id: &str, seconds: u64) {
        for _ in 0..seconds / 5 {
            self.send(worker, &["$zmesh.working", id]);
            self.pass(5);
        }
    }

    /// A worker that was too slow and still reports, and the next one. Each with its id.
    fn overtake(&mut self, nodes: [u64; 2]) -> [(At, String); 2] {
        let (late, stale) = self.start_job(nodes[0]);
        let next = self.worker(nodes[1], "1");
        self.pass(31);
        let id = self.ids(next).remove(0);
        self.work_for(next, &id, 5);
        self.send(late, &["$zmesh.working", &stale]);
        [(late, stale), (next, id)]
    }

    /// The queue gets another owner.
    fn change_owner(&mut self, dies: bool) {
        if dies {
            return self.kill(self.owner);
        }
        self.mesh.leaving.insert(self.owner);
        self.mesh.update_views();
    }

    fn timeouts(&self) -> usize {
        let outputs = self.mesh.outputs.iter();
        outputs
            .filter(|it| matches!(it.1, Output::TaskTimeout(..)))
            .count()
    }
}

#[test]
fn a_job_with_reports_runs_once_whichever_node_dies() {
    for (at, dies) in (1..=3).flat_map(|at| (1..=3).map(move |dies| (at, dies))) {
        let mut jobs = Jobs::new();
        let (mut worker, id) = jobs.start_job(at);
        let other = jobs.worker(dies % 3 + 1, "1");
        jobs.work_for(worker, &id, 40);
        jobs.kill(dies);
        if at == dies {
            jobs.pass(10);
            worker = jobs.dealer(other.0);
        }
        jobs.work_for(worker, &id, 80);
        jobs.send(worker, &["$zmesh.done", &id]);
        assert_eq!(jobs.ids(other), NONE, "at {at}, {dies} dies");
        assert_eq!((jobs.counts(), jobs.timeouts()), ([0; 4], 0));
    }
}

#[test]
fn a_job_stays_with_its_worker_when_the_queue_is_handed_off() {
    let mut jobs = Jobs::new();
    let (worker, id) = jobs.start_job(jobs.owner);
    let other = jobs.worker(jobs.third, "1");
    jobs.work_for(worker, &id, 10);
    jobs.mesh.leaving.insert(jobs.owner);
    jobs.mesh.update_views();
    jobs.work_for(worker, &id, 40);
    jobs.close(worker);
    jobs.kill(jobs.owner);
    let worker = jobs.dealer(jobs.replica);
    jobs.work_for(worker, &id, 40);
    assert_eq!(jobs.ids(other), NONE);
}

#[test]
fn a_task_waits_15_seconds_for_a_lost_worker_only_if_that_has_reported_progress() {
    for has_reported in [false, true] {
        let mut jobs = Jobs::new();
        let (worker, id) = jobs.start_job(jobs.third);
        let other = jobs.worker(jobs.replica, "1");
        jobs.work_for(worker, &id, 5 * u64::from(has_reported));
        jobs.close(worker);
        jobs.pass(14);
        let early = jobs.ids(other).len();
        jobs.pass(2);
        let expected = [!has_reported, has_reported].map(usize::from);
        assert_eq!([early, jobs.ids(other).len()], expected);
    }
}

#[test]
fn a_failure_counts_if_its_worker_reports_it_while_it_registers_again() {
    let cases = [
        ("$zmesh.reject", &["no"][..], [0, 0, 0, 1]),
        ("$zmesh.retry", &["600000", "later"], [0, 1, 0, 0]),
    ];
    for (verb, arguments, counts) in cases {
        for (node, is_report_first) in (1..=3).flat_map(|it| [(it, true), (it, false)]) {
            let mut jobs = Jobs::new();
            let (worker, id) = jobs.start_job(jobs.third);
            jobs.work_for(worker, &id, 5);
            jobs.close(worker);

            let worker = jobs.dealer(node);
            let report = [&[verb, &id], arguments].concat();
            let mut commands = [vec!["$zmesh.work", QUEUE, "1"], report];
            commands.rotate_left(is_report_first.into());
            jobs.write(worker, &commands[0]);
            jobs.send(worker, &commands[1]);
            jobs.pass(20);
            assert_eq!(jobs.counts(), counts, "{verb} {node} {is_report_first}");
        }
    }
}

#[test]
fn a_reclaim_takes_no_task_from_another_worker() {
    let mut jobs = Jobs::new();
    let (first, id) = jobs.start_job(jobs.third);
    let second = jobs.worker(jobs.replica, "1");
    jobs.close(first);
    let (again, returned) = (jobs.ids(second).remove(0), jobs.worker(jobs.third, "1"));
    jobs.work_for(second, &again, 5);
    jobs.work_for(returned, &id, 5);
    jobs.send(returned, &["$zmesh.reject", &id, "no"]);
    // The task now waits for the second worker.
    jobs.close(second);
    jobs.work_for(returned, &id, 10);
    assert_eq!(jobs.counts(), [0, 0, 1, 0]);
    assert!(jobs.stats().is_some_and(|it| it.workers[0].3 == 0));
    let second = jobs.dealer(jobs.replica);
    jobs.work_for(second, &again, 40);
    assert_eq!(jobs.ids(returned), NONE);
}

#[test]
fn a_reclaim_takes_no_marked_task_from_another_worker_even_after_a_failover() {
    for has_failover in [false, true] {
        let mut jobs = Jobs::new();
        let crashed = jobs.worker(jobs.third, "2");
        jobs.push(QUEUE, &["job", "other"]);
        let other = jobs.ids(crashed).remove(1);
        jobs.close(crashed);
        let first = jobs.worker(jobs.owner, "1");
        let stale = jobs.ids(first).remove(0);
        jobs.send(first, &["$zmesh.done", &other]);
        match has_failover {
            true => jobs.kill(jobs.owner),
            false => jobs.close(first),
        }
        let second = jobs.worker(jobs.third, "1");
        jobs.pass(3);
        let id = jobs.ids(second).remove(0);
        assert_eq!(id, stale.replace(".1", ".2"));
        jobs.work_for(second, &id, 5);
        jobs.close(second);
        let returned = jobs.worker(jobs.replica, "1");
        jobs.work_for(returned, &stale, 5);
        jobs.send(returned, &["$zmesh.failed", &stale, "old"]);
        let second = jobs.dealer(jobs.third);
        jobs.work_for(second, &id, 40);
        assert_eq!(jobs.ids(returned), NONE);
    }
}

#[test]
fn the_mark_counts_failures_while_no_worker_is_lost() {
    let mut jobs = Jobs::new();
    jobs.push(QUEUE, &["job"]);
    jobs.kill(jobs.owner);
    let worker = jobs.worker(jobs.third, "1");
    for mark in [".1", ".1", ".2", ".3"] {
        jobs.pass(3);
        let id = jobs.ids(worker).remove(0);
        assert!(id.ends_with(mark), "{id}");
        jobs.send(worker, &["$zmesh.failed", &id, "no"]);
    }
}

#[test]
fn a_late_done_counts_before_and_after_the_mesh_notices_the_loss() {
    for (role, is_noticed) in [(0, false), (0, true), (1, false), (1, true)] {
        let mut jobs = Jobs::new();
        let node = [jobs.third, jobs.owner][role];
        let (_, id) = jobs.start_job(node);
        jobs.mesh.crash(node);
        if is_noticed {
            jobs.mesh.update_views();
            jobs.pass(3);
        }
        let worker = jobs.dealer(jobs.replica);
        jobs.send(worker, &["$zmesh.done", &id]);
        jobs.close(worker);
        jobs.pass(2);
        jobs.mesh.update_views();
        jobs.pass(2);
        assert_eq!(jobs.counts(), [0; 4], "{role} {is_noticed}");
    }
}

#[test]
fn a_client_without_the_right_neither_reclaims_nor_finishes_a_task() {
    let mut jobs = Jobs::new();
    let (worker, id) = jobs.start_job(jobs.third);
    jobs.close(worker);
    let stranger = jobs.stranger(jobs.replica);
    jobs.work_for(stranger, &id, 5);
    assert_eq!(jobs.counts(), [1, 0, 0, 0]);
    jobs.send(stranger, &["$zmesh.done", &id]);
    jobs.pass(2);
    assert_eq!(jobs.counts(), [1, 0, 0, 0]);
}

#[test]
fn reports_restart_the_time_of_later_tasks_in_all_queues_but_not_of_earlier_ones() {
    let mut jobs = Jobs::new();
    let worker = jobs.worker(jobs.third, "9");
    jobs.send(worker, &["$zmesh.work", "mails", "9"]);
    jobs.push(QUEUE, &["stuck", "long", "next"]);
    jobs.push("mails", &["last"]);
    let ids = jobs.ids(worker);
    let other = jobs.worker(jobs.replica, "9");
    jobs.send(other, &["$zmesh.work", "mails", "9"]);
    jobs.work_for(worker, &ids[1], 40);
    let stuck = jobs.read(other);
    assert_eq!((stuck.len(), &stuck[0][1][..]), (1, "stuck"));
    jobs.send(other, &["$zmesh.done", &stuck[0][0]]);
    for id in &ids[1..] {
        jobs.send(worker, &["$zmesh.done", id]);
        jobs.pass(28);
    }
    assert_eq!(jobs.bodies(other), NONE);
}

#[test]
fn a_job_times_out_when_its_reports_stop_and_only_the_first_timeout_is_reported() {
    let mut jobs = Jobs::new();
    let (worker, id) = jobs.start_job(jobs.third);
    let others = [
        jobs.worker(jobs.replica, "1"),
        jobs.worker(jobs.replica, "1"),
    ];
    jobs.work_for(worker, &id, 5);
    for seconds in [26, 31] {
        jobs.pass(seconds);
        assert_eq!(others.map(|it| jobs.ids(it)).concat().len(), 1);
    }
    assert_eq!(jobs.timeouts(), 1);
}

#[test]
fn reports_count_over_any_connection_of_a_socket() {
    let mut jobs = Jobs::new();
    let (_, id) = jobs.start_job(jobs.third);
    let (sibling, other) = (jobs.dealer(jobs.replica), jobs.worker(jobs.owner, "1"));
    jobs.work_for(sibling, &id, 40);
    jobs.kill(jobs.third);
    jobs.work_for(sibling, &id, 40);
    assert_eq!(jobs.ids(other), NONE);
}

#[test]
fn repeated_acks_do_not_crowd_out_a_reclaim() {
    let mut jobs = Jobs::new();
    let (worker, id) = jobs.start_job(jobs.third);
    let other = jobs.worker(jobs.owner, "1");
    jobs.work_for(worker, &id, 5);
    jobs.close(worker);
    let worker = jobs.dealer(jobs.replica);
    for number in 0..10_000 {
        let finished = TaskId { origin: 9, number };
        jobs.write(worker, &["$zmesh.done", &finished.shown(0)]);
    }
    jobs.work_for(worker, &id, 20);
    assert_eq!(jobs.ids(other), NONE);
}

#[test]
fn a_job_with_reports_outlasts_the_time_to_notice_a_lost_host() {
    let mut jobs = Jobs::new();
    jobs.set_rules(&[WorkQueueRule {
        time: Time::from_secs(1),
        ..WorkQueueRule::named(QUEUE)
    }]);
    let (worker, id) = jobs.start_job(jobs.third);
    jobs.send(worker, &["$zmesh.working", &id]);
    jobs.pass(4);
    assert_eq!(jobs.timeouts(), 0);
    jobs.pass(2);
    assert_eq!(jobs.timeouts(), 1);
}

#[test]
fn a_late_worker_does_not_get_the_task_back_from_a_new_owner() {
    for (is_swapped, dies) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut jobs = Jobs::new();
        let mut nodes = [jobs.replica, jobs.third];
        nodes.rotate_left(is_swapped.into());
        let [_, (next, id)] = jobs.overtake(nodes);
        let idle = jobs.worker(jobs.third, "1");
        jobs.change_owner(dies);
        jobs.work_for(next, &id, 60);
        assert_eq!(jobs.ids(idle), NONE, "{is_swapped} {dies}");
    }
}

#[test]
fn a_late_worker_does_not_end_the_wait_for_a_reclaim() {
    for verb in ["$zmesh.failed", "$zmesh.reject"] {
        let mut jobs = Jobs::new();
        let [(late, stale), (next, _)] = jobs.overtake([jobs.replica, jobs.third]);
        jobs.close(next);
        jobs.send(late, &[verb, &stale, "no"]);
        assert_eq!(jobs.counts(), [0, 0, 1, 0], "{verb}");
    }
}

#[test]
fn a_connected_worker_keeps_its_job_without_a_reclaim_when_the_owner_changes() {
    for dies in [false, true] {
        let mut jobs = Jobs::new();
        let (worker, id) = jobs.start_job(jobs.third);
        let idle = jobs.worker(jobs.replica, "1");
        jobs.send(worker, &["$zmesh.working", &id]);
        jobs.change_owner(dies);
        jobs.pass(25);
        assert_eq!(jobs.ids(idle), NONE);
        jobs.send(worker, &["$zmesh.reject", &id, "no"]);
        assert_eq!(jobs.counts(), [0, 0, 0, 1]);
    }
}

#[test]
fn a_worker_that_asks_for_tasks_keeps_a_reported_job_for_five_seconds() {
    let mut jobs = Jobs::new();
    jobs.set_rules(&[WorkQueueRule {
        time: Time::from_secs(1),
        ..WorkQueueRule::named(QUEUE)
    }]);
    let (worker, id) = jobs.start_job(jobs.third);
    jobs.push(QUEUE, &["next"]);
    jobs.send(worker, &["$zmesh.working", &id]);
    jobs.pass(4);
    jobs.send(worker, &["$zmesh.work", QUEUE, "1"]);
    assert_eq!(jobs.ids(worker), NONE);
}

#[test]
fn a_task_waits_for_a_worker_that_is_lost_during_a_hand_off() {
    let mut jobs = Jobs::new();
    let (worker, id) = jobs.start_job(jobs.third);
    let idle = jobs.worker(jobs.replica, "1");
    jobs.work_for(worker, &id, 5);
    jobs.mesh.separated.insert((jobs.owner, jobs.replica));
    jobs.change_owner(false);
    jobs.close(worker);
    jobs.mesh.separated.clear();
    jobs.pass(10);
    assert_eq!(jobs.ids(idle), NONE);
    jobs.pass(10);
    assert_eq!(jobs.ids(idle).len(), 1);
}
