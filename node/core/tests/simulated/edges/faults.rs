//! Tasks, values and messages under random faults: lines break and stall, and nodes are killed, one
//! of a mesh at a time.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::{Client, STEP, World, site_of, split};
use crate::each_seed;

const STEPS: u32 = 320;

/// A mesh has its replicas again after so many steps.
const RECOVERY: u32 = 64;

/// Stamps are wrong by less than so many steps.
const CLOCK_ERROR: u32 = 6;

struct Run {
    world: World,
    rng: Xoshiro256PlusPlus,
    step: u32,
    /// The DEALER socket and the subscriber of each node.
    clients: BTreeMap<u64, (Client, Client)>,
    /// For each site, when its next node may be killed, and until when its line is down.
    next_kill: [u32; 3],
    down_until: [u32; 3],
    /// The messages `KIND-NODE-STEP` that were acked.
    acked: BTreeSet<String>,
    /// The writes of each topic: their step, id and value.
    writes: BTreeMap<String, Vec<(u32, String, String)>>,
    /// The last step that each subscriber has got from each node, and its values.
    positions: BTreeMap<(u64, u64), u32>,
    views: BTreeMap<u64, BTreeMap<String, String>>,
}

#[test]
fn acked_tasks_enter_once_and_in_order_and_values_end_equal() {
    each_seed(|seed| {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut run = Run {
            world: World::new(&[rng.random_range(1..=3), rng.random_range(1..=3), 1]),
            rng,
            step: 0,
            clients: BTreeMap::new(),
            next_kill: [8; 3],
            down_until: [0; 3],
            acked: BTreeSet::new(),
            writes: BTreeMap::new(),
            positions: BTreeMap::new(),
            views: BTreeMap::new(),
        };
        while run.step < STEPS + 200 {
            run.reconnect();
            if run.step < STEPS {
                run.operate();
                run.disturb();
            }
            run.world.step(STEP);
            run.observe();
            run.step += 1;
        }
        run.check_tasks();
        run.check_values();
    });
}

fn origin_of(id: &str) -> (u64, u32) {
    let (node, step) = id[2..].split_once('-').unwrap();
    (node.parse().unwrap(), step.parse().unwrap())
}

impl Run {
    fn some_node(&mut self, site: usize) -> Option<u64> {
        let nodes = Vec::from_iter(self.clients.keys().filter(|it| site_of(**it) == site));
        nodes
            .get(self.rng.random_range(0..nodes.len().max(1)))
            .map(|it| **it)
    }

    fn reconnect(&mut self) {
        let ready = Vec::from_iter(
            self.world
                .sites
                .iter()
                .flat_map(|it| &it.mesh.ids() - &it.joining),
        );
        for node in ready {
            let world = &mut self.world;
            let open = || {
                (
                    world.open(node, zmesh_core::core::ClientKind::Dealer),
                    world.subscriber(node, &["t", "v"]),
                )
            };
            self.clients.entry(node).or_insert_with(open);
        }
        for site in 1..3 {
            if self.down_until[site].min(STEPS) > self.step {
                continue;
            }
            if let Some(line) = self.world.lines.get_mut(&site) {
                line.is_stalled = [false; 2];
            } else if let (Some(edge), Some(hub)) = (self.some_node(site), self.some_node(0)) {
                self.world.connect(edge, hub);
            }
        }
    }

    fn operate(&mut self) {
        for (node, (dealer, _)) in self.clients.clone() {
            let id = |kind| format!("{kind}-{node}-{}", self.step);
            let command = match self.rng.random_range(0..16) {
                0..3 if site_of(node) > 0 => format!("push {0} jobs {0}", id('j')),
                3..6 => format!("publish {0} t {0}", id('t')),
                6 => {
                    let topic = format!("v{}", self.rng.random_range(10..40));
                    let value = if self.rng.random_bool(0.2) {
                        String::new()
                    } else {
                        id('v')
                    };
                    self.writes.entry(topic.clone()).or_default().push((
                        self.step,
                        id('v'),
                        value.clone(),
                    ));
                    format!("publish {} {topic} {value}", id('v'))
                }
                _ => continue,
            };
            self.world.send(dealer, &format!("$zmesh.{command}"));
        }
    }

    fn disturb(&mut self) {
        let site = self.rng.random_range(0..3);
        let until = self.step + [2, 10, 40, 260][self.rng.random_range(0..4)];
        match (self.rng.random_range(0..60), self.some_node(site)) {
            (0 | 1, Some(node)) if self.world.lines.contains_key(&site) => {
                self.world.cut(node);
                self.down_until[site] = until;
            }
            (2 | 3, Some(node)) if self.world.lines.contains_key(&site) => {
                self.world.line(node).is_stalled[self.rng.random_range(0..2)] = true;
                self.down_until[site] = until;
            }
            (4, Some(node)) if self.next_kill[site] <= self.step => {
                self.clients.remove(&node);
                self.world.restart(node);
                self.next_kill[site] = self.step + RECOVERY;
            }
            _ => {}
        }
    }

    fn observe(&mut self) {
        for (node, (dealer, subscriber)) in self.clients.clone() {
            let acks = self
                .world
                .read(dealer)
                .into_iter()
                .filter(|it| it.starts_with("$zmesh.pu"));
            self.acked
                .extend(acks.map(|it| it.split(' ').nth(1).unwrap().into()));
            for message in self.world.read(subscriber) {
                let view = self.views.entry(node).or_default();
                match split(&message) {
                    ("t", id) => {
                        let (origin, step) = origin_of(id);
                        let before = self.positions.insert((node, origin), step);
                        assert!(
                            before < Some(step),
                            "{node} got {id} after {before:?} at {}",
                            self.step
                        );
                    }
                    (topic, "") => _ = view.remove(topic),
                    (topic, _) => _ = view.insert(topic.into(), message.clone()),
                }
            }
        }
    }

    fn check_tasks(&mut self) {
        let node = self.some_node(0).unwrap();
        let worker = self.world.dealer(node, "$zmesh.work jobs 10000");
        let (tasks, mut last) = (self.world.finish(worker), BTreeMap::new());
        for id in self.acked.iter().filter(|it| it.starts_with('j')) {
            assert!(tasks.contains(id), "{id} is lost");
        }
        assert_eq!(
            BTreeSet::from_iter(&tasks).len(),
            tasks.len(),
            "a task has entered twice"
        );
        for (origin, step) in tasks
            .iter()
            .filter(|it| self.acked.contains(*it))
            .map(|it| origin_of(it))
        {
            let before = last.insert(origin, step);
            assert!(
                before < Some(step),
                "task {step} of {origin} follows {before:?}"
            );
        }
    }

    fn check_values(&mut self) {
        let nodes = [0, 1, 2].map(|it| self.some_node(it).unwrap());
        let values = self.world.get(nodes[0], "v");
        nodes[1..]
            .iter()
            .for_each(|it| assert_eq!(self.world.get(*it, "v"), values, "at {it}"));
        for node in self.clients.keys() {
            assert!(
                self.views[node].values().eq(&values),
                "at {node}: {:?} for {values:?}",
                self.views[node]
            );
        }
        for (topic, writes) in &self.writes {
            let value = values
                .iter()
                .map(|it| split(it))
                .find(|it| it.0 == topic)
                .map_or("", |it| it.1);
            let Some(last) = writes.iter().rfind(|it| self.acked.contains(&it.1)) else {
                continue;
            };
            let may_win = |it: &&(u32, String, String)| {
                it.0 + CLOCK_ERROR >= last.0 || !self.acked.contains(&it.1)
            };
            assert!(
                writes.iter().filter(may_win).any(|it| it.2 == value),
                "{topic} is {value:?} after {writes:?}"
            );
        }
    }
}
