//! A hub with edges: several meshes of cores with disks, and lines between them that can break.

mod absences;
mod ages;
mod aggregates;
mod durable;
mod emptied;
mod feeds;
mod handovers;
mod limits;
mod losses;
mod messages;
mod moves;
mod order;
mod recorded;
mod requests;
mod rights;
mod roster;
mod site;
mod spreading;
mod subscribers;
mod tasks;
mod thin;
mod topics;
mod unheard;
mod values;
mod written;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::Output;
use zmesh_core::settings::ClientRule;

use self::site::Site;
use crate::mesh::Mesh;

/// The first node of the hub, and those of two edges. A node's thousands are its site.
const HUB: u64 = 1;
const A: u64 = 1001;
const B: u64 = 2001;

/// The step of the clock, and the delay of a line.
const STEP: Time = Time::from_millis(125);

const NOTHING: [&str; 0] = [];

type Client = (u64, ClientId);

struct World {
    sites: Vec<Site>,
    /// By the site of the edge.
    lines: BTreeMap<usize, Line>,
    /// That of the next uplinks.
    rule: Option<Arc<ClientRule>>,
    last_client: u32,
    /// What all lines have carried, up and down.
    bytes: [usize; 2],
}

struct Line {
    /// The clients at the edge and at the hub, and what each has sent.
    ends: [Client; 2],
    in_flight: [VecDeque<Bytes>; 2],
    is_stalled: [bool; 2],
}

fn site_of(node: u64) -> usize {
    node as usize / 1000
}

impl World {
    /// A hub and its edges, with so many nodes each. They are not connected.
    fn apart(sizes: &[u64]) -> Self {
        let sites = (0..sizes.len() as u64).map(Site::new).collect();
        let mut world = Self {
            sites,
            lines: BTreeMap::new(),
            rule: None,
            last_client: 0,
            bytes: [0; 2],
        };
        for (site, size) in world.sites.iter_mut().zip(sizes) {
            (0..*size).for_each(|_| _ = site.start(Default::default()));
        }
        world.pass(4);
        world
    }

    /// Each edge is connected to another node of the hub, as far as it has some.
    fn new(sizes: &[u64]) -> Self {
        let mut world = Self::apart(sizes);
        (1..sizes.len() as u64)
            .for_each(|it| world.connect(1000 * it + 1, HUB + (it - 1) % sizes[0]));
        world.pass(3);
        world
    }

    fn mesh(&mut self, node: u64) -> &mut Mesh<Core> {
        &mut self.sites[site_of(node)].mesh
    }

    fn core(&self, node: u64) -> &Core {
        &self.sites[site_of(node)].mesh.nodes[&node]
    }

    fn line(&mut self, edge: u64) -> &mut Line {
        self.lines.get_mut(&site_of(edge)).unwrap()
    }

    fn connect(&mut self, edge: u64, hub: u64) {
        let allowed = Input::ClientAllowed(ClientId(self.last_client + 2), self.rule.clone());
        self.mesh(hub).input(hub, allowed);
        let ends = [edge, hub].map(|it| self.open(it, ClientKind::Uplink));
        self.lines.insert(
            site_of(edge),
            Line {
                ends,
                in_flight: Default::default(),
                is_stalled: [false; 2],
            },
        );
    }

    /// Closes the line of an edge. What is in flight is lost.
    fn cut(&mut self, edge: u64) {
        self.lines
            .remove(&site_of(edge))
            .into_iter()
            .flat_map(|it| it.ends)
            .for_each(|it| self.close(it));
    }

    /// Kills a node, and starts another with its disk.
    fn restart(&mut self, node: u64) -> u64 {
        let disk = self.kill(node);
        self.sites[site_of(node)].start(disk)
    }

    fn kill(&mut self, node: u64) -> crate::disks::Table {
        let lines = self
            .lines
            .values()
            .filter(|it| it.ends.iter().any(|end| end.0 == node));
        Vec::from_iter(lines.map(|it| it.ends[0].0))
            .into_iter()
            .for_each(|it| self.cut(it));
        self.sites[site_of(node)].kill(node)
    }

    fn pass(&mut self, seconds: u32) {
        (0..8 * seconds).for_each(|_| self.step(STEP));
    }

    fn step(&mut self, time: Time) {
        self.sites.iter_mut().for_each(|it| it.step(time));
        for (site, mut line) in std::mem::take(&mut self.lines) {
            for from in (0..2).filter(|it| !line.is_stalled[*it]) {
                let (node, client) = line.ends[1 - from];
                line.in_flight[from]
                    .drain(..)
                    .for_each(|it| self.mesh(node).send_chunk(node, client, &it));
            }
            let mut is_closed = false;
            for (from, (node, client)) in line.ends.into_iter().enumerate() {
                while let Some(segment) = self
                    .mesh(node)
                    .at(node, |it, now| it.take_segment(client, now))
                {
                    self.bytes[from] += segment.bytes().len();
                    line.in_flight[from].push_back(segment.bytes().clone());
                }
                is_closed |= self
                    .mesh(node)
                    .outputs
                    .contains(&(node, Output::CloseClient(client)));
            }
            self.lines.insert(site, line);
            if is_closed {
                self.cut(1000 * site as u64);
            }
        }
    }

    fn open(&mut self, node: u64, kind: ClientKind) -> Client {
        self.last_client += 1;
        let client = ClientId(self.last_client);
        self.mesh(node).open(node, client, kind);
        (node, client)
    }

    fn close(&mut self, (node, client): Client) {
        self.mesh(node).input(node, Input::ClientClosed(client));
    }

    fn subscriber(&mut self, node: u64, prefixes: &[&str]) -> Client {
        let client = self.open(node, ClientKind::Subscriber);
        prefixes
            .iter()
            .for_each(|it| self.mesh(node).subscribe(node, client.1, it.as_bytes()));
        client
    }

    /// A new DEALER socket that sends a message.
    fn dealer(&mut self, node: u64, message: &str) -> Client {
        let client = self.open(node, ClientKind::Dealer);
        self.send(client, message);
        client
    }

    fn publish(&mut self, node: u64, message: &str) {
        let client = self.open(node, ClientKind::Publisher);
        self.send(client, message);
        self.close(client);
    }

    /// Spaces separate the frames.
    fn send(&mut self, (node, client): Client, message: &str) {
        self.mesh(node).send_frames(
            node,
            client,
            &Vec::from_iter(message.split(' ').map(str::as_bytes)),
        );
    }

    fn read(&mut self, (node, client): Client) -> Vec<String> {
        let text = |it: Vec<Vec<u8>>| String::from_utf8_lossy(&it.join(&b' ')).into_owned();
        self.mesh(node)
            .read(node, client)
            .into_iter()
            .map(text)
            .collect()
    }

    /// What arrives within two seconds.
    fn receive(&mut self, client: Client) -> Vec<String> {
        self.pass(2);
        self.read(client)
    }

    fn ask(&mut self, node: u64, message: &str) -> Vec<String> {
        let client = self.dealer(node, message);
        let answers = self.receive(client);
        self.close(client);
        answers
    }

    /// The values with a prefix, sorted.
    fn get(&mut self, node: u64, prefix: &str) -> Vec<String> {
        let mut all = self.ask(node, &format!("$zmesh.get {prefix}"));
        assert!(
            all.last().is_some_and(|it| it.starts_with("$zmesh.end")),
            "{all:?}"
        );
        all.pop();
        all.sort();
        all.iter().map(|it| split(it).1.into()).collect()
    }

    /// A worker finishes the tasks that it has. Returns their bodies.
    fn finish(&mut self, worker: Client) -> Vec<String> {
        let tasks = self.receive(worker);
        tasks
            .iter()
            .for_each(|it| self.send(worker, &format!("$zmesh.done {}", split(it).0)));
        tasks.iter().map(|it| split(it).1.into()).collect()
    }
}

/// The first frame of a message, and the others.
fn split(message: &str) -> (&str, &str) {
    message.split_once(' ').unwrap()
}

#[track_caller]
fn assert_error(answers: &[String], code: &str) {
    assert!(
        matches!(answers, [it] if it.starts_with(&format!("$zmesh.error {code}"))),
        "{answers:?}"
    );
}

#[test]
fn every_member_knows_the_edges_also_after_their_node_has_gone() {
    let mut world = World::new(&[2, 1, 1]);
    let states = |world: &World| {
        Vec::from_iter(
            world
                .core(HUB + 1)
                .known_edges()
                .iter()
                .map(|it| it.is_online),
        )
    };
    assert_eq!(states(&world), [true, true]);
    world.kill(HUB);
    world.pass(1);
    assert_eq!(states(&world), [false, true]);
    let forgotten = ["site1", "site2"].map(|name| {
        world
            .mesh(HUB)
            .at(HUB + 1, |it, now| it.forget_edge(name, now))
    });
    assert_eq!((forgotten, states(&world)), ([1, 0], vec![true]));
}

#[test]
fn an_idle_uplink_carries_only_pings_and_a_silent_one_is_closed() {
    let mut world = World::new(&[1, 2]);
    let worker = world.dealer(A + 1, "$zmesh.work jobs 1");
    world.subscriber(A, &[""]);
    world.pass(3);
    world.bytes = [0; 2];
    for _ in 0..9 {
        world.send(worker, "$zmesh.work jobs 1");
        world.pass(1);
    }
    assert!(world.bytes.iter().sum::<usize>() < 80, "{:?}", world.bytes);
    world.line(A).is_stalled = [true; 2];
    world.pass(16);
    assert!(world.core(A + 1).uplink().unwrap().route.is_none());
}
