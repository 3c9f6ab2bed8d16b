//! Requests go straight to the node of a worker, once the owner has granted a shortcut.

use rand::RngExt;
use zmesh_core::core::{ClientKind, Input, Rules};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::settings::ServiceRule;

use super::world::{At, SECOND, SERVICE, World};
use crate::each_seed;
use crate::mesh::Machine;
use crate::support::{plain_rules, wide_limits};

impl World {
    /// A requester at `here` that has had a reply from one of these workers.
    fn known_requester(&mut self, workers: &[At]) -> At {
        let requester = self.dealer(self.here);
        self.send(requester, &[SERVICE, "first"]);
        self.mesh.carry_all();
        assert_eq!(workers.iter().flat_map(|it| self.echo(*it)).count(), 1);
        self.mesh.carry_all();
        assert_eq!(self.bodies(requester), ["first"]);
        requester
    }

    fn ask(&mut self, requester: At, bodies: &[&str]) {
        for body in bodies {
            self.send(requester, &[SERVICE, body]);
        }
        self.mesh.carry_all();
    }

    /// Lets a worker reply until it gets nothing more.
    fn echo_all(&mut self, worker: At) -> Vec<String> {
        let rounds = std::iter::from_fn(|| {
            self.mesh.carry_all();
            Some(self.echo(worker)).filter(|it| !it.is_empty())
        });
        rounds.flatten().collect()
    }

    fn hide_owner(&mut self) {
        self.mesh.separated.insert((self.here, self.owner));
    }
}

#[test]
fn after_the_first_reply_requests_need_no_owner() {
    let mut world = World::new();
    let worker = world.worker(world.there, "3");
    let requester = world.known_requester(&[worker]);
    world.hide_owner();
    world.ask(requester, &["1", "2", "3"]);
    assert_eq!(world.echo_all(worker), ["1", "2", "3"]);
    assert_eq!(world.bodies(requester), ["1", "2", "3"]);
}

#[test]
fn the_owner_learns_of_a_long_request_and_of_its_end() {
    let mut world = World::new();
    let worker = world.worker(world.there, "2");
    let requester = world.known_requester(&[worker]);
    world.ask(requester, &["1"]);
    world.mesh.pass(SECOND / 2);
    assert_eq!(world.outstanding(), 1);
    world.echo(worker);
    assert_eq!(world.outstanding(), 0);
}

#[test]
fn requests_beyond_the_credit_wait_at_the_owner_in_order() {
    let mut world = World::new();
    let worker = world.worker(world.there, "2");
    let requester = world.known_requester(&[worker]);
    let other = world.dealer(world.there);
    world.ask(other, &["other"]);
    world.ask(requester, &["1", "2", "3", "4"]);
    assert_eq!(world.mesh.nodes[&world.here].services().stats().waiting, 0);
    assert_eq!(world.echo_all(worker), ["other", "1", "2", "3", "4"]);
    assert_eq!(world.outstanding(), 0);
}

#[test]
fn a_direct_request_does_not_overtake_a_declined_one() {
    let mut world = World::new();
    let worker = world.worker(world.there, "2");
    let requester = world.known_requester(&[worker]);
    let others = [(); 2].map(|()| world.dealer(world.there));
    world.mesh.separated.insert((world.owner, world.here));
    others.into_iter().for_each(|it| world.ask(it, &["other"]));
    world.mesh.separated.insert((world.there, world.here));
    world.ask(requester, &["1"]);
    assert_eq!(world.echo(worker), ["other"; 2]);
    world.ask(requester, &["2"]);
    world.mesh.separated.clear();
    assert_eq!(world.echo_all(worker), ["1", "2"]);
}

#[test]
fn a_request_through_the_owner_does_not_overtake_a_declined_one() {
    let mut world = World::new();
    let worker = world.worker(world.there, "1");
    let requester = world.known_requester(&[worker]);
    let other = world.dealer(world.there);
    world.ask(other, &["other"]);
    world.mesh.separated.insert((world.there, world.here));
    world.ask(requester, &["1", "2"]);
    world.mesh.separated.clear();
    assert_eq!(world.echo_all(worker), ["other", "1", "2"]);
}

#[test]
fn a_direct_request_does_not_overtake_one_that_passes_the_owner() {
    let mut world = World::new();
    let (worker, requester) = (world.worker(world.there, "9"), world.dealer(world.here));
    world.mesh.separated.insert((world.owner, world.there));
    world.ask(requester, &["1"]);
    world.ask(requester, &["2"]);
    world.mesh.separated.clear();
    assert_eq!(world.echo_all(worker), ["1", "2"]);
    world.hide_owner();
    world.ask(requester, &["3"]);
    assert_eq!(world.echo_all(worker), ["3"]);
}

/// Links take random turns, while two nodes compete for the credit of one worker.
#[test]
fn a_single_worker_gets_the_requests_of_each_client_once_and_in_order() {
    each_seed(|seed| {
        let mut world = World::of_seed(seed);
        let credit = 1 + seed as usize % 8;
        let worker = world.worker(world.there, &credit.to_string());
        let requesters = [world.here, world.here, world.owner].map(|it| world.dealer(it));
        let (mut sent, mut got) = ([0; 3], Vec::new());
        for _ in 0..1500 {
            match world.mesh.rng.random_range(0..40) {
                number @ 0..3 => {
                    sent[number] += 1;
                    let body = format!("{number} {}", sent[number]);
                    world.send(requesters[number], &[SERVICE, &body]);
                }
                3..7 => {
                    let requests = world.echo(worker);
                    assert!(requests.len() <= credit);
                    got.extend(requests);
                }
                7 => world.mesh.wait(Time::from_millis(25)),
                _ => _ = world.mesh.deliver(),
            }
        }
        got.extend(world.echo_all(worker));
        for (number, count) in sent.into_iter().enumerate() {
            let own = got
                .iter()
                .filter(|it| it.starts_with(&format!("{number} ")));
            let all = Vec::from_iter((1..=count).map(|it| format!("{number} {it}")));
            assert_eq!(Vec::from_iter(own.cloned()), all);
            assert_eq!(world.bodies(requesters[number]), all);
        }
        assert_eq!(world.outstanding(), 0, "no credit is lost");
    });
}

#[test]
fn a_new_worker_at_another_node_gets_its_share() {
    let mut world = World::new();
    let first = world.worker(world.there, "100");
    let requester = world.known_requester(&[first]);
    let workers = [first, world.worker(world.owner, "100")];
    world.mesh.pass(SECOND);
    let mut counts = [0; 2];
    for number in 0..21 {
        world.ask(requester, &["x"]);
        for (count, worker) in counts.iter_mut().zip(workers) {
            *count += world.echo_all(worker).len() * usize::from(number > 0);
        }
    }
    assert_eq!(counts, [10, 10]);
}

#[test]
fn a_busy_worker_gets_no_direct_request_while_another_is_idle() {
    let mut world = World::new();
    let [slow, fast] = [world.there, world.owner].map(|it| world.worker(it, "100"));
    let requester = world.known_requester(&[slow, fast]);
    let other = world.dealer(world.there);
    world.ask(other, &["long"]);
    for _ in 0..6 {
        world.ask(requester, &["x"]);
        assert_eq!(world.echo_all(fast), ["x"]);
        world.mesh.pass(SECOND / 5);
    }
    assert_eq!(world.echo(slow), ["long"]);
}

#[test]
fn the_owner_picks_again_if_a_direct_request_has_taken_its_worker() {
    let mut world = World::new();
    let workers = [(); 2].map(|()| world.worker(world.there, "1"));
    let requester = world.known_requester(&workers);
    let other = world.dealer(world.owner);
    world.ask(requester, &["direct"]);
    world.ask(other, &["other"]);
    assert_eq!(workers.map(|it| world.echo(it).len()), [1, 1]);
    assert_eq!(world.outstanding(), 0);
}

#[test]
fn direct_requests_that_always_come_first_starve_nobody() {
    let mut world = World::new();
    let worker = world.worker(world.there, "1");
    let requester = world.known_requester(&[worker]);
    let other = world.dealer(world.owner);
    world.ask(requester, &["1"]);
    world.ask(other, &["other"]);
    assert_eq!(world.echo(worker), ["1"]);
    world.mesh.carry(world.there, world.here);
    world.ask(requester, &["2"]);
    assert_eq!(world.echo_all(worker), ["other", "2"]);
}

#[test]
fn a_host_that_dies_takes_no_more_requests_with_it_than_its_credit() {
    let mut world = World::new();
    let worker = world.worker(world.there, "2");
    let requester = world.known_requester(&[worker]);
    world.mesh.separated.insert((world.there, world.here));
    world.ask(requester, &["1", "2", "3", "4"]);
    let next = world.worker(world.owner, "2");
    world.mesh.end(world.there);
    assert_eq!(world.echo_all(next), ["3", "4"]);
    let replies = world.mesh.read(requester.0, requester.1);
    let lost = replies
        .iter()
        .filter(|it| it.iter().any(|it| it == b"worker_lost"));
    assert_eq!((lost.count(), replies.len()), (2, 4));
}

#[test]
fn a_leaving_host_returns_a_direct_request() {
    let mut world = World::new();
    let worker = world.worker(world.there, "2");
    let requester = world.known_requester(&[worker]);
    world.mesh.separated.insert((world.owner, world.here));
    let next = world.worker(world.owner, "2");
    world.mesh.input(world.there, Input::Leaving);
    world.mesh.input(world.there, Input::Retiring);
    world.ask(requester, &["x"]);
    assert_eq!([world.echo(worker).len(), world.echo(next).len()], [0, 1]);
}

#[test]
fn a_direct_request_that_has_waited_beyond_its_deadline_never_runs() {
    let mut world = World::new();
    let worker = world.worker(world.there, "2");
    let requester = world.known_requester(&[worker]);
    world.send(requester, &[SERVICE, "x"]);
    world.be_silent(6);
    world.heal();
    assert!(world.echo(worker).is_empty());
    assert_eq!(world.mesh.read(requester.0, requester.1)[0][1], b"timeout");
}

#[test]
fn a_service_with_a_limit_and_a_request_without_a_deadline_use_the_owner() {
    for has_limit in [true, false] {
        let mut world = World::new();
        let services = &[ServiceRule {
            sets_in_flight: has_limit,
            ..ServiceRule::named(SERVICE)
        }];
        let rules = Rules {
            services,
            ..plain_rules(&wide_limits())
        };
        world.mesh.input(world.owner, Input::Rules(rules));
        let worker = world.worker(world.there, "2");
        let requester = world.known_requester(&[worker]);
        world.hide_owner();
        let (service, errors) = (SERVICE.into(), false);
        let patient = world.open(world.here, ClientKind::Requester { service, errors });
        match has_limit {
            true => world.send(requester, &[SERVICE, "x"]),
            false => world.send(patient, &["x"]),
        }
        assert!(world.echo_all(worker).is_empty());
        world.heal();
        assert_eq!(world.echo(worker), ["x"]);
    }
}

#[test]
fn a_shortcut_does_not_open_while_an_earlier_request_waits_at_the_owner() {
    let mut world = World::new();
    let (worker, requester) = (world.worker(world.there, "2"), world.dealer(world.here));
    world.send(requester, &[SERVICE, "1"]);
    world.mesh.carry(world.here, world.owner);
    for body in ["2", "3"] {
        world.send(requester, &[SERVICE, body]);
    }
    // The grant arrives, and its revocation is late.
    world.mesh.carry(world.owner, world.here);
    world.mesh.separated.insert((world.owner, world.here));
    world.mesh.carry_all();
    world.mesh.separated.insert((world.there, world.owner));
    assert_eq!(world.echo(worker), ["1", "2"]);
    world.ask(requester, &["4"]);
    assert!(world.echo(worker).is_empty());
    world.mesh.separated.clear();
    assert_eq!(world.echo_all(worker), ["3", "4"]);
}

#[test]
fn a_request_does_not_overtake_a_direct_one_on_a_broken_link() {
    let mut world = World::new();
    let (here, there) = (world.here, world.there);
    let worker = world.worker(there, "9");
    let requester = world.known_requester(&[worker]);
    world.send(requester, &[SERVICE, "1"]);
    // The link loses it when it breaks.
    let mesh = &mut world.mesh;
    while mesh
        .at(here, |it, _| Machine::take_message(it, Instance(there)))
        .is_some()
    {}
    mesh.input(here, Input::LinkDown(Instance(there)));
    for _ in 0..30 {
        for (from, to) in mesh.pairs().into_iter().filter(|it| *it != (here, there)) {
            mesh.at(from, |it, now| it.handle_pong(Instance(to), now));
        }
        mesh.wait(SECOND / 10);
        mesh.carry_all();
    }
    world.ask(requester, &["2"]);
    world.mesh.input(there, Input::LinkAccepted(Instance(here)));
    world.mesh.link(here, there);
    assert_eq!(world.echo_all(worker), ["1", "2"]);
}

#[test]
fn requests_go_to_the_owner_if_a_fence_is_stuck() {
    let mut world = World::new();
    let (_worker, requester) = (world.worker(world.there, "9"), world.dealer(world.here));
    world.mesh.separated.insert((world.owner, world.there));
    world.ask(requester, &["1"]);
    world.ask(requester, &["2"]);
    assert_eq!(world.outstanding(), 1);
    world.mesh.pass(3 * SECOND / 2);
    assert_eq!(world.outstanding(), 2);
}

#[test]
fn a_burst_beyond_the_credit_waits_at_the_owner_for_any_worker() {
    for (credit, is_own_burst) in [(1, true), (10, true), (10, false)] {
        let mut world = World::new();
        let worker = world.worker(world.there, &credit.to_string());
        let requester = world.known_requester(&[worker]);
        world.ask(requester, &vec!["early"; credit]);
        let other = world.dealer(world.owner);
        let sender = if is_own_burst { requester } else { other };
        world.ask(sender, &["late"; 10]);
        let waiting = world.mesh.nodes[&world.owner].services().stats().waiting;
        assert_eq!(waiting, 10);
        let next = world.worker(world.owner, "10");
        assert_eq!(world.echo(next), ["late"; 10]);
    }
}
