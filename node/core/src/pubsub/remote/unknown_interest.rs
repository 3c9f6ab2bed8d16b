//! Counts what subscribers miss because one node has continued without another.
//!
//! Nobody has matched those messages against the subscriptions, and they are gone when the nodes
//! meet again. So the count is an upper bound: all that this node's clients published meanwhile.

use std::collections::BTreeMap;

use super::Remotes;
use crate::mesh::{Instance, Mesh, Time};
use crate::pubsub::{DropReason, Stats};
use crate::stats::Amount;

/// The limit on samples of how much had been published by a given time. At the limit, every second
/// sample is dropped, which can only make a count of missed messages higher.
const MOST_SAMPLES: usize = 1024;

/// The data for counting missed messages when a process returns.
///
/// Invariant: the samples ascend, and a process is remembered only while gossip knows it or it is a
/// peer.
#[derive(Debug, Default)]
pub(crate) struct UnknownInterest {
    /// How much had been published here by each time.
    samples: Vec<(Time, Amount)>,
    /// Processes whose subscriptions are no longer matched, and what was published until then.
    unmatched: BTreeMap<Instance, Amount>,
    /// For each known process, which subscriptions it lacks that this node has already confirmed to
    /// its clients.
    unaware: BTreeMap<Instance, Lack>,
    /// The confirmed subscriptions of this node that any process lacks which this node has never
    /// heard of, for example because of a network partition.
    unknown: Lack,
}

/// Since when a process has lacked subscriptions that this node has confirmed to its clients, and
/// the version of the newest of them.
type Lack = Option<(Time, u64)>;

/// All that this node's clients have published.
pub(super) fn published(stats: &Stats) -> Amount {
    Amount {
        messages: stats.taken_messages,
        bytes: stats.taken_bytes,
    }
}

impl UnknownInterest {
    pub(crate) fn handle_tick(&mut self, stats: &Stats, now: Time) {
        if self.samples.len() >= MOST_SAMPLES {
            self.samples = self.samples.iter().copied().skip(1).step_by(2).collect();
        }
        if self.published_by(Time::MAX) != published(stats) {
            self.samples.push((now, published(stats)));
        }
    }

    /// Notes the processes that may be running, and forgets those that cannot return.
    pub(super) fn handle_topology(&mut self, mesh: &Mesh, peers: &Remotes) {
        let is_current = |it: &Instance| mesh.state_of(*it).standing().is_current();
        self.unmatched.retain(|it, _| is_current(it));
        self.unaware
            .retain(|it, _| is_current(it) || peers.find(*it).is_some());
        mesh.current().for_each(|it| self.note_known(it));
    }

    /// Begins to track a process, which lacks all subscriptions so far. If it has only just
    /// started, it has published nothing, and so counts nothing as missed.
    pub(super) fn note_known(&mut self, peer: Instance) {
        self.unaware.entry(peer).or_insert(self.unknown);
    }

    /// Messages are no longer matched against the subscriptions of a process.
    pub(super) fn note_unmatched(&mut self, peer: Instance, stats: &Stats) {
        self.unmatched.entry(peer).or_insert(published(stats));
    }

    /// Messages are matched against a process's subscriptions again. Counts all that was published
    /// in between as dropped.
    pub(super) fn note_matched(&mut self, peer: Instance, stats: &mut Stats) {
        if let Some(from) = self.unmatched.remove(&peer) {
            count(from, published(stats), stats);
        }
    }

    /// Notes that this node confirms its subscriptions up to `version` to its clients, although
    /// some processes may not have them.
    pub(crate) fn note_ready(&mut self, peers: &Remotes, version: u64, now: Time) {
        for (node, lack) in &mut self.unaware {
            let peer = peers.by_instance(*node);
            if peer.and_then(|it| it.traffic.answers.acked()) < Some(version) {
                lack.get_or_insert((now, version)).1 = version;
            }
        }
    }

    /// Notes that a subscriber, or a group whose members ack, expects all messages from now on,
    /// even from nodes that this node does not know. `version` is that of this node's
    /// subscriptions.
    pub(crate) fn note_subscriber(&mut self, version: u64, now: Time) {
        self.unknown.get_or_insert((now, version)).1 = version;
    }

    /// If a peer had lacked confirmed subscriptions of this node and has now acked them all,
    /// returns since when it had lacked them.
    pub(crate) fn aware_again(&self, peer: Instance, acked: Option<u64>) -> Option<Time> {
        let (since, version) = (*self.unaware.get(&peer)?)?;
        (acked >= Some(version)).then_some(since)
    }

    /// Notes that a process has been told since when it had lacked subscriptions.
    pub(super) fn note_reported(&mut self, peer: Instance) {
        self.unaware.insert(peer, None);
    }

    /// Counts as dropped what was published here while this node lacked a peer's subscriptions:
    /// from the time `since` until the total had reached `until`.
    pub(super) fn count_missed(&self, since: Time, until: Amount, stats: &mut Stats) {
        count(self.published_by(since), until, stats);
    }

    fn published_by(&self, time: Time) -> Amount {
        let earlier = self.samples.iter().rfind(|(at, _)| *at <= time);
        earlier.map_or_else(Amount::default, |(_, amount)| *amount)
    }
}

fn count(from: Amount, until: Amount, stats: &mut Stats) {
    let messages = until.messages.saturating_sub(from.messages);
    let bytes = until.bytes.saturating_sub(from.bytes);
    stats.drop(DropReason::InterestUnknown, messages, bytes as usize);
}
