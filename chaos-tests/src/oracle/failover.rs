//! A subscription of a library, across all its connections. It gets each message that was published
//! while it was subscribed at a node that survives. Only a fault repeats or reorders messages.

use std::collections::HashMap;

use serde::Deserialize;

use super::Effect::{Clock, Crash, Cut, Delay, Outage, Pause};
use super::faults::APART;
use super::messages::{may_not_reach, stream};
use super::{Effect, History, Id, Kind, Node, Sent, Time, Verdict};

/// With these faults, a node or a connection can stall.
const STALLS: &[Effect] = &[Pause, Outage, Cut, Delay];

/// In this time, a node takes over from a failed one, and delivers what it has kept.
const TAKEOVER: Time = Time::from_secs(5);

/// A new connection waits this long for the subscriber's other nodes, before it delivers.
const ANSWER_TIMEOUT: Time = Time::from_secs(3);

/// A subscriber that reconnects. If it has several nodes at a time, it has a name.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct FailoverSubscriber {
    /// The beginning of its topics.
    pub prefix: String,
    /// All that it has had.
    pub connections: Vec<Connection>,
    /// Its messages, in the order in which the program has got them.
    pub received: Vec<Receipt>,
    /// The sum of its `$zmesh.dropped` reports.
    pub dropped: u64,
}

/// One connection of a [`FailoverSubscriber`].
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Connection {
    /// Its node.
    pub node: Node,
    /// When the subscription was sent.
    pub from: Time,
    /// When `$zmesh.ready` has arrived. A node that only stands by sends none.
    pub ready: Option<Time>,
    /// When the subscriber has noticed its end.
    pub until: Option<Time>,
}

/// A message that a [`FailoverSubscriber`] has got.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Receipt {
    /// The message.
    pub message: Id,
    /// When it has arrived.
    pub at: Time,
    /// The position of its connection.
    pub connection: usize,
}

/// The period in which a node has had a subscription.
#[derive(Debug)]
struct Cover {
    node: Node,
    from: Time,
    until: Time,
}

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for subscriber in &history.failover_subscribers {
        let received = check_receipts(history, subscriber, verdict);
        check_holes(history, subscriber, &received, verdict);
    }
}

/// Checks for repeated and overtaken messages. Returns the last receipt of each message.
fn check_receipts(
    history: &History,
    subscriber: &FailoverSubscriber,
    verdict: &mut Verdict,
) -> HashMap<Id, Receipt> {
    let mut received = HashMap::new();
    let mut newest = HashMap::new();
    for receipt in &subscriber.received {
        let sent = &history.messages[receipt.message as usize];
        let text = |other: &Receipt| {
            let [own, earlier] = [receipt, other].map(|it| &subscriber.connections[it.connection]);
            format!("{receipt:?} on {own:?} follows {other:?} on {earlier:?}: {sent:?}")
        };

        if let Some(earlier) = received.insert(receipt.message, *receipt) {
            let is_allowed = may_repeat(history, subscriber, &earlier, receipt);
            verdict.reject(Kind::Duplicated, is_allowed, || text(&earlier));
        } else if sent.keeps_order() {
            let newest = newest.entry(stream(sent)).or_insert(receipt);
            if newest.message > receipt.message {
                // A library waits only briefly for the last messages of a silent node.
                let is_allowed = newest.connection != receipt.connection
                    && history.had(APART, sent.at, newest.at);
                verdict.reject(Kind::Reordered, is_allowed, || text(newest));
            } else {
                *newest = receipt;
            }
        }
    }
    received
}

/// A node repeats the message of another that could not report its delivery. And each node knows
/// only the ids of the messages that it has had itself.
fn may_repeat(
    history: &History,
    subscriber: &FailoverSubscriber,
    earlier: &Receipt,
    later: &Receipt,
) -> bool {
    let sent = &history.messages[later.message as usize];
    if earlier.connection == later.connection {
        return sent.resent.is_some() && history.had(&[Clock], sent.at, later.at);
    }
    let reported = earlier.at + history.transit;
    let first_node = subscriber.connections[earlier.connection].node;
    let has_missed_first =
        subscriber.connections[later.connection].from + history.transit > sent.at;

    history.had(STALLS, earlier.at, reported)
        || history.has_hit(&[first_node], &[Crash], sent.at, reported)
        || sent.resent.is_some() && has_missed_first
}

fn check_holes(
    history: &History,
    subscriber: &FailoverSubscriber,
    received: &HashMap<Id, Receipt>,
    verdict: &mut Verdict,
) {
    let connections = subscriber.connections.iter();
    let covers = Vec::from_iter(connections.map(|it| cover_of(history, it)));
    let mut reported = subscriber.dropped;

    for (id, sent) in (0..).zip(&history.messages) {
        let is_wanted = sent.name.starts_with(&subscriber.prefix) && !sent.has_failed();
        if !is_wanted || received.contains_key(&id) {
            continue;
        }
        let due = due(history, sent);
        let mut survivors = covers
            .iter()
            .filter(|it| it.from <= sent.at && due < it.until);
        if survivors.clone().next().is_none() {
            continue;
        }

        let is_later =
            |it: &Id| *it > id && stream(&history.messages[*it as usize]) == stream(sent);
        let is_unsent = sent.acked.is_none()
            && history.has_hit(&sent.nodes, &[Crash], sent.at, history.arrival(sent.at))
            && !received.keys().any(is_later);
        let broken = survivors.find(|cover| {
            !is_unsent
                && !may_not_reach(history, sent, cover.node, cover.from)
                && !is_passed_over(history, subscriber, sent, cover.node)
        });

        let is_reported = broken.is_some() && reported > 0;
        reported -= u64::from(is_reported);
        verdict.reject(
            Kind::MissedInFailover,
            broken.is_none() || is_reported,
            || format!("message {id}: {sent:?}, with {broken:?} of {covers:?}"),
        );
    }
}

/// Whether a connection that began too late for a message has delivered a later one of its origin,
/// after it has waited in vain for this `node`, which then skips the message.
fn is_passed_over(
    history: &History,
    subscriber: &FailoverSubscriber,
    sent: &Sent,
    node: Node,
) -> bool {
    let mut receipts = subscriber.received.iter();
    let next = receipts.find(|it| {
        let other = &history.messages[it.message as usize];
        other.at > sent.at && other.nodes.iter().any(|node| sent.nodes.contains(node))
    });
    next.is_some_and(|receipt| {
        let connection = &subscriber.connections[receipt.connection];
        let given_up = connection.from + ANSWER_TIMEOUT;
        let mut faults = history.faults_in(APART, given_up, given_up);
        let asked = connection.from + history.transit;
        sent.at < asked
            && receipt.at >= given_up
            && faults.any(|it| it.from <= asked && it.separates(connection.node, node))
    })
}

fn cover_of(history: &History, connection: &Connection) -> Cover {
    let known = after_stalls(history, connection.from, history.transit);
    let mut crashes = history.faults.iter().filter(|it| it.effect == Crash);
    let crash = crashes.find(|it| it.nodes.contains(&connection.node));
    let ends = crash.map(|it| it.from).into_iter().chain(connection.until);
    Cover {
        node: connection.node,
        from: connection.ready.map_or(known, |it| it.min(known)),
        until: ends.min().unwrap_or(Time::MAX),
    }
}

/// When a node that has stood by must have delivered a message.
fn due(history: &History, sent: &Sent) -> Time {
    let last = sent.last_attempt().max(sent.answered.unwrap_or_default());
    after_stalls(history, last, history.transit + TAKEOVER)
}

/// The end of something that takes this `time`, unless a fault stalls it until its repair.
fn after_stalls(history: &History, from: Time, time: Time) -> Time {
    let stalls = history.faults_in(STALLS, from, from + time);
    stalls.fold(from + time, |end, it| end.max(it.until))
}
