//! Meshes that are large enough for idle links to rest, and for dials to be limited.

use std::time::Duration;

use bytes::Bytes;
use chaos_tests::sim::fleet::{Costs, Storm};
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::patterns::Socket;
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::watch::ClientAt;

use super::first_seed;
use super::scripts::{Mesh, NAMES};

const MEMBERS: usize = 24;

fn idle_mesh(members: usize) -> Mesh {
    Mesh::start_with(members, |plan| plan.seeds = 3)
}

impl Mesh {
    fn rests(&self, from: ProcessId, to: ProcessId) -> bool {
        self.node(from).links.rests(self.node(to).me)
    }

    fn resting_pairs(&self) -> Vec<(ProcessId, ProcessId)> {
        let ids = self.0.ids();
        let pairs = ids
            .iter()
            .flat_map(|one| ids.iter().map(move |other| (*one, *other)));
        let resting =
            pairs.filter(|(one, other)| self.rests(*one, *other) && self.rests(*other, *one));
        resting.collect()
    }

    fn host(&self, id: ProcessId) -> HostId {
        self.0.processes[&id].host
    }

    /// The seconds until a condition holds.
    fn time_until(&mut self, mut holds: impl FnMut(&mut Self) -> bool) -> f64 {
        let began = self.0.now;
        while !holds(self) {
            assert!(
                self.0.now < began + Duration::from_secs(30),
                "it never held"
            );
            self.run(0.002);
        }
        (self.0.now - began).as_secs_f64()
    }

    fn cut_pair(&mut self, one: ProcessId, other: ProcessId, seconds: f64) {
        let (one, other) = (self.host(one), self.host(other));
        let time = Duration::from_secs_f64(seconds);
        self.0.cut_for(vec![(one, other), (other, one)], time);
        self.0.enter_script();
    }
}

/// A publisher and a subscriber at two nodes whose links rest.
struct Pair {
    mesh: Mesh,
    publisher: ClientAt,
    subscriber: ClientAt,
}

impl Pair {
    fn start() -> Self {
        let mut mesh = idle_mesh(MEMBERS);
        let (from, to) = mesh.resting_pairs()[0];
        let subscriber = mesh.0.connect_subscriber(to, &["a"]);
        let publisher = mesh.0.connect(from, Socket::Dealer);
        mesh.run(1.0);
        mesh.time_until(|it| it.rests(from, to) && it.rests(to, from));
        mesh.run(4.0);
        Self {
            mesh,
            publisher,
            subscriber,
        }
    }

    fn publish(&mut self) {
        let frames = ["$zmesh.publish", "id", "a", "body"];
        self.mesh.0.send(self.publisher, &frames);
    }

    /// Whether the subscriber's node takes the next bytes from the publisher's node for old.
    fn arrives_as_old(&mut self) -> bool {
        let from = self.mesh.node(self.publisher.0).me;
        let mut is_old = false;
        while self.mesh.0.receive(self.subscriber).is_empty() {
            self.mesh.run(0.001);
            is_old |= self.mesh.node(self.subscriber.0).core.mesh().is_old(from);
        }
        is_old
    }
}

#[test]
fn no_link_rests_up_to_twenty_members_and_most_do_above() {
    assert_eq!(idle_mesh(20).resting_pairs(), []);

    let mut mesh = idle_mesh(21);
    let resting = mesh.resting_pairs();
    assert!(resting.len() > 21 * 5, "{}", resting.len());
    let dials =
        |mesh: &Mesh| Vec::from_iter(mesh.0.ids().iter().map(|it| mesh.node(*it).links.dials));
    let before = dials(&mesh);
    mesh.run(60.0);
    assert_eq!(dials(&mesh), before, "no link has counted as broken");
    for id in mesh.0.ids() {
        assert!(mesh.node(id).core.mesh().whole_since().is_some());
    }
}

#[test]
fn the_links_of_older_nodes_stay_awake_and_unbroken() {
    let older = Vec::from_iter((0..MEMBERS as u16).step_by(3).map(HostId));
    let mut mesh = Mesh::start_with(MEMBERS, |plan| {
        plan.seeds = 3;
        plan.site.older = older.clone();
    });
    let ids = mesh.0.ids();
    let dials = |mesh: &Mesh| Vec::from_iter(ids.iter().map(|it| mesh.node(*it).links.dials));
    let before = dials(&mesh);
    mesh.run(30.0);
    assert_eq!(dials(&mesh), before, "no link has counted as broken");
    assert_ne!(mesh.resting_pairs(), []);
    for old in ids.iter().filter(|it| older.contains(&mesh.host(**it))) {
        for other in &ids {
            assert!(!mesh.rests(*old, *other) && !mesh.rests(*other, *old));
        }
    }
}

#[test]
fn twice_the_members_add_little_idle_traffic_and_at_most_double_the_cost_of_a_change() {
    let [small, large] = [30, 60].map(|it| Costs::measure(first_seed(), it).unwrap());
    // An awake link costs 450 bytes a second.
    let added = (large.idle_bytes - small.idle_bytes) / 30.0;
    assert!(added < 80.0, "{small:?} {large:?}");
    assert!(large.is_about_twice(small), "{small:?} {large:?}");
}

#[test]
fn the_first_message_after_a_rest_is_not_old() {
    let mut pair = Pair::start();
    pair.publish();
    assert!(!pair.arrives_as_old());
}

#[test]
fn a_message_that_a_resting_link_has_held_up_is_old() {
    let mut pair = Pair::start();
    let [from, to] = [pair.publisher.0, pair.subscriber.0].map(|it| pair.mesh.host(it));
    pair.mesh.0.net.path(from, to).latency = Duration::from_millis(1450);
    pair.publish();
    pair.mesh.0.net.path(from, to).latency = Duration::from_millis(1);
    assert!(pair.arrives_as_old());
}

#[test]
fn a_pause_of_the_sender_is_no_rest() {
    let mut pair = Pair::start();
    pair.mesh
        .0
        .stall(pair.publisher.0, Duration::from_millis(1500));
    let from = pair.mesh.node(pair.publisher.0).me;
    let to = pair.subscriber.0;
    assert!(
        pair.mesh
            .time_until(|it| it.node(to).core.mesh().is_old(from))
            < 2.0
    );
}

#[test]
fn a_broken_resting_link_is_relayed_in_both_directions_as_soon_as_data_waits() {
    let mut pair = Pair::start();
    pair.mesh
        .cut_pair(pair.publisher.0, pair.subscriber.0, 60.0);
    pair.publish();
    let (publisher, subscriber) = (pair.publisher, pair.subscriber);
    let delivered = pair
        .mesh
        .time_until(|it| !it.0.receive(subscriber).is_empty());
    assert!(delivered < 2.0, "{delivered}");

    let (from, to) = (publisher.0, pair.mesh.node(subscriber.0).me);
    let me = pair.mesh.node(from).me;
    let is_caught_up = |it: &mut Mesh| {
        !it.node(subscriber.0).core.mesh().is_apart_from(me)
            && !it.node(from).core.mesh().is_apart_from(to)
    };
    assert!(pair.mesh.time_until(is_caught_up) < 1.0);
    let acks = pair.mesh.0.receive(publisher);
    assert_eq!(acks[0][0], Bytes::from("$zmesh.published"));
}

#[test]
fn a_broken_resting_link_is_found_without_data() {
    let mut mesh = idle_mesh(MEMBERS);
    let (one, other) = mesh.resting_pairs()[0];
    mesh.cut_pair(one, other, 60.0);
    let before = mesh.node(one).links.dials;
    assert!(mesh.time_until(|it| it.node(one).links.dials > before) < 13.0);
}

#[test]
fn a_node_that_is_cut_off_knows_it_as_soon_as_in_a_small_mesh() {
    let mut mesh = idle_mesh(MEMBERS);
    let id = mesh.0.ids()[7];
    let paths = mesh.0.paths_of(mesh.host(id));
    mesh.0.cut_for(paths, Duration::from_secs(60));
    let took = mesh.time_until(|it| it.node(id).core.mesh().was_away());
    assert!(took < 2.3, "{took}");

    let others = Vec::from_iter(mesh.0.ids().into_iter().filter(|it| *it != id));
    let rests = |mesh: &mut Mesh| others.iter().any(|it| mesh.rests(id, *it));
    assert!(!rests(&mut mesh), "it has pinged all its links");
}

#[test]
fn data_hosts_answer_gets_while_all_other_hosts_are_reset() {
    const HOSTS: u16 = 30;
    let others = Vec::from_iter((3..HOSTS).map(HostId));
    let mut mesh = Mesh::start_with(HOSTS.into(), |plan| {
        *plan = plan.clone().with_init();
        plan.seeds = 3;
        plan.site.weightless = others.clone();
    });
    mesh.0.has_programs = false;
    mesh.send_to_all("$zmesh.publish", "value");
    mesh.run(5.0);
    let (data_hosts, reset): (Vec<_>, Vec<_>) =
        (mesh.0.ids().into_iter()).partition(|it| !others.contains(&mesh.host(*it)));
    reset.into_iter().for_each(|it| mesh.0.lose_host(it));

    // Gets would keep the links between the data hosts awake.
    for step in 0..80 {
        mesh.run(0.05);
        let is_away = |it: &ProcessId| mesh.node(*it).core.mesh().was_away();
        assert!(!data_hosts.iter().any(is_away), "{step}");
    }
    for step in 0..20 {
        if step == 12 {
            others.iter().for_each(|it| _ = mesh.0.restart(*it, false));
        }
        let at = data_hosts[step % data_hosts.len()];
        let client = mesh.command(at, &[b"$zmesh.get", b"v."]);
        let answers = mesh.0.receive(client);
        assert_eq!(answers.len(), NAMES + 1, "{step}: {:?}", answers.last());
        assert_eq!(answers[NAMES][0], "$zmesh.end", "{step}");
    }
}

#[test]
fn nothing_acked_is_lost_when_many_nodes_restart_or_are_slow() {
    for storm in Storm::ALL {
        let (outcome, recovery) = storm.hit(first_seed(), 21);
        assert_eq!(outcome.violations, [], "{storm}");
        assert!(outcome.counts.writes > 0, "{storm}");
        // Two dials for each peer, one round of relays, and a self-test.
        let dials = recovery.unwrap().dials;
        assert!(dials <= 2 * 20 + 32 + 20, "{storm}: {dials}");
    }
}
