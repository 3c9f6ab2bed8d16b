//! Workers that reply late, twice or never.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::ClientId;
use zmesh_core::output::Output;

use super::{At, NAME, World};
use crate::endpoints::seconds;

impl World {
    fn dial(&mut self) -> At {
        let (service, credit, worker) = (NAME.into(), 1, ClientId(9999));
        self.open(
            self.far,
            ClientKind::DialedRouter {
                service,
                credit,
                worker,
            },
        )
    }

    pub(super) fn router(&mut self, credit: u32) -> At {
        let service = NAME.into();
        self.open(self.far, ClientKind::Router { service, credit })
    }

    /// Sends a request from a new requester.
    pub(super) fn ask(&mut self, body: &str) -> At {
        let requester = self.requester(false);
        self.send(requester, &["", body]);
        requester
    }

    pub(super) fn leave(&mut self, (node, client): At) {
        self.mesh.input(node, Input::ClientClosed(client));
        self.mesh.pass(seconds(1));
    }
}

#[test]
fn a_connection_is_replaced_when_nobody_waits_for_its_reply() {
    for (cause, time) in [("requester", 0), ("deadline", 6), ("node", 21)] {
        let mut world = World::new(0);
        let (old, new) = (world.dial(), world.dial());
        let first = world.requester(cause == "deadline");
        world.send(first, &["", "ignored"]);
        assert_eq!(world.read(old), ["ignored"]);
        world.near = world.successor;
        let second = world.ask("next");
        assert!(world.read(new).is_empty());
        match cause {
            "requester" => world.leave(first),
            "node" => drop(world.mesh.end(first.0)),
            _ => {}
        }
        world.mesh.pass(seconds(time));
        assert!(world.is_closed(old), "{cause}");
        assert_eq!(world.read(new), ["next"]);
        world.send(old, &["", "late"]);
        world.send(new, &["", "right"]);
        assert_eq!(world.read(second), ["right"]);
    }
}

#[test]
fn a_requester_that_still_waits_blocks_nobody_and_gets_its_late_reply() {
    let mut world = World::new(0);
    let (old, new) = (world.dial(), world.dial());
    let (first, _) = (world.ask("slow"), world.ask("next"));
    world.mesh.pass(seconds(30));
    assert_eq!(world.read(new), ["next"]);
    world.send(old, &["", "late"]);
    assert_eq!(world.read(first), ["late"]);
}

#[test]
fn a_connection_serves_one_requester_also_behind_a_proxy() {
    for is_proxy in [false, true] {
        let mut world = World::new(0);
        let (old, first) = (world.dial(), world.requester(false));
        for body in ["a", "b"] {
            world.send(first, &["hop", "", body]);
            assert_eq!(world.read(old), [body]);
            world.send(old, &["", body]);
            assert_eq!(world.read(first), [body]);
        }
        let (second, hop) = match is_proxy {
            true => (first, "other hop"),
            false => (world.requester(false), "hop"),
        };
        world.send(second, &[hop, "", "c"]);
        let new = world.dial();
        world.send(old, &["", "b again"]);
        world.send(new, &["", "c"]);
        assert_eq!(world.read(second), ["c"]);
    }
}

#[test]
fn idle_connections_are_limited_in_number_and_time() {
    let mut world = World::new(0);
    let used = [(); 110].map(|()| {
        let connection = world.dial();
        world.ask("a");
        world.send(connection, &["", "a"]);
        connection
    });
    let unused = world.dial();
    assert_eq!(used.iter().filter(|it| world.is_closed(**it)).count(), 10);
    world.mesh.pass(seconds(11));
    assert!(used.iter().all(|it| world.is_closed(*it)) && !world.is_closed(unused));
}

#[test]
fn a_router_with_ids_regains_its_credit_and_keeps_its_connection() {
    let mut world = World::new(0);
    let router = world.router(2);
    let [first, ..] = ["a", "b", "c", "d"].map(|it| world.ask(it));
    world.leave(first);
    assert_eq!(world.read(router), ["a", "b", "c"]);
    world.mesh.pass(seconds(5));
    assert_eq!(world.read(router), ["d"]);
    assert!(!world.is_closed(router));
}

#[test]
fn a_router_that_connects_without_ids_keeps_its_request_and_is_reported() {
    for errors in [false, true] {
        let mut world = World::new(0);
        let (router, first) = (world.router(1), world.requester(errors));
        world.send(first, &["", "a"]);
        let second = world.ask("b");
        world.leave(first);
        let report = (router.0, Output::RouterBlocked(NAME.into()));
        assert!(!world.mesh.outputs.contains(&report));
        world.mesh.pass(seconds(30));
        assert!(world.mesh.outputs.contains(&report) && !world.is_closed(router));
        for body in ["a", "b"] {
            assert_eq!(world.read(router), [body]);
            world.send(router, &["", body]);
        }
        assert_eq!(world.read(second), ["b"]);
    }
}

#[test]
fn a_stalled_worker_gets_no_requests_but_its_reply_arrives() {
    let mut world = World::new(0);
    let worker = world.rep(world.far);
    let (first, _) = (world.ask("a"), world.ask("b"));
    world
        .mesh
        .at(worker.0, |it, now| it.handle_stalled(worker.1, true, now));
    world.mesh.pass(seconds(10));
    world.send(worker, &["", "late"]);
    assert_eq!([world.read(first), world.read(worker)], [["late"], ["a"]]);
    world
        .mesh
        .at(worker.0, |it, now| it.handle_stalled(worker.1, false, now));
    world.mesh.pass(seconds(1));
    assert_eq!(world.read(worker), ["b"]);
}
