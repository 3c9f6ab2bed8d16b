//! Followers, which read topics from a cursor, and the runs that have them.

use bytes::Bytes;
use zmesh_core::settings::{TopicOrder, TopicRule};

use super::acked::AckedPlan;
use super::groups::GroupPlan;
use super::state::WritePlan;
use super::tasks::TaskPlan;
use super::values::{KEPT, ValuePlan};
use super::{Node, Program, Socket};
use crate::oracle::{self, Kind, Page};
use crate::sim::Time;
use crate::sim::dice::Dice;
use crate::sim::plan::{Fault, Plan};
use crate::sim::world::World;

/// The prefix of the followed topics.
pub(in crate::sim) const FOLLOWED_PREFIX: &str = "f.";

/// The followed topics, each with its `keep` and `keep-for`. Publishers abandon them in this order.
pub(super) const FOLLOWED: [(&str, u32, Option<Time>); 8] = [
    ("f.a", 1000, None),
    ("f.b", 1, None),
    ("f.c", 1000, Some(Time::from_secs(2))),
    ("f.d 1", 3, None),
    ("f.d 2", 3, None),
    ("f.e", 1, None),
    ("f.f", 10, Some(Time::from_secs(5))),
    ("f.g", 1000, None),
];

/// The prefixes of the followed topics that are feeds.
const FEEDS: [&str; 4] = ["f.a", "f.c", "f.d", "f.e"];

/// The mean time in which a follower reloads its state after a gap, and reads nothing.
const RELOAD: Time = Time::from_secs(3);

/// The mean pauses of a topic's followers between an answer and their next read.
const PAUSES: [Time; 3] = [Time::ZERO, Time::from_secs(2), Time::from_secs(30)];

/// The time in which all followers must get an answer in an idle mesh.
const FINAL_READING: Time = Time::from_secs(15);

impl Plan {
    /// A run with the faults of this one, in which followers replace most other clients.
    pub fn with_followers(mut self) -> Self {
        self.writes = WritePlan {
            has_followers: true,
            ..WritePlan::draw(&mut Dice::new(self.seed ^ 0xf011_0e25))
        };
        self.applications.clear();
        (self.tasks, self.groups) = (TaskPlan::none(), GroupPlan::none());
        (self.acked, self.values) = (AckedPlan::none(), ValuePlan::none());
        (self.backlog, self.budgets, self.trial) = Default::default();
        (self.requests.requesters, self.publish_every) = (0, Time::from_secs(2));
        self
    }

    /// Adds the rules of the followed topics, if the run has followers.
    pub(in crate::sim) fn add_followed_rules(&self, rules: &mut Vec<TopicRule>) {
        // A lowered budget may evict the followed topics, but not the values that gets must find.
        if let Some(kept) = rules.iter_mut().find(|it| it.prefix == KEPT) {
            kept.is_protected |= self.writes.has_followers;
        }
        for (topic, keep, keep_for) in FOLLOWED {
            if self.writes.has_followers && rules.iter().all(|it| it.prefix != topic[..3]) {
                let (order, rule) = (TopicOrder::Topic, TopicRule::new(&topic[..3]));
                rules.push(TopicRule {
                    order,
                    keep,
                    keep_for,
                    is_feed: FEEDS.contains(&&topic[..3]),
                    ..rule
                });
            }
        }
    }
}

/// A DEALER socket that follows one topic, and sometimes takes its cursor to another node.
#[derive(Default)]
struct Follower {
    /// The follower's position in the history.
    index: usize,
    topic: &'static str,
    cursor: Bytes,
    pause: Time,
    reload: Time,
    asked: Time,
    next_at: Option<Time>,
    read_at: Option<Time>,
    moves: bool,
}

impl Follower {
    fn take(&mut self, parts: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (me, outside) = (node.at(), &mut node.outside);
        self.next_at = Some(node.now + outside.dice.wait(self.pause));
        self.moves = outside.dice.chance(0.1);
        let [verb, code, status, next, messages @ ..] = parts else {
            return None;
        };
        if verb == "$zmesh.error" {
            self.next_at = Some(node.now + Time::from_millis(200));
            return (code == "busy" || code == "timeout").then_some(());
        }
        let value = |it: &[Bytes]| {
            let change = outside.watch.change_of(it.get(2..)?)?;
            (change.topic == self.topic).then_some(change.value)
        };
        let page = Page {
            asked: self.asked,
            at: outside.now,
            is_gap: status == "gap",
            values: messages.chunks(4).map(value).collect::<Option<_>>()?,
        };
        self.cursor = next.clone();
        if page.is_gap {
            self.next_at = self.next_at.map(|it| it + outside.dice.wait(self.reload));
        }
        outside
            .watch
            .trace(|| format!("{me:?} follows {} to {next:?}: {page:?}", self.topic));
        outside.watch.history.followers[self.index].pages.push(page);
        Some(())
    }
}

impl Program for Follower {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        let pause = if self.cursor.is_empty() {
            Time::ZERO
        } else {
            self.pause
        };
        self.next_at = Some(node.now + node.outside.dice.wait(pause));
        (self.moves, self.read_at) = (false, None);
    }

    fn deadline(&self) -> Option<Time> {
        self.next_at.into_iter().chain(self.read_at).min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.read_at = None;
        node.take_all(|message, node| self.take(message, node));
        if self.next_at.take_if(|at| *at <= node.now).is_some() {
            self.asked = node.outside.now;
            node.send(&[b"$zmesh.read", b"id", self.topic.as_bytes(), &self.cursor]);
        }
    }

    fn wind_down(&mut self, now: Time) {
        self.pause = Time::ZERO;
        self.reload = Time::ZERO;
        self.next_at = self.next_at.map(|_| now);
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}

    fn switches_node(&self) -> bool {
        self.moves
    }

    fn outlives_connection(&self) -> bool {
        true
    }
}

impl World {
    /// Creates the followers of a run, which then connect to a node.
    pub(super) fn open_followers(&mut self) {
        let may_evict = self
            .plan
            .faults
            .iter()
            .any(|it| it.0 == Fault::ChangeBudget);
        for (topic, keep, keep_for) in FOLLOWED {
            for pause in PAUSES {
                let all = &mut self.watch.history.followers;
                let index = all.len();
                all.push(oracle::Follower {
                    topic: topic.into(),
                    keep: if may_evict { 0 } else { keep as usize },
                    keep_for,
                    pages: Vec::new(),
                });
                self.reconnecting.push(Box::new(Follower {
                    index,
                    topic,
                    pause,
                    reload: RELOAD,
                    ..Follower::default()
                }));
            }
        }
    }

    /// Waits until each follower has read its topic to the end.
    pub(super) fn await_followers(&mut self) {
        let now = self.now;
        let is_done = |it: &oracle::Follower| {
            it.pages
                .last()
                .is_some_and(|it| it.asked >= now && !it.is_gap)
        };
        if !self.run_until(FINAL_READING, |it| {
            it.watch.history.followers.iter().all(is_done)
        }) {
            let text = "a follower has got no messages in an idle mesh".into();
            self.watch.report(Kind::Unanswered, text);
        }
    }
}
