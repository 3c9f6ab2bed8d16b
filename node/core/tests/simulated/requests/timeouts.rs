//! Requests whose callers give up before the deadline of the service.

use super::world::{At, SECOND, SERVICE, World};

const ADDRESS: &str = "\0abcd";

/// A requester and a busy worker, for each choice of their nodes.
fn each_place(check: impl Fn(&mut World, At, At)) {
    for (from, to) in (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))) {
        let mut world = World::new();
        let (requester, worker) = (world.dealer(from), world.worker(to, "1"));
        world.send(requester, &[SERVICE, "first"]);
        world.mesh.carry_all();
        check(&mut world, requester, worker);
    }
}

/// Lets the worker answer all its requests. Returns their bodies.
fn work(world: &mut World, worker: At) -> Vec<String> {
    let mut bodies = Vec::new();
    for _ in 0..30 {
        bodies.extend(world.echo(worker));
        world.mesh.pass(SECOND / 100);
    }
    bodies
}

fn first_frames(world: &mut World, (node, client): At) -> Vec<String> {
    let messages = world.mesh.read(node, client).into_iter();
    messages
        .map(|it| String::from_utf8_lossy(&it[0]).into())
        .collect()
}

/// The text of the error for a new request, if it is refused at once.
fn refusal(world: &mut World, requester: At) -> Option<String> {
    world.bodies(requester);
    world.send(requester, &[SERVICE, "probe"]);
    let error = world.mesh.read(requester.0, requester.1).pop()?;
    Some(String::from_utf8_lossy(&error[2]).into())
}

#[test]
fn no_worker_gets_a_request_after_its_timeout_and_the_breaker_stays_closed() {
    each_place(|world, requester, worker| {
        world.send(requester, &["$zmesh.timeout", "1000"]);
        (0..10).for_each(|_| world.send(requester, &[SERVICE, "late"]));
        world.send(requester, &["$zmesh.timeout", ""]);
        world.send(requester, &[SERVICE, "patient"]);
        world.mesh.pass(2 * SECOND);

        assert_eq!(work(world, worker), ["first", "patient"]);
        world.mesh.pass(3 * SECOND);
        assert_eq!(refusal(world, requester), None);
    });
}

#[test]
fn more_skipped_requests_than_the_breaker_allows_do_not_open_it() {
    each_place(|world, requester, worker| {
        world.send(requester, &["$zmesh.timeout", "100"]);
        (0..25).for_each(|_| world.send(requester, &[SERVICE, "late"]));
        world.mesh.pass(SECOND);
        assert_eq!(work(world, worker), ["first"]);

        // No success has followed them, which would close the breaker again.
        assert_eq!(world.bodies(requester).len(), 26);
        assert_eq!(refusal(world, requester), None);
    });
}

#[test]
fn a_hung_worker_opens_the_breaker_for_impatient_callers_too() {
    each_place(|world, requester, _| {
        world.send(requester, &["$zmesh.timeout", "100"]);
        // Requests that fail together count only once.
        let mut refusals = (0..40).filter_map(|_| {
            world.mesh.pass(SECOND);
            refusal(world, requester)
        });
        assert!(refusals.next().unwrap().contains("try again"));
    });
}

#[test]
fn no_worker_gets_a_withdrawn_request() {
    each_place(|world, requester, worker| {
        world.send(requester, &[ADDRESS, SERVICE, "withdrawn"]);
        world.send(requester, &["\0next", SERVICE, "next"]);
        world.mesh.carry_all();
        world.send(requester, &[ADDRESS, "$zmesh.withdraw"]);
        world.mesh.carry_all();
        assert_eq!(work(world, worker), ["first", "next"]);
    });
}

#[test]
fn no_worker_gets_a_request_to_all_that_is_withdrawn_or_late() {
    each_place(|world, requester, worker| {
        let ask = [ADDRESS, "$zmesh.request-all", "", SERVICE, "all"];
        world.send(requester, &ask);
        world.mesh.carry_all();
        world.send(requester, &[ADDRESS, "$zmesh.withdraw"]);
        world.send(requester, &["$zmesh.timeout", "100"]);
        world.send(requester, &ask[1..]);
        world.mesh.pass(SECOND);
        assert_eq!(work(world, worker), ["first"]);
    });
}

#[test]
fn a_worker_that_asks_gets_timeout_and_deadline_and_can_give_up() {
    let mut world = World::new();
    let (requester, worker) = (world.dealer(world.here), world.dealer(world.there));
    world.send(worker, &["$zmesh.serve", SERVICE, "1", "deadlines"]);
    world.send(requester, &["$zmesh.timeout", "1200"]);
    // Later requests take a shortcut, and so many timeouts would open the breaker.
    for _ in 0..30 {
        world.mesh.carry_all();
        world.send(requester, &[SERVICE, "question"]);
        world.mesh.carry_all();
        let head = first_frames(&mut world, worker).remove(0);
        let (id, times) = head.split_once(' ').unwrap();
        assert_eq!(times, "1200 5000");

        world.mesh.pass(2 * SECOND);
        world.send(worker, &["$zmesh.expired", id]);
        world.mesh.carry_all();
        let error = world.mesh.read(requester.0, requester.1).remove(0);
        assert_eq!(error[1], b"timeout");
    }
}

#[test]
fn invalid_commands_for_timeouts_get_an_error() {
    let mut world = World::new();
    let client = world.dealer(world.here);
    for command in [
        &["$zmesh.timeout", "soon"][..],
        &["$zmesh.timeout"],
        &[ADDRESS, "$zmesh.timeout", "5"],
        &["$zmesh.withdraw"],
        &["$zmesh.expired", "17"],
    ] {
        world.send(client, command);
        let error = world.mesh.read(client.0, client.1).remove(0);
        assert!(error.contains(&b"bad_request".to_vec()), "{command:?}");
    }
}

#[test]
fn requests_that_workers_give_up_count_by_their_share_of_the_deadline() {
    let mut world = World::new();
    let (requester, worker) = (world.dealer(world.here), world.dealer(world.there));
    world.send(worker, &["$zmesh.serve", SERVICE, "1", "deadlines"]);
    world.send(requester, &["$zmesh.timeout", "1000"]);
    world.mesh.carry_all();

    // The breaker opens after 20 deadlines of 5 s.
    for _ in 0..100 {
        assert_eq!(refusal(&mut world, requester), None);
        world.mesh.pass(SECOND);
        let head = first_frames(&mut world, worker).remove(0);
        world.send(worker, &["$zmesh.expired", head.split(' ').next().unwrap()]);
        world.mesh.carry_all();
    }
    assert!(
        refusal(&mut world, requester)
            .unwrap()
            .contains("try again")
    );
}
