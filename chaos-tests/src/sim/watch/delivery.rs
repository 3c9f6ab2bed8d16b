//! Checks of published messages: none is lost, duplicated or reordered, each topic has one order,
//! and the counters are correct.
//!
//! A message is promised to a subscriber if the subscription was ready when the message was
//! published, and if the publisher's node knew the subscriber's node. Three kinds of losses are
//! permitted: the publisher's node crashed; a node had ended its session with the subscriber's
//! node, or did not know the subscription because it was cut off; or the message was dropped and
//! counted.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::pubsub::{DropReason, Stats};

use super::{Kind, Planted, Stamp, Watch};
use crate::sim::Time;
use crate::sim::clients::{ORDERED, TOPICS, stamps};
use crate::sim::patterns::acked::FIRST;
use crate::sim::process::ProcessId;

/// Maximum time that a message needs after it was received or sent by a node.
const MAX_TRANSIT: Time = Time::from_secs(60);

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ended {
    /// It was killed, or its host was lost.
    Crashed,
    /// It left gracefully.
    Departed,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Expected {
    at: Time,
    origin: ProcessId,
    /// Whether it was resent through a node that did not know this subscription.
    is_excused: bool,
    /// Since when a matching subscription is ready.
    ready_at: Time,
}

/// The state of a subscriber.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// Its prefixes, and since when they are ready.
    pub(super) prefixes: BTreeMap<Vec<u8>, Option<Time>>,
    /// Prefixes that it unsubscribed before they were ready.
    retired: BTreeSet<Vec<u8>>,
    pub(super) expected: BTreeMap<Stamp, Expected>,
    seen: HashSet<Stamp, FixedState>,
    last: BTreeMap<(u32, u16), u32>,
    /// The last message of each publisher on topics without a common order, with its position in
    /// the global order.
    latest: BTreeMap<u32, (u64, Stamp)>,
    /// The received messages of each topic.
    pub(super) order: BTreeMap<u16, Vec<Stamp>>,
    pub(super) swapped: Option<Stamp>,
}

/// Since when one of these prefixes is ready and matches the topic of a message.
fn ready_at(prefixes: &BTreeMap<Vec<u8>, Option<Time>>, stamp: &Stamp) -> Option<Time> {
    let topic = TOPICS[usize::from(stamp.topic)].as_bytes();
    let matching = prefixes.iter().filter(|(it, _)| topic.starts_with(it));
    matching.filter_map(|(_, since)| *since).min()
}

/// A node that had a message, with the beginning and the earliest possible end of this period.
type Visit = (ProcessId, Time, Time);

/// Periods of a condition between a node and an instance.
type Times = BTreeMap<(ProcessId, Instance), Vec<(Time, Time)>>;

/// Whether the condition was true while the message was at this node or in flight.
fn was(times: &Times, (client, first, last): Visit, instance: Instance) -> bool {
    let mut times = times.get(&(client, instance)).into_iter().flatten();
    times.any(|(from, until)| *until >= first && *from <= last + MAX_TRANSIT)
}

impl Watch {
    /// Notes a new subscription. Returns `false` if it is not possible: the client has this prefix
    /// already, or may still receive a notice for an earlier subscription to it.
    pub fn subscribed(&mut self, process: ProcessId, client: ClientId, prefix: &str) -> bool {
        let reader = self.readers.entry((process, client)).or_default();
        let prefix = prefix.as_bytes();
        let fits = !reader.prefixes.contains_key(prefix) && !reader.retired.contains(prefix);
        if fits {
            reader.prefixes.insert(prefix.into(), None);
        }
        fits
    }

    /// Notes that a client unsubscribes. Messages that match no other prefix are no longer
    /// promised. Returns `false` if the client does not have this prefix.
    pub fn unsubscribed(&mut self, process: ProcessId, client: ClientId, prefix: &str) -> bool {
        let Some(reader) = self.readers.get_mut(&(process, client)) else {
            return false;
        };
        match reader.prefixes.remove(prefix.as_bytes()) {
            None => return false,
            Some(Some(_)) => {}
            Some(None) => drop(reader.retired.insert(prefix.into())),
        }
        let prefixes = &reader.prefixes;
        reader.expected.retain(|stamp, expected| {
            let since = ready_at(prefixes, stamp);
            since.inspect(|it| expected.ready_at = *it).is_some()
        });
        true
    }

    /// Notes that a client was notified that its subscription is ready.
    pub fn note_ready(&mut self, process: ProcessId, client: ClientId, prefix: &[u8]) {
        self.trace(|| {
            format!(
                "{process:?} {client:?} is ready for {}",
                prefix.escape_ascii()
            )
        });
        let reader = self.readers.get_mut(&(process, client));
        if let Some(ready) = reader.and_then(|it| it.prefixes.get_mut(prefix)) {
            *ready = ready
                .or(Some(self.now))
                .filter(|_| self.planted != Some(Planted::LostReady));
        }
    }

    /// Notes that a client has disconnected.
    pub fn client_closed(&mut self, process: ProcessId, client: ClientId) {
        self.readers.remove(&(process, client));
        if self.calm {
            self.acked.note_fewer();
        }
    }

    /// Describes a subscription of this process that is not ready, or a message that is not acked.
    /// `dropped` says which clients had a full queue, because the notice may have been dropped,
    /// too.
    pub fn waits_for_ready(
        &self,
        process: ProcessId,
        dropped: impl Fn(ClientId) -> bool,
    ) -> Option<String> {
        let readers = self.readers.iter();
        let readers = readers.filter(|((at, client), _)| *at == process && !dropped(*client));
        let mut waits = readers.flat_map(|((_, client), reader)| {
            let prefixes = reader.prefixes.iter().filter(|(_, ready)| ready.is_none());
            prefixes.map(move |(prefix, _)| (client, prefix))
        });
        let Some((client, prefix)) = waits.next() else {
            let waits = self.groups.member_waits_for_ready(process);
            return waits.or_else(|| self.waits_for_answer());
        };
        let prefix = String::from_utf8_lossy(prefix);
        Some(format!(
            "{client:?} was not notified that {prefix:?} is ready"
        ))
    }

    /// Notes that a node has received a message from its publisher.
    pub fn published(&mut self, process: ProcessId, stamp: Stamp, now: Time) {
        self.origins.insert(stamp.publisher, process);
        self.promise(process, stamp, now);
    }

    /// Notes that a publisher is throttled, with this number of unacked bytes.
    pub fn held_back(&mut self, process: ProcessId, client: ClientId, undone: usize) {
        let is_idle = undone == 0 || self.planted == Some(Planted::SharedBudget);
        if is_idle && self.is_fair {
            let text = format!("{process:?} {client:?} is throttled without unacked messages");
            self.report(Kind::HeldBack, text);
        }
    }

    /// Notes a new message, and the subscribers for which it is promised.
    pub(super) fn promise(&mut self, process: ProcessId, stamp: Stamp, now: Time) {
        self.counts.published += 1;
        self.sequence.insert(stamp, self.counts.published);
        if self.follow == Some(stamp) {
            self.trace(|| format!("{process:?} receives it from its publisher"));
        }
        for (client, ready_at) in self.promised(process, &stamp) {
            let expected = Expected {
                at: now,
                origin: process,
                is_excused: false,
                ready_at,
            };
            self.counts.promised += 1;
            if let Some(reader) = self.readers.get_mut(&client) {
                reader.expected.insert(stamp, expected);
            }
        }
        self.expect_in_groups(process, stamp);
    }

    /// The subscribers for which a message is promised if this node receives it now.
    fn promised(&self, process: ProcessId, stamp: &Stamp) -> BTreeMap<(ProcessId, ClientId), Time> {
        let readers = self.readers.iter().filter_map(|(client, reader)| {
            let since = ready_at(&reader.prefixes, stamp)?;
            (!self.may_skip(process, client.0, since)).then_some((*client, since))
        });
        readers.collect()
    }

    /// Notes a resent message. This node must deliver it to the subscribers that still miss it.
    pub(super) fn promise_again(&mut self, process: ProcessId, stamp: Stamp) {
        let promised = self.promised(process, &stamp);
        for (client, reader) in &mut self.readers {
            if let Some(expected) = reader.expected.get_mut(&stamp) {
                expected.origin = process;
                expected.is_excused |= !promised.contains_key(client);
            }
        }
        self.expect_in_groups(process, stamp);
    }

    /// Whether the traced message is in this batch.
    pub(super) fn carries_followed(&self, body: &Bytes) -> bool {
        stamps(body).any(|stamp| self.follow == Some(stamp))
    }

    /// Notes that records have reached a node that matches them against the subscriptions.
    pub(super) fn note_served(&mut self, process: ProcessId, body: &Bytes) {
        if self.follow.is_some() && self.carries_followed(body) {
            self.trace(|| format!("{process:?} matches it with subscriptions"));
        }
        for stamp in stamps(body) {
            let served = self.served.entry(stamp).or_default();
            match served.iter_mut().find(|(by, _, _)| *by == process) {
                Some((_, _, last)) => *last = self.now,
                None => served.push((process, self.now, self.now)),
            }
        }
    }

    /// Reports that a message was changed.
    pub fn damaged(&mut self, process: ProcessId, message: &[u8]) {
        self.report(Kind::Damaged, format!("at {process:?}: {message:?}"));
    }

    /// Checks a message that reached a subscriber.
    pub(super) fn check(&mut self, process: ProcessId, client: ClientId, stamp: Stamp) {
        self.counts.delivered += 1;
        self.arrived.insert(stamp, self.now);
        if self.follow == Some(stamp) {
            self.trace(|| format!("{process:?} {client:?} receives it"));
        }
        let Some(reader) = self.readers.get_mut(&(process, client)) else {
            return;
        };
        let expected = reader.expected.remove(&stamp);
        if !reader.seen.insert(stamp) {
            let text = format!("{process:?} {client:?} got {stamp:?} twice");
            return self.report(Kind::Duplicated, text);
        }
        if self.acked.may_be_behind(&stamp) {
            return;
        }
        reader.order.entry(stamp.topic).or_default().push(stamp);
        let sequence = self.sequence.get(&stamp).copied().unwrap_or_default();
        let is_ordered = TOPICS[usize::from(stamp.topic)].starts_with(ORDERED);
        if stamp.publisher < FIRST && !is_ordered {
            let latest = reader.latest.entry(stamp.publisher).or_insert((0, stamp));
            if latest.0 > sequence {
                let (process, latest) = ((process, client), latest.1);
                let text = format!("{process:?} got {stamp:?} after the later {latest:?}");
                return self.report(Kind::Reordered, text);
            }
            *latest = (sequence, stamp);
        }
        let stream = (stamp.publisher, stamp.topic);
        let last = reader.last.insert(stream, stamp.number);
        if let Some(last) = last.filter(|last| stamp.number < *last) {
            reader.last.insert(stream, last);
            // Publishers that change their node keep their order only as long as no live node is
            // reported dead.
            let is_late = || {
                expected.is_none_or(|expected| {
                    let is_excused = self.is_excused(process, &stamp, &expected);
                    is_excused || self.was_reported_dead(process, &stamp, &expected)
                })
            };
            if stamp.publisher >= FIRST && is_late() {
                return;
            }
            let text = format!("{process:?} {client:?} got {stamp:?} after number {last}");
            self.report(Kind::Reordered, text);
        }
    }

    /// Checks that each promised message that a subscriber missed was dropped and counted.
    /// `dropped` is the number of drops of each subscriber's queue. `unreached` is the number of
    /// messages that were dropped because a node was unreachable.
    pub fn check_losses(&mut self, dropped: &BTreeMap<(ProcessId, ClientId), u64>, unreached: u64) {
        let mut losses = Vec::new();
        let mut excused = 0;
        // If a node missed a message, all its matching subscribers missed it. Some may match fewer
        // messages.
        let mut missed: BTreeMap<ProcessId, (u64, Option<Stamp>)> = BTreeMap::new();
        for ((process, client), reader) in &self.readers {
            let expected = reader.expected.iter();
            let lost: Vec<(&Stamp, &Expected)> = expected
                .filter(|(stamp, expected)| self.must_arrive((*process, reader), stamp, expected))
                .collect();
            let (excuses, broken): (Vec<_>, Vec<_>) = lost
                .into_iter()
                .partition(|(stamp, expected)| self.is_excused(*process, stamp, expected));
            excused += excuses.len() as u64;
            let dropped = dropped.get(&(*process, *client)).copied().unwrap_or(0);
            let at_node = missed.entry(*process).or_default();
            let counted = excuses.iter();
            let counted =
                counted.filter(|(it, expected)| self.is_countable(*process, it, expected));
            let here = (counted.count() + broken.len()) as u64;
            let first = excuses.first().map(|(stamp, _)| **stamp);
            *at_node = (here.saturating_sub(dropped), first).max(*at_node);
            if broken.len() as u64 > dropped {
                for missed in &broken {
                    self.trace(|| format!("{process:?} {client:?} missed {missed:?}"));
                }
                let (stamp, expected) = broken[0];
                losses.push(format!(
                    "{process:?} {client:?} missed {} messages (its queue dropped {dropped}), \
                     such as {stamp:?} of {:?} at {:.3?}, served by {:?}, last seen {:?}",
                    broken.len(),
                    expected.origin,
                    expected.at,
                    self.served.get(stamp),
                    reader.last.get(&(stamp.publisher, stamp.topic)),
                ));
            }
        }
        self.counts.excused += excused;
        for text in losses {
            self.report(Kind::Lost, text);
        }
        // The counters of a crashed node are lost.
        let lost = self.planted == Some(Planted::LostCount);
        let unreached = if lost { 0 } else { unreached };
        let all_count = !self.ended.values().any(|it| *it == Ended::Crashed);
        if all_count && missed.values().map(|(count, _)| count).sum::<u64>() > unreached {
            let text = format!("nodes missed {missed:?}, but {unreached} were counted");
            self.report(Kind::Uncounted, text);
        }
    }

    /// Removes all promises.
    pub fn forget_promises(&mut self) {
        for reader in self.readers.values_mut() {
            reader.expected.clear();
        }
    }

    fn must_arrive(
        &self,
        (process, reader): (ProcessId, &Reader),
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        let stream = (stamp.publisher, stamp.topic);
        // Publishers with higher numbers change their node.
        let stays = stamp.publisher < FIRST;
        let overtaken = stays && reader.last.get(&stream) > Some(&stamp.number);
        let is_published = self.acked.is_published(stamp);
        let is_with_all = is_published && !self.was_reported_dead(process, stamp, expected);
        is_with_all || overtaken || self.ended.get(&expected.origin) != Some(&Ended::Crashed)
    }

    pub(super) fn is_excused(
        &self,
        process: ProcessId,
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        if self.calm && expected.at >= self.calm_at {
            return false;
        }
        if expected.is_excused {
            return true;
        }
        // When two meshes join, the owner of a topic may know fewer nodes than the origin.
        let instance = self.mine[&process].0;
        let mut visits = self.visits(stamp, expected);
        let is_unknown = visits.any(|visit @ (there, first, _)| {
            let met = self.met.get(&(there, instance));
            let mut outdated = self.outdated.get(&(there, instance)).into_iter().flatten();
            let is_outdated = outdated.any(|it| it.0 <= expected.ready_at && first <= it.1);
            there != process && (is_outdated || met.is_none_or(|met| *met >= first))
                || was(&self.passed_over, visit, instance)
        });
        is_unknown || self.applied_on_route(&[&self.joined_without], process, stamp, expected)
    }

    /// Whether one of the two nodes reported the other as dead while it had a message. Then the
    /// message may arrive later than its ack.
    pub(super) fn was_reported_dead(
        &self,
        process: ProcessId,
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        self.applied_on_route(&[&self.not_alive], process, stamp, expected)
    }

    /// Whether a node must have counted a missed message: it had ended its session with the
    /// subscriber's node, or did not know its subscriptions. A node that never knew the other one
    /// could not count it.
    fn is_countable(&self, process: ProcessId, stamp: &Stamp, expected: &Expected) -> bool {
        let here = self.mine[&process].0;
        let mut visits = self.visits(stamp, expected);
        let served_without = visits.any(|visit| was(&self.joined_without, visit, here));
        let is_counted =
            served_without || self.applied_on_route(&[&self.passed_over], process, stamp, expected);
        is_counted && !self.was_reported_dead(process, stamp, expected)
    }

    /// Whether one of these conditions applied, in either direction, between `process` and a node
    /// that had the message.
    fn applied_on_route(
        &self,
        what: &[&Times],
        process: ProcessId,
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        let mut visits = self.visits(stamp, expected);
        visits.any(|visit| {
            let (there, first, last) = visit;
            let back = (process, first, last);
            let (here, there) = (self.mine[&process].0, self.mine[&there].0);
            what.iter()
                .any(|it| was(it, visit, here) || was(it, back, there))
        })
    }

    /// The nodes that had a message, as far as this is known.
    fn visits(&self, stamp: &Stamp, expected: &Expected) -> impl Iterator<Item = Visit> {
        let served = self.served.get(stamp).into_iter().flatten();
        let last = self.arrived.get(stamp).copied().unwrap_or(expected.at);
        let visits = served
            .copied()
            .chain([(expected.origin, expected.at, last)]);
        visits.map(|(process, first, last)| (process, first, self.after_pauses(process, last)))
    }

    /// A node keeps its unacked messages while it is paused, so they can stay that much longer.
    fn after_pauses(&self, process: ProcessId, last: Time) -> Time {
        let pauses = self.pauses.get(&process).into_iter().flatten();
        let later = pauses.filter(|(_, until)| *until > last);
        later.fold(last, |end, (from, until)| {
            match *from <= end + MAX_TRANSIT {
                true => end + (*until - last.max(*from)),
                false => end,
            }
        })
    }

    /// Checks the counters of an idle node: it has delivered, or dropped and counted, all messages
    /// for its clients.
    pub fn check_counts(&mut self, process: ProcessId, stats: &Stats, observed: u64) {
        let observed = observed + self.values_delivered(process);
        use DropReason::{QueueFull, QueueOldest, SubscriberGone};
        let reasons = [QueueFull, QueueOldest, SubscriberGone];
        let dropped: u64 = reasons.map(|it| stats.dropped[it as usize]).iter().sum();
        let delivered = if self.planted == Some(Planted::Miscount) {
            stats.delivered_messages + 1
        } else {
            stats.delivered_messages
        };
        let even = stats.unaccounted() == [0; 3];
        if !even || stats.matched_messages != delivered + dropped || delivered != observed {
            let text = format!(
                "{process:?} delivered {observed} messages to clients, but counted {stats:?}"
            );
            self.report(Kind::Miscounted, text);
        }
    }
}
