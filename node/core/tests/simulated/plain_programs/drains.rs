//! Workers that have a request when their node stops.

use zmesh_core::core::{ClientKind, Input};

use super::{NAME, World};
use crate::endpoints::seconds;

#[test]
fn a_drain_waits_for_a_request_only_until_its_deadline() {
    for is_router in [false, true] {
        let mut world = World::new(0);
        let worker = match is_router {
            true => world.router(2),
            false => world.open(world.far, ClientKind::ReconnectingRep(NAME.into())),
        };
        let requester = world.requester(true);
        world.send(requester, &["", "ignored"]);
        assert_eq!(world.read(worker), ["ignored"]);
        world.mesh.input(worker.0, Input::Leaving);

        for (time, may_stop) in [(1, false), (6, true)] {
            world.mesh.pass(seconds(time));
            let core = &world.mesh.nodes[&worker.0];
            assert_eq!(core.services().is_drained(), may_stop);
            assert_eq!(core.is_idle(worker.1), may_stop);
        }
    }
}

#[test]
fn a_late_reply_over_the_next_connection_answers_no_other_request() {
    let mut world = World::new(0);
    let kind = ClientKind::ReconnectingRep(NAME.into());
    let old = world.open(world.far, kind.clone());
    let first = world.ask("first");
    let mut requests = world.mesh.read(old.0, old.1);
    world.leave(first);
    world.leave(old);

    let new = world.open(world.far, kind);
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
