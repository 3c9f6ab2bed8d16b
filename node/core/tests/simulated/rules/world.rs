//! A mesh of whole cores whose nodes have names and rules, and can restart.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::settings::{TopicOrder, TopicRule};
use zmesh_core::wire::PROTOCOL;
use zmesh_gossip::{Member, NodeId, Role, Standby, State};

use crate::mesh::{Mesh, START};
use crate::support::{plain_rules, topology, wide_limits};

const PUBLISHER: ClientId = ClientId(1);
const READER: ClientId = ClientId(2);

/// Enough for each node to own some of them.
pub(super) const TOPICS: usize = 30;

/// The maximum number of processes in a test.
const PROCESSES: u64 = 12;

/// A rule that keeps this number of messages.
pub(super) fn keep(prefix: &str, keep: u32) -> TopicRule {
    let order = match keep {
        0 => TopicOrder::Publisher,
        _ => TopicOrder::Topic,
    };
    TopicRule {
        keep,
        order,
        ..TopicRule::new(prefix)
    }
}

pub(super) struct World {
    pub(super) mesh: Mesh<Core>,
    /// The name of each process that was started.
    names: BTreeMap<u64, &'static str>,
    /// The processes that own partitions.
    ring: BTreeSet<u64>,
    /// The processes that have withdrawn because nobody can link to them.
    pub(super) unreachable: BTreeSet<u64>,
    /// The rules in the record of each process.
    gossiped: BTreeMap<u64, Vec<u8>>,
}

impl World {
    /// These nodes, started one after the other.
    pub(super) fn of(nodes: &[(&'static str, &[TopicRule])]) -> Self {
        let mut mesh = Mesh::apart(PROCESSES, START, |me| Core::new(me, wide_limits(), START));
        mesh.nodes.clear();
        // The longest step that no node takes for a pause.
        mesh.tick = Time::from_millis(900);
        let mut world = Self {
            mesh,
            names: BTreeMap::new(),
            ring: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            gossiped: BTreeMap::new(),
        };
        for (name, rules) in nodes {
            world.join(name, rules);
        }
        world
    }

    /// The running process of a node.
    pub(super) fn process(&self, name: &str) -> u64 {
        let mut running = self.mesh.ids().into_iter();
        running.find(|it| self.names[it] == name).expect("it runs")
    }

    pub(super) fn core(&self, name: &str) -> &Core {
        &self.mesh.nodes[&self.process(name)]
    }

    /// Starts a process, which has no links yet.
    pub(super) fn start(&mut self, name: &'static str, rules: &[TopicRule]) -> u64 {
        let node = self.names.len() as u64 + 1;
        self.names.insert(node, name);
        let core = Core::new(Instance(node), wide_limits(), self.mesh.now);
        self.mesh.nodes.insert(node, core);
        self.set_rules(name, rules);
        self.mesh.open(node, PUBLISHER, ClientKind::Publisher);
        self.mesh.open(node, READER, ClientKind::Dealer);
        self.update_views();
        node
    }

    /// Starts a process, and lets it join.
    pub(super) fn join(&mut self, name: &'static str, rules: &[TopicRule]) {
        let node = self.start(name, rules);
        self.finish_joining(node);
    }

    pub(super) fn finish_joining(&mut self, node: u64) {
        self.mesh.move_links();
        self.mesh.carry_all();
        self.mesh.input(node, Input::Joined);
        self.ring.insert(node);
        self.update_views();
        self.settle();
    }

    /// Changes the rules of a node, whose messages do not arrive yet.
    pub(super) fn set_rules(&mut self, name: &str, topics: &[TopicRule]) {
        let rules = Rules {
            topics,
            ..plain_rules(&wide_limits())
        };
        self.mesh.input(self.process(name), Input::Rules(rules));
    }

    pub(super) fn reload(&mut self, name: &str, topics: &[TopicRule]) {
        self.set_rules(name, topics);
        self.settle();
    }

    pub(super) fn kill(&mut self, name: &str) {
        let node = self.process(name);
        self.mesh.crash(node);
        self.ring.remove(&node);
        self.update_views();
        self.mesh.move_links();
        self.settle();
    }

    /// Lets a node hand over its partitions, and ends it.
    pub(super) fn drain(&mut self, name: &str) {
        let node = self.process(name);
        self.mesh.input(node, Input::Leaving);
        self.ring.remove(&node);
        self.update_views();
        self.settle();
        self.kill(name);
    }

    pub(super) fn settle(&mut self) {
        self.mesh.carry_all();
        self.mesh.pass(Time::from_secs(4));
    }

    /// Spreads the rules that nodes want in their records. Returns the names of these nodes.
    pub(super) fn gossip(&mut self) -> Vec<&'static str> {
        self.settle();
        self.gossiped.clear();
        for (node, core) in &self.mesh.nodes {
            let members = self.mesh.ids().into_iter().map(Instance);
            self.gossiped.insert(*node, core.gossiped_rules(members));
        }
        self.gossiped.retain(|_, it| !it.is_empty());
        self.update_views();
        self.settle();
        self.gossiped.keys().map(|it| self.names[it]).collect()
    }

    /// Cuts the links between a node and all others, until this time.
    pub(super) fn cut_off(&mut self, name: &str, until: Time) {
        let node = self.process(name);
        let others = Vec::from_iter(self.mesh.ids().into_iter().filter(|it| *it != node));
        self.mesh.cut_off(node, &others, until);
    }

    fn update_views(&mut self) {
        let running = self.mesh.ids();
        for node in &running {
            let mut view = topology(*node, &running, &self.ring);
            view.record = self.record(*node);
            for peer in &mut view.peers {
                peer.record = self.record(peer.instance.0);
            }
            let ended = self.names.keys().filter(|it| !running.contains(it));
            view.dead = ended.map(|it| Instance(*it)).collect();
            self.mesh.input(*node, Input::Topology(view));
        }
    }

    fn record(&self, node: u64) -> Bytes {
        let name = self.names[&node];
        let address = format!("{name}:5555");
        let mut member = Member {
            id: NodeId::new("zmesh", name),
            name: name.into(),
            epoch: node,
            nonce: node,
            incarnation: 0,
            state: State::Alive,
            client: address.clone(),
            gossip: address.clone(),
            link: address,
            zone: String::new(),
            weight: 1,
            ready: self.ring.contains(&node),
            leaving: false,
            accusers: BTreeSet::new(),
            age: Time::ZERO,
            versions: (PROTOCOL, PROTOCOL),
            fields: BTreeMap::new(),
        };
        member.set_rules(self.gossiped.get(&node).map_or(&[], |it| it));
        if self.unreachable.contains(&node) {
            member.set_role(Role::new(false, Some(Standby::Unreachable), 0));
        }
        member.encode().into()
    }

    /// Publishes a message on each of the topics with this prefix.
    pub(super) fn publish(&mut self, name: &str, prefix: &str, value: &str) {
        for number in 0..TOPICS {
            let topic = format!("{prefix}{number}");
            let frames = [topic.as_bytes(), value.as_bytes()];
            self.mesh
                .send_frames(self.process(name), PUBLISHER, &frames);
        }
        self.settle();
    }

    /// The number of messages that a get at this node returns.
    pub(super) fn values(&mut self, name: &str, prefix: &str) -> usize {
        let node = self.process(name);
        self.mesh
            .send_frames(node, READER, &[b"$zmesh.get", prefix.as_bytes()]);
        self.settle();
        let answers = self.mesh.read(node, READER);
        answers.iter().filter(|it| it[0] == b"$zmesh.value").count()
    }

    /// The order that a node gives the messages of a topic.
    pub(super) fn order(&mut self, name: &str, topic: &str) -> TopicOrder {
        let node = self.process(name);
        self.mesh
            .at(node, |it, now| it.explain(topic.as_bytes(), now).order)
    }

    /// For each running node, whether it keeps topics with this prefix.
    pub(super) fn keeping(&self, prefix: &str) -> Vec<bool> {
        let cores = self.mesh.nodes.values();
        cores.map(|it| it.may_keep(prefix.as_bytes())).collect()
    }
}
