//! Publish/subscribe: a ready subscription receives each matching message once, in each publisher's
//! order. All subscribers receive a topic with one order alike.

use std::collections::{BTreeMap, HashMap};

use super::Effect::{Clock, Crash, Drain, Join};
use super::faults::APART;
use super::{Client, History, Id, Kind, Node, Sent, Subscriber, Subscription, Time, Verdict};

/// Messages that keep their order: those of one connection, on one topic if that has an owner.
type Stream<'a> = (Client, &'a str);

/// The messages of each stream that a subscriber has received in order, with their times.
type Streams<'a> = HashMap<Stream<'a>, Vec<(Id, Time)>>;

/// A message that a subscriber has missed.
pub(super) struct Hole<'a> {
    pub(super) sent: &'a Sent,
    pub(super) subscriber: &'a Subscriber,
    /// When the previous message that the subscriber has of this stream was sent.
    pub(super) previous: Option<Time>,
    /// When the next message of this stream has arrived.
    pub(super) next: Option<Time>,
}

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for subscriber in &history.subscribers {
        let mut has_arrived = vec![false; history.messages.len()];
        let streams = check_order(history, subscriber, &mut has_arrived, verdict);
        check_holes(history, subscriber, &has_arrived, &streams, verdict);
    }
    check_one_order(history, verdict);
}

pub(super) fn stream(sent: &Sent) -> Stream<'_> {
    (sent.client, if sent.is_ordered { &sent.name } else { "" })
}

fn check_order<'a>(
    history: &'a History,
    subscriber: &Subscriber,
    has_arrived: &mut [bool],
    verdict: &mut Verdict,
) -> Streams<'a> {
    let mut streams = Streams::new();
    let mut repeats: HashMap<Id, usize> = HashMap::new();
    for &(id, at) in &subscriber.received {
        let (sent, node) = (&history.messages[id as usize], subscriber.node);
        let text = || format!("message {id} at node {node}, {at:?}: {sent:?}");
        if std::mem::replace(&mut has_arrived[id as usize], true) {
            let repeats = repeats.entry(id).or_default();
            *repeats += 1;

            // The subscriber's node can forget an id at each jump of its clock.
            let jumps = history.faults_in(&[Clock], sent.at, at.min(history.last_arrival(sent)));
            let jumps = jumps.filter(|it| it.may_hit(node)).count();
            let is_forgotten = sent.resent.is_some() && *repeats <= jumps;
            let is_resent = history.with_edges(|it| it.may_duplicate(sent, node, at));
            verdict.reject(Kind::Duplicated, is_forgotten || is_resent, text);
        } else if sent.keeps_order() {
            let earlier = streams.entry(stream(sent)).or_default();
            match earlier.last().is_some_and(|last| last.0 > id) {
                true => {
                    let is_allowed = history.with_edges(|it| it.may_reorder(sent, node, at));
                    verdict.reject(Kind::Reordered, is_allowed, text);
                }
                false => earlier.push((id, at)),
            }
        }
    }
    streams
}

fn check_holes(
    history: &History,
    subscriber: &Subscriber,
    has_arrived: &[bool],
    streams: &Streams<'_>,
    verdict: &mut Verdict,
) {
    let node = subscriber.node;
    let mut reported = subscriber.dropped;
    for it in &subscriber.subscriptions {
        if it.ready.or(it.until).is_none() {
            // A full queue drops `$zmesh.ready` like any message.
            verdict.reject(Kind::Overdue, reported > 0, || {
                format!("not ready at {node}: {it:?}")
            });
            reported = reported.saturating_sub(1);
        }
    }

    for (id, sent) in (0..).zip(&history.messages) {
        let mut promises = subscriber.subscriptions.iter().filter(|it| {
            let is_ready = it.ready.is_some_and(|ready| ready <= sent.at);
            is_ready && it.until.is_none_or(|it| sent.at < it) && sent.name.starts_with(&it.prefix)
        });
        if has_arrived[id as usize] || sent.has_failed() || promises.clone().next().is_none() {
            continue;
        }
        let same = streams.get(&stream(sent)).filter(|_| sent.keeps_order());
        let same = same.map_or(&[][..], Vec::as_slice);
        let (earlier, later) = same.split_at(same.partition_point(|it| it.0 < id));
        let hole = Hole {
            sent,
            subscriber,
            previous: earlier.last().map(|it| history.messages[it.0 as usize].at),
            next: later.first().map(|it| it.1),
        };

        let broken = promises.find(|it| !may_miss(history, &hole, it));
        let is_reported = broken.is_some() && reported > 0;
        reported -= u64::from(is_reported);
        verdict.reject(Kind::Lost, broken.is_none() || is_reported, || {
            format!("node {node} missed message {id}: {sent:?}, with {broken:?}")
        });
    }
}

/// Whether a subscription may miss a message.
fn may_miss(history: &History, hole: &Hole<'_>, subscription: &Subscription) -> bool {
    let Hole {
        sent,
        subscriber,
        next,
        ..
    } = *hole;
    let ready = subscription.ready.unwrap_or_default();
    let end = history.arrival(sent.last_attempt());
    let origin_had = |effects| history.has_hit(&sent.nodes, effects, sent.at, end);

    // Only the last messages of a connection can be in flight at its end.
    let was_in_flight = subscription.until.is_some_and(|until| {
        next.is_none_or(|at| at >= until)
            && (until <= history.last_arrival(sent) || subscriber.is_slow)
    });
    let was_unsent = sent.acked.is_none() && next.is_none() && origin_had(&[Crash]);

    was_in_flight
        || was_unsent
        || may_not_reach(history, sent, subscriber.node, ready)
        || !history.is_quiet(sent.at) && history.with_edges(|it| it.may_miss(hole, ready))
}

/// Whether a message may never arrive at a node whose subscription was `ready` at that time.
pub(super) fn may_not_reach(history: &History, sent: &Sent, node: Node, ready: Time) -> bool {
    // Neither an ack nor a drain waits for a node that is reported dead. And a new owner may not
    // know that node.
    let end = history.arrival(sent.last_attempt());
    let has_changed = history.has_hit(&sent.nodes, &[Crash, Drain], sent.at, end)
        || sent.is_ordered && history.had(&[Join], sent.at, end);
    let mut separations = history.faults_in(APART, sent.at, end);

    has_changed && separations.any(|it| it.is_between(sent, node))
        || history.may_skip(sent, (node, ready), |_| true)
}

/// Only the messages in flight when an owner fails can arrive in different orders.
fn check_one_order(history: &History, verdict: &mut Verdict) {
    let failures = [APART, &[Crash]].concat();
    let mut orders: BTreeMap<&str, Vec<Vec<Id>>> = BTreeMap::new();
    for subscriber in &history.subscribers {
        let mut own: BTreeMap<&str, Vec<Id>> = BTreeMap::new();
        for &(id, at) in &subscriber.received {
            let sent = &history.messages[id as usize];
            if sent.is_ordered && sent.keeps_order() && !history.had(&failures, sent.at, at) {
                own.entry(&sent.name).or_default().push(id);
            }
        }
        for (topic, ids) in own {
            orders.entry(topic).or_default().push(ids);
        }
    }
    for (topic, orders) in orders {
        for (number, one) in orders.iter().enumerate() {
            let places: HashMap<Id, usize> = one.iter().copied().zip(0..).collect();
            for other in &orders[number + 1..] {
                let common = Vec::from_iter(other.iter().filter(|it| places.contains_key(it)));
                if let Some(two) = common.windows(2).find(|it| places[it[0]] > places[it[1]]) {
                    let text = || format!("messages {two:?} on {topic:?} came in both orders");
                    verdict.report(Kind::TopicOrder, text);
                }
            }
        }
    }
}
