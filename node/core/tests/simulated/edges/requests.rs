//! Requests across uplinks.

use zmesh_core::core::ClientKind;

use super::{A, B, Client, HUB, NOTHING, World, assert_error, split};

impl World {
    /// Sends a request, and lets a worker answer with `reply`, in which `ID` is the request's.
    fn call(&mut self, node: u64, service: &str, worker: Client, reply: &str) -> Vec<String> {
        self.pass(1);
        let requester = self.dealer(node, &format!("{service} question"));
        for request in self.receive(worker) {
            assert_eq!(split(&request).1, "question");
            self.send(worker, &reply.replace("ID", split(&request).0));
        }
        self.receive(requester)
    }
}

#[test]
fn a_local_worker_comes_first_and_serves_the_whole_mesh() {
    let mut world = World::new(&[2, 2, 1]);
    let far = world.dealer(HUB + 1, "$zmesh.serve s 5");
    assert_eq!(world.call(A + 1, "s", far, "ID far"), ["far"]);
    let near = world.dealer(A + 1, "$zmesh.serve s 5");
    assert_eq!(world.call(A, "s", near, "ID near"), ["near"]);
    world.close(far);
    assert_eq!(world.call(B, "s", near, "ID near"), ["near"]);
    assert_error(
        &world.call(B, "s", near, "$zmesh.fail-request ID no"),
        "failed no",
    );
    world.close(near);
    world.pass(3);
    assert_error(&world.ask(A, "s question"), "no_worker");
}

#[test]
fn offline_and_local_services_stay_on_their_side() {
    let mut world = World::new(&[1, 1]);
    let (near, far) = (
        world.dealer(A, "$zmesh.serve near 1"),
        world.dealer(HUB, "$zmesh.serve far 1"),
    );
    world.send(near, "$zmesh.serve local.near 1");
    world.send(far, "$zmesh.serve local.far 1");
    assert_error(&world.call(HUB, "local.near", near, "ID x"), "no_worker");
    assert_error(&world.call(A, "local.far", far, "ID x"), "no_worker");
    world.cut(A);
    assert_error(&world.call(A, "far", far, "ID x"), "no_worker");
    assert_error(&world.call(HUB, "near", near, "ID x"), "no_worker");
    assert_eq!(world.call(A, "near", near, "ID x"), ["x"]);
    world.connect(A, HUB);
    assert_eq!(world.call(HUB, "near", near, "ID x"), ["x"]);
}

#[test]
fn a_request_is_not_repeated_at_the_next_node() {
    let mut world = World::new(&[2, 1]);
    let (worker, requester) = (
        world.dealer(HUB + 1, "$zmesh.serve s 5"),
        world.dealer(A, "s 1"),
    );
    world.line(A).is_stalled[1] = true;
    assert_eq!(world.receive(worker).len(), 1);
    world.cut(A);
    world.connect(A, HUB + 1);
    assert_error(&world.receive(requester), "worker_lost");
    assert_eq!(world.read(worker), NOTHING);
}

#[test]
fn the_request_of_an_endpoint_waits_for_the_uplink_and_a_worker() {
    let mut world = World::apart(&[1, 1]);
    let (service, errors) = ("s".into(), false);
    let requester = world.open(A, ClientKind::Requester { service, errors });
    world.send(requester, " question");
    world.pass(3);
    world.connect(A, HUB);
    world.pass(3);
    let worker = world.dealer(HUB, "$zmesh.serve s 1");
    assert_eq!(world.receive(worker).len(), 1);
}
