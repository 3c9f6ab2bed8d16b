//! The notices that the clients of a leaving node get, and `$zmesh.sync`.

use zmesh_core::core::Input;
use zmesh_core::mesh::ClientId;

use super::{Jobs, NONE, QUEUE};

#[test]
fn only_clients_that_have_asked_learn_that_their_node_leaves() {
    let mut jobs = Jobs::new();
    let (listener, stranger, plain) = (jobs.listener(1), jobs.stranger(1), jobs.dealer(1));
    jobs.mesh.input(1, Input::Leaving);
    jobs.send(stranger, &["$zmesh.notices"]);
    for client in [listener, stranger] {
        assert_eq!(jobs.read(client), [["$zmesh.notice", "leaving"]]);
    }
    jobs.mesh.input(1, Input::Withdrawal);
    assert_eq!(jobs.read(listener), [["$zmesh.notice", "closed"]]);
    assert_eq!([jobs.ids(listener), jobs.ids(plain)], [NONE; 2]);
}

#[test]
fn closed_follows_all_answers_and_nothing_is_executed_after_it() {
    let mut jobs = Jobs::new();
    let (client, server, worker) = (jobs.listener(1), jobs.dealer(2), jobs.worker(2, "9"));
    jobs.send(server, &["$zmesh.serve", "time", "9"]);
    jobs.mesh.input(1, Input::Leaving);
    jobs.send(client, &["$zmesh.request", "open", "time"]);
    let id = jobs.ids(server).remove(0);
    jobs.mesh.input(1, Input::Withdrawal);
    jobs.send(client, &["$zmesh.request", "refused", "time"]);
    assert_eq!(jobs.bodies(client), ["leaving", "busy"]);
    jobs.send(server, &[&id, "noon"]);
    assert_eq!(jobs.bodies(client), ["open", "closed"]);
    jobs.send(client, &["$zmesh.request", "late", "time"]);
    jobs.send(client, &["$zmesh.push", "late", QUEUE]);
    jobs.send(client, &["$zmesh.publish", "late", "topic"]);
    assert_eq!(jobs.bodies(client), ["busy"; 3]);
    assert_eq!([jobs.ids(server), jobs.ids(worker)], [NONE; 2]);
}

#[test]
fn only_workers_that_ack_tasks_without_notices_must_be_disconnected() {
    let mut jobs = Jobs::new();
    let (worker, server, requester) = (jobs.worker(1, "1"), jobs.dealer(1), jobs.dealer(1));
    let listener = jobs.listener(1);
    for client in [server, listener] {
        jobs.send(client, &["$zmesh.serve", "time", "1"]);
    }
    let must = |(node, client)| jobs.mesh.nodes[&node].must_reconnect(ClientId(client));
    assert_eq!(
        [worker, server, requester, listener].map(must),
        [true, false, false, false]
    );
}

#[test]
fn a_task_that_reaches_a_leaving_node_goes_to_another_worker_without_a_mark() {
    let mut jobs = Jobs::new();
    let (owner, third) = (jobs.owner, jobs.third);
    let (leaving, pusher) = (jobs.worker(third, "1"), jobs.dealer(owner));
    jobs.mesh.separated.insert((owner, third));
    jobs.send(pusher, &["$zmesh.push", "1", QUEUE, "a"]);
    assert_eq!(jobs.counts(), [0, 0, 1, 0]);
    jobs.mesh.input(third, Input::Leaving);
    jobs.mesh.separated.clear();
    let staying = jobs.worker(jobs.replica, "1");
    assert_eq!(jobs.ids(leaving), NONE);
    assert!(!jobs.ids(staying).remove(0).contains('.'));
}

#[test]
fn a_request_that_reaches_a_node_in_its_last_step_goes_to_another_worker() {
    let mut jobs = Jobs::new();
    // The service has the name of the queue, and so its owner.
    let (owner, third) = (jobs.owner, jobs.third);
    let [leaving, staying, requester] = [third, jobs.replica, owner].map(|it| jobs.dealer(it));
    jobs.send(leaving, &["$zmesh.serve", QUEUE, "1"]);
    jobs.mesh.separated.insert((owner, third));
    jobs.send(requester, &[QUEUE, "a"]);
    jobs.mesh.input(third, Input::Leaving);
    jobs.mesh.input(third, Input::Retiring);
    jobs.mesh.separated.clear();
    jobs.send(staying, &["$zmesh.serve", QUEUE, "1"]);
    assert_eq!(jobs.ids(leaving), NONE);
    assert_eq!(jobs.bodies(staying), ["a"]);
}

#[test]
fn synced_follows_the_tasks_that_were_assigned_before() {
    let mut jobs = Jobs::new();
    let worker = jobs.worker(1, "2");
    jobs.push(QUEUE, &["a", "b", "c"]);
    jobs.send(worker, &["$zmesh.unwork", QUEUE]);
    jobs.send(worker, &["$zmesh.sync", "last"]);
    assert_eq!(jobs.bodies(worker), ["a", "b", "last"]);
}

#[test]
fn the_unanswered_syncs_of_a_client_are_limited() {
    let mut jobs = Jobs::new();
    let client = jobs.dealer(1);
    (0..1001).for_each(|_| jobs.write(client, &["$zmesh.sync", "id"]));
    let answers = jobs.bodies(client);
    assert_eq!((&*answers[0], answers.len()), ("bad_request", 1001));
}

#[test]
fn synced_follows_a_request_that_waits_for_the_credit_of_the_worker() {
    let mut jobs = Jobs::new();
    let (worker, requester) = (jobs.dealer(1), jobs.dealer(2));
    jobs.send(worker, &["$zmesh.serve", "time", "1"]);
    jobs.send(requester, &["time", "first"]);
    jobs.send(requester, &["$zmesh.request-all", "n", "time", "second"]);
    jobs.mesh.input(1, Input::Leaving);
    jobs.send(worker, &["$zmesh.sync", "last"]);
    let [id] = &jobs.ids(worker)[..] else {
        panic!("only the first request");
    };
    jobs.send(worker, &[id, "noon"]);
    assert_eq!(jobs.bodies(worker), ["second", "last"]);
}
