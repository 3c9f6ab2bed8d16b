//! Topics with kept messages: publishers that share the topics, and subscribers that come late.

use std::time::Duration;

use super::{Node, Program, Socket};
use crate::sim::Time;
use crate::sim::dice::Dice;
use crate::sim::process::ProcessId;
use crate::sim::tags::Tag;
use crate::sim::world::World;

/// The prefix of topics with kept messages. No subscriber of other patterns matches it.
pub const KEPT: &str = "v.";

/// The topics. The first two share a partition.
pub const VALUES: [&str; 6] = ["v.a 1", "v.a 2", "v.b", "v.c", "v.d", "v.e"];

/// Time between two reads of a slow subscriber. A small queue overflows in it.
const SLOW_PACE: Time = Duration::from_secs(20);

/// The parameters of topics with kept messages in a run.
#[derive(Clone, Debug)]
pub struct ValuePlan {
    /// Maximum number of publishers for each node, or 0 if the run has no such topics.
    pub writers: usize,
    /// Maximum number of subscribers for each node.
    pub readers: usize,
    /// Mean time between two messages of a publisher.
    pub every: Time,
    /// How many messages of a topic are kept.
    pub keep: u32,
}

impl ValuePlan {
    /// Random parameters. Only some runs have such topics.
    pub fn draw(dice: &mut Dice) -> Self {
        let ms = Duration::from_millis;
        Self {
            writers: dice.between(1, 2) as usize,
            readers: dice.between(1, 2) as usize,
            every: dice.time(ms(20), ms(1000)),
            keep: dice.pick(&[1, 1, 3]).unwrap_or(1),
        }
    }

    /// Parameters for runs without faults.
    pub fn calm() -> Self {
        Self {
            writers: 1,
            readers: 2,
            every: Duration::from_millis(50),
            keep: 1,
        }
    }

    /// No such topics.
    pub fn none() -> Self {
        Self {
            writers: 0,
            ..Self::calm()
        }
    }
}

/// A publisher without acks.
pub struct Writer {
    next_at: Time,
    mean: Time,
    paused: bool,
    quiet: bool,
}

impl Writer {
    /// A publisher with these parameters.
    pub fn new(plan: &ValuePlan) -> Self {
        Self {
            next_at: Time::ZERO,
            mean: plan.every,
            paused: false,
            quiet: false,
        }
    }

    fn write(&mut self, topic: usize, node: &mut Node<'_, '_>) {
        if !node.core.may_read(node.client) {
            self.paused = true;
            return;
        }
        let tag = Tag::Write(node.outside.watch.add_write(VALUES[topic], false, false));
        node.outside.watch.attempt(node.at(), tag);
        node.send(&[VALUES[topic].as_bytes(), &tag.body()]);
    }
}

impl Program for Writer {
    fn socket(&self) -> Socket {
        Socket::Pub
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        self.next_at = node.now;
    }

    fn deadline(&self) -> Option<Time> {
        (!self.quiet && !self.paused).then_some(self.next_at)
    }

    fn wake(&mut self, now: Time) {
        if std::mem::take(&mut self.paused) {
            self.next_at = self.next_at.max(now);
        }
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        let topic = node.outside.dice.below(VALUES.len());
        self.write(topic, node);
        self.next_at = node.now + node.outside.dice.wait(self.mean);
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
    }

    fn send_final_round(&mut self, node: &mut Node<'_, '_>) {
        (0..VALUES.len()).for_each(|topic| self.write(topic, node));
    }
}

/// A subscriber of all topics with kept messages.
pub struct Reader {
    /// Time between two reads, or zero to read immediately.
    pace: Time,
    /// Whether any node keeps more than one message of a topic.
    has_history: bool,
    read_at: Option<Time>,
    /// Since when the node has had messages that a slow subscriber has not read.
    unread_since: Option<Time>,
}

impl Program for Reader {
    fn socket(&self) -> Socket {
        Socket::Sub
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        let histories = Vec::from_iter(self.has_history.then(|| KEPT.into()));
        node.outside.watch.watches(node.at(), histories);
        let subscribed = node.core.subscribe(node.client, KEPT.as_bytes(), node.now);
        if let Err(error) = subscribed {
            let text = error.to_string();
            node.outside.watch.refused(node.process, &text);
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.read_at
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now + self.pace);
        if !self.pace.is_zero() {
            self.unread_since.get_or_insert(now);
        }
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.read_at = None;
        let since = self.unread_since.take().unwrap_or(node.now);
        let waited = node.now.saturating_sub(since);
        node.take_all(|message, node| node.outside.watch.changed(node.at(), message, waited));
    }

    fn wind_down(&mut self, now: Time) {
        (self.pace, self.read_at) = (Time::ZERO, Some(now));
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}

impl World {
    /// Connects publishers and subscribers of topics with kept messages to a node.
    pub(super) fn open_values(&mut self, at: ProcessId) {
        let plan = self.plan.values.clone();
        if plan.writers == 0 {
            return;
        }
        for _ in 0..self.dice.between(0, plan.writers as u64) {
            if self.knows_rules(at) {
                self.open_program(at, Box::new(Writer::new(&plan)));
            }
        }
        for _ in 0..self.dice.between(0, plan.readers as u64) {
            self.open_reader(at);
        }
    }

    /// Connects a subscriber of all topics with kept messages.
    pub(super) fn open_reader(&mut self, at: ProcessId) {
        let is_slow = self.plan.writes.writers > 0 && self.dice.chance(self.plan.slow_subscribers);
        let pace = if is_slow { SLOW_PACE } else { Time::ZERO };
        let has_history = self.plan.values.keep > 1 || !self.plan.site.rules.is_empty();
        let reader = Reader {
            pace,
            has_history,
            read_at: None,
            unread_since: None,
        };
        self.open_program(at, Box::new(reader));
    }

    /// Whether a node is certain to know the rule of the values: from its settings, or its mesh.
    pub(super) fn knows_rules(&self, id: ProcessId) -> bool {
        let lacks_rules = self
            .plan
            .site
            .rules
            .contains(&(self.processes[&id].host, None));
        !lacks_rules || self.round.established.contains(&id)
    }
}
