//! Random requesters and workers. Every request has one outcome before its deadline, and no worker
//! gets more requests than its credit.

mod alone;
mod majordomo;
mod multihomed;
mod proxies;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::Output;
use zmesh_core::services::{Limits, Services};
use zmesh_core::settings::ServiceRule;

use crate::mesh::{Driven, Mesh};
use crate::{each_seed, seeds};

const SERVICES: [&str; 3] = ["prices", "orders", "risk"];
/// The settings of the services.
fn rules() -> [ServiceRule; 3] {
    let rule = |name, seconds, idempotent, breaker| ServiceRule {
        deadline: Duration::from_secs(seconds),
        idempotent,
        breaker,
        ..ServiceRule::named(name)
    };
    [
        rule("prices", 2, true, 0),
        rule("orders", 5, false, 0),
        rule("risk", 3, false, 3),
    ]
}

/// Tolerance for timers: the step of the simulated clock.
const STEP: Time = Duration::from_millis(20);

/// The state of a client program.
#[derive(Default)]
struct Client {
    node: u64,
    /// Its open requests by tag, with the time and the service.
    open: BTreeMap<u64, (Time, usize)>,
    /// The credit for each service, if it is a worker.
    serves: BTreeMap<String, u32>,
    /// Its current requests: the id, and the service and tag from the body.
    in_flight: Vec<(Vec<u8>, String)>,
    /// The bodies of these requests, with the requester's tag.
    bodies: Vec<Vec<u8>>,
    /// The time of its last heartbeat, if it is a Majordomo worker.
    majordomo: Option<Time>,
    /// Whether its program is paused.
    frozen: bool,
    /// The other connection of its socket, if it has two.
    twin: Option<u32>,
    /// Whether its socket had another connection, to a node that has died. Messages over it may be
    /// lost.
    has_lost_twin: bool,
    /// Requests from that connection, as id and body.
    left_over: Vec<(Vec<u8>, Vec<u8>)>,
}

struct World {
    mesh: Mesh<Driven<Services>>,
    clients: BTreeMap<u32, Client>,
    next_client: u32,
    next_tag: u64,
    /// Majordomo workers that were told to disconnect.
    out: Vec<u32>,
    /// Tag and id of each request that a worker got.
    given: BTreeSet<(Vec<u8>, Vec<u8>)>,
    /// Number of outcomes by name.
    outcomes: BTreeMap<String, u64>,
    /// Whether there was no recent fault, so that credits must hold exactly.
    calm: bool,
}

impl World {
    fn new(seed: u64, nodes: u64) -> Self {
        Self::with_rules(seed, nodes, rules())
    }

    /// Nodes with these rules.
    fn with_rules(seed: u64, nodes: u64, rules: [ServiceRule; 3]) -> Self {
        let start = move |me| {
            let mut services = Services::new(me, Limits::default());
            services.handle_rules(&rules);
            Driven::new(me, services)
        };
        Self {
            mesh: Mesh::of_seed(seed, nodes, start),
            clients: BTreeMap::new(),
            next_client: 1,
            next_tag: 1,
            out: Vec::new(),
            given: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            calm: true,
        }
    }

    /// Lets all clients read.
    fn read_all(&mut self) {
        while let Some((node, output)) = self.mesh.outputs.pop() {
            match output {
                Output::Client(client) => {
                    for message in self.mesh.read(node, client) {
                        self.receive(client.0, &message);
                    }
                }
                Output::CloseClient(client) => panic!("{client:?} reads everything"),
                _ => {}
            }
        }
    }

    fn send(&mut self, client: u32, parts: &[&[u8]]) {
        let node = self.clients[&client].node;
        self.mesh.send_frames(node, ClientId(client), parts);
        self.read_all();
    }

    fn connect(&mut self) -> u32 {
        let node = self.mesh.some_node();
        self.connect_to(node)
    }

    fn connect_to(&mut self, node: u64) -> u32 {
        let client = self.next_client;
        self.next_client += 1;
        let state = Client {
            node,
            ..Client::default()
        };
        self.clients.insert(client, state);
        let opened = ClientId(client);
        self.mesh.at(node, |it, _| it.handle_client_opened(opened));
        client
    }

    /// Handles a message for a client.
    fn receive(&mut self, id_of: u32, parts: &[Vec<u8>]) {
        let now = self.mesh.now;
        let Some(client) = self.clients.get_mut(&id_of) else {
            return;
        };
        let text = |part: &[u8]| String::from_utf8_lossy(part).into_owned();
        let (tag, outcome) = match &parts[0][..] {
            b"$zmesh.reply" => {
                assert_eq!(parts[2], b"done", "the answer of its worker");
                assert_eq!(parts[3], parts[1], "the answer to this request");
                (text(&parts[1]), "answered".into())
            }
            b"$zmesh.error" => (text(&parts[3]), text(&parts[1])),
            b"MDPW02" => {
                if let [_, request, id, _, body @ ..] = parts
                    && *request == [2]
                {
                    let parts = [std::slice::from_ref(id), body].concat();
                    self.receive(id_of, &parts);
                } else if parts[1] == [6] {
                    // The worker was removed long ago, and registers again.
                    self.out.push(id_of);
                }
                return;
            }
            _ => {
                let (service, tag) = (text(&parts[1]), parts[2].clone());
                // An attempt goes to one worker, and only idempotent requests have several
                // attempts.
                let attempt = (tag.clone(), parts[0].clone());
                assert!(self.given.insert(attempt), "given twice");
                let again = parts[0].contains(&b'.');
                assert!(!again || service == "prices", "{service} was retried");
                client.in_flight.push((parts[0].clone(), service.clone()));
                client.bodies.push(tag);
                let has = client
                    .in_flight
                    .iter()
                    .filter(|(_, it)| *it == service)
                    .count();
                let credit = client.serves.get(&service).copied().unwrap_or(0);
                assert!(!self.calm || has <= credit as usize, "{has} of {credit}");
                return;
            }
        };
        let tag: u64 = tag.parse().expect("a tag");
        let (asked, service) = client
            .open
            .remove(&tag)
            .expect("one outcome for each request");
        let waited = now - asked;
        let deadline = rules()[service].deadline;
        assert!(waited <= deadline + STEP, "{outcome} after {waited:?}");
        let outcome = format!("{} {outcome}", SERVICES[service]);
        *self.outcomes.entry(outcome).or_default() += 1;
    }

    fn ask(&mut self, client: u32) {
        let index = self.mesh.rng.random_range(0..SERVICES.len());
        self.ask_for(client, index);
    }

    fn ask_for(&mut self, client: u32, index: usize) {
        let tag = self.next_tag;
        self.next_tag += 1;
        let service = SERVICES[index];
        let open = &mut self.clients.get_mut(&client).expect("it is there").open;
        open.insert(tag, (self.mesh.now, index));
        let tag = tag.to_string();
        let tag = tag.as_bytes();
        let body = [service.as_bytes(), tag];
        self.send(
            client,
            &[b"$zmesh.request", tag, service.as_bytes(), body[0], body[1]],
        );
    }

    fn serve(&mut self, client: u32) {
        let service = SERVICES[self.mesh.rng.random_range(0..SERVICES.len())];
        let credit = self.mesh.rng.random_range(1..5u32);
        let serves = &mut self.clients.get_mut(&client).expect("it is there").serves;
        let credit = *serves.entry(service.into()).or_insert(credit);
        let text = credit.to_string();
        self.send(
            client,
            &[b"$zmesh.serve", service.as_bytes(), text.as_bytes()],
        );
    }

    fn answer(&mut self, client: u32) {
        let state = self.clients.get_mut(&client).expect("it is there");
        if state.frozen {
            return;
        }
        if let Some((id, tag)) = state.left_over.pop() {
            return self.send(client, &[&id, b"done", &tag]);
        }
        if state.in_flight.is_empty() {
            return;
        }
        let index = self.mesh.rng.random_range(0..state.in_flight.len());
        let (id, _) = state.in_flight.remove(index);
        let tag = state.bodies.remove(index);
        // ZeroMQ may use either connection.
        let twin = state.twin.filter(|_| self.mesh.rng.random_bool(0.5));
        match state.majordomo {
            None => self.send(twin.unwrap_or(client), &[&id, b"done", &tag]),
            Some(_) => self.send(client, &[b"MDPW02", &[4], &id, b"", b"done", &tag]),
        }
    }

    fn disconnect(&mut self, client: u32) {
        let Some(state) = self.clients.remove(&client) else {
            return;
        };
        self.mesh.at(state.node, |it, now| {
            it.handle_client_closed(ClientId(client), now);
        });
        state
            .twin
            .into_iter()
            .for_each(|twin| self.disconnect(twin));
    }

    /// Kills a node. The connections of its clients end.
    fn kill(&mut self, node: u64) {
        self.calm = false;
        self.mesh.end(node);
        self.end_connections(node);
        self.read_all();
    }

    fn pass(&mut self, time: Time) {
        self.beat();
        self.mesh.wait(time);
        self.read_all();
    }

    /// Delivers messages until none is in flight.
    fn deliver_all(&mut self) {
        while self.mesh.deliver() {
            self.read_all();
        }
    }

    fn one_of(&mut self, workers: bool) -> Option<u32> {
        let those = self.clients.iter();
        let those = those.filter(|(_, it)| workers != it.serves.is_empty());
        let ids: Vec<u32> = those.map(|(id, _)| *id).collect();
        (!ids.is_empty()).then(|| ids[self.mesh.rng.random_range(0..ids.len())])
    }

    fn step(&mut self, faults: bool) {
        match self.mesh.rng.random_range(0..100) {
            0..25 => {
                if let Some(client) = self.one_of(false) {
                    self.ask(client);
                }
            }
            25..50 => {
                if let Some(worker) = self.one_of(true) {
                    self.answer(worker);
                }
            }
            50..80 => drop(self.mesh.deliver()),
            80..90 => self.pass(STEP),
            90..93 => drop(self.connect()),
            93..95 => {
                if let Some(worker) = self.one_of(true)
                    && self.clients[&worker].majordomo.is_none()
                {
                    self.serve(worker);
                }
            }
            95 if self.mesh.rng.random_bool(0.5) => self.serve_twice(),
            95 => {
                let client = self.connect();
                self.serve(client);
            }
            96 => {
                let client = self.connect();
                self.be_ready(client);
            }
            97 => {
                let worker = self.one_of(true);
                let stops = faults && self.mesh.rng.random_bool(0.3);
                let state = worker.and_then(|id| self.clients.get_mut(&id));
                match (worker, state) {
                    // Unlike for other workers, its node notices this.
                    (_, Some(state)) if stops && state.majordomo.is_some() => state.frozen = true,
                    (Some(client), _) => self.disconnect(client),
                    _ => {}
                }
            }
            98 if faults && self.mesh.nodes.len() > 1 && self.mesh.rng.random_bool(0.2) => {
                let node = self.mesh.some_node();
                self.kill(node);
            }
            _ if faults => {
                self.calm = false;
                self.mesh.reset_some_link();
            }
            _ => {}
        }
        self.read_all();
    }
}

fn run(seed: u64, faults: bool) -> BTreeMap<String, u64> {
    let mut world = World::new(seed, 2 + seed % 4);
    for _ in 0..2000 {
        world.step(faults);
    }
    // Every request must have an outcome.
    world.deliver_all();
    while world.clients.values().any(|it| !it.open.is_empty()) {
        world.pass(STEP);
        world.deliver_all();
    }
    world.end_all();
    // Afterwards, the mesh must work normally.
    let workers: Vec<u32> = world.clients.keys().copied().collect();
    for client in workers {
        world.disconnect(client);
    }
    world.deliver_all();
    // Services wait for a short time for workers that may register again.
    for _ in 0..150 {
        world.pass(STEP);
        world.deliver_all();
    }
    let late = world.connect();
    world.ask_for(late, 1);
    world.deliver_all();
    assert!(world.clients[&late].open.is_empty(), "it fails at once");
    for services in world.mesh.nodes.values() {
        assert!(
            services.is_drained() && services.unfinished() == 0,
            "seed {seed}: {:?}",
            services.stats()
        );
    }
    world.outcomes
}

fn many(faults: bool) -> BTreeMap<String, u64> {
    let mut outcomes = BTreeMap::new();
    for (outcome, count) in each_seed(|seed| run(seed, faults)).into_iter().flatten() {
        *outcomes.entry(outcome).or_default() += count;
    }
    outcomes
}

#[test]
fn every_request_has_one_outcome_in_time_despite_faults() {
    let outcomes = many(true);
    for outcome in ["answered", "no_worker", "timeout", "worker_lost"] {
        let all = ["orders", "prices", "risk"].map(|service| format!("{service} {outcome}"));
        let any = all.iter().any(|it| outcomes.contains_key(it));
        assert!(any, "{outcome}: {outcomes:?}");
    }
    // Idempotent requests fail less often, and requests fail immediately while a circuit breaker is
    // open.
    let lost = |service| outcomes.get(&format!("{service} worker_lost")).copied();
    let lost = |service| lost(service).unwrap_or(0);
    assert!(lost("prices") * 5 < lost("orders"), "{outcomes:?}");
    assert!(outcomes.contains_key("risk busy"), "{outcomes:?}");
    assert!(!outcomes.contains_key("orders busy"), "{outcomes:?}");
}

/// Planted bug: the nodes use other rules than the checks.
fn with_wrong_rules(change: impl Fn(&mut ServiceRule)) {
    for seed in 0..20 {
        let mut wrong = rules();
        wrong.iter_mut().for_each(&change);
        let mut world = World::with_rules(seed, 4, wrong);
        (0..2000).for_each(|_| world.step(true));
    }
}

#[test]
#[should_panic(expected = "was retried")]
fn a_retried_request_that_is_not_idempotent_is_found() {
    with_wrong_rules(|rule| rule.idempotent = true);
}

#[test]
#[should_panic(expected = " after ")]
fn a_late_outcome_is_found() {
    with_wrong_rules(|rule| rule.deadline += Duration::from_secs(1));
}

#[test]
fn without_faults_no_worker_exceeds_its_credit() {
    let outcomes = many(false);
    let runs = seeds().count() as u64;
    assert!(outcomes["orders answered"] > 10 * runs, "{outcomes:?}");
}
