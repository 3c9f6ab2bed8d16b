//! Clients with notices that push to a full queue.

use zmesh_core::mesh::ClientId;

use super::{At, Jobs, NONE, QUEUE};
use crate::support::wide_limits;

/// A queue that is full, and a client with as many uncommitted tasks for it as it may have.
fn full_queue() -> (Jobs, At) {
    let mut limits = wide_limits();
    (limits.queues.queue_tasks, limits.queues.pusher_tasks) = (1, 2);
    let mut jobs = Jobs::with_limits(limits);
    let client = jobs.listener(jobs.third);
    let answers = ["a", "b", "c"].map(|it| jobs.push_acked(client, it));
    assert_eq!(answers.concat(), ["$zmesh.pushed a"]);
    (jobs, client)
}

impl Jobs {
    /// Pushes a task that has its id as its body. Returns the answers, without the text of errors.
    fn push_acked(&mut self, client: At, id: &str) -> Vec<String> {
        self.send(client, &["$zmesh.push", id, QUEUE, id]);
        let answers = self.read(client).into_iter();
        let short = |it: Vec<String>| match &it[..] {
            [_, code, _, rest @ ..] => format!("{code} {}", rest.join(" ")),
            _ => it.join(" "),
        };
        answers.map(short).collect()
    }

    /// Does all tasks, and returns their bodies.
    fn do_all(&mut self) -> Vec<String> {
        let (worker, mut bodies) = (self.worker(self.replica, "1"), Vec::new());
        while let Some(task) = self.read(worker).pop() {
            self.send(worker, &["$zmesh.done", &task[0]]);
            bodies.push(task[1].clone());
        }
        self.close(worker);
        bodies
    }
}

#[test]
fn a_full_queue_stops_neither_the_connection_nor_other_queues_and_clients() {
    let (mut jobs, client) = full_queue();
    assert_eq!(jobs.push_acked(client, "d"), ["busy d full"]);
    assert!(
        jobs.mesh
            .at(client.0, |it, _| it.may_read(ClientId(client.1)))
    );
    jobs.send(client, &["$zmesh.push", "e", "mails"]);
    assert_eq!(jobs.read(client), [["$zmesh.pushed", "e"]]);
    let other = jobs.listener(client.0);
    assert_eq!(jobs.push_acked(other, "f"), NONE, "it waits for room");
}

#[test]
fn later_pushes_are_refused_until_the_first_is_resent() {
    let (mut jobs, client) = full_queue();
    for id in ["d", "e", "d"] {
        assert_eq!(jobs.push_acked(client, id), [format!("busy {id} full")]);
    }
    assert_eq!(jobs.do_all(), ["a", "b", "c"]);
    assert_eq!(jobs.bodies(client), ["b", "c"]);
    assert_eq!(jobs.push_acked(client, "e"), ["busy e full"]);
    assert_eq!(jobs.push_acked(client, "d"), ["$zmesh.pushed d"]);
    assert_eq!(jobs.push_acked(client, "e"), NONE);
    assert_eq!(jobs.do_all(), ["d", "e"]);
}

#[test]
fn a_client_can_give_up_its_refused_push() {
    let (mut jobs, client) = full_queue();
    assert_eq!(jobs.push_acked(client, "d"), ["busy d full"]);
    jobs.do_all();
    jobs.read(client);
    jobs.send(client, &["$zmesh.resume", QUEUE]);
    assert_eq!(jobs.push_acked(client, "e"), ["$zmesh.pushed e"]);
}

#[test]
fn the_resend_of_an_accepted_push_needs_no_room() {
    let (mut jobs, client) = full_queue();
    assert_eq!(jobs.push_acked(client, "b"), NONE);
    assert_eq!(jobs.do_all(), ["a", "b", "c"]);
    assert_eq!(jobs.bodies(client), ["b", "c"]);
}

#[test]
fn each_push_with_the_key_of_a_waiting_task_gets_its_ack() {
    let (mut jobs, client) = full_queue();
    let other = jobs.listener(client.0);
    for id in ["1", "2"] {
        jobs.send(
            other,
            &["$zmesh.push-keyed", id, "key", QUEUE, "0", "keyed"],
        );
    }
    assert_eq!(jobs.do_all(), ["a", "b", "c", "keyed"]);
    assert_eq!(jobs.bodies(other), ["1", "2"]);
}

#[test]
fn a_full_queue_that_takes_the_whole_budget_leaves_others_a_share() {
    let mut limits = wide_limits();
    (limits.queues.queue_tasks, limits.queues.uncommitted_bytes) = (1, 64_000);
    let mut jobs = Jobs::with_limits(limits);
    let (client, large) = (jobs.listener(jobs.third), "x".repeat(64_000));
    for id in ["a", "b"] {
        jobs.send(client, &["$zmesh.push", id, QUEUE, &large]);
    }
    jobs.read(client);
    assert_eq!(jobs.push_acked(client, "c"), ["busy c full"]);
    for id in ["1", "2", "3"] {
        jobs.write(client, &["$zmesh.push", id, "mails"]);
    }
    assert_eq!(jobs.ids(client), NONE, "none is refused");
}
