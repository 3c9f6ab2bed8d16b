//! Makes the edge's last values equal to the hub's. The edge adopts the hub's value of a topic once
//! none of its own writes of that topic is on its way to the hub.
//!
//! A value that the hub lacks may have been deleted or lost. Only the topic's owner at the hub can
//! tell. So for topics that the edge has written, it *offers* its value: the hub stores an offer
//! only if it has lost the topic.
//!
//! This node learns of writes at the edge's other nodes with a delay. So it publishes a value of
//! the hub as a compare-and-swap, whose condition is called a *guard*. The value counts as
//! published once this node's own subscription has received it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, frames, message};

use super::due::Due;
use super::writes::Writes;
use crate::invariants::invariant;
use crate::mesh::{TRANSIT, Time};
use crate::names::{deletes, name_of};
use crate::wire::edges::guard::Guard;

/// The estimated memory for tracking one topic, in addition to the bytes of its value.
const TOPIC_BYTES: usize = 256;

/// Tracks the last value of each topic at the edge and at the hub, in order to make them equal.
///
/// Invariant: a topic whose two values may differ is listed in `unsettled`. `bytes` is the
/// estimated memory of all entries in `topics`.
#[derive(Debug, Default)]
pub(super) struct Mirror {
    topics: BTreeMap<Bytes, Topic>,
    unsettled: BTreeSet<Bytes>,
    bytes: usize,
    uses_guards: bool,
    due: Due,
    /// The topics and values to send back to the hub, which may have lost them.
    offers: Vec<(Bytes, Bytes)>,
}

#[derive(Debug, Default)]
struct Topic {
    at_edge: Option<Bytes>,
    /// The topic's value at the hub, or `Some(None)` if it is deleted there. `None` if the hub has
    /// sent nothing for the topic. Once the hub has confirmed a subscription that covers the topic,
    /// that also means that it has no value.
    at_hub: Option<Option<Bytes>>,
    /// When the topic's value at the edge last changed. `None` if it has not changed since this
    /// node began to watch the edge's values.
    changed_at: Option<Time>,
    /// The value that the topic should have at the edge, unless a program has overwritten it. The
    /// hub's next value is published as a compare-and-swap against this value.
    expected: Option<Bytes>,
    /// When this node last tried to publish the hub's value at the edge by compare-and-swap. The
    /// attempt fails if a program has overwritten the topic first.
    tried_at: Option<Time>,
    is_offered: bool,
}

impl Topic {
    /// Whether the topic's value at the edge has been unchanged for so long that, if a program
    /// wrote it, the write must be in the outbox by now. This node can see a new value before the
    /// write reaches the outbox.
    fn is_quiet(&self, now: Time) -> bool {
        self.changed_at.is_none_or(|at| at + TRANSIT <= now)
    }

    fn guard(&self, now: Time) -> Guard {
        let known = if self.is_quiet(now) {
            &self.at_edge
        } else {
            &self.expected
        };
        Guard::new([self.expected.as_deref(), known.as_deref()])
    }

    /// Notes that the hub's value has been published at the edge. With a guard, the write is
    /// conditional, so the value does not count as the edge's value yet.
    fn note_published(&mut self, guard: Option<Guard>, now: Time) {
        self.expected = self.at_hub.clone().flatten();
        match guard {
            Some(_) => self.tried_at = Some(now),
            None => self.at_edge.clone_from(&self.expected),
        }
    }

    fn cost(&self) -> usize {
        let edge_bytes = self.at_edge.as_ref().map_or(0, Bytes::len);
        let hub_bytes = match &self.at_hub {
            Some(Some(value)) => value.len(),
            _ => 0,
        };
        TOPIC_BYTES + edge_bytes.max(hub_bytes)
    }
}

impl Mirror {
    pub(super) fn values(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.topics
            .iter()
            .filter_map(|(name, it)| Some((name, it.at_edge.as_ref()?)))
    }

    /// The topics with this prefix and a value at the edge, each with the time of its last change,
    /// if this node has seen that.
    pub(super) fn changes_within<'a>(
        &'a self,
        prefix: &[u8],
    ) -> impl Iterator<Item = (&'a Bytes, Option<Time>)> {
        (self.topics.range::<[u8], _>((Included(prefix), Unbounded)))
            .take_while(move |(name, _)| name.starts_with(prefix))
            .filter(|(_, topic)| topic.at_edge.is_some())
            .map(|(name, topic)| (name, topic.changed_at))
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.topics.get(name).is_some_and(|it| it.at_edge.is_some())
    }

    pub(super) fn set_guarded(&mut self, uses_guards: bool) {
        self.uses_guards = uses_guards;
    }

    pub(super) fn take_due(&mut self) -> Due {
        std::mem::take(&mut self.due)
    }

    pub(super) fn take_offers(&mut self) -> Vec<(Bytes, Bytes)> {
        std::mem::take(&mut self.offers)
    }

    /// Records a message as its topic's current value at the edge, whether a program has written it
    /// or it came from the hub.
    pub(super) fn note_at_edge(&mut self, chunk: &[u8], span: &Span, at: Option<Time>) {
        self.update_topic(name_of(span, chunk), |topic| {
            topic.at_edge = value_of(chunk, span);
            topic.changed_at = at;
        });
    }

    /// Records one of the edge's own writes as its topic's current value at the hub, which has just
    /// published it.
    pub(super) fn note_at_hub(&mut self, chunk: &[u8], span: &Span) {
        self.update_topic(name_of(span, chunk), |topic| {
            topic.expected = value_of(chunk, span);
            topic.at_hub = Some(topic.expected.clone());
        });
    }

    /// Records consecutive messages of one topic from the hub, and queues those that the edge must
    /// publish. `is_written` says that the edge's own write of the topic is on its way to the hub.
    pub(super) fn handle_run(
        &mut self,
        chunk: &[u8],
        run: &[Span],
        is_written: bool,
        keep: usize,
        now: Time,
    ) {
        let name = name_of(&run[0], chunk);
        let last = &run[run.len() - 1];
        let topic = self.topics.get(name);
        // If the hub deletes a value that the edge has, send that value back to be stored if it was
        // lost. The hub sends the same deletion for a lost value as for a deleted one.
        if run.len() == 1
            && deletes(last, chunk)
            && !is_written
            && let Some(value) = topic.and_then(|it| it.at_edge.clone())
        {
            self.offers.push((Bytes::copy_from_slice(name), value));
        }

        let first = match topic.filter(|it| it.at_hub.is_none()) {
            // Skip the hub's messages, because the edge's own write, which is on its way to the
            // hub, is probably newer. With `keep` above 1, skip only the initial history: the hub's
            // later messages belong in the topic's history, too.
            _ if is_written && keep == 1 => run.len(),
            Some(_) if is_written => run.len(),
            // These are the hub's first messages of the topic, so they are its stored history. Skip
            // them up to the edge's current value, so that none is published twice.
            Some(topic) => run
                .iter()
                .rposition(|it| topic.at_edge.as_deref() == Some(&chunk[it.range()]))
                .map_or(0, |at| at + 1),
            None => 0,
        };

        // Publish the hub's messages by compare-and-swap only if the topic has `keep = 1`. Such a
        // write can be rejected, which would leave a gap in a longer history.
        let guard = (self.uses_guards && keep == 1)
            .then(|| topic.map_or(Guard::new([None; 2]), |it| it.guard(now)));
        if let Some(first) = run.get(first) {
            self.due
                .add(&chunk[first.range().start..last.range().end], guard);
        }

        self.update_topic(name, |topic| {
            topic.at_hub = Some(value_of(chunk, last));
            if first < run.len() {
                topic.note_published(guard, now);
            }
        });
    }

    fn update_topic(&mut self, name: &[u8], change: impl FnOnce(&mut Topic)) {
        let (name, mut topic) = match self.topics.remove_entry(name) {
            Some((name, topic)) => {
                self.bytes -= topic.cost();
                (name, topic)
            }
            None => (Bytes::copy_from_slice(name), Topic::default()),
        };
        change(&mut topic);

        if topic.at_hub.as_ref() != Some(&topic.at_edge) {
            self.unsettled.insert(name.clone());
        } else if topic.at_edge.is_some() {
            // Edge and hub have the same value, so let `at_edge`, `at_hub` and `expected` share one
            // buffer to save memory.
            topic.at_hub = Some(topic.at_edge.clone());
            topic.expected = topic.at_edge.clone();
        } else {
            return;
        }

        self.bytes += topic.cost();
        self.topics.insert(name, topic);
    }

    /// Notes that the edge is now subscribed to exactly these topics at the hub. Forgets the
    /// hub's values of all other topics, and schedules a check of the topics for which it has no
    /// value of the hub.
    pub(super) fn handle_subscribed(&mut self, is_subscribed: impl Fn(&[u8]) -> bool) {
        invariant("the mirror counts the memory of all topics", || {
            self.topics.values().map(Topic::cost).sum::<usize>() == self.bytes
        });
        for (name, topic) in &mut self.topics {
            if !is_subscribed(name) {
                self.bytes -= topic.cost();
                topic.at_hub = None;
                topic.is_offered = false;
                self.bytes += topic.cost();
            }
            if topic.at_hub.is_none() {
                self.unsettled.insert(name.clone());
            }
        }
    }

    /// For each topic whose values at the edge and the hub differ, queues the hub's value or a
    /// deletion to be published at the edge. A topic is left for later while a write of the edge
    /// may still replace the hub's value.
    pub(super) fn reconcile(
        &mut self,
        writes: &Writes,
        is_confirmed: impl Fn(&[u8]) -> bool,
        is_written: impl Fn(&[u8]) -> bool,
        now: Time,
    ) {
        for name in std::mem::take(&mut self.unsettled) {
            let Some(topic) = self.topics.get_mut(&name) else {
                continue;
            };

            // Leave the edge's value alone while the outbox has a write of this topic. But if the
            // hub's value is known, ignore writes that the hub does not permit, because they would
            // keep that value out for ever.
            let waits = match topic.at_hub {
                Some(_) => writes.is_moving(&name),
                None => writes.has(&name),
            };
            let is_publishing = topic.tried_at.is_some_and(|at| now < at + TRANSIT);
            if waits || !topic.is_quiet(now) || is_publishing {
                self.unsettled.insert(name);
                continue;
            }
            let is_absent = is_confirmed(&name) || topic.at_edge.is_none();
            let at_hub = match &topic.at_hub {
                Some(value) => value.clone(),
                None if is_absent => None,
                None => continue,
            };

            let may_be_lost = topic.at_hub.is_none() && !topic.is_offered && is_written(&name);
            let guard = (self.uses_guards && topic.at_edge != at_hub)
                .then(|| Guard::new([topic.at_edge.as_deref(); 2]));
            match (&topic.at_edge, &at_hub) {
                (Some(at_edge), None) if may_be_lost => {
                    self.offers.push((name.clone(), at_edge.clone()));
                    topic.is_offered = true;
                    topic.changed_at = Some(now);
                    self.unsettled.insert(name);
                    continue;
                }
                (Some(at_edge), None) => self.due.add(&deletion(&name, at_edge), guard),
                (at_edge, Some(value)) if *at_edge != at_hub => self.due.add(value, guard),
                _ => {}
            }

            self.update_topic(&name, |topic| {
                topic.at_hub = Some(at_hub);
                topic.note_published(guard, now);
            });
        }
    }

    /// If the tracked values use more memory than `bytes`, forgets the half of the topics that
    /// changed longest ago. The limit is so high that the edge has already evicted those values.
    pub(super) fn limit_memory(&mut self, bytes: usize) {
        if self.bytes > bytes {
            let mut all = Vec::from_iter(std::mem::take(&mut self.topics));
            all.sort_by_key(|(_, topic)| topic.changed_at.max(topic.tried_at));
            self.topics = all.split_off(all.len().div_ceil(2)).into_iter().collect();
            self.unsettled.retain(|it| self.topics.contains_key(it));
            self.bytes = self.topics.values().map(Topic::cost).sum();
        }
    }
}

fn value_of(chunk: &[u8], span: &Span) -> Option<Bytes> {
    (!deletes(span, chunk)).then(|| Bytes::copy_from_slice(&chunk[span.range()]))
}

/// Builds the message that deletes the topic `name`. It has one frame if the current `value` has
/// one, and two otherwise, because subscribers expect that form.
fn deletion(name: &[u8], value: &[u8]) -> Vec<u8> {
    match frames(value, 0..value.len()).count() {
        1 => message(&[[name, b" "].concat()]),
        _ => message(&[name, b""]),
    }
}
