//! The last value of each topic at the edge and at the hub. The hub's order decides: once a topic
//! has no write on its way, the edge takes the hub's value.
//!
//! A value that the hub lacks may be deleted or lost. Only its owner there can tell, so the edge
//! *offers* it the values of the topics that it has written.
//!
//! This node learns of writes at the edge's other nodes only later. So a value of the hub is
//! published with a *guard*, which lets it replace only the expected value. It counts as published
//! once this node has seen it arrive.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, frames, message};

use super::due::Due;
use super::writes::Writes;
use crate::invariants::invariant;
use crate::mesh::{TRANSIT, Time};
use crate::names::{Prefixes, deletes, name_of};
use crate::wire::edges::guard::Guard;

/// The memory of a topic, without its messages.
const TOPIC_BYTES: usize = 256;

/// The last value of each topic at the edge and at the hub.
///
/// Invariant: a topic whose two values may differ is `unsettled`. `bytes` is the cost of all
/// topics.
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
    here: Option<Bytes>,
    /// The hub's value, or `None` until the hub has sent the topic. Within a confirmed prefix,
    /// `None` means that the hub has no value.
    there: Option<Option<Bytes>>,
    /// When the edge's value last changed. `None` if it has not changed since the first read.
    changed_at: Option<Time>,
    /// The value that the hub's next value should replace at the edge, unless a program writes
    /// first.
    expected: Option<Bytes>,
    /// When the hub's value was last published conditionally, which fails if a program has written
    /// first.
    tried_at: Option<Time>,
    is_offered: bool,
}

impl Topic {
    /// Whether the edge's value is so old that a program's write of it must have reached the
    /// outbox. A write reaches the outbox and this mirror on different ways.
    fn is_quiet(&self, now: Time) -> bool {
        self.changed_at.is_none_or(|at| at + TRANSIT <= now)
    }

    fn guard(&self, now: Time) -> Guard {
        let known = if self.is_quiet(now) {
            &self.here
        } else {
            &self.expected
        };
        Guard::new([self.expected.as_deref(), known.as_deref()])
    }

    /// Notes that the hub's value has been published at the edge. With a guard, the write is
    /// conditional, so the value does not count as the edge's value yet.
    fn note_published(&mut self, guard: Option<Guard>, now: Time) {
        self.expected = self.there.clone().flatten();
        match guard {
            Some(_) => self.tried_at = Some(now),
            None => self.here.clone_from(&self.expected),
        }
    }

    fn cost(&self) -> usize {
        let there = self.there.iter().flatten().map(Bytes::len);
        TOPIC_BYTES
            + self
                .here
                .iter()
                .map(Bytes::len)
                .chain(there)
                .max()
                .unwrap_or(0)
    }
}

impl Mirror {
    pub(super) fn values(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.topics
            .iter()
            .filter_map(|(name, it)| Some((name, it.here.as_ref()?)))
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

    /// A message was published at the edge, by a program or for the hub.
    pub(super) fn note_here(&mut self, chunk: &[u8], span: &Span, at: Option<Time>) {
        self.change(name_of(span, chunk), |topic| {
            (topic.here, topic.changed_at) = (value_of(chunk, span), at)
        });
    }

    /// The hub has published one of the edge's own writes.
    pub(super) fn note_there(&mut self, chunk: &[u8], span: &Span) {
        self.change(name_of(span, chunk), |topic| {
            topic.expected = value_of(chunk, span);
            topic.there = Some(topic.expected.clone());
        });
    }

    /// Handles consecutive messages of one topic from the hub, and queues those that the edge must
    /// publish.
    pub(super) fn handle_run(
        &mut self,
        chunk: &[u8],
        run: &[Span],
        is_written: bool,
        keep: usize,
        now: Time,
    ) {
        let (name, last) = (name_of(&run[0], chunk), &run[run.len() - 1]);
        let topic = self.topics.get(name);
        // Answer a deletion by offering the edge's value to the hub, because the hub also sends a
        // deletion for a value that it has merely lost.
        if run.len() == 1
            && deletes(last, chunk)
            && !is_written
            && let Some(value) = topic.and_then(|it| it.here.clone())
        {
            self.offers.push((Bytes::copy_from_slice(name), value));
        }
        let first = match topic.filter(|it| it.there.is_none()) {
            // Skip the hub's messages, because the edge's pending write is probably later. Only a
            // topic with `keep` above 1 needs both.
            _ if is_written && keep == 1 => run.len(),
            Some(_) if is_written => run.len(),
            // The hub first sends the topic's history. Skip the part that the edge has.
            Some(topic) => run
                .iter()
                .rposition(|it| topic.here.as_deref() == Some(&chunk[it.range()]))
                .map_or(0, |at| at + 1),
            None => 0,
        };
        // Publish conditionally only with `keep = 1`. A conditional write can be rejected, which
        // would leave a gap in a longer history.
        let guard = (self.uses_guards && keep == 1)
            .then(|| topic.map_or(Guard::new([None; 2]), |it| it.guard(now)));
        if let Some(first) = run.get(first) {
            self.due
                .add(&chunk[first.range().start..last.range().end], guard);
        }
        self.change(name, |topic| {
            topic.there = Some(value_of(chunk, last));
            if first < run.len() {
                topic.note_published(guard, now);
            }
        });
    }

    fn change(&mut self, name: &[u8], change: impl FnOnce(&mut Topic)) {
        let known = self
            .topics
            .remove_entry(name)
            .inspect(|it| self.bytes -= it.1.cost());
        let (name, mut topic) =
            known.unwrap_or_else(|| (Bytes::copy_from_slice(name), Topic::default()));
        change(&mut topic);
        if topic.there.as_ref() != Some(&topic.here) {
            self.unsettled.insert(name.clone());
        } else if topic.here.is_some() {
            // Edge and hub have the same value, so let all three fields share one buffer to save
            // memory.
            (topic.there, topic.expected) = (Some(topic.here.clone()), topic.here.clone());
        } else {
            return;
        }
        self.bytes += topic.cost();
        self.topics.insert(name, topic);
    }

    /// The hub now sends exactly these topics.
    pub(super) fn handle_subscribed(&mut self, prefixes: &Prefixes) {
        invariant("the mirror counts the memory of all topics", || {
            self.topics.values().map(Topic::cost).sum::<usize>() == self.bytes
        });
        for (name, topic) in &mut self.topics {
            if !prefixes.covers(name) {
                self.bytes -= topic.cost();
                (topic.there, topic.is_offered) = (None, false);
                self.bytes += topic.cost();
            } else if topic.there.is_none() {
                self.unsettled.insert(name.clone());
            }
        }
    }

    /// Gives each topic the hub's value, unless a write may still change that.
    pub(super) fn settle(
        &mut self,
        writes: &Writes,
        confirmed: &Prefixes,
        written: &Prefixes,
        now: Time,
    ) {
        for name in std::mem::take(&mut self.unsettled) {
            let Some(topic) = self.topics.get_mut(&name) else {
                continue;
            };
            // If the hub has sent the topic, wait only for writes that are on their way. A write
            // that the hub does not accept must not block the hub's value.
            let waits = match topic.there {
                Some(_) => writes.is_moving(&name),
                None => writes.has(&name),
            };
            if waits || !topic.is_quiet(now) || topic.tried_at.is_some_and(|at| now < at + TRANSIT)
            {
                self.unsettled.insert(name);
                continue;
            }
            let is_absent = confirmed.covers(&name) || topic.here.is_none();
            let Some(there) = topic.there.clone().or(is_absent.then_some(None)) else {
                continue;
            };
            let may_be_lost = topic.there.is_none() && !topic.is_offered && written.covers(&name);
            let guard = (self.uses_guards && topic.here != there)
                .then(|| Guard::new([topic.here.as_deref(); 2]));
            match (&topic.here, &there) {
                (Some(here), None) if may_be_lost => {
                    self.offers.push((name.clone(), here.clone()));
                    (topic.is_offered, topic.changed_at) = (true, Some(now));
                    self.unsettled.insert(name);
                    continue;
                }
                (Some(here), None) => self.due.add(&deletion(&name, here), guard),
                (here, Some(value)) if *here != there => self.due.add(value, guard),
                _ => {}
            }
            self.change(&name, |topic| {
                topic.there = Some(there);
                topic.note_published(guard, now);
            });
        }
    }

    /// Forgets the older half of the topics if the mirror exceeds `bytes`. The edge has evicted
    /// those values by then.
    pub(super) fn limit(&mut self, bytes: usize) {
        if self.bytes > bytes {
            let mut all = Vec::from_iter(std::mem::take(&mut self.topics));
            all.sort_by_key(|it| it.1.changed_at.max(it.1.tried_at));
            self.topics = all.split_off(all.len().div_ceil(2)).into_iter().collect();
            self.unsettled.retain(|it| self.topics.contains_key(it));
            self.bytes = self.topics.values().map(Topic::cost).sum();
        }
    }
}

fn value_of(chunk: &[u8], span: &Span) -> Option<Bytes> {
    (!deletes(span, chunk)).then(|| Bytes::copy_from_slice(&chunk[span.range()]))
}

/// A message that deletes a value, in the form that its subscribers expect.
fn deletion(name: &[u8], value: &[u8]) -> Vec<u8> {
    match frames(value, 0..value.len()).count() {
        1 => message(&[[name, b" "].concat()]),
        _ => message(&[name, b""]),
    }
}
