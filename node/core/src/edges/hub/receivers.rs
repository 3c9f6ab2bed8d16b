//! Tracks the hub's groups and subscribers that receive the messages from one edge's outbox, and
//! lets those messages wait for an absent receiver.
//!
//! The hub's demand has three kinds of entries: prefixes whose messages the edge must store,
//! groups, and subscribers. The edge has the demand on its disk, and sends it back at the start of
//! each uplink session. So the hub learns which receivers are absent.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::demand::MAX_PREFIXES;
use super::subscribers::{self, MAX_SUBSCRIBERS};
use crate::edges::timers::{
    MAX_OUTBOX_HOLD, MAX_WAIT_STEP, MIN_RECEIVER_WAIT, MIN_WAIT_STEP, SPLIT_RECEIVER_TIMEOUT,
    SUBSCRIBER_STEADY_AFTER,
};
use crate::edges::usage::aggregates_in;
use crate::mesh::Time;
use crate::names::groups::{self, ABSENCE};
use crate::names::{Prefixes, is_reserved};
use crate::pubsub::message_key;
use crate::wire::edges::{Frame, MAX_ITEMS};

/// A hub node remembers for at most this many pairs of an edge and an absent receiver how long the
/// edge's messages have waited. Beyond that, it forgets all pairs, and later uplink sessions wait
/// the full time again.
const MAX_WAITS: usize = 100_000;

/// For how long this hub node has let the messages of each edge process wait for each absent group
/// or subscriber. The times add up across uplink sessions, or the wait would never end for an edge
/// that only connects briefly.
#[derive(Debug, Default)]
pub(super) struct Waited(BTreeMap<u128, Time>);

/// The hub's groups and subscribers that receive the messages from one edge's outbox.
///
/// Invariant: an absent receiver stays in the demand until the hub stops waiting for its return. So
/// the edge goes on storing messages for it.
#[derive(Debug, Default)]
pub(super) struct Receivers {
    /// The instance of the edge's node that sends the messages.
    node: u64,
    opened_at: Time,
    counted_until: Time,
    /// The prefixes, groups and subscribers that the hub has now, each with the time at which it
    /// appeared.
    present: BTreeMap<Bytes, Time>,
    wanted: Prefixes,
    /// The entries of the demand whose return the hub waits for. They are those that the edge
    /// remembers but the hub has not had in this uplink session, and the subscribers that have
    /// left.
    absent: BTreeMap<Bytes, Absence>,
    /// The groups that have ended at the hub. When the edge hears of that, it ends the uplink
    /// session, and makes dead letters of the messages that no other group wants.
    gone: Vec<Bytes>,
    /// All prefixes that the hub has wanted at any time in this uplink session.
    once_wanted: Prefixes,
    given_up: Prefixes,
    /// For how long absent subscribers have blocked the edge's outbox. It grows while the next
    /// message waits for one, and shrinks towards zero at other times.
    held: Time,
    /// The prefixes, groups and subscribers of the hub that the edge has been told of.
    announced: BTreeSet<Bytes>,
    is_announced: bool,
}

#[derive(Debug)]
struct Absence {
    /// A hash of the edge's process and the absent receiver. Under this key, [`Waited`] remembers
    /// across uplink sessions how long messages have waited for that receiver.
    key: u128,
    waited: Time,
    /// The edge's messages stop waiting for this subscriber once absent subscribers, taken
    /// together, have blocked the outbox for this long.
    max_hold: Time,
}

impl Receivers {
    /// Starts with the hub's prefixes, groups and subscribers as the edge remembers them.
    /// All count as absent until `set_demand` shows which ones the hub has now.
    pub(super) fn new(node: u64, announced: Vec<Bytes>, earlier: &Waited, now: Time) -> Self {
        // An aggregate stands for no receiver that could return.
        let aggregates = aggregates_in(&announced);
        let awaited = announced.iter().filter(|it| !aggregates.contains(&it[..]));
        let absent = awaited.map(|name| {
            let key = message_key(&node.to_le_bytes(), name);
            let waited = earlier.0.get(&key).copied().unwrap_or_default();
            (
                name.clone(),
                Absence {
                    key,
                    waited,
                    max_hold: MAX_OUTBOX_HOLD,
                },
            )
        });
        Self {
            node,
            opened_at: now,
            counted_until: now,
            absent: absent.collect(),
            announced: announced.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Whether the uplink session must run on each tick to count time: a receiver is absent, or
    /// absent subscribers have recently blocked the edge's outbox.
    pub(super) fn is_counting(&self) -> bool {
        !self.absent.is_empty() || !self.held.is_zero()
    }

    /// Replaces the hub's demand. Notes which groups and subscribers have left, so that their
    /// messages can be held back, and which have returned.
    pub(super) fn set_demand(&mut self, demand: &BTreeSet<Bytes>, earlier: &mut Waited, now: Time) {
        let mut before = std::mem::take(&mut self.present);
        let dated = |name: &Bytes| (name.clone(), before.remove(name).unwrap_or(now));
        self.present = demand.iter().map(dated).collect();

        for (name, since) in &before {
            if groups::parts(name).is_some() && self.announced.contains(name) {
                self.gone.push(name.clone());
            } else if subscribers::would_list(demand, name)
                && self.absent.len() < 2 * MAX_SUBSCRIBERS
            {
                let key = message_key(&self.node.to_le_bytes(), name);
                let waited = Time::ZERO;
                let was_steady = *since + SUBSCRIBER_STEADY_AFTER <= now;
                let max_hold = if was_steady {
                    2 * MAX_OUTBOX_HOLD
                } else {
                    MAX_OUTBOX_HOLD
                };
                self.absent.insert(
                    name.clone(),
                    Absence {
                        key,
                        waited,
                        max_hold,
                    },
                );
            }
        }

        self.wanted = prefixes_in(demand);
        self.once_wanted = self.once_wanted.or(&self.wanted).limited(MAX_PREFIXES);
        self.absent.retain(|name, absence| {
            let is_back = demand.contains(name) || (!is_reserved(name) && self.wanted.covers(name));
            if is_back {
                earlier.0.remove(&absence.key);
            }
            !is_back
        });
        self.gone.retain(|it| !demand.contains(it));
        self.is_announced = false;
    }

    /// Adds the elapsed time to the wait for each absent group or subscriber, and stops waiting for
    /// those that are overdue. Time in which the uplink was down does not count. `next` is the
    /// topic of the edge's next message to publish.
    pub(super) fn count_wait(
        &mut self,
        next: Option<&[u8]>,
        is_split: bool,
        earlier: &mut Waited,
        now: Time,
    ) {
        let step = (now.saturating_sub(self.counted_until)).min(MAX_WAIT_STEP);
        if step < MIN_WAIT_STEP {
            return;
        }

        self.counted_until = now;
        self.held = if next.is_some_and(|it| self.awaits_subscriber(it)) {
            self.held + step
        } else {
            self.held.saturating_sub(step)
        };
        if earlier.0.len() > MAX_WAITS {
            earlier.0.clear();
        }

        let may_end = self.opened_at + MIN_RECEIVER_WAIT <= now;
        let mut overdue = Vec::new();
        for (name, absence) in &mut self.absent {
            absence.waited += step;
            let timeout = if is_split && subscribers::prefix_in(name).is_none() {
                SPLIT_RECEIVER_TIMEOUT
            } else {
                ABSENCE
            };
            if may_end && absence.waited >= timeout + MIN_WAIT_STEP {
                earlier.0.remove(&absence.key);
                overdue.push(name.clone());
            } else {
                earlier.0.insert(absence.key, absence.waited);
            }
        }

        if !overdue.is_empty() {
            self.give_up(overdue);
        }
    }

    fn give_up(&mut self, names: Vec<Bytes>) {
        let prefixes = names.iter().filter_map(subscribers::prefix_in).collect();
        self.given_up = self.given_up.or(&prefixes).limited(MAX_PREFIXES);
        for name in names {
            self.absent.remove(&name);
            if groups::parts(&name).is_some() {
                self.gone.push(name);
            }
        }
        self.is_announced = false;
    }

    /// The changes of the hub's wanted prefixes, groups and subscribers that the edge has yet to
    /// learn.
    pub(super) fn take_change(&mut self) -> Option<Frame> {
        if self.is_announced {
            return None;
        }
        self.is_announced = true;
        // Let the edge go on storing messages for absent subscribers, but only within the prefixes
        // that it was already asked for. A subscriber's prefix can be wider than what the edge may
        // publish.
        let awaited =
            Prefixes::from_iter(self.absent_subscribers()).and(&prefixes_in(&self.announced));
        let new: BTreeSet<_> = self
            .present
            .keys()
            .chain(self.absent.keys())
            .chain(awaited.iter())
            .take(MAX_ITEMS)
            .cloned()
            .collect();
        let added: Vec<_> = new.difference(&self.announced).cloned().collect();
        let removed: Vec<_> = self.announced.difference(&new).cloned().collect();
        self.announced = new;
        if added.is_empty() && removed.is_empty() {
            return None;
        }
        Some(Frame::Subscribe { added, removed })
    }

    /// Whether an edge's message with this topic must not be published yet, because one of the
    /// hub's groups or subscribers for it is absent.
    pub(super) fn awaits(&self, topic: &[u8]) -> bool {
        let mut names = self.absent.keys().chain(&self.gone);
        self.awaits_subscriber(topic)
            || names.any(|name| match groups::parts(name) {
                Some((_, prefix)) => topic.starts_with(prefix),
                None => topic.starts_with(name) && !self.wanted.covers(topic),
            })
    }

    /// Whether all of the hub's receivers for which the edge has stored a message with this topic
    /// have gone. It is `false` if only another uplink had subscribed to the topic, because that
    /// may have been this edge's own former uplink, and no real receiver.
    pub(super) fn is_orphan(&self, topic: &[u8]) -> bool {
        !self.wanted.covers(topic)
            && (!self.once_wanted.covers(topic)
                || self.given_up.covers(topic)
                || self.misses_subscriber(topic))
    }

    fn awaits_subscriber(&self, topic: &[u8]) -> bool {
        self.absent
            .iter()
            .filter(|(_, absence)| self.held < absence.max_hold)
            .filter_map(|(name, _)| subscribers::prefix_in(name))
            .any(|it| topic.starts_with(&it))
    }

    fn misses_subscriber(&self, topic: &[u8]) -> bool {
        self.absent_subscribers().any(|it| topic.starts_with(&it))
    }

    fn absent_subscribers(&self) -> impl Iterator<Item = Bytes> {
        self.absent.keys().filter_map(subscribers::prefix_in)
    }
}

fn prefixes_in(demand: &BTreeSet<Bytes>) -> Prefixes {
    demand
        .iter()
        .filter(|it| !is_reserved(it))
        .cloned()
        .collect()
}
