//! Workers that have a request when their node stops.

use zmesh_core::core::{ClientKind, Input};

use super::{NAME, World};
use crate::endpoints::seconds;

fn rep(has_ids: bool) -> ClientKind {
    let service = NAME.into();
    ClientKind::ReconnectingRep { service, has_ids }
}

#[test]
fn a_drain_waits_for_a_request_only_until_its_deadline() {
    for is_router in [false, true] {
        let mut world = World::new(0);
        let worker = match is_router {
            true => world.router(2),
            false => world.open(world.far, rep(true)),
        };
        let requester = world.requester(true);
        world.send(requester, &["", "ignored"]);
        assert_eq!(world.read(worker), ["ignored"]);

        for (time, may_stop) in [(1, false), (6, true)] {
            world.mesh.pass(seconds(time));
            world.mesh.input(worker.0, Input::Leaving);
            let core = &world.mesh.nodes[&worker.0];
            assert_eq!(core.services().is_drained(), may_stop);
            assert_eq!(core.is_idle(worker.1), may_stop);
        }
    }
}

#[test]
fn a_drain_waits_for_a_late_reply_that_has_no_id() {
    let mut world = World::new(0);
    let (worker, requester) = (world.open(world.far, rep(false)), world.requester(true));
    world.send(requester, &["", "slow"]);
    assert_eq!(world.read(worker), ["slow"]);
    world.mesh.input(worker.0, Input::Leaving);
    world.mesh.pass(seconds(7));
    assert!(!world.mesh.nodes[&worker.0].is_idle(worker.1));

    world.send(worker, &["", "late"]);
    assert!(world.mesh.nodes[&worker.0].is_idle(worker.1));
}

#[test]
fn a_late_reply_over_the_next_connection_answers_no_other_request() {
    let mut world = World::new(0);
    let old = world.open(world.far, rep(true));
    let first = world.ask("first");
    let mut requests = world.mesh.read(old.0, old.1);
    world.leave(first);
    world.leave(old);

    let new = world.open(world.far, rep(true));
    let second = world.ask("second");
    requests.extend(world.mesh.read(new.0, new.1));
    assert_eq!(requests.len(), 2);
    for request in requests {
        let echo = Vec::from_iter(request.iter().map(Vec::as_slice));
        world.mesh.send_frames(new.0, new.1, &echo);
        world.mesh.carry_all();
    }
    assert_eq!(world.read(second), ["second"]);
}

#[test]
fn a_request_that_waits_at_its_own_node_counts_once() {
    let mut world = World::new(0);
    world.near = world.owner;
    world.rep(world.owner);
    for _ in 0..16 {
        world.ask("question");
    }
    assert_eq!(world.mesh.nodes[&world.owner].services().unfinished(), 16);
}

#[test]
fn a_node_stays_until_a_peer_has_acked_its_last_reply() {
    let mut world = World::new(0);
    let (worker, requester) = (world.open(world.far, rep(false)), world.requester(true));
    world.send(requester, &["", "question"]);
    assert_eq!(world.read(worker), ["question"]);
    world.mesh.pass(seconds(2));
    let must_stay = |world: &World| world.mesh.nodes[&worker.0].has_requests_in_transit();
    world.mesh.loses_acks = true;
    world.send(worker, &["", "reply"]);
    assert_eq!(world.read(requester), ["reply"]);
    assert!(world.mesh.nodes[&worker.0].services().is_drained());
    assert!(must_stay(&world));

    world.mesh.loses_acks = false;
    world.mesh.link(world.far, world.near);
    world.mesh.link(world.far, world.owner);
    world.mesh.pass(seconds(2));
    assert!(!must_stay(&world));
}
