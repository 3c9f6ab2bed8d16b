//! An index of a group's messages by topic. With it, the messages of one topic go to one client of
//! the group at a time, in order.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_zmtp::frames::frames;

use super::order::Order;
use super::{State, Task};
use crate::mesh::{WorkerId, mix};
use crate::names::stem;
use crate::pubsub::subject;

/// A hash bucket of topics. A group assigns whole buckets to its clients, so that delivery can skip
/// all topics of a busy client together.
pub(in crate::queues) type Bucket = u8;

/// The hash of a topic. It is the same at all nodes.
type Topic = u64;

/// A waiting line for a group's messages. Only the next message of each topic is in a lane, and the
/// lane decides which client of the group may get it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) enum Lane {
    /// The lane for messages that were already delivered to a client of the group, and must be
    /// delivered again.
    Redelivered,
    /// No client of the group has a message of the topic in flight. So the topic's next message
    /// goes to the client that is assigned this hash bucket of topics.
    Idle(Bucket),
    /// Only this client of the group has messages of the topic in flight, so it must get the
    /// topic's next message, too.
    Held(WorkerId),
}

/// The topic of a group's message.
pub(in crate::queues) fn topic_of(body: &[u8]) -> &[u8] {
    let first = frames(body, 0..body.len()).next();
    let topic = first.and_then(|(_, range)| body.get(range));
    subject(topic.unwrap_or_default())
}

/// An index of a group's queue by topic: the ready messages, and which clients have messages in
/// flight.
///
/// **Invariant:** `heads` has the first ready message of each topic. A topic is left out while it
/// has a delayed message, or messages in flight at several clients or at an unknown one.
#[derive(Debug, Default)]
pub(in crate::queues) struct Topics {
    /// The group's ready messages, by topic and position. The value tells whether the message was
    /// delivered before.
    ready: BTreeMap<(Topic, Order), bool>,
    /// How many messages of each topic are in flight at each client of the group. The entry for
    /// `None` counts delayed messages, and those whose client is unknown.
    holders: BTreeMap<(Topic, Option<WorkerId>), u32>,
    heads: BTreeSet<(Lane, Order)>,
    /// The lanes that have gained or lost a message since the group's last round of deliveries.
    changed: BTreeSet<Lane>,
}

impl Topics {
    /// Updates the index for a message whose state changes.
    pub(super) fn update_state(&mut self, task: &Task, before: State, after: State) {
        let topic = hash(task);
        if let Some((lane, order)) = self.head(topic) {
            self.heads.remove(&(lane, order));
            self.changed.insert(lane);
        }

        if before == State::Ready {
            self.ready.remove(&(topic, task.order));
        } else if let Some(key) = holder_in(before).map(|it| (topic, it))
            && let Some(count @ 2..) = self.holders.remove(&key)
        {
            self.holders.insert(key, count - 1);
        }

        if after == State::Ready {
            self.ready.insert((topic, task.order), task.tried.is_some());
        } else if let Some(holder) = holder_in(after) {
            *self.holders.entry((topic, holder)).or_default() += 1;
        }

        if let Some((lane, order)) = self.head(topic) {
            self.heads.insert((lane, order));
            self.changed.insert(lane);
        }
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<Lane> {
        std::mem::take(&mut self.changed)
    }

    /// The positions of the messages in a lane, in order. A lane has at most one message of each
    /// topic.
    pub(super) fn heads(&self, lane: Lane) -> impl Iterator<Item = Order> {
        self.heads
            .range((lane, Order::START)..=(lane, Order::MAX))
            .map(|(_, order)| *order)
    }

    /// The client of the group that has messages in flight with the same topic as `task`.
    pub(in crate::queues) fn holder_of(&self, task: &Task) -> Option<WorkerId> {
        self.holders_of(hash(task)).next().flatten()
    }

    /// The position of the first ready message with the same topic as `task`.
    pub(in crate::queues) fn next_behind(&self, task: &Task) -> Option<Order> {
        let topic = hash(task);
        self.ready
            .range((topic, Order::START)..=(topic, Order::MAX))
            .next()
            .map(|((_, order), _)| *order)
    }

    fn holders_of(&self, topic: Topic) -> impl Iterator<Item = Option<WorkerId>> {
        let holders = self.holders.range((topic, None)..).map(|(key, _)| *key);
        holders
            .take_while(move |(other, _)| *other == topic)
            .map(|(_, holder)| holder)
    }

    fn head(&self, topic: Topic) -> Option<(Lane, Order)> {
        let ((_, order), is_redelivered) = self
            .ready
            .range((topic, Order::START)..=(topic, Order::MAX))
            .next()?;
        let mut holders = self.holders_of(topic);
        let lane = match (holders.next(), holders.next()) {
            (Some(None), _) | (_, Some(_)) => return None,
            _ if *is_redelivered => Lane::Redelivered,
            (Some(Some(holder)), None) => Lane::Held(holder),
            (None, None) => Lane::Idle(topic as Bucket),
        };
        Some((lane, *order))
    }
}

/// Returns `Some` if a group's message in this state restricts the delivery of later messages of
/// its topic. The inner value is the client that has the message, or `None` if the message is
/// delayed or its client is unknown.
fn holder_in(state: State) -> Option<Option<WorkerId>> {
    match state {
        State::Given(worker_id, _) => Some(worker_id),
        State::Later(_) | State::Delayed(_) | State::Reserved(..) => Some(None),
        State::Uncommitted | State::Ready | State::Dead => None,
    }
}

fn hash(task: &Task) -> Topic {
    // The topic of a single frame ends at its first space, as that of a last value does.
    let topic = match frames(&task.body, 0..task.body.len()).nth(1) {
        Some(_) => topic_of(&task.body),
        None => stem(topic_of(&task.body)),
    };
    let word = |bytes: &[u8]| bytes.iter().fold(0, |all, it| all << 8 | u64::from(*it));
    let words = topic.chunks(size_of::<u64>()).map(word);
    words.fold(topic.len() as u64, |all, it| mix(mix(all) ^ it))
}
