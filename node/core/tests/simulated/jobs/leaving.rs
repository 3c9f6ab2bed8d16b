//! Which workers a leaving node serves, and the turns of PULL sockets.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::ClientId;

use super::{Jobs, NONE, QUEUE};
use crate::support::{member, topology};

#[test]
fn a_pull_socket_gets_tasks_until_the_last_step() {
    let mut jobs = Jobs::new();
    let node = jobs.third;
    let (puller, worker) = (
        jobs.open(node, ClientKind::Puller(QUEUE.into())),
        jobs.worker(node, "9"),
    );
    jobs.mesh.input(node, Input::Leaving);
    jobs.push(QUEUE, &["a", "b"]);
    assert_eq!(jobs.ids(puller), ["a", "b"]);
    jobs.mesh.input(node, Input::Retiring);
    jobs.push(QUEUE, &["c"]);
    assert_eq!([jobs.ids(puller), jobs.ids(worker)], [NONE; 2]);
}

#[test]
fn a_worker_of_a_service_gets_requests_until_it_has_synced() {
    let mut jobs = Jobs::new();
    let (server, requester) = (jobs.listener(1), jobs.dealer(2));
    jobs.mesh.input(1, Input::Leaving);
    jobs.send(server, &["$zmesh.serve", "time", "9"]);
    jobs.send(requester, &["time", "before"]);
    jobs.send(server, &["$zmesh.sync", "moves"]);
    assert_eq!(jobs.bodies(server), ["leaving", "before", "moves"]);
    let next = jobs.dealer(3);
    jobs.send(next, &["$zmesh.serve", "time", "9"]);
    (0..3).for_each(|_| jobs.send(requester, &["time", "after"]));
    jobs.send(server, &["$zmesh.unserve", "time"]);
    assert_eq!(jobs.bodies(next), ["after"; 3]);
    assert_eq!(jobs.ids(server), NONE);
}

#[test]
fn a_job_that_outlasts_the_wait_does_not_hold_the_last_step() {
    let mut jobs = Jobs::new();
    let node = jobs.third;
    let worker = jobs.worker(node, "1");
    jobs.push(QUEUE, &["long"]);
    assert_eq!(jobs.bodies(worker), ["long"]);
    for (input, is_idle) in [(Input::Leaving, false), (Input::Retiring, true)] {
        jobs.mesh.input(node, input);
        assert_eq!(jobs.mesh.nodes[&node].is_idle(ClientId(worker.1)), is_idle);
    }
    jobs.close(worker);
    // A task that had crashed its worker would go to the next one alone.
    jobs.push(QUEUE, &["short"]);
    let next = jobs.worker(jobs.replica, "2");
    assert_eq!(jobs.bodies(next), ["long", "short"]);
}

#[test]
fn pull_sockets_take_turns_whichever_has_confirmed_its_tasks() {
    let mut jobs = Jobs::new();
    let [prompt, late] = [1, 2].map(|it| jobs.open(it, ClientKind::Puller(QUEUE.into())));
    jobs.pass(1);
    for _ in 0..3 {
        jobs.push(QUEUE, &["task"; 200]);
        assert_eq!(jobs.ids(prompt).len(), 100);
    }
    assert_eq!(jobs.ids(late).len(), 300);
}

#[test]
fn a_node_that_lacks_a_replica_sends_its_clients_elsewhere() {
    let mut jobs = Jobs::new();
    let listener = jobs.listener(1);
    jobs.mesh.input(1, Input::MinCopies(2));
    jobs.kill(2);
    assert_eq!(jobs.ids(listener), NONE);
    jobs.kill(3);
    assert_eq!(jobs.bodies(listener), ["unreachable"]);
    jobs.mesh.input(1, Input::MinCopies(1));
    assert_eq!(jobs.bodies(listener), ["ready"]);
}

#[test]
fn a_request_that_a_leaving_node_has_returned_outlives_that_node() {
    let mut jobs = Jobs::new();
    // The service has the name of the queue, and so its owner.
    let (owner, third) = (jobs.owner, jobs.third);
    let [leaving, next, requester] = [third, owner, jobs.replica].map(|it| jobs.dealer(it));
    let mut view = topology(owner, &jobs.mesh.ids(), &jobs.mesh.ids());
    view.record = member(owner).encode().into();
    for peer in &mut view.peers {
        let mut record = member(peer.instance.0);
        record.leaving = peer.instance.0 == third;
        peer.record = record.encode().into();
    }
    jobs.mesh.input(owner, Input::Topology(view));
    jobs.send(leaving, &["$zmesh.serve", QUEUE, "1"]);
    jobs.mesh.separated.insert((owner, third));
    jobs.send(requester, &[QUEUE, "a"]);
    jobs.mesh.input(third, Input::Retiring);
    jobs.mesh.separated.clear();
    jobs.mesh.carry_all();
    jobs.kill(third);
    jobs.send(next, &["$zmesh.serve", QUEUE, "1"]);
    let id = jobs.ids(next).remove(0);
    jobs.send(next, &[&id, "reply"]);
    assert_eq!(jobs.ids(requester), ["reply"]);
}
