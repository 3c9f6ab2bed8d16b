//! A queue of batches for a link. Batches that may be dropped fall under one of the peer's queue
//! policies. Those under one policy form a quota, whose bytes are limited.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use super::Prefixes;
use super::outgoing::OnAck;
use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::mesh::Instance;
use crate::peers::{WHOLE_BYTES, cut};
use crate::pubsub::publish::budgets::RECORD_BYTES;
use crate::pubsub::publish::flight::{Flight, Tally};
use crate::wire::pubsub::{Gap, Message, Part, Policy};
use crate::wire::values::Page;
use crate::wire::{Batch, Header, Stamp, StreamId, Trailing};

/// Memory that a batch takes in addition to its records.
const BATCH_BYTES: usize = 512;

/// Batches in the order in which they will be sent.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    queue: VecDeque<Waiting>,
    /// The number of the newest batch.
    last: u64,
    compacted: u64,
    /// The bytes that wait under each of the peer's queue policies, by the policy's topic prefix.
    quotas: BTreeMap<Vec<u8>, Quota>,
}

/// The waiting messages under one policy, which limits their bytes.
#[derive(Debug, Default)]
struct Quota {
    bytes: usize,
    /// Counts the messages that were dropped after the last queued batch under this policy.
    gap: Gap,
    gap_policy: Option<Rc<Policy>>,
}

#[derive(Debug)]
struct Waiting {
    number: u64,
    /// For a batch in a slow link's backlog: the number of the batch in the main queue that must be
    /// sent first.
    after: u64,
    batch: Batch,
    stamps: Trailing<Stamp>,
    kind: Kind,
    tally: Tally,
    /// The queue policy under which the batch may be dropped, if there is any.
    policy: Option<Rc<Policy>>,
    cost: usize,
    /// The unsent parts of a large batch.
    parts: VecDeque<Part>,
}

/// What the peer does with a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// The peer matches the messages, as the owner of their topics.
    Publish,
    /// The peer delivers the messages to its clients.
    Deliver,
    /// The peer delivers these last values to a new subscriber.
    Page(Box<Page>),
    /// The peer reports to its clients that messages were dropped here.
    Gap(Gap),
}

/// A record for a link.
pub(crate) struct Addition<'a> {
    /// The flight that waits for the peer's ack. `None` if the peer gets the messages as their
    /// owner.
    pub(crate) flight: Option<&'a Rc<Flight>>,
    pub(crate) origin: Instance,
    pub(crate) header: Header,
    /// The record's stamp, if it has values.
    pub(crate) stamp: Option<Stamp>,
    /// The counts and flags to start with, in case the record begins a new batch.
    pub(crate) tally: Tally,
    /// The policy, if the messages may be dropped.
    pub(crate) policy: Option<Rc<Policy>>,
}

impl<'a> Addition<'a> {
    pub(crate) fn new(flight: Option<&'a Rc<Flight>>, origin: Instance, header: Header) -> Self {
        Self {
            flight,
            origin,
            header,
            stamp: None,
            tally: Tally::default(),
            policy: None,
        }
    }
}

impl Waiting {
    fn new(number: u64, origin: Instance, kind: Kind) -> Self {
        Self {
            number,
            after: 0,
            batch: Batch::new(origin),
            stamps: Trailing::default(),
            kind,
            tally: Tally::default(),
            policy: None,
            cost: 0,
            parts: VecDeque::new(),
        }
    }

    fn of_gap(number: u64, gap: Gap, policy: &Rc<Policy>) -> Self {
        Self {
            policy: Some(Rc::clone(policy)),
            cost: BATCH_BYTES + gap.cost(),
            ..Self::new(number, Instance(0), Kind::Gap(gap))
        }
    }

    fn message(&self) -> Message {
        match &self.kind {
            Kind::Publish => Message::Publish(self.batch.clone(), self.stamps.clone()),
            Kind::Deliver => Message::Deliver(self.batch.clone(), self.stamps.clone()),
            Kind::Page(page) => Message::Page(page.clone()),
            Kind::Gap(gap) => Message::Gap(gap.clone()),
        }
    }

    /// Bytes of the batch's messages.
    fn bytes(&self) -> usize {
        match &self.kind {
            Kind::Page(page) => page.batch.bytes(),
            _ => self.batch.bytes(),
        }
    }

    fn is_in(&self, policy: &Policy) -> bool {
        self.policy
            .as_ref()
            .is_some_and(|it| it.prefix == policy.prefix)
    }
}

impl Batches {
    /// The number of the first batch.
    pub(crate) fn first(&self) -> Option<u64> {
        self.queue.front().map(|it| it.number)
    }

    /// The number of the last batch, which may have been sent.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// The number of the batch in the main queue that must be sent before this queue's first batch.
    pub(crate) fn after(&self) -> Option<u64> {
        self.queue.front().map(|it| it.after)
    }

    /// Whether only some parts of the first batch were sent.
    pub(crate) fn has_begun(&self) -> bool {
        self.queue.front().is_some_and(|it| !it.parts.is_empty())
    }

    pub(crate) fn quotas(&self) -> usize {
        self.quotas.len()
    }

    /// The bytes that wait under one of the peer's queue policies.
    pub(crate) fn bytes_of(&self, policy: &Policy) -> usize {
        self.quotas.get(&policy.prefix).map_or(0, |it| it.bytes)
    }

    /// Adds messages to the last batch if it has room and the same kind, origin and policy.
    /// Otherwise, begins a new batch.
    pub(crate) fn add(
        &mut self,
        addition: Addition<'_>,
        chunk: &Bytes,
        ranges: &[Range<usize>],
        after: u64,
    ) {
        let Addition {
            flight,
            origin,
            header,
            stamp,
            tally,
            policy,
        } = addition;
        let kind = flight.map_or(Kind::Publish, |_| Kind::Deliver);
        if !self.quotas.is_empty() && flight.is_some() {
            self.end_gaps(policy.as_deref(), chunk);
        }
        let joins = self.queue.back().is_some_and(|it| {
            let is_alike = (it.tally.exempt, it.tally.excused) == (tally.exempt, tally.excused);
            let has_room = it.batch.has_room() && it.parts.is_empty();
            is_alike
                && it.kind == kind
                && it.batch.origin == origin
                && it.policy == policy
                && has_room
        });
        if !joins {
            self.close_batch(chunk);
            self.last += 1;
            let waiting = Waiting::new(self.last, origin, kind);
            self.queue.push_back(Waiting {
                tally,
                policy,
                ..waiting
            });
        }
        let Some(last) = self.queue.back_mut() else {
            return;
        };
        last.after = after;
        if let Some(stamp) = stamp {
            last.stamps.resize(last.batch.headers.len(), Stamp::ZERO);
            last.stamps.push(stamp);
        }
        last.batch.add(header, chunk, ranges);
        if let Some(flight) = flight {
            last.tally.add(flight, header.messages, header.length);
        }
        if let Some(policy) = &last.policy {
            let cost = header.length as usize + RECORD_BYTES + usize::from(!joins) * BATCH_BYTES;
            last.cost += cost;
            self.quotas.entry(policy.prefix.clone()).or_default().bytes += cost;
        }
    }

    /// Queues the report of a policy's dropped messages before its next messages. Without a
    /// `policy`, queues the reports of all policies.
    fn end_gaps(&mut self, policy: Option<&Policy>, chunk: &Bytes) {
        let quotas = self
            .quotas
            .iter()
            .filter(|(_, quota)| quota.gap_policy.is_some());
        let due = quotas.filter(|(prefix, _)| policy.is_none_or(|it| it.prefix == **prefix));
        for prefix in due.map(|it| it.0.clone()).collect::<Vec<_>>() {
            self.close_batch(chunk);
            self.end_gap(&prefix);
        }
    }

    fn end_gap(&mut self, prefix: &[u8]) {
        let Some(quota) = self.quotas.get_mut(prefix) else {
            return;
        };
        if let Some(policy) = quota.gap_policy.take() {
            self.last += 1;
            let waiting = Waiting::of_gap(self.last, std::mem::take(&mut quota.gap), &policy);
            quota.bytes += waiting.cost;
            self.queue.push_back(waiting);
        }
    }

    /// Counts new messages as dropped, because the limit of their queue policy is reached.
    pub(crate) fn refuse<'a>(
        &mut self,
        policy: &Rc<Policy>,
        subscriptions: &Prefixes,
        stream: StreamId,
        messages: impl Iterator<Item = &'a [u8]>,
    ) {
        let quota = self.quotas.get_mut(&policy.prefix).expect("it is full");
        messages.for_each(|it| quota.gap.add(&policy.prefix, subscriptions, it));
        quota.gap.note_stream(stream);
        quota.gap_policy = Some(Rc::clone(policy));
    }

    /// Replaces the oldest batches under a queue policy by reports of dropped messages, until at
    /// most `most` bytes are left. Returns the dropped messages.
    pub(crate) fn drop_oldest(
        &mut self,
        policy: &Rc<Policy>,
        subscriptions: &Prefixes,
        most: usize,
    ) -> Vec<(Vec<Bytes>, Tally)> {
        let quota = self.quotas.get_mut(&policy.prefix).expect("it is full");
        let (mut dropped, mut passed) = (Vec::new(), Vec::<Waiting>::new());
        // The reports of dropped messages, each with its position in `passed`.
        let (mut gaps, mut is_open) = (Vec::<(usize, Gap)>::new(), false);
        while quota.bytes > most
            && let Some(oldest) = self.queue.pop_front()
        {
            if !oldest.is_in(policy) || !oldest.parts.is_empty() {
                is_open &= oldest.policy.is_some() || oldest.kind != Kind::Deliver;
                passed.push(oldest);
                continue;
            }
            quota.bytes -= oldest.cost;
            if !std::mem::replace(&mut is_open, true) {
                gaps.push((passed.len(), Gap::default()));
                let placeholder = Waiting::of_gap(oldest.number, Gap::default(), policy);
                passed.push(Waiting {
                    after: oldest.after,
                    ..placeholder
                });
            }
            let (_, gap) = gaps.last_mut().expect("it is open");
            if let Kind::Gap(earlier) = oldest.kind {
                gap.unite(earlier);
                continue;
            }
            let Batch { body, headers, .. } = oldest.batch;
            body.iter()
                .for_each(|it| gap.add(&policy.prefix, subscriptions, it));
            headers.iter().for_each(|it| gap.note_stream(it.stream));
            dropped.push((body, oldest.tally));
        }
        for (at, gap) in gaps {
            passed[at].cost += gap.cost();
            quota.bytes += passed[at].cost;
            passed[at].kind = Kind::Gap(gap);
        }
        passed
            .into_iter()
            .rev()
            .for_each(|it| self.queue.push_front(it));
        dropped
    }

    /// Queues a page of last values.
    pub(crate) fn add_page(&mut self, page: Page) {
        self.last += 1;
        let waiting = Waiting::new(self.last, page.batch.origin, Kind::Page(page.into()));
        self.queue.push_back(waiting);
    }

    /// Adds to the last batch the bytes of the read buffer `chunk` that it has so far only noted as
    /// a range. Call this before another buffer is processed.
    pub(crate) fn close_batch(&mut self, chunk: &Bytes) {
        if let Some(last) = self.queue.back_mut() {
            last.batch.close(chunk);
        }
    }

    /// The next batch for the link, or a part of it.
    pub(crate) fn take(&mut self) -> Option<(Message, OnAck)> {
        if let Some(part) = self.take_part() {
            return Some((Message::Part(part), OnAck::Other));
        }
        let first = self.queue.pop_front()?;
        if let Some(policy) = &first.policy {
            self.release(&policy.prefix, first.cost);
        }
        let on_ack = match first.kind {
            Kind::Deliver => OnAck::Published(first.tally),
            Kind::Publish | Kind::Page(_) | Kind::Gap(_) => OnAck::Other,
        };
        let message = match (first.parts.into_iter().next(), first.kind) {
            (Some(last), _) => Message::Part(last),
            (None, Kind::Publish) => Message::Publish(first.batch, first.stamps),
            (None, Kind::Deliver) => Message::Deliver(first.batch, first.stamps),
            (None, Kind::Page(page)) => Message::Page(page),
            (None, Kind::Gap(gap)) => Message::Gap(gap),
        };
        Some((message, on_ack))
    }

    /// Subtracts a sent batch from the bytes that wait under its queue policy. If none are left,
    /// queues the report of the messages that were dropped under this policy.
    fn release(&mut self, prefix: &[u8], cost: usize) {
        let quota = self.quotas.get_mut(prefix).expect("it had the batch");
        invariant("a quota includes each of its batches", || {
            cost <= quota.bytes
        });
        quota.bytes -= cost;
        match (quota.bytes, &quota.gap_policy) {
            (0, None) => drop(self.quotas.remove(prefix)),
            (0, Some(_)) => self.end_gap(prefix),
            _ => {}
        }
    }

    /// The next part of the first batch, if that batch is large. The last part leaves with the
    /// batch itself.
    fn take_part(&mut self) -> Option<Part> {
        let first = self.queue.front_mut()?;
        if first.parts.is_empty() && first.bytes() > WHOLE_BYTES {
            first.parts = cut(&first.message());
        }
        (first.parts.len() > 1).then(|| first.parts.pop_front())?
    }

    /// The messages for the peer's clients.
    pub(crate) fn into_deliveries(self) -> impl Iterator<Item = (Vec<Bytes>, Tally)> {
        let published = self.queue.into_iter().filter(|it| it.kind == Kind::Deliver);
        published.map(|it| (it.batch.body, it.tally))
    }

    pub(crate) fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.queue.iter().map(|it| &it.tally)
    }

    /// The tallies of batches for the peer's clients.
    pub(crate) fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        let published = self.queue.iter_mut().filter(|it| it.kind == Kind::Deliver);
        published.map(|it| &mut it.tally)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.queue.iter().map(Waiting::bytes).sum()
    }

    /// Copies the batches that are new since the last call out of their read buffers.
    pub(crate) fn compact(&mut self) {
        let compacted = std::mem::replace(&mut self.compacted, self.last);
        let new = self.queue.iter_mut().rev();
        new.take_while(|it| it.number > compacted)
            .for_each(|it| it.batch.compact());
        self.queue.shrink();
    }
}
