//! Requests for a worker at the requester's own node need no owner.

use zmesh_core::core::{ClientKind, Input, Rules};
use zmesh_core::mesh::Instance;
use zmesh_core::settings::ServiceRule;

use super::world::{SECOND, SERVICE, World};
use crate::support::{plain_rules, topology, wide_limits};

fn at_endpoint() -> ClientKind {
    let (service, errors) = (SERVICE.into(), false);
    ClientKind::Requester { service, errors }
}

#[test]
fn each_kind_of_requester_reaches_each_kind_of_idle_worker_without_a_link() {
    let (service, credit) = (SERVICE.into(), 1);
    let workers: [(_, &[&str]); 4] = [
        (ClientKind::Dealer, &["$zmesh.serve", SERVICE, "1"]),
        (ClientKind::Dealer, &["MDPW02", "\x01", SERVICE]),
        (ClientKind::Rep(SERVICE.into()), &[]),
        (ClientKind::Router { service, credit }, &[]),
    ];
    for (kind, registration) in workers {
        let mut world = World::new();
        let worker = world.open(world.here, kind);
        if !registration.is_empty() {
            world.send(worker, registration);
        }
        let requesters: [(_, &[&str]); 4] = [
            (ClientKind::Req, &["", SERVICE, "x"]),
            (ClientKind::Dealer, &["$zmesh.request", "1", SERVICE, "x"]),
            (ClientKind::Dealer, &["MDPC02", "\x01", SERVICE, "x"]),
            (at_endpoint(), &["", "x"]),
        ];
        for (kind, request) in requesters {
            let requester = world.open(world.here, kind);
            world.send(requester, request);
            assert_eq!(world.echo(worker), ["x"]);
            assert_eq!(world.bodies(requester), ["x"]);
        }
        assert_eq!(world.outstanding(), 0);
        assert!(world.echo(worker).is_empty());
        let services = world.mesh.nodes[&world.here].services();
        assert_eq!(services.asked(1, world.mesh.now)[0].answered, 4);
    }
}

#[test]
fn the_owner_counts_a_local_request_and_gives_the_next_one_to_an_idle_worker() {
    let mut world = World::new();
    let [near, far] = [world.here, world.there].map(|it| world.worker(it, "5"));
    let requester = world.dealer(world.here);
    world.send(requester, &[SERVICE, "1"]);
    world.send(requester, &[SERVICE, "2"]);
    assert_eq!(world.outstanding(), 2);
    assert_eq!([world.echo(near), world.echo(far)], [["1"], ["2"]]);
    assert_eq!(world.outstanding(), 0);
}

#[test]
fn a_request_does_not_overtake_an_earlier_one_of_its_client() {
    let mut world = World::new();
    let (worker, requester) = (world.worker(world.here, "1"), world.dealer(world.here));
    world.send(requester, &[SERVICE, "1"]);
    world.send(requester, &[SERVICE, "2"]);
    world.echo(worker);
    world.send(requester, &[SERVICE, "3"]);
    for _ in 0..2 {
        world.mesh.pass(SECOND);
        world.echo(worker);
    }
    assert_eq!(world.bodies(requester), ["1", "2", "3"]);
}

#[test]
fn without_the_owner_requests_use_all_local_credit_and_wait_for_more() {
    let mut world = World::new();
    let (worker, requester) = (world.worker(world.here, "2"), world.dealer(world.here));
    // The second one waits for the link at first.
    for body in ["1", "2"] {
        world.send(requester, &[SERVICE, body]);
    }
    world.be_silent(3);
    for body in ["3", "4", "5"] {
        world.send(requester, &[SERVICE, body]);
    }
    assert_eq!(world.mesh.nodes[&world.here].services().stats().waiting, 3);
    world.send(requester, &["mmi.service", SERVICE]);
    assert_eq!(world.echo(worker), ["1", "2"]);
    let far = world.worker(world.there, "1");
    world.heal();
    assert_eq!(world.echo(worker), ["3", "4"]);
    assert_eq!(world.echo(far), ["5"]);
    assert_eq!(world.outstanding(), 0);
    assert_eq!(world.bodies(requester), ["200", "1", "2", "3", "4", "5"]);
}

#[test]
fn a_request_that_has_waited_beyond_its_deadline_never_runs() {
    let mut world = World::new();
    let (worker, requester) = (world.worker(world.here, "1"), world.dealer(world.here));
    world.be_silent(3);
    world.send(requester, &[SERVICE, "1"]);
    world.send(requester, &[SERVICE, "2"]);
    world.be_silent(6);
    assert_eq!(world.echo(worker), ["1"]);
    world.heal();
    assert!(world.echo(worker).is_empty());
    let errors = world.mesh.read(requester.0, requester.1);
    assert_eq!(
        Vec::from_iter(errors.iter().map(|it| &it[1])),
        [b"timeout"; 2]
    );
}

#[test]
fn a_pending_request_finds_a_new_local_worker_without_the_owner() {
    let mut world = World::new();
    let requester = world.open(world.here, at_endpoint());
    world.send(requester, &["x"]);
    world.mesh.pass(SECOND);
    world.be_silent(3);
    let worker = world.worker(world.here, "1");
    world.be_silent(1);
    assert_eq!(world.echo(worker), ["x"]);
}

#[test]
fn a_service_with_a_limit_always_uses_the_owner() {
    check_uses_owner(7, false);
    check_uses_owner(10_000, true);
}

fn check_uses_owner(in_flight: u32, sets_in_flight: bool) {
    let mut world = World::new();
    let services = &[ServiceRule {
        in_flight,
        sets_in_flight,
        ..ServiceRule::named(SERVICE)
    }];
    let rules = Rules {
        services,
        ..plain_rules(&wide_limits())
    };
    world.mesh.input(world.here, Input::Rules(rules));
    let (worker, requester) = (world.worker(world.here, "1"), world.dealer(world.here));
    world.send(requester, &[SERVICE, "x"]);
    world.be_silent(3);
    assert!(world.echo(worker).is_empty());
    world.heal();
    assert_eq!(world.echo(worker), ["x"]);
}

#[test]
fn local_requesters_that_always_come_first_starve_nobody() {
    for count in [1, 2] {
        let mut world = World::new();
        let workers = Vec::from_iter((0..count).map(|_| world.worker(world.here, "1")));
        let ask = |world: &mut World, node| {
            let requester = world.dealer(node);
            world.send(requester, &[SERVICE, "x"]);
            world.mesh.pass(SECOND / 5);
            requester
        };
        let (here, there) = (world.here, world.there);
        (0..count).for_each(|_| _ = ask(&mut world, here));
        let remote = ask(&mut world, there);
        for worker in workers.repeat(3) {
            assert_eq!(world.echo(worker).len(), 1, "its credit");
            ask(&mut world, here);
        }
        assert_eq!(world.bodies(remote), ["x"]);
    }
}

#[test]
fn a_request_that_finds_its_worker_taken_moves_to_a_free_one() {
    let mut world = World::new();
    let near = world.worker(world.here, "1");
    let [local, remote] = [world.here, world.owner].map(|it| world.dealer(it));
    world.send(remote, &[SERVICE, "remote"]);
    world.send(local, &[SERVICE, "local"]);
    let far = world.worker(world.there, "1");
    world.mesh.pass(SECOND / 5);
    assert_eq!([world.echo(near), world.echo(far)], [["local"], ["remote"]]);
    assert_eq!(world.outstanding(), 0);
    assert!(world.echo(near).is_empty());
}

#[test]
fn the_workers_of_a_dead_node_that_still_sends_get_nothing_until_it_returns() {
    let mut world = World::new();
    let mut view = topology(world.owner, &[world.here].into(), &world.mesh.ids());
    view.dead.insert(Instance(world.there));
    world.mesh.input(world.owner, Input::Topology(view));
    let (worker, requester) = (world.worker(world.there, "1"), world.dealer(world.here));
    world.send(requester, &[SERVICE, "x"]);
    world.mesh.carry_all();
    world.mesh.update_view(world.owner);
    world.mesh.carry_all();
    assert_eq!(world.echo(worker), ["x"]);
}
