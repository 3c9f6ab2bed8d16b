//! Counts the messages that a peer's subscribers may have missed while this node published without
//! the peer's subscriptions, as in a network partition.
//!
//! Those messages are gone when the nodes meet again, so nobody can tell which would have matched.
//! The count is therefore an upper bound: all that this node's clients published meanwhile.

use std::collections::BTreeMap;

use super::Remotes;
use crate::mesh::{Instance, Mesh, Time};
use crate::pubsub::{DropReason, Stats};
use crate::stats::Amount;

/// The most entries in the history of how much this node's clients had published by each time. At
/// the limit, every second entry is dropped. That can only overstate how many messages a peer has
/// missed since a given time.
const MAX_SAMPLES: usize = 1024;

/// Tracks when this node and its peers lacked each other's subscriptions, to count the messages
/// that subscribers may have missed meanwhile.
///
/// Invariant: `samples` is sorted by time, and a process is tracked only while gossip knows it or
/// it is in the peer table.
#[derive(Debug, Default)]
pub(crate) struct UnknownInterest {
    /// A history of running totals: the messages and bytes that this node's clients had published
    /// by each time.
    samples: Vec<(Time, Amount)>,
    /// The peers against whose subscriptions this node has stopped matching messages, each with the
    /// total that this node's clients had published by then.
    unmatched: BTreeMap<Instance, Amount>,
    /// For each known process: since when it has lacked subscriptions that this node has already
    /// confirmed to its clients, and the version of the subscriptions that it must ack to have them
    /// all.
    unaware: BTreeMap<Instance, Option<Lag>>,
    /// Since when this node has had subscribers that expect all messages, and the version of the
    /// newest such subscription. A process that this node first hears of later, as after a network
    /// partition, has lacked the subscriptions since then.
    unknown: Option<Lag>,
}

/// Describes the subscriptions that this node has confirmed to its clients, and that a peer lacks.
#[derive(Clone, Copy, Debug)]
struct Lag {
    /// Since when the peer has lacked any of these subscriptions.
    since: Time,
    /// The version of this node's subscriptions that includes them all.
    version: u64,
}

/// Raises the version that a peer lacks. If the peer lacked nothing before, its lag begins `now`.
fn extend_lag(lag: &mut Option<Lag>, version: u64, now: Time) {
    let since = lag.map_or(now, |it| it.since);
    *lag = Some(Lag { since, version });
}

/// The count and bytes of all messages that this node's clients have published.
pub(super) fn published(stats: &Stats) -> Amount {
    Amount {
        messages: stats.taken_messages,
        bytes: stats.taken_bytes,
    }
}

impl UnknownInterest {
    pub(crate) fn handle_tick(&mut self, stats: &Stats, now: Time) {
        if self.samples.len() >= MAX_SAMPLES {
            self.samples = self.samples.iter().copied().skip(1).step_by(2).collect();
        }
        if self.published_by(Time::MAX) != published(stats) {
            self.samples.push((now, published(stats)));
        }
    }

    /// Begins to track, for each process that may be running, whether it lacks this node's
    /// subscriptions. Stops tracking the processes that cannot return.
    pub(super) fn handle_topology(&mut self, mesh: &Mesh, peers: &Remotes) {
        let is_current = |it: &Instance| mesh.state_of(*it).standing().is_current();
        self.unmatched.retain(|it, _| is_current(it));
        self.unaware
            .retain(|it, _| is_current(it) || peers.find(*it).is_some());
        mesh.current().for_each(|it| self.note_known(it));
    }

    /// Begins to track `peer`, if it is new, as having lacked all of this node's subscriptions so
    /// far. The peer will count what it has published meanwhile as missed, which is nothing if it
    /// has only just started.
    pub(super) fn note_known(&mut self, peer: Instance) {
        self.unaware.entry(peer).or_insert(self.unknown);
    }

    /// Notes that this node stops matching messages against the subscriptions of `peer`. Remembers
    /// the total published so far, to count what the peer has missed if it returns.
    pub(super) fn note_unmatched(&mut self, peer: Instance, stats: &Stats) {
        self.unmatched.entry(peer).or_insert(published(stats));
    }

    /// Notes that this node matches messages against the subscriptions of `peer` again. Counts all
    /// that its clients have published since the matching stopped as dropped.
    pub(super) fn note_matched(&mut self, peer: Instance, stats: &mut Stats) {
        if let Some(from) = self.unmatched.remove(&peer) {
            count(from, published(stats), stats);
        }
    }

    /// Called when this node tells its clients that their subscriptions, up to `version`, are in
    /// effect. Records which processes have not acked that version, because the clients may miss
    /// their messages.
    pub(crate) fn note_ready(&mut self, peers: &Remotes, version: u64, now: Time) {
        for (node, lag) in &mut self.unaware {
            let peer = peers.by_instance(*node);
            if peer.and_then(|it| it.traffic.answers.acked()) < Some(version) {
                extend_lag(lag, version, now);
            }
        }
    }

    /// Notes that a local subscriber, or a group whose workers ack, expects all messages from now
    /// on. Nodes that this node only meets later will count their messages since then as missed.
    /// `version` is the current version of this node's subscriptions.
    pub(crate) fn note_subscriber(&mut self, version: u64, now: Time) {
        extend_lag(&mut self.unknown, version, now);
    }

    /// If `peer` had lacked subscriptions that this node had confirmed to its clients, and has them
    /// all now, returns since when it had lacked them. `acked` is the version of this node's
    /// subscriptions that the peer has acked.
    pub(crate) fn aware_again(&self, peer: Instance, acked: Option<u64>) -> Option<Time> {
        let Lag { since, version } = (*self.unaware.get(&peer)?)?;
        (acked >= Some(version)).then_some(since)
    }

    /// Forgets that `peer` had lacked subscriptions of this node, because the peer has now been
    /// told for how long.
    pub(super) fn note_reported(&mut self, peer: Instance) {
        self.unaware.insert(peer, None);
    }

    /// Counts as dropped what this node's clients published while this node lacked a peer's
    /// subscriptions. That period began at the time `since`. `until` is the running total of
    /// published messages and bytes at its end.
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
