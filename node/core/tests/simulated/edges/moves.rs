//! An edge moves from a node of the hub that leaves to another one.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::life::Life;
use zmesh_core::mesh::Time;

use super::topics::GAP;
use super::{A, Client, HUB, NOTHING, STEP, World, site_of, split};

/// The line to the leaving node counts as that of this edge.
const FORMER: u64 = 9001;

impl World {
    /// The node of the hub begins to drain, and the edge learns of it.
    fn announce_leaving(&mut self) {
        self.mesh(HUB).input(HUB, Input::Leaving);
        (0..2).for_each(|_| self.step(STEP));
    }

    pub(super) fn leave_ring(&mut self, node: u64) {
        self.mesh(node).leaving.insert(node);
        self.mesh(node).update_views();
    }

    fn connect_next(&mut self) {
        assert!(self.core(A).seeks_uplink());
        let line = self.lines.remove(&site_of(A)).unwrap();
        self.lines.insert(site_of(FORMER), line);
        self.connect(A, HUB + 1);
    }

    /// Whether the leaving node may close its uplink.
    fn has_finished(&mut self) -> bool {
        let (node, client) = self.line(FORMER).ends[1];
        self.core(node).is_idle(client)
    }

    pub(super) fn answer(&mut self, worker: Client) {
        for request in self.read(worker) {
            self.send(worker, &request);
        }
    }
}

#[test]
fn messages_cross_once_and_in_order_whichever_link_of_the_hub_lags() {
    let lags = [(HUB + 2, HUB), (HUB + 2, HUB + 1), (HUB, HUB + 2)];
    for (lag, edge) in lags.into_iter().zip([A, A + 1, A]) {
        let mut world = World::new(&[3, 2]);
        let subscribers = [edge, HUB + 2].map(|it| world.subscriber(it, &["t", "$zmesh.dropped"]));
        let publishers = [HUB + 1, HUB + 2, edge].map(|it| world.open(it, ClientKind::Publisher));
        world.pass(3);
        subscribers.iter().for_each(|it| _ = world.read(*it));
        for number in 0..48 {
            for (topic, publisher) in publishers.into_iter().enumerate() {
                world.send(publisher, &format!("t{topic} {number}"));
            }
            match number {
                2 => world.announce_leaving(),
                3 => world.connect_next(),
                4 => _ = world.mesh(HUB).separated.insert(lag),
                14 => world.mesh(HUB).separated.clear(),
                36 => {
                    assert!(world.has_finished());
                    world.mesh(HUB).input(HUB, Input::Withdrawal);
                    world.cut(FORMER);
                }
                _ => {}
            }
            world.step(STEP);
        }
        for subscriber in subscribers {
            let mut all = world.receive(subscriber);
            all.sort_by_key(|it| split(it).0.to_owned());
            let expected = (0..3 * 48).map(|it| format!("t{} {}", it / 48, it % 48));
            assert_eq!(all, Vec::from_iter(expected), "{lag:?}");
        }
    }
}

#[test]
fn stored_messages_cross_once_and_in_order_and_never_back() {
    for edge in [A, A + 1] {
        let mut world = World::new(&[2, 2]);
        let subscribers = [edge, HUB + 1].map(|it| world.subscriber(it, &["t"]));
        let publisher = world.open(edge, ClientKind::Dealer);
        world.pass(3);
        for number in 0..48 {
            world.send(publisher, &format!("$zmesh.publish {number} t {number}"));
            match number {
                2 => world.announce_leaving(),
                6 => world.connect_next(),
                _ => {}
            }
            world.step(STEP);
        }
        assert!(world.has_finished());
        for subscriber in subscribers {
            let expected = (0..48).map(|it| format!("t {it}"));
            assert_eq!(world.receive(subscriber), Vec::from_iter(expected));
        }
    }
}

#[test]
fn a_move_that_breaks_off_is_reported_as_a_gap() {
    let mut world = World::new(&[2, 1]);
    let subscriber = world.subscriber(A, &["t", "$zmesh.dropped"]);
    world.receive(subscriber);
    world.announce_leaving();
    world.connect_next();
    world.line(FORMER).is_stalled = [true; 2];
    world.pass(2);
    world.cut(FORMER);
    assert_eq!(world.receive(subscriber), [GAP]);
    world.publish(HUB + 1, "t 1");
    assert_eq!(world.receive(subscriber), ["t 1"]);
}

#[test]
fn a_move_that_exceeds_its_memory_is_reported_as_a_gap() {
    for (budget, has_gap) in [(100_000, true), (1_000_000, false)] {
        let mut world = World::new(&[2, 1]);
        let memory = Input::Memory(Some(8 * budget));
        world.mesh(HUB).input(HUB + 1, memory);
        let subscriber = world.subscriber(A, &["t", "$zmesh.dropped"]);
        world.receive(subscriber);
        world.announce_leaving();
        world.connect_next();
        world.line(FORMER).is_stalled = [true; 2];
        world.pass(1);
        for _ in 0..20 {
            world.publish(HUB + 1, &format!("t {}", "x".repeat(10_000)));
            world.step(STEP);
        }
        world.line(FORMER).is_stalled = [false; 2];
        world.pass(10);
        let messages = world.receive(subscriber);
        assert_eq!(messages.iter().any(|it| it == GAP), has_gap, "{budget}");
        assert!(has_gap || messages.len() == 20, "{}", messages.len());
    }
}

#[test]
fn open_requests_finish_at_the_leaving_node_and_new_ones_use_the_next() {
    for edge in [A, A + 1] {
        let mut world = World::new(&[2, 2]);
        let workers = [(HUB + 1, "far"), (edge, "near")]
            .map(|(node, name)| world.dealer(node, &format!("$zmesh.serve {name} 5")));
        world.pass(2);
        let ask = |world: &mut World| {
            [(edge, "far x"), (HUB + 1, "near x")].map(|it| world.dealer(it.0, it.1))
        };
        let before = ask(&mut world);
        world.announce_leaving();
        let during = ask(&mut world);
        world.connect_next();
        world.pass(2);
        assert!(!world.has_finished());
        world.mesh(HUB).input(HUB, Input::Withdrawal);
        let after = ask(&mut world);
        world.pass(1);
        workers.into_iter().for_each(|it| world.answer(it));
        world.pass(1);
        assert!(world.has_finished());
        for requester in [before, during, after].concat() {
            assert_eq!(world.read(requester), ["x"]);
        }
    }
}

#[test]
fn a_draining_node_uses_the_services_of_an_edge_until_it_has_moved() {
    let (mut world, mut life) = (World::new(&[2, 1]), Life::new(false));
    let worker = world.dealer(A, "$zmesh.serve near 50");
    world.pass(2);
    let timeout = Time::from_secs(30);
    (world.mesh(HUB)).at(HUB, |core, now| life.leave(core, timeout, now));
    let mut requesters = Vec::new();
    for number in 0..80 {
        if number < 70 {
            requesters.push(world.dealer(HUB + 1, "near x"));
        }
        if number == 50 {
            world.connect_next();
        }
        world.step(STEP);
        world.answer(worker);
    }
    assert!(world.has_finished());
    for requester in requesters {
        assert_eq!(world.read(requester), ["x"]);
    }
}

#[test]
fn a_worker_finishes_its_task_and_gets_others_within_its_credit() {
    for (edge, registration) in [
        (A, "$zmesh.work jobs 2"),
        (A + 1, "$zmesh.subscribe jobs g 2"),
    ] {
        let mut world = World::new(&[2, 2]);
        let worker = world.dealer(edge, registration);
        let take = |world: &mut World| {
            let mut tasks = world.receive(worker);
            tasks.retain(|it| !it.starts_with("$zmesh.subscribed"));
            Vec::from_iter(tasks.iter().map(|it| split(it).0.to_owned()))
        };
        let add = |world: &mut World, id: u32| match edge {
            A => _ = world.dealer(HUB + 1, &format!("$zmesh.push {id} jobs x")),
            _ => world.publish(HUB + 1, "jobs x"),
        };
        take(&mut world);
        add(&mut world, 0);
        let long = take(&mut world).remove(0);
        world.announce_leaving();
        world.connect_next();
        assert_eq!(take(&mut world), NOTHING);
        (1..3).for_each(|id| add(&mut world, id));
        assert_eq!(take(&mut world).len(), 1);
        assert!(!world.has_finished());
        world.send(worker, &format!("$zmesh.done {long}"));
        let last = take(&mut world);
        assert!(last.len() == 1 && !last[0].starts_with(&long), "{last:?}");
        assert!(world.has_finished());
        world.cut(FORMER);
        assert_eq!(take(&mut world), NOTHING);
    }
}

#[test]
fn a_drain_counts_an_edge_as_abandoned_until_it_has_moved() {
    let (mut world, mut life) = (World::new(&[2, 1]), Life::new(false));
    let timeout = Time::from_secs(30);
    (world.mesh(HUB)).at(HUB, |core, now| life.leave(core, timeout, now));
    world.pass(1);
    assert_eq!(life.abandoned(world.core(HUB)).edges, 1);

    world.connect_next();
    world.pass(2);
    assert_eq!(life.abandoned(world.core(HUB)).edges, 0);
}

/// How many seconds a draining node waits for an edge that does not move.
fn wait_for_edge(one_way: Time, drain_timeout: u64) -> u64 {
    let (mut world, mut life) = (World::apart(&[2, 1]), Life::new(false));
    world.connect(A, HUB);
    (0..40).for_each(|_| world.step(one_way));
    assert!(world.core(A).is_last_uplink_up());

    let (began, timeout) = (world.mesh(HUB).now, Time::from_secs(drain_timeout));
    (world.mesh(HUB)).at(HUB, |core, now| life.leave(core, timeout, now));
    world.leave_ring(HUB);
    while !world.core(HUB).is_drained() {
        world.step(one_way);
    }
    (world.mesh(HUB).now - began).as_secs()
}

#[test]
fn a_drain_waits_longer_for_an_edge_on_a_slow_line_but_keeps_its_reserve() {
    let satellite = Time::from_millis(500);
    assert_eq!(wait_for_edge(STEP, 60), 12);
    assert_eq!(wait_for_edge(satellite, 60), 24);
    assert_eq!(wait_for_edge(satellite, 20), 15);
}

#[test]
fn no_node_waits_for_its_edges_when_the_whole_hub_stops() {
    let mut world = World::new(&[2, 1]);
    world.announce_leaving();
    world.leave_ring(HUB);
    world.pass(2);
    assert!(!world.core(HUB).is_drained());

    world.mesh(HUB).input(HUB + 1, Input::Leaving);
    world.leave_ring(HUB + 1);
    world.pass(2);
    assert!(world.core(HUB).is_drained());
}
