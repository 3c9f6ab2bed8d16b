//! A publisher resends each value at the next node until it is acked, during overlapping cuts and
//! kills. No subscriber goes back, and all end with the last values.

use std::collections::BTreeMap;
use std::time::Duration;

use chaos_tests::sim::dice::Dice;
use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::patterns::Socket;
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::watch::ClientAt;
use chaos_tests::sim::world::World;

use super::first_seed;
use super::scripts::Mesh;

const NODES: usize = 5;
const TURN: Duration = Duration::from_millis(10);
const RESEND_AFTER: Duration = Duration::from_millis(500);

/// Each topic gets this many values, one after the ack of the other.
const VALUES: usize = 4;

#[derive(Default)]
struct Topic {
    acked: usize,
    attempts: usize,
    due: Duration,
    history: Vec<String>,
}

struct Load {
    world: World,
    /// The publisher and the subscriber at each running node.
    clients: BTreeMap<ProcessId, [ClientAt; 2]>,
    topics: Vec<Topic>,
    received: BTreeMap<(ProcessId, usize), usize>,
}

impl Load {
    fn start(seed: u64) -> Self {
        let Mesh(world) = Mesh::start_with(NODES, |plan| {
            (plan.seed, plan.values.keep) = (seed, 1);
            (plan.connection_budget, plan.node_budget) = (1 << 22, 1 << 24);
            plan.disks = DiskPlan::everywhere(NODES);
        });
        Self {
            world,
            clients: BTreeMap::new(),
            topics: Vec::new(),
            received: BTreeMap::new(),
        }
    }

    fn run(&mut self, time: Duration, adds_topics: bool) {
        let end = self.world.now + time;
        while self.world.now < end {
            self.topics.extend(adds_topics.then(Topic::default));
            self.connect();
            self.publish();
            self.read_acks();
            self.read_values();
            let next = self.world.now + TURN;
            while self.world.step(next) {}
        }
    }

    fn connect(&mut self) {
        let (ready, world) = (self.world.ready(), &mut self.world);
        self.clients.retain(|it, _| ready.contains(it));
        for at in ready {
            self.clients.entry(at).or_insert_with(|| {
                let subscriber = world.connect_subscriber(at, &["v."]);
                [world.connect(at, Socket::Dealer), subscriber]
            });
        }
    }

    fn publish(&mut self) {
        let (now, clients) = (self.world.now, Vec::from_iter(self.clients.values()));
        for (number, topic) in self.topics.iter_mut().enumerate() {
            if topic.acked == VALUES || now < topic.due {
                continue;
            }
            let (id, value) = (number * VALUES + topic.acked, topic.acked);
            let [client, _] = *clients[(id + topic.attempts) % clients.len()];
            let (verb, name) = ("$zmesh.publish".into(), format!("v.{number}"));
            let frames = [verb, id.to_string(), name, value.to_string()];
            self.world.send(client, &frames);
            // A publisher that reconnects resends at once.
            let is_hasty = topic.attempts == 0 && self.world.dice.chance(0.3);
            topic.due = now + if is_hasty { TURN } else { RESEND_AFTER };
            topic.attempts += 1;
            topic.note(now, value, "sent to", client);
        }
    }

    fn read_acks(&mut self) {
        let now = self.world.now;
        for [client, _] in self.clients.values() {
            let answers = self.world.receive(*client);
            for answer in answers.iter().filter(|it| it[0] == "$zmesh.published") {
                let id = number(&answer[1]);
                let (topic, value) = (&mut self.topics[id / VALUES], id % VALUES);
                topic.note(now, value, "acked by", *client);
                if value == topic.acked {
                    (topic.acked, topic.attempts, topic.due) = (value + 1, 0, now);
                }
            }
        }
    }

    fn read_values(&mut self) {
        for [_, client] in self.clients.values() {
            for message in self.world.receive(*client) {
                let (index, value) = (number(&message[0][2..]), number(&message[1]));
                let topic = &mut self.topics[index];
                topic.note(self.world.now, value, "received at", *client);
                let before = self.received.insert((client.0, index), value);
                assert!(before <= Some(value), "v.{index}: {:#?}", topic.history);
            }
        }
    }

    fn inject(&mut self, dice: &mut Dice) {
        let one = dice.below(NODES);
        let other = (one + 1 + dice.below(NODES - 1)) % NODES;
        let (host, kind) = (HostId(one as u16), dice.below(8));
        let Some(id) = self.world.process_at(host) else {
            self.world.start(host, false);
            return;
        };
        if kind == 7 && one > 0 {
            return self.world.kill(id);
        }
        for (from, to) in (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to))) {
            let inside = |side: &[usize]| [from, to].iter().filter(|it| side.contains(it)).count();
            let path = self.world.net.path(HostId(from as u16), HostId(to as u16));
            match kind {
                0 | 1 => path.open &= inside(&[one]) != 1,
                2 | 3 => path.open &= inside(&[one, other]) != 1,
                4 | 5 => path.open &= from == to || inside(&[one, other]) != 2,
                _ => path.open = true,
            }
        }
    }

    fn heal(&mut self) {
        self.world.end_trouble();
        for host in (0..NODES as u16).map(HostId) {
            if self.world.process_at(host).is_none() {
                self.world.start(host, false);
            }
        }
        self.run(Duration::from_secs(25), false);
    }
}

impl Topic {
    fn note(&mut self, now: Duration, value: usize, event: &str, client: ClientAt) {
        let line = format!("{now:.2?} {value} {event} {:?}", client.0);
        self.history.push(line);
    }
}

fn number(text: &[u8]) -> usize {
    std::str::from_utf8(text).unwrap().parse().unwrap()
}

#[test]
fn no_subscriber_goes_back() {
    let seed = first_seed();
    let (mut load, mut dice) = (Load::start(seed), Dice::new(seed));
    for _ in 0..6 {
        load.inject(&mut dice);
        // A shorter cut is not noticed, and an attempt that it delays can count as new.
        let time = dice.time(Duration::from_secs(2), Duration::from_secs(4));
        load.run(time, true);
    }
    load.heal();
    assert_eq!(load.clients.len(), NODES);
    for (index, topic) in load.topics.iter().enumerate() {
        for at in load.clients.keys() {
            let last = load.received.get(&(*at, index));
            assert_eq!(last, Some(&(VALUES - 1)), "{at:?}: {:#?}", topic.history);
        }
    }
}
