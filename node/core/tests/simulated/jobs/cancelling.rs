//! The ids of pushed tasks, and their cancellation.

use zmesh_core::core::Input;
use zmesh_core::wire::queues::TaskId;

use super::{At, Jobs, NONE, QUEUE};

const HOUR: &str = "3600000";

impl Jobs {
    /// Pushes a task with an idempotency key, and returns its id.
    fn track(&mut self, node: u64, key: &str, delay: &str) -> String {
        let pusher = self.dealer(node);
        self.send(
            pusher,
            &["$zmesh.push-tracked", "1", key, QUEUE, delay, key],
        );
        self.await_answer(pusher, "$zmesh.pushed")
    }

    fn begin_cancel(&mut self, node: u64, id: &str) -> At {
        let client = self.dealer(node);
        self.send(client, &["$zmesh.cancel", "1", QUEUE, id]);
        client
    }

    fn cancel(&mut self, node: u64, id: &str) -> String {
        let client = self.begin_cancel(node, id);
        self.outcome(client)
    }

    fn outcome(&mut self, client: At) -> String {
        self.await_answer(client, "$zmesh.cancellation")
    }

    fn await_answer(&mut self, client: At, verb: &str) -> String {
        for _ in 0..9 {
            if let [answer] = &self.read(client)[..] {
                assert_eq!(answer[..2], [verb, "1"], "{answer:?}");
                return answer[2].clone();
            }
            self.pass(1);
        }
        panic!("no {verb}");
    }

    /// Makes the replica's node the owner, while the former one still runs.
    fn begin_handoff(&mut self) {
        let (all, stay) = ([1, 2, 3], [self.replica, self.third]);
        (1..=3).for_each(|node| self.mesh.view_of(node, &all[..], &stay[..]));
    }
}

fn unknown_id() -> String {
    let (origin, number) = (77, 1);
    TaskId { origin, number }.shown(0)
}

#[test]
fn each_state_of_a_task_has_its_answer_at_every_node() {
    for node in 1..=3 {
        let mut jobs = Jobs::new();
        assert_eq!(jobs.cancel(node, &unknown_id()), "unknown");
        let worker = jobs.worker(jobs.third, "9");
        let ids = ["done", "dead", "failed", "running"].map(|it| jobs.track(node, it, "0"));
        assert_eq!(jobs.ids(worker), ids);
        jobs.send(worker, &["$zmesh.unwork", QUEUE]);
        jobs.send(worker, &["$zmesh.done", &ids[0]]);
        jobs.send(worker, &["$zmesh.reject", &ids[1], "bad"]);
        jobs.send(worker, &["$zmesh.retry", &ids[2], HOUR, "busy"]);
        let (ready, delayed) = (jobs.track(node, "a", "0"), jobs.track(node, "b", HOUR));
        let all = ids.into_iter().chain([ready, delayed + ".1", unknown_id()]);
        let all = Vec::from_iter(all);
        // A repetition gets the same answer.
        for _ in 0..2 {
            let answers = Vec::from_iter(all.iter().map(|it| jobs.cancel(node, it)));
            let expected = "finished dead removed running cancelled cancelled unknown";
            assert_eq!(answers.join(" "), expected);
        }
        assert_eq!(jobs.counts(), [0, 0, 1, 1]);
        assert_eq!(jobs.stats().unwrap().counts.cancelled, 3);
    }
}

#[test]
fn a_task_that_a_late_worker_may_still_run_is_not_cancelled_in_time() {
    let mut jobs = Jobs::new();
    let (worker, id) = (jobs.worker(1, "1"), jobs.track(1, "a", "0"));
    assert_eq!(jobs.ids(worker).len(), 1);
    jobs.pass(31);
    assert_eq!(jobs.cancel(2, &id), "removed");
}

#[test]
fn in_time_waits_for_the_replica_and_holds_after_a_failover_and_a_resend() {
    let mut jobs = Jobs::new();
    let (third, id) = (jobs.third, jobs.track(jobs.owner, "a", "0"));
    jobs.mesh.separated.insert((jobs.owner, jobs.replica));
    let clients = [jobs.owner, third].map(|node| jobs.begin_cancel(node, &id));
    assert_eq!(clients.map(|it| jobs.ids(it)), [NONE; 2]);
    jobs.mesh.separated.clear();
    assert_eq!(clients.map(|it| jobs.outcome(it)), ["cancelled"; 2]);
    jobs.kill(jobs.owner);
    assert_eq!(jobs.track(third, "a", "0"), id);
    assert_eq!(jobs.cancel(third, &id), "cancelled");
    assert_eq!(jobs.counts(), [0; 4]);
}

#[test]
fn after_a_failover_only_a_delay_of_the_pusher_shows_that_no_worker_had_a_task() {
    let mut jobs = Jobs::new();
    let third = jobs.third;
    let ids = [("ready", "0"), ("delayed", HOUR)].map(|it| jobs.track(third, it.0, it.1));
    jobs.mesh.separated.insert((third, jobs.owner));
    let clients = ids.map(|it| jobs.begin_cancel(third, &it));
    jobs.kill(jobs.owner);
    assert_eq!(clients.map(|it| jobs.outcome(it)), ["removed", "cancelled"]);
    assert_eq!(jobs.counts(), [0; 4]);
}

#[test]
fn an_owner_whose_replica_has_taken_over_does_not_answer_in_time() {
    let mut jobs = Jobs::new();
    let (owner, others) = (jobs.owner, [jobs.replica, jobs.third]);
    let (id, worker) = (jobs.track(owner, "a", "0"), jobs.dealer(jobs.third));
    for other in others {
        jobs.mesh.separated.extend([(owner, other), (other, owner)]);
        jobs.mesh.view_of(other, &others, &others);
    }
    let client = jobs.begin_cancel(owner, &id);
    jobs.send(worker, &["$zmesh.work", QUEUE, "1"]);
    jobs.pass(3);
    assert_eq!(jobs.bodies(worker), ["a"]);
    jobs.mesh.separated.clear();
    jobs.mesh.update_views();
    assert_ne!(jobs.outcome(client), "cancelled");
}

#[test]
fn a_cancelled_task_is_not_finished_at_an_owner_that_takes_over_before_the_answer() {
    for dies in [false, true] {
        let mut jobs = Jobs::new();
        let id = jobs.track(jobs.third, "a", HOUR);
        jobs.mesh.separated.insert((jobs.replica, jobs.owner));
        let client = jobs.begin_cancel(jobs.third, &id);
        match dies {
            true => jobs.kill(jobs.owner),
            false => jobs.begin_handoff(),
        }
        jobs.pass(1);
        jobs.mesh.separated.clear();

        for outcome in [jobs.outcome(client), jobs.cancel(jobs.third, &id)] {
            assert!(matches!(&*outcome, "removed" | "cancelled"), "{outcome}");
        }
    }
}

#[test]
fn a_task_in_a_slow_handoff_is_not_unknown() {
    let mut jobs = Jobs::new();
    let id = jobs.track(jobs.third, "a", HOUR);
    jobs.mesh.separated.insert((jobs.owner, jobs.replica));
    jobs.begin_handoff();
    let client = jobs.begin_cancel(jobs.third, &id);
    jobs.pass(5);
    assert_eq!(jobs.ids(client), NONE);
    jobs.mesh.separated.clear();
    assert_eq!(jobs.outcome(client), "cancelled");
    assert_eq!(jobs.counts(), [0; 4]);
}

#[test]
fn a_resend_gets_the_id_of_the_first_task_also_before_the_handoff_arrives() {
    let mut jobs = Jobs::new();
    let id = jobs.track(jobs.owner, "a", "0");
    (1..=3).for_each(|node| assert_eq!(jobs.track(node, "a", "0"), id));
    jobs.mesh.separated.insert((jobs.owner, jobs.replica));
    jobs.begin_handoff();
    let pusher = jobs.dealer(jobs.third);
    jobs.send(pusher, &["$zmesh.push-tracked", "1", "a", QUEUE, "0", "a"]);
    jobs.mesh.separated.clear();
    assert_eq!(jobs.await_answer(pusher, "$zmesh.pushed"), id);
    let worker = jobs.worker(jobs.third, "9");
    jobs.pass(1);
    let delivered = jobs.ids(worker);
    assert!(matches!(&delivered[..], [only] if only.starts_with(&id)));
}

#[test]
fn a_leaving_node_answers_open_cancellations_before_closed_and_refuses_new_ones() {
    let mut jobs = Jobs::new();
    let (node, id) = (jobs.third, jobs.track(1, "a", "0"));
    let client = jobs.listener(node);
    jobs.mesh.separated.insert((jobs.owner, node));
    jobs.send(client, &["$zmesh.cancel", "open", QUEUE, &id]);
    jobs.mesh.input(node, Input::Leaving);
    jobs.mesh.input(node, Input::Withdrawal);
    jobs.send(client, &["$zmesh.cancel", "refused", QUEUE, &id]);
    assert_eq!(jobs.bodies(client), ["leaving", "busy"]);
    jobs.mesh.separated.clear();
    jobs.mesh.carry_all();
    assert_eq!(jobs.bodies(client), ["open", "closed"]);
}

#[test]
fn open_cancellations_are_limited_in_number_and_time() {
    let mut jobs = Jobs::new();
    let (client, id) = (jobs.dealer(jobs.third), unknown_id());
    jobs.mesh.separated.insert((jobs.third, jobs.owner));
    (0..1001).for_each(|_| jobs.write(client, &["$zmesh.cancel", "1", QUEUE, &id]));
    assert_eq!(jobs.bodies(client), ["busy"]);
    jobs.pass(11);
    assert_eq!(jobs.bodies(client), ["timeout"; 1000]);
}

#[test]
fn an_operator_frees_the_topic_of_a_sticky_group_and_other_groups_keep_the_message() {
    for node in 1..=3 {
        let mut jobs = Jobs::new();
        let [consumer, other, operator] = [1, 2, node].map(|it| jobs.dealer(it));
        for (client, group) in [(consumer, "g"), (other, "h")] {
            jobs.send(client, &["$zmesh.subscribe", "T", group, "1", "sticky"]);
            jobs.pass(1);
            assert_eq!(jobs.ids(client), ["$zmesh.subscribed"]);
        }
        let publisher = jobs.dealer(3);
        for body in ["bad", "good"] {
            jobs.send(publisher, &["$zmesh.publish", body, "T", body]);
        }
        jobs.pass(1);
        let [id, _] = [(consumer, HOUR), (other, "20000")].map(|(client, delay)| {
            let id = jobs.ids(client).remove(0);
            jobs.send(client, &["$zmesh.retry", &id, delay, "typo"]);
            id
        });
        let (cancel, stranger) = (
            ["$zmesh.cancel", "1", "$group.g T", &id],
            jobs.stranger(node),
        );
        jobs.send(stranger, &cancel);
        jobs.pass(1);
        assert_eq!(jobs.bodies(stranger), ["bad_request"]);
        assert_eq!(jobs.ids(consumer), NONE);

        jobs.send(operator, &cancel);
        assert_eq!(jobs.outcome(operator), "removed");
        jobs.pass(25);
        assert_eq!(jobs.frames(consumer, 2), ["good"]);
        assert_eq!(jobs.frames(other, 2), ["bad"]);
    }
}

#[test]
fn invalid_and_forbidden_commands_change_nothing() {
    let mut jobs = Jobs::new();
    let (id, client, stranger) = (jobs.track(1, "a", "0"), jobs.dealer(1), jobs.stranger(1));
    let invalid: [&[&str]; 7] = [
        &["$zmesh.cancel"],
        &["$zmesh.cancel", "1", QUEUE],
        &["$zmesh.cancel", "1", QUEUE, "17"],
        &["$zmesh.cancel", "1", "$group. b", &id],
        &["$zmesh.cancel", "1", QUEUE, &id, "more"],
        &["$zmesh.push-tracked", "1", ""],
        &["$zmesh.push-tracked", "1", "", QUEUE, "soon"],
    ];
    invalid.iter().for_each(|it| jobs.send(client, it));
    assert_eq!(jobs.bodies(client), ["bad_request"; 7]);
    jobs.send(stranger, &["$zmesh.cancel", "1", QUEUE, &id]);
    assert_eq!(jobs.bodies(stranger), ["denied"]);
    assert_eq!(jobs.counts(), [1, 0, 0, 0]);
}
