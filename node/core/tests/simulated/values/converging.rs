//! Subscribers end with the current values, whatever they or their node have missed.

mod dropped;
mod expired;
mod feeds;
mod late;
mod lost;
mod returned;
mod stamps;

use std::collections::{BTreeMap, BTreeSet};

use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::settings::{QueueConfig, TopicOrder, TopicRule};

use super::NOW;
use super::reading::{Nodes, PUBLISHER, TICK};
use crate::support::{messages, plain_rules, wide_limits};

/// The subscribers' node, and all nodes.
const HERE: u64 = 1;
const ALL: [u64; 3] = [1, 2, 3];

/// Enough for each node to own some of them.
const TOPICS: usize = 20;

/// Topics and their values.
type State = BTreeMap<String, String>;

/// The settings of a node.
#[derive(Clone, Copy)]
struct Settings {
    keep: u32,
    queue: QueueConfig,
    queue_budget: usize,
}

/// A program that subscribes to the topics with `keep`.
struct Subscriber {
    client: ClientId,
    state: State,
    /// The messages on these topics, without the padding of their values.
    received: Vec<(String, String)>,
    /// How often it was ready, and how many messages were reported as dropped.
    ready: usize,
    dropped: usize,
}

impl Settings {
    fn keeping(keep: u32) -> Self {
        let limits = wide_limits().router;
        Self {
            keep,
            queue: limits.queue,
            queue_budget: limits.queue_budget,
        }
    }

    fn apply(self, mesh: &mut Nodes, node: u64) {
        let rule = TopicRule {
            keep: self.keep,
            order: TopicOrder::Topic,
            ..TopicRule::new("S.")
        };
        let rules = Rules {
            topics: &[rule],
            queue: self.queue,
            queue_budget: self.queue_budget,
            ..plain_rules(&wide_limits())
        };
        mesh.input(node, Input::Rules(rules));
    }
}

impl Nodes {
    /// Three nodes, of which the first has its own settings. It starts alone if `is_apart`.
    fn with_settings(here: Settings, keep: u32, is_apart: bool) -> Self {
        let mut mesh = Self::apart(3, NOW, |me| Core::new(me, wide_limits(), NOW));
        for node in ALL {
            let others = Settings::keeping(keep);
            (if node == HERE { here } else { others }).apply(&mut mesh, node);
            mesh.open(node, PUBLISHER, ClientKind::Publisher);
        }
        match is_apart {
            true => mesh.isolate(),
            false => mesh.heal(),
        }
        mesh.run(1);
        ALL.iter().for_each(|it| mesh.input(*it, Input::Joined));
        mesh.run(3);
        mesh
    }

    /// Cuts the subscribers' node off, and lets each side consider the other dead.
    fn isolate(&mut self) {
        self.cut_off(HERE, &ALL[1..], Time::MAX);
        self.view_of(HERE, &ALL[..1], &ALL[..1]);
        for node in &ALL[1..] {
            self.view_of(*node, &ALL[1..], &ALL[1..]);
        }
    }

    fn heal(&mut self) {
        self.cuts.clear();
        ALL.iter().for_each(|it| self.view_of(*it, &ALL, &ALL));
    }

    fn step(&mut self) {
        for node in self.ids() {
            self.input(node, Input::Clock(self.now));
        }
        self.wait(TICK);
        self.move_links();
        self.carry_all();
    }

    fn run(&mut self, seconds: u32) {
        (0..4 * seconds).for_each(|_| self.step());
    }

    /// Sets these topics to a value, or deletes them with an empty one.
    fn set(&mut self, node: u64, topics: impl Iterator<Item = usize>, value: &str) {
        topics.for_each(|it| self.publish(node, &format!("S.{it}"), value));
        self.carry_all();
    }

    /// The values that a new subscriber gets.
    fn current(&mut self) -> State {
        let mut subscriber = Subscriber::new(self, 99);
        subscriber.run(self, 1);
        self.input(HERE, Input::ClientClosed(subscriber.client));
        assert_eq!(
            subscriber.received.len(),
            subscriber.state.len(),
            "no deletion"
        );
        subscriber.state
    }
}

impl Subscriber {
    fn new(mesh: &mut Nodes, client: u32) -> Self {
        Self::of(mesh, client, "S.")
    }

    fn of(mesh: &mut Nodes, client: u32, prefix: &str) -> Self {
        let client = ClientId(client);
        mesh.open(HERE, client, ClientKind::Subscriber);
        for prefix in ["$zmesh.ready", "$zmesh.dropped", prefix] {
            mesh.subscribe(HERE, client, prefix.as_bytes());
        }
        mesh.carry_all();
        Self {
            client,
            state: State::new(),
            received: Vec::new(),
            ready: 0,
            dropped: 0,
        }
    }

    /// Reads the next segment, if there is one.
    fn read_one(&mut self, mesh: &mut Nodes) -> bool {
        let segment = mesh.at(HERE, |it, now| it.take_segment(self.client, now));
        mesh.carry_all();
        for frames in segment.iter().flat_map(|it| messages(it.bytes())) {
            let [topic, value] = [0, 1].map(|at| String::from_utf8_lossy(&frames[at]));
            let (topic, value) = (topic.into_owned(), value.trim_end().to_owned());
            match topic.as_str() {
                "$zmesh.ready" => self.ready += 1,
                "$zmesh.dropped" => self.dropped += value.parse::<usize>().expect("a count"),
                _ => {
                    self.state.insert(topic.clone(), value.clone());
                    self.state.retain(|_, value| !value.is_empty());
                    self.received.push((topic, value));
                }
            }
        }
        segment.is_some()
    }

    /// Lets time pass, and reads everything.
    fn run(&mut self, mesh: &mut Nodes, seconds: u32) {
        for _ in 0..4 * seconds {
            mesh.step();
            while self.read_one(mesh) {}
        }
    }

    /// The received values of a topic.
    fn history(&self, topic: &str) -> Vec<&str> {
        let of_topic = self.received.iter().filter(|it| it.0 == topic);
        of_topic.map(|it| it.1.as_str()).collect()
    }

    /// Checks that it has these values, has received nothing twice, and was ready once.
    #[track_caller]
    fn check(&self, expected: &State) {
        assert_eq!(&self.state, expected);
        let distinct = BTreeSet::from_iter(&self.received);
        assert_eq!(distinct.len(), self.received.len(), "{:?}", self.received);
        assert_eq!(self.ready, 1);
    }
}

/// These topics with one value.
fn state(topics: impl Iterator<Item = usize>, value: &str) -> State {
    topics.map(|it| (format!("S.{it}"), value.into())).collect()
}
