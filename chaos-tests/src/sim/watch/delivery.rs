//! Checks of published messages: none is duplicated or reordered, and the counters are correct.
//!
//! A message is promised to a subscriber if the subscription was ready when the message was
//! published, and if the publisher's node knew the subscriber's node.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_core::mesh::ClientId;
use zmesh_core::pubsub::{DropReason, Stats};

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::{Excuse, Kind, Planted, Stamp, Watch};
use crate::sim::Time;
use crate::sim::clients::{ORDERED, TOPICS, stamps};
use crate::sim::patterns::acked::FIRST;
use crate::sim::process::ProcessId;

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
    pub(super) at: Time,
    pub(super) origin: ProcessId,
    /// Whether it was resent through a node that did not know this subscription.
    pub(super) was_skipped: bool,
    /// Since when a matching subscription is ready.
    pub(super) ready_at: Time,
}

/// The state of a subscriber.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// Its prefixes, and since when they are ready.
    pub(super) prefixes: BTreeMap<Vec<u8>, Option<Time>>,
    /// Prefixes that it unsubscribed before they were ready.
    retired: BTreeSet<Vec<u8>>,
    pub(super) expected: BTreeMap<Stamp, Expected>,
    /// Missing messages whose node had no session with this one, or could not know the prefix.
    pub(super) unpromised: HashSet<Stamp, FixedState>,
    seen: HashSet<Stamp, FixedState>,
    pub(super) last: BTreeMap<(u32, u16), u32>,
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
        self.note_unawaited(process, client, prefix);
        let reader = self.readers.get_mut(&(process, client));
        if let Some(ready) = reader.and_then(|it| it.prefixes.get_mut(prefix)) {
            *ready = ready
                .or(Some(self.now))
                .filter(|_| self.planted != Some(Planted::LostReady));
        }
    }

    /// Notes that a client has disconnected.
    pub fn client_closed(&mut self, process: ProcessId, client: ClientId) {
        let reader = self
            .readers
            .remove(&(process, client))
            .filter(|_| self.calm);
        for prefix in reader.into_iter().flat_map(|it| it.prefixes.into_keys()) {
            self.acked.note_cancelled(process, prefix, self.now);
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
        if is_idle {
            let verdict = Violation.unless(!self.is_fair, Excuse::BackPressure);
            self.judge(Kind::HeldBack, verdict, |_| {
                format!("{process:?} {client:?} is throttled without unacked messages")
            });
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
            let reader = self.readers.entry(client).or_default();
            let Some(ready_at) = ready_at else {
                reader.unpromised.insert(stamp);
                continue;
            };
            let expected = Expected {
                at: now,
                origin: process,
                was_skipped: false,
                ready_at,
            };
            self.counts.promised += 1;
            reader.expected.insert(stamp, expected);
        }
        self.expect_in_groups(process, stamp);
    }

    /// The matching subscribers of a message that this node receives now. Those for which it is
    /// promised have the time since which they are ready.
    fn promised(&self, process: ProcessId, stamp: &Stamp) -> Vec<(ClientAt, Option<Time>)> {
        let readers = self.readers.iter().filter_map(|(client, reader)| {
            let since = ready_at(&reader.prefixes, stamp)?;
            let is_known = !self.may_skip(process, client.0, since);
            Some((*client, is_known.then_some(since)))
        });
        readers.collect()
    }

    /// Notes a resent message. This node must deliver it to the subscribers that still miss it.
    pub(super) fn promise_again(&mut self, process: ProcessId, stamp: Stamp) {
        let promised = self.promised(process, &stamp);
        for (client, reader) in &mut self.readers {
            if let Some(expected) = reader.expected.get_mut(&stamp) {
                expected.origin = process;
                expected.was_skipped |=
                    !promised.iter().any(|it| it.0 == *client && it.1.is_some());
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
        if expected.is_none() {
            reader.unpromised.remove(&stamp);
        }
        if !reader.seen.insert(stamp) {
            let sent = self.acked.sent.get(&stamp);
            let has_expired =
                sent.is_some_and(|at| self.contacts.has_id_expired(&[process], *at, self.now));
            let verdict = Violation.unless(has_expired, Excuse::ClockJumped);
            let text = format!("{process:?} {client:?} got {stamp:?} twice");
            return self.judge(Kind::Duplicated, verdict, |_| text);
        }
        let stream = (stamp.publisher, stamp.topic);
        if self.acked.may_be_behind(&stamp) {
            if reader.last.get(&stream) > Some(&stamp.number) {
                self.tally.count(Excuse::ResentOutOfOrder);
            }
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
        let last = reader.last.insert(stream, stamp.number);
        if let Some(last) = last.filter(|last| stamp.number < *last) {
            reader.last.insert(stream, last);
            // Publishers that change their node keep their order only as long as no live node is
            // reported dead.
            let is_late = || {
                expected.is_none_or(|expected| {
                    let was_skipped = self.lacked_session(process, &stamp, &expected);
                    was_skipped || self.was_reported_dead(process, &stamp, &expected)
                })
            };
            let has_moved = stamp.publisher >= FIRST && is_late();
            let verdict = Violation.unless(has_moved, Excuse::ResentOutOfOrder);
            let text = format!("{process:?} {client:?} got {stamp:?} after number {last}");
            self.judge(Kind::Reordered, verdict, |_| text);
        }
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
