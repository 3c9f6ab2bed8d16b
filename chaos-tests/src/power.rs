//! `chaos-tests power`: kills all nodes of a mesh under load, again and again, and restarts them in
//! a random order. No acked task or value may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::live::socket::{Message, connect, receive};
use crate::live::stored::{KEPT, StoredMesh};
use crate::live::wait::TIMEOUT;
use crate::seed::seed;

/// The worker takes the tasks of the first half at once, and the others only in the end.
const QUEUES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const TOPICS: u64 = 50;

/// Unacked messages. Those of one topic never overlap, because it has only one of them.
const WINDOW: usize = 200;

/// The arguments of `chaos-tests power`.
#[derive(Debug, clap::Args)]
pub struct PowerArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    pub nodes: usize,
    /// How often they are killed
    #[arg(long, default_value_t = 100)]
    pub rounds: usize,
}

/// What the clients have sent and received. A message's id is its number, and so is its body.
#[derive(Default)]
struct Ledger {
    next: u64,
    /// Unacked messages, each with its topic if it is a value. They are resent after a restart.
    unacked: BTreeMap<u64, Option<String>>,
    acks: usize,
    tasks: BTreeSet<u64>,
    values: BTreeMap<String, u64>,
    /// The delivered tasks, and those that came without a mark.
    delivered: BTreeSet<u64>,
    unmarked: BTreeSet<u64>,
    deliveries: usize,
}

/// Runs all rounds, and prints the result.
pub fn run(args: &PowerArgs) -> Result<()> {
    let mut stored = StoredMesh::start(args.nodes, &[]);
    let (mut ledger, mut rng) = (Ledger::default(), StdRng::seed_from_u64(seed()));
    let (context, mut order) = (zmq::Context::new(), Vec::from_iter(0..args.nodes));
    for round in 1..=args.rounds + 1 {
        let endpoint = [stored.mesh.nodes[order[0]].endpoint()];
        let client = context.socket(zmq::DEALER)?;
        client.set_identity(b"power")?;
        client.set_linger(0)?;
        client.connect(&endpoint[0])?;
        let checked = ledger.check_values(&connect(&context, zmq::DEALER, &endpoint));
        checked.with_context(|| format!("in round {round}"))?;
        if round > args.rounds {
            ledger.finish(&client)?;
            break;
        }
        let acks = rng.random_range(WINDOW..10 * WINDOW);
        ledger.load(&client, acks, round % 2 == 0)?;
        stored.kill_all();
        // These acks were sent before the kill, so they count.
        while let Some(message) = receive(&client, std::time::Duration::ZERO) {
            ledger.handle(&client, &message)?;
        }
        drop(client);
        order.shuffle(&mut rng);
        stored.start_all(order.clone());
    }
    println!(
        "{} nodes, {} rounds: none of {} acked tasks and {} acked values lost; \
         {} marked duplicates",
        args.nodes,
        args.rounds,
        ledger.tasks.len(),
        ledger.acks - ledger.tasks.len(),
        ledger.deliveries - ledger.delivered.len()
    );
    Ok(())
}

impl Ledger {
    /// Resends what is unacked, and sends more until this many acks have arrived. New owners
    /// deliver only after some seconds: `with_work` waits for that.
    fn load(&mut self, client: &zmq::Socket, acks: usize, with_work: bool) -> Result<()> {
        self.resume(client, &QUEUES[..QUEUES.len() / 2])?;
        let before = self.deliveries;
        if with_work {
            self.next = (self.next + 1).next_multiple_of(QUEUES.len() as u64);
            self.unacked.insert(self.next, None);
            self.send(client, self.next)?;
        }
        while with_work && self.deliveries == before {
            self.handle(client, &receive(client, TIMEOUT).context("no task")?)?;
        }
        let end = self.acks + acks;
        while self.acks < end {
            while self.unacked.len() < WINDOW {
                self.next += 1;
                let topic = Some(format!("{KEPT}{}", self.next / 5 % TOPICS));
                let is_value =
                    self.next.is_multiple_of(5) && self.unacked.values().all(|it| *it != topic);
                self.unacked.insert(self.next, topic.filter(|_| is_value));
                self.send(client, self.next)?;
            }
            self.handle(client, &receive(client, TIMEOUT).context("no ack")?)?;
        }
        Ok(())
    }

    fn resume(&self, client: &zmq::Socket, queues: &[&str]) -> Result<()> {
        for queue in queues {
            client.send_multipart(["$zmesh.work", queue, "100"], 0)?;
        }
        let mut unacked = self.unacked.keys();
        unacked.try_for_each(|number| self.send(client, *number))
    }

    fn send(&self, client: &zmq::Socket, number: u64) -> Result<()> {
        let (id, queue) = (number.to_string(), QUEUES[number as usize % QUEUES.len()]);
        let message = match &self.unacked[&number] {
            Some(topic) => ["$zmesh.publish", &id, topic, &id],
            None => ["$zmesh.push", &id, queue, &id],
        };
        Ok(client.send_multipart(message, 0)?)
    }

    fn handle(&mut self, client: &zmq::Socket, message: &Message) -> Result<()> {
        let frames = Vec::from_iter(message.iter().map(|it| String::from_utf8_lossy(it)));
        ensure!(frames[0] != "$zmesh.error", "{frames:?}");
        let number = frames[1].parse()?;
        if frames[0].starts_with('$') {
            self.acks += 1;
            match self.unacked.remove(&number).context("a second ack")? {
                Some(topic) => drop(self.values.insert(topic, number)),
                None => drop(self.tasks.insert(number)),
            }
            return Ok(());
        }
        let is_marked = frames[0].contains('.');
        ensure!(
            is_marked || self.unmarked.insert(number),
            "task {number} came twice without a mark"
        );
        self.deliveries += 1;
        self.delivered.insert(number);
        // After a kill, nobody receives it.
        let _ = client.send_multipart([b"$zmesh.done", &message[0][..]], zmq::DONTWAIT);
        Ok(())
    }

    /// Each topic must have its last acked value, or the unacked one after it.
    fn check_values(&self, reader: &zmq::Socket) -> Result<()> {
        reader.send_multipart(["$zmesh.get", KEPT], 0)?;
        let mut found = BTreeMap::<String, u64>::new();
        loop {
            let message = receive(reader, TIMEOUT).context("the get has no end")?;
            match &Vec::from_iter(message.iter().map(|it| String::from_utf8_lossy(it)))[..] {
                [kind, topic, value] if kind == "$zmesh.value" => {
                    found.insert(topic.to_string(), value.parse()?);
                }
                [kind, ..] if kind == "$zmesh.end" => break,
                other => bail!("the get has failed: {other:?}"),
            }
        }
        for (topic, acked) in &self.values {
            let found = found.get(topic);
            ensure!(found >= Some(acked), "{topic} has {found:?} after {acked}");
        }
        Ok(())
    }

    /// Takes all tasks.
    fn finish(&mut self, client: &zmq::Socket) -> Result<()> {
        self.resume(client, &QUEUES)?;
        let start = Instant::now();
        while !self.unacked.is_empty() || self.delivered.len() < self.tasks.len() {
            let Some(message) = receive(client, TIMEOUT) else {
                let lost = Vec::from_iter(self.tasks.difference(&self.delivered));
                bail!(
                    "after {:?}, these tasks are lost: {lost:?}",
                    start.elapsed()
                );
            };
            self.handle(client, &message)?;
        }
        Ok(())
    }
}
