//! A node of the hub that has too many edges asks some to move.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::settings::{TopicOrder, TopicRule};

use super::losses::set_rules;
use super::{A, B, HUB, NOTHING, STEP, World, site_of, split};

/// Added to an edge, gives the one whose line is this edge's former uplink.
const FORMER: u64 = 20_000;

impl World {
    /// Two edges are at the first node. The second one has had one of them.
    fn lopsided(hub_nodes: u64, edge_nodes: u64) -> Self {
        let mut world = Self::new(&[hub_nodes, edge_nodes, edge_nodes]);
        world.cut(B);
        world.connect(B, HUB);
        world.pass(3);
        world
    }

    fn edges(&self) -> Vec<u64> {
        Vec::from_iter((1..self.sites.len() as u64).map(|site| 1000 * site + 1))
    }

    fn seeking(&self) -> Vec<u64> {
        let mut edges = self.edges();
        edges.retain(|it| self.core(*it).seeks_uplink() && !self.has_former_line(*it));
        edges
    }

    /// Waits until the first edge is asked to move. The second one always lands where it was.
    fn await_request(&mut self) {
        for _ in 0..8 * 45 {
            match self.seeking()[..] {
                [A] => return,
                [B] => self.move_edge(B, HUB),
                _ => {}
            }
            self.step(STEP);
        }
        panic!("these edges were asked: {:?}", self.seeking());
    }

    fn move_edge(&mut self, edge: u64, hub: u64) {
        let line = self.lines.remove(&site_of(edge)).unwrap();
        assert!(self.lines.insert(site_of(edge + FORMER), line).is_none());
        self.connect(edge, hub);
    }

    fn has_former_line(&self, edge: u64) -> bool {
        self.lines.contains_key(&site_of(edge + FORMER))
    }

    /// Lets each edge that is asked move to the node that `choose` picks, given the current one.
    /// Returns the number of moves.
    fn follow_requests(&mut self, seconds: u32, mut choose: impl FnMut(u64) -> u64) -> usize {
        let mut moves = 0;
        for _ in 0..8 * seconds {
            for edge in self.seeking() {
                let next = choose(self.line(edge).ends[1].0);
                self.move_edge(edge, next);
                moves += 1;
            }
            self.step(STEP);
        }
        moves
    }

    fn edges_at(&self, node: u64) -> usize {
        let lines = self.lines.values();
        lines.filter(|it| it.ends[1].0 == node).count()
    }
}

#[test]
fn edges_spread_over_the_nodes_that_they_can_reach() {
    // The edges cannot reach the fourth node.
    for first_counts in [[8, 4, 0], [12, 0, 0]] {
        let mut sizes = vec![1; 13];
        sizes[0] = 4;
        let mut world = World::apart(&sizes);
        let nodes = (HUB..).zip(first_counts);
        let nodes = nodes.flat_map(|(node, count)| vec![node; count]);
        for (edge, node) in world.edges().into_iter().zip(nodes) {
            world.connect(edge, node);
        }

        let mut turn = 0;
        let other_node = |node: u64| {
            turn += 1;
            HUB + (node - HUB + 1 + turn % 2) % 3
        };
        world.follow_requests(120, other_node);
        let counts = [0, 1, 2].map(|it| world.edges_at(HUB + it));
        assert!(counts.iter().all(|it| (3..=5).contains(it)), "{counts:?}");
        assert_eq!(counts.iter().sum::<usize>(), 12, "former lines are closed");
        assert_eq!(world.follow_requests(60, |node| node), 0);
    }
}

#[test]
fn edges_that_always_reach_the_same_node_are_asked_once() {
    let mut world = World::lopsided(2, 1);
    assert_eq!(world.follow_requests(120, |node| node), 2);
    assert_eq!(world.edges_at(HUB), 2);
}

#[test]
fn messages_cross_once_and_in_order_wherever_the_edge_lands() {
    let lags = [(HUB + 2, HUB), (HUB + 2, HUB + 1), (HUB, HUB + 2)];
    for (lag, edge) in lags.into_iter().zip([A, A + 1, A]) {
        for next in [HUB + 1, HUB] {
            let mut world = World::lopsided(3, 2);
            let subscribers =
                [edge, HUB + 2].map(|it| world.subscriber(it, &["t", "$zmesh.dropped"]));
            let publishers = [HUB, HUB + 2, edge].map(|it| world.open(it, ClientKind::Publisher));
            let acked = world.open(edge, ClientKind::Dealer);
            world.await_request();
            subscribers.iter().for_each(|it| _ = world.read(*it));

            for number in 0..48 {
                for (topic, publisher) in publishers.into_iter().enumerate() {
                    world.send(publisher, &format!("t{topic} {number}"));
                }
                world.send(acked, &format!("$zmesh.publish {number} t3 {number}"));
                match number {
                    3 => world.move_edge(A, next),
                    4 => _ = world.mesh(HUB).separated.insert(lag),
                    14 => world.mesh(HUB).separated.clear(),
                    _ => {}
                }
                world.step(STEP);
            }

            for subscriber in subscribers {
                let mut all = world.receive(subscriber);
                all.sort_by_key(|it| split(it).0.to_owned());
                let expected = (0..4 * 48).map(|it| format!("t{} {}", it / 48, it % 48));
                assert_eq!(all, Vec::from_iter(expected), "{lag:?} {next}");
            }
            assert!(!world.has_former_line(A));
        }
    }
}

#[test]
fn stored_messages_that_pass_a_slow_owner_do_not_return_to_the_edge() {
    let mut world = World::lopsided(3, 1);
    let ordered = TopicRule {
        order: TopicOrder::Topic,
        ..TopicRule::new("t")
    };
    set_rules(&mut world, &[ordered], 1 << 20);
    let subscribers = [A, HUB + 1].map(|it| world.subscriber(it, &["t"]));
    let publisher = world.open(A, ClientKind::Dealer);
    world.await_request();

    world.mesh(HUB).separated.insert((HUB + 2, HUB));
    let mut expected = Vec::from_iter((0..12).map(|it| format!("t{it} x")));
    for (id, message) in expected.iter().enumerate() {
        world.send(publisher, &format!("$zmesh.publish {id} {message}"));
    }
    world.move_edge(A, HUB + 1);
    world.pass(2);
    world.mesh(HUB).separated.clear();
    world.pass(3);

    expected.sort();
    for subscriber in subscribers {
        let mut all = world.receive(subscriber);
        all.sort();
        assert_eq!(all, expected);
    }
}

#[test]
fn no_request_fails_and_a_busy_service_leaves_the_former_node() {
    let mut world = World::lopsided(2, 2);
    let worker = world.dealer(A + 1, "$zmesh.serve near 50");
    world.await_request();
    let mut requesters = Vec::new();
    for number in 0..48 {
        requesters.push(world.dealer(HUB + number % 2, "near x"));
        if number == 3 {
            world.move_edge(A, HUB + 1);
        }
        world.step(STEP);
        world.answer(worker);
    }
    assert!(!world.has_former_line(A));

    world.pass(1);
    world.answer(worker);
    world.pass(1);
    for requester in requesters {
        assert_eq!(world.read(requester), ["x"]);
    }
}

#[test]
fn a_worker_finishes_its_task_at_the_former_node_and_gets_no_more_there() {
    let mut world = World::lopsided(2, 1);
    let worker = world.dealer(A, "$zmesh.work jobs 2");
    world.await_request();
    world.dealer(HUB, "$zmesh.push 0 jobs long");
    let long = world.receive(worker).remove(0);
    world.move_edge(A, HUB + 1);
    assert_eq!(world.receive(worker), NOTHING);

    for id in 1..4 {
        world.dealer(HUB, &format!("$zmesh.push {id} jobs short"));
    }
    for _ in 1..4 {
        assert_eq!(world.finish(worker), ["short"]);
    }
    assert!(world.has_former_line(A));
    world.send(worker, &format!("$zmesh.done {}", split(&long).0));
    assert_eq!(world.finish(worker), NOTHING);
    assert!(!world.has_former_line(A));
}

#[test]
fn an_edge_that_finds_no_other_node_keeps_working() {
    let mut world = World::lopsided(2, 1);
    let subscriber = world.subscriber(HUB + 1, &["t"]);
    world.await_request();
    world.dealer(A, "$zmesh.publish 1 t 1");
    world.pass(15);
    assert_eq!(world.read(subscriber), ["t 1"]);
}

#[test]
fn a_drain_waits_for_an_edge_that_was_asked_long_before() {
    let mut world = World::lopsided(2, 1);
    let subscriber = world.subscriber(A, &["t", "$zmesh.dropped"]);
    world.await_request();
    world.cut(B);
    world.pass(90);
    world.read(subscriber);

    world.mesh(HUB).input(HUB, Input::Leaving);
    world.leave_ring(HUB);
    world.pass(2);
    assert!(!world.core(HUB).is_drained());
    world.move_edge(A, HUB + 1);
    world.publish(HUB + 1, "t 1");
    world.pass(2);
    assert_eq!(world.receive(subscriber), ["t 1"]);
}
