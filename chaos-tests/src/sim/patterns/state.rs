//! Acked values: publishers that write and delete them, and readers that get them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::acked::answer_of;
use super::followers::FOLLOWED;
use super::values::KEPT;
use super::{Node, Program, Socket};
use crate::oracle::{Get, Id, Kind};
use crate::sim::Time;
use crate::sim::dice::Dice;
use crate::sim::rounds::REPAIR;
use crate::sim::tags::Tag;
use crate::sim::world::World;

/// The prefix of the topics. Two digits follow.
const STATE: &str = "v.s";

/// The number of topics.
const STATES: usize = 24;

/// A publisher resends a write only for this long, because nodes soon forget its id.
const GIVE_UP: Time = Duration::from_secs(30);

/// Maximum number of unacked writes of a publisher.
const MAX_OPEN: usize = 10;

/// Mean time between two gets of a reader.
const GET_EVERY: Time = Duration::from_secs(2);

/// The number of nodes at which new readers check the values in the end.
const FINAL_READERS: usize = 3;

/// Time in which they must have the values.
const FINAL_READING: Time = Duration::from_secs(3);

/// After this time, the nodes no longer wait for lost hosts.
const LOST_FOR_GOOD: Time = Duration::from_secs(610);

/// The parameters of acked values in a run.
#[derive(Clone, Debug)]
pub struct WritePlan {
    /// Number of publishers in the mesh, or 0 if the run has no acked values.
    pub writers: usize,
    /// Mean time between two writes of a publisher.
    pub every: Time,
    /// Time without an answer after which a publisher resends.
    pub timeout: Time,
    /// Share of the writes that repeat an acked one, with its id.
    pub repeats: f64,
    /// Whether the publishers write to topics with followers, instead of those that clients get.
    pub has_followers: bool,
}

impl WritePlan {
    /// Random parameters.
    pub fn draw(dice: &mut Dice) -> Self {
        let ms = Duration::from_millis;
        Self {
            writers: dice.between(1, 4) as usize,
            every: dice.time(ms(100), ms(1000)),
            timeout: dice.time(ms(500), ms(8000)),
            repeats: dice.pick(&[0.0, 0.2]).unwrap_or(0.0),
            has_followers: false,
        }
    }

    /// Parameters for runs without faults.
    pub fn calm() -> Self {
        Self {
            writers: 2,
            every: Duration::from_millis(100),
            timeout: Duration::from_secs(5),
            repeats: 0.3,
            has_followers: false,
        }
    }

    /// No acked values.
    pub fn none() -> Self {
        Self {
            writers: 0,
            ..Self::calm()
        }
    }

    fn topic_name(&self, topic: usize) -> String {
        match self.has_followers {
            true => FOLLOWED[topic * FOLLOWED.len() / STATES].0.into(),
            false => format!("{STATE}{topic:02}"),
        }
    }
}

/// A write, as its publisher remembers it.
#[derive(Clone, Copy, Debug)]
struct Sent {
    id: Id,
    topic: usize,
    deletes: bool,
    at: Time,
}

/// A publisher that writes and deletes values with acks. It connects to another node when its own
/// one is gone. It abandons one topic after the other, so that no later write hides a loss.
struct Writer {
    number: u32,
    plan: WritePlan,
    /// The beginning and the length of all rounds of faults.
    trouble: (Time, Time),
    open: BTreeMap<Id, Sent>,
    acked: VecDeque<Sent>,
    next_at: Time,
    resend_at: Time,
    read_at: Option<Time>,
    moves: bool,
    quiet: bool,
}

impl Writer {
    fn write(&mut self, node: &mut Node<'_, '_>) {
        let (now, dice) = (node.outside.now, &mut node.outside.dice);
        self.acked.retain(|it| now < it.at + GIVE_UP);
        if !self.acked.is_empty() && dice.chance(self.plan.repeats) {
            return self.send(self.acked[dice.below(self.acked.len())], node);
        }
        let progress = (now - self.trouble.0).div_duration_f64(self.trouble.1);
        // Most topics keep their value until a get has read it without a fault.
        let progress = if node.outside.watch.is_repairing {
            1.0
        } else {
            progress
        };
        let first = (progress.min(1.0) * 0.8 * STATES as f64) as usize;
        let deletions = if self.plan.has_followers { 0.03 } else { 0.25 };
        let (topic, deletes) = (first + dice.below(STATES - first), dice.chance(deletions));
        let id = (node.outside.watch).add_write(&self.plan.topic_name(topic), true, deletes);
        let sent = Sent {
            id,
            topic,
            deletes,
            at: now,
        };
        if self.open.is_empty() {
            self.resend_at = node.now + self.plan.timeout;
        }
        self.open.insert(id, sent);
        self.send(sent, node);
    }

    fn resend(&mut self, node: &mut Node<'_, '_>) {
        self.resend_at = node.now + self.plan.timeout;
        self.open.retain(|_, it| node.outside.now < it.at + GIVE_UP);
        for sent in self.open.values() {
            if node.core.may_read(node.client) {
                self.send(*sent, node);
            }
        }
    }

    fn send(&self, sent: Sent, node: &mut Node<'_, '_>) {
        let (tag, topic) = (Tag::Write(sent.id), self.plan.topic_name(sent.topic));
        node.outside.watch.attempt(node.at(), tag);
        let id = sent.id.to_be_bytes();
        let value = if sent.deletes { Vec::new() } else { tag.body() };
        let frames = [&b"$zmesh.publish"[..], &id, topic.as_bytes(), &value];
        node.send_as(format!("writer {}", self.number).as_bytes(), &frames);
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (id, is_ack) = answer_of(message, "$zmesh.published")?;
        if is_ack {
            self.acked.extend(self.open.remove(&id));
        }
        (node.outside.watch).answered(node.at(), Tag::Write(id), is_ack)
    }
}

impl Program for Writer {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.moves, self.read_at, self.next_at) = (false, None, node.now);
        self.resend(node);
    }

    fn deadline(&self) -> Option<Time> {
        let next = (!self.quiet).then_some(self.next_at);
        let again = (!self.open.is_empty() && !self.moves).then_some(self.resend_at);
        [next, again, self.read_at].into_iter().flatten().min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            node.take_all(|message, node| self.take(message, node));
        }
        if !self.open.is_empty() && self.resend_at <= node.now && !self.moves {
            // Each new connection may exceed the node's budget by its reserve.
            self.moves = node.outside.dice.chance(0.5) && node.core.may_read(node.client);
            if !self.moves {
                self.resend(node);
            }
        }
        if !self.quiet && self.next_at <= node.now {
            self.next_at = node.now + node.outside.dice.wait(self.plan.every);
            if self.open.len() < MAX_OPEN && node.core.may_read(node.client) {
                self.write(node);
            }
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
        self.open.clear();
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}

    fn needs_rules(&self) -> bool {
        true
    }

    fn switches_node(&self) -> bool {
        self.moves
    }

    fn outlives_connection(&self) -> bool {
        true
    }
}

/// A DEALER socket that gets all values when it connects, and then from time to time.
#[derive(Default)]
struct Getter {
    every: Time,
    open: Option<Get>,
    next_at: Option<Time>,
    read_at: Option<Time>,
    quiet: bool,
}

impl Getter {
    fn ask(&mut self, node: &mut Node<'_, '_>) {
        let get = self.open.insert(Get::default());
        (get.at, get.prefix) = (node.outside.now, KEPT.into());
        self.next_at = None;
        node.send(&[b"$zmesh.get", KEPT.as_bytes()]);
    }

    fn take(&mut self, parts: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (mut get, me, watch) = (self.open.take()?, node.at(), &mut node.outside.watch);
        match parts {
            [verb, message @ ..] if verb == "$zmesh.value" => {
                let change = watch.change_of(message)?;
                let values = &mut self.open.insert(get).values;
                values.insert(change.topic, change.value?);
                return Some(());
            }
            [verb, ..] if verb == "$zmesh.end" => {
                get.ended = node.outside.now;
                watch.trace(|| format!("{me:?}: {get:?}"));
                watch.history.gets.push(get);
            }
            [verb, ..] if verb == "$zmesh.error" => {}
            _ => return None,
        }
        self.next_at = Some(node.now + node.outside.dice.wait(self.every));
        Some(())
    }
}

impl Program for Getter {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        self.ask(node);
    }

    fn deadline(&self) -> Option<Time> {
        let next = self.next_at.filter(|_| !self.quiet);
        next.into_iter().chain(self.read_at).min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.read_at = None;
        node.take_all(|message, node| self.take(message, node));
        if self.deadline().is_some_and(|at| at <= node.now) {
            self.ask(node);
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}

impl World {
    /// Creates the publishers of acked values, which then connect to a node.
    pub fn open_writers(&mut self) {
        if self.plan.writes.has_followers {
            self.open_followers();
        }
        for number in 0..self.plan.writes.writers as u32 {
            self.reconnecting.push(Box::new(Writer {
                number,
                plan: self.plan.writes.clone(),
                trouble: (self.now, (self.plan.trouble + REPAIR) * self.plan.rounds),
                open: BTreeMap::new(),
                acked: VecDeque::new(),
                next_at: Time::ZERO,
                resend_at: Time::MAX,
                read_at: None,
                moves: false,
                quiet: false,
            }));
        }
    }

    /// Connects some readers of acked values to a node.
    pub(super) fn open_state_readers(&mut self, at: super::ProcessId) {
        if self.plan.writes.writers == 0 || self.plan.writes.has_followers {
            return;
        }
        if self.dice.chance(0.7) {
            self.open_reader(at);
        }
        if self.dice.chance(0.5) {
            self.open_getter(at, GET_EVERY);
        }
    }

    /// Connects a client that gets all values, with this mean time between two gets.
    pub fn open_getter(&mut self, at: super::ProcessId, every: Time) {
        let getter = Getter {
            every,
            ..Getter::default()
        };
        self.open_program(at, Box::new(getter));
    }

    /// Lets a client get the values once, before the next round allows it to miss some.
    pub(in crate::sim) fn get_values(&mut self) {
        let (ready, gets) = (self.ready(), self.watch.history.gets.len());
        if let Some(at) = self
            .dice
            .pick(&ready)
            .filter(|_| self.plan.writes.writers > 0)
        {
            let now = self.now;
            self.open_getter(at, LOST_FOR_GOOD);
            self.run_until(FINAL_READING, |world| {
                world.watch.history.gets[gets..]
                    .iter()
                    .any(|it| it.at >= now)
            });
        }
    }

    /// Gets fail and subscribers wait until the values of lost hosts count as lost.
    pub(in crate::sim) fn await_losses(&mut self) {
        self.run_until(LOST_FOR_GOOD, |world| {
            world.processes.values().all(|it| {
                let router = it.data.as_ref().map(|it| it.core.router());
                !it.awaits_lost_hosts() && router.is_none_or(|it| !it.awaits_values())
            })
        });
        self.run(FINAL_READING);
    }

    /// Lets new readers fetch the values.
    pub fn read_values(&mut self) {
        if self.plan.writes.writers + self.plan.values.writers == 0 {
            return;
        }
        self.await_losses();
        if self.plan.writes.has_followers {
            return self.await_followers();
        }
        let (ready, gets) = (self.ready(), self.watch.history.gets.len());
        for _ in 0..FINAL_READERS {
            if let Some(at) = self.dice.pick(&ready) {
                self.open_reader(at);
                self.open_getter(at, GET_EVERY);
            }
        }
        self.run(FINAL_READING);
        if self.watch.history.gets.len() < gets + FINAL_READERS {
            let text = "a get has failed in an idle mesh".into();
            self.watch.report(Kind::Unanswered, text);
        }
    }
}
