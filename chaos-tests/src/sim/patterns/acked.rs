//! Acked publishing: publishers that resend each message until it is acked, also through another
//! node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::{Node, Program, Socket};
use crate::oracle::Id;
use crate::sim::Time;
use crate::sim::clients::TOPICS;
use crate::sim::dice::Dice;
use crate::sim::process::Process;
use crate::sim::tags::Tag;
use crate::sim::world::World;

/// Maximum number of unanswered messages of a publisher.
const MAX_OPEN: usize = 50;

/// After this time, a publisher gives up an unacked message, because nodes soon forget who has
/// received it.
const GIVE_UP: Time = Duration::from_secs(60);

/// Maximum time before a publisher resends.
const LONGEST_TIMEOUT: Time = Duration::from_secs(15);

/// The parameters of acked publishing in a run.
#[derive(Clone, Debug)]
pub struct AckedPlan {
    /// Number of publishers in the mesh, or 0 if the run has no acked publishing.
    pub publishers: usize,
    /// Mean time between two messages of a publisher.
    pub every: Time,
    /// Time without an answer after which a publisher resends.
    pub patience: Time,
}

impl AckedPlan {
    /// Random parameters. Only some runs have acked publishing.
    pub fn draw(dice: &mut Dice) -> Self {
        let ms = Duration::from_millis;
        Self {
            publishers: dice.between(1, 4) as usize,
            every: dice.time(ms(20), ms(500)),
            patience: dice.time(ms(200), ms(10_000)),
        }
    }

    /// Parameters that cause no resends without faults.
    pub fn calm() -> Self {
        Self {
            publishers: 3,
            every: Duration::from_millis(50),
            patience: Duration::from_secs(10),
        }
    }

    /// No acked publishing.
    pub fn none() -> Self {
        Self {
            publishers: 0,
            ..Self::calm()
        }
    }
}

/// A client that publishes numbered messages and expects an answer for each. It connects to another
/// node when its own one is gone.
pub struct AckedPublisher {
    /// Its routing id, which is the same at each node.
    number: u32,
    mean: Time,
    /// Unacked messages, with their topic and the time when they were first sent.
    open: BTreeMap<Id, (usize, Time)>,
    /// Unacked messages that wait in the socket to be resent.
    unsent: BTreeSet<Id>,
    next_at: Time,
    /// If no answer arrives until then, it resends.
    patient_until: Time,
    patience: Time,
    /// Whether it changes its node.
    moves: bool,
    /// Since when it can read.
    read_at: Option<Time>,
    /// Whether it is throttled.
    paused: bool,
    quiet: bool,
}

impl AckedPublisher {
    /// A publisher with a unique number.
    pub fn new(number: u32, plan: &AckedPlan) -> Self {
        Self {
            number,
            mean: plan.every,
            open: BTreeMap::new(),
            unsent: BTreeSet::new(),
            next_at: Time::ZERO,
            patient_until: Time::MAX,
            patience: plan.patience,
            moves: false,
            read_at: None,
            paused: false,
            quiet: false,
        }
    }

    /// Publishes a new message. Returns `false` if the publisher is throttled.
    fn publish(&mut self, topic: usize, node: &mut Node<'_, '_>) -> bool {
        if !node.core.may_read(node.client) {
            self.paused = true;
            return false;
        }
        let id = node.outside.watch.publishes(node.at(), TOPICS[topic], true);
        if self.open.is_empty() {
            self.patient_until = node.now + self.patience;
        }
        self.open.insert(id, (topic, node.outside.now));
        self.send(id, topic, node);
        true
    }

    fn send(&self, id: Id, topic: usize, node: &mut Node<'_, '_>) {
        let (name, body) = (id.to_be_bytes(), Tag::Message(id).body());
        let frames = [
            &b"$zmesh.publish"[..],
            &name,
            TOPICS[topic].as_bytes(),
            &body,
        ];
        node.send_as(&self.number.to_be_bytes(), &frames);
    }

    /// Resends all unacked messages, and doubles the time until the next resend.
    fn publish_again(&mut self, node: &mut Node<'_, '_>) {
        let now = node.outside.now;
        self.open.retain(|_, (_, since)| now < *since + GIVE_UP);
        self.unsent = self.open.keys().copied().collect();
        self.patience = (self.patience * 3 / 2).min(LONGEST_TIMEOUT);
        self.patient_until = node.now + self.patience;
        self.send_waiting(node);
    }

    /// Sends the messages that wait in the socket, as long as the node reads.
    fn send_waiting(&mut self, node: &mut Node<'_, '_>) {
        while let Some(id) = self.unsent.first().copied() {
            if !node.core.may_read(node.client) {
                self.paused = true;
                return;
            }
            self.unsent.remove(&id);
            if let Some((topic, _)) = self.open.get(&id) {
                node.outside.watch.attempt(node.at(), Tag::Message(id));
                self.send(id, *topic, node);
            }
        }
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (id, is_ack) = answer_of(message, "$zmesh.published")?;
        node.outside
            .watch
            .answered(node.at(), Tag::Message(id), is_ack)?;
        // A refused message is resent later.
        if is_ack {
            self.open.remove(&id);
            if message.get(2)? != "0" {
                node.outside.watch.counted(id);
            }
        }
        Some(())
    }
}

/// The id in an answer to a valid command, and whether it is this ack.
pub(super) fn answer_of(message: &[Bytes], ack: &str) -> Option<(Id, bool)> {
    let (id, is_ack) = match message {
        [verb, id, ..] if verb == ack => (id, true),
        [verb, code, _, id] if verb == "$zmesh.error" && (code == "busy" || code == "timeout") => {
            (id, false)
        }
        _ => return None,
    };
    Some((Id::from_be_bytes(id[..].try_into().ok()?), is_ack))
}

impl Program for AckedPublisher {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.moves, self.paused, self.read_at) = (false, false, None);
        self.next_at = node.now + node.outside.dice.wait(self.mean);
        self.publish_again(node);
    }

    fn deadline(&self) -> Option<Time> {
        let may_publish = !self.paused && !self.quiet && self.open.len() < MAX_OPEN;
        let next = may_publish.then_some(self.next_at);
        let again = (!self.open.is_empty() && !self.moves).then_some(self.patient_until);
        [next, again, self.read_at].into_iter().flatten().min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
        if std::mem::take(&mut self.paused) {
            self.next_at = self.next_at.max(now);
        }
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            node.take_all(|message, node| self.take(message, node));
            self.send_waiting(node);
        }
        if !self.open.is_empty() && self.patient_until <= node.now && !self.moves {
            self.moves = node.outside.dice.chance(0.5);
            if !self.moves {
                self.publish_again(node);
            }
        }
        while self.deadline().is_some_and(|at| at <= node.now) && self.next_at <= node.now {
            let topic = node.outside.dice.below(TOPICS.len());
            if !self.publish(topic, node) {
                return;
            }
            self.next_at = self.next_at.max(node.now) + node.outside.dice.wait(self.mean);
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
    }

    fn send_final_round(&mut self, node: &mut Node<'_, '_>) {
        for topic in 0..TOPICS.len() {
            self.publish(topic, node);
        }
    }

    fn switches_node(&self) -> bool {
        self.moves
    }

    fn outlives_connection(&self) -> bool {
        true
    }
}

impl World {
    /// Creates the acked publishers, which then connect to a node.
    pub fn open_acked_publishers(&mut self) {
        for number in 0..self.plan.acked.publishers as u32 {
            let publisher = AckedPublisher::new(number, &self.plan.acked);
            self.reconnecting.push(Box::new(publisher));
        }
    }

    /// Takes the clients of an ended process that connect to another node.
    pub(in crate::sim) fn take_reconnecting(&mut self, process: &mut Process) {
        if let Some(data) = &mut process.data {
            let programs = std::mem::take(&mut data.programs).into_values();
            let reconnecting = programs.filter(|program| program.outlives_connection());
            self.reconnecting.extend(reconnecting);
            self.reconnecting.append(&mut data.reconnecting);
        }
    }

    /// Connects clients that have no node.
    pub(in crate::sim) fn reconnect_programs(&mut self) {
        let publishers = self.plan.acked.publishers + self.plan.writes.writers;
        if publishers == 0 && !self.plan.tasks.has_jobs && self.plan.backlog.is_empty() {
            return;
        }
        for id in self.ids() {
            let data = self.processes.get(&id).and_then(|it| it.data.as_ref());
            let programs = data.into_iter().flat_map(|data| &data.programs);
            let leavers = programs.filter(|(_, program)| program.switches_node());
            for client in leavers.map(|(client, _)| *client).collect::<Vec<_>>() {
                self.with_data(id, |data, now, it| data.close_program(client, now, it));
            }
            let data = self.processes.get_mut(&id).and_then(|it| it.data.as_mut());
            let reconnecting = data.map(|data| std::mem::take(&mut data.reconnecting));
            self.reconnecting.extend(reconnecting.into_iter().flatten());
        }
        for program in std::mem::take(&mut self.reconnecting) {
            let mut ready = self.ready();
            ready.retain(|it| !program.needs_rules() || self.knows_rules(*it));
            match self.dice.pick(&ready) {
                Some(at) => self.open_program(at, program),
                None => self.reconnecting.push(program),
            }
        }
    }
}
