//! A queue of batches of published messages for the link to a peer. On a slow link, batches may be
//! dropped by the peer's policies for subscriber queues. The batches under one policy form a quota,
//! whose bytes are limited.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use super::Prefixes;
use super::outgoing::OnAck;
use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::mesh::Instance;
use crate::peers::{WHOLE_BYTES, split_message};
use crate::pubsub::publish::budgets::RECORD_BYTES;
use crate::pubsub::publish::flight::{Flight, Tally};
use crate::wire::pubsub::{Gap, Message, Part, Policy};
use crate::wire::values::Page;
use crate::wire::{Batch, Header, Stamp, StreamId, Trailing};

/// Memory that a batch takes in addition to its records.
const BATCH_BYTES: usize = 512;

/// The batches of published messages that wait for the link to a peer, in sending order.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    queue: VecDeque<Waiting>,
    /// The number of the newest batch. This queue numbers its batches from 1.
    last: u64,
    compacted: u64,
    /// The bytes that wait for a slow link under each of the peer's policies for subscriber queues,
    /// by the policy's topic prefix.
    quotas: BTreeMap<Vec<u8>, Quota>,
}

/// Counts the bytes that wait for a slow link under one of the peer's policies for subscriber
/// queues, and the messages that this policy has dropped.
#[derive(Debug, Default)]
struct Quota {
    bytes: usize,
    /// Counts the new messages that were dropped because this quota was full, until a report of
    /// them is queued for the peer.
    gap: Gap,
    gap_policy: Option<Rc<Policy>>,
}

#[derive(Debug)]
struct Waiting {
    number: u64,
    /// For a batch in a slow link's backlog: the number of the last batch that entered the link's
    /// ordinary queue before it. This batch must not overtake that one.
    after: u64,
    batch: Batch,
    stamps: Trailing<Stamp>,
    kind: Kind,
    tally: Tally,
    /// If the link is too slow, this batch is dropped as the peer's subscriber queues would drop
    /// it: by this policy. `None` if the batch must not be dropped.
    policy: Option<Rc<Policy>>,
    cost: usize,
    /// The unsent parts of a large batch.
    parts: VecDeque<Part>,
}

/// What the peer does with a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// The peer owns the messages' topics, and forwards the messages to the interested nodes.
    Publish,
    /// The peer delivers the messages to its clients.
    Deliver,
    /// The peer delivers these last values to a new subscriber.
    Page(Box<Page>),
    /// The peer tells its subscribers that messages for them were dropped because of a slow link.
    Gap(Gap),
}

/// Describes a record that is to be queued for the link to a peer.
pub(crate) struct Addition<'a> {
    /// Tracks which nodes have yet to ack the record. `None` if the record goes to the peer as the
    /// owner of its topics, and not for the peer's subscribers.
    pub(crate) flight: Option<&'a Rc<Flight>>,
    pub(crate) origin: Instance,
    pub(crate) header: Header,
    /// The record's stamp, if its messages are last values.
    pub(crate) stamp: Option<Stamp>,
    /// The initial bookkeeping for the batch, such as whether it is exempt from publishers'
    /// budgets. Used if the record begins a new batch.
    pub(crate) tally: Tally,
    /// The peer's policy for subscriber queues by which a slow link may drop the record. `None` if
    /// it must not be dropped.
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
    /// The number that this queue gave its oldest waiting batch.
    pub(crate) fn first(&self) -> Option<u64> {
        self.queue.front().map(|it| it.number)
    }

    /// The number that this queue gave its newest batch, even if that batch has been sent.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// For a slow link's backlog: the number of the batch in the link's ordinary queue that must be
    /// sent before the backlog's first batch.
    pub(crate) fn after(&self) -> Option<u64> {
        self.queue.front().map(|it| it.after)
    }

    /// Whether the first batch is so large that it is sent in parts, and some of them have been
    /// sent.
    pub(crate) fn has_begun(&self) -> bool {
        self.queue.front().is_some_and(|it| !it.parts.is_empty())
    }

    pub(crate) fn quotas(&self) -> usize {
        self.quotas.len()
    }

    /// The bytes that wait here under `policy`, one of the peer's policies for subscriber queues.
    pub(crate) fn bytes_of(&self, policy: &Policy) -> usize {
        self.quotas.get(&policy.prefix).map_or(0, |it| it.bytes)
    }

    /// Queues the messages at `ranges` of `chunk`. They join the last batch if it has room and the
    /// same kind, origin and drop policy, or else begin a new one. In a slow link's backlog,
    /// `after` is the batch of the link's ordinary queue that they must not overtake.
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

        let kind = if flight.is_some() {
            Kind::Deliver
        } else {
            Kind::Publish
        };
        if !self.quotas.is_empty() && flight.is_some() {
            self.end_gaps(policy.as_deref(), chunk);
        }

        let joins = self.queue.back().is_some_and(|queued| {
            let is_alike =
                queued.tally.exempt == tally.exempt && queued.tally.excused == tally.excused;
            let has_room = queued.batch.has_room() && queued.parts.is_empty();
            is_alike
                && queued.kind == kind
                && queued.batch.origin == origin
                && queued.policy == policy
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
            let overhead = if joins { 0 } else { BATCH_BYTES };
            let cost = header.length as usize + RECORD_BYTES + overhead;
            last.cost += cost;
            self.quotas.entry(policy.prefix.clone()).or_default().bytes += cost;
        }
    }

    /// Queues the report that tells the peer how many messages `policy` has dropped, so that it
    /// arrives before later messages. With `None`, does so for all policies.
    fn end_gaps(&mut self, policy: Option<&Policy>, chunk: &Bytes) {
        let due = self
            .quotas
            .iter()
            .filter(|(_, quota)| quota.gap_policy.is_some())
            .filter(|(prefix, _)| policy.is_none_or(|it| it.prefix == **prefix));
        for prefix in due.map(|(prefix, _)| prefix.clone()).collect::<Vec<_>>() {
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

    /// Counts `messages` as dropped instead of queuing them, because the bytes that wait under
    /// `policy` have reached their limit. The peer gets the counts later.
    pub(crate) fn refuse<'a>(
        &mut self,
        policy: &Rc<Policy>,
        subscriptions: &Prefixes,
        stream: StreamId,
        messages: impl Iterator<Item = &'a [u8]>,
    ) {
        let quota = self.quotas.get_mut(&policy.prefix).expect("it is full");
        for message in messages {
            quota.gap.add(&policy.prefix, subscriptions, message);
        }
        quota.gap.note_stream(stream);
        quota.gap_policy = Some(Rc::clone(policy));
    }

    /// Drops the oldest batches that fall under `policy`, until at most `limit` bytes wait under
    /// it. Reports of the loss for the peer take their places in the queue. Returns the dropped
    /// batches.
    pub(crate) fn drop_oldest(
        &mut self,
        policy: &Rc<Policy>,
        subscriptions: &Prefixes,
        limit: usize,
    ) -> Vec<(Vec<Bytes>, Tally)> {
        let quota = self.quotas.get_mut(&policy.prefix).expect("it is full");
        let mut dropped = Vec::new();
        let mut retained = Vec::<Waiting>::new();
        // Collect the reports that will replace the dropped batches. Each has its index in
        // `retained`, the list of entries that return to the queue. While `is_open`, further
        // drops join the last report.
        let mut gaps = Vec::<(usize, Gap)>::new();
        let mut is_open = false;
        while quota.bytes > limit
            && let Some(oldest) = self.queue.pop_front()
        {
            if !oldest.is_in(policy) || !oldest.parts.is_empty() {
                if oldest.policy.is_none() && oldest.kind == Kind::Deliver {
                    is_open = false;
                }
                retained.push(oldest);
                continue;
            }

            quota.bytes -= oldest.cost;
            if !is_open {
                is_open = true;
                gaps.push((retained.len(), Gap::default()));
                let placeholder = Waiting::of_gap(oldest.number, Gap::default(), policy);
                retained.push(Waiting {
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
            for header in headers.iter() {
                gap.note_stream(header.stream);
            }
            dropped.push((body, oldest.tally));
        }

        for (at, gap) in gaps {
            retained[at].cost += gap.cost();
            quota.bytes += retained[at].cost;
            retained[at].kind = Kind::Gap(gap);
        }

        for waiting in retained.into_iter().rev() {
            self.queue.push_front(waiting);
        }
        dropped
    }

    /// Queues a page of last values.
    pub(crate) fn add_page(&mut self, page: Page) {
        self.last += 1;
        let waiting = Waiting::new(self.last, page.batch.origin, Kind::Page(page.into()));
        self.queue.push_back(waiting);
    }

    /// Completes the last batch: it gets a slice of the read buffer `chunk` for the messages of
    /// which it has only noted the offsets. Call this before another buffer is processed.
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

    /// Subtracts the `cost` of a sent batch from the bytes that wait under the peer's queue policy
    /// for `prefix`. If no bytes are left, queues the report of any messages that this policy has
    /// dropped.
    fn release(&mut self, prefix: &[u8], cost: usize) {
        let quota = self.quotas.get_mut(prefix).expect("it had the batch");
        invariant("a quota includes each of its batches", || {
            cost <= quota.bytes
        });
        quota.bytes -= cost;
        match (quota.bytes, &quota.gap_policy) {
            (0, None) => {
                self.quotas.remove(prefix);
            }
            (0, Some(_)) => self.end_gap(prefix),
            _ => {}
        }
    }

    /// Takes the next part of the first batch, if that batch is too large to be sent whole. Returns
    /// `None` for the last part, which [`Self::take`] sends when it removes the batch.
    fn take_part(&mut self) -> Option<Part> {
        let first = self.queue.front_mut()?;
        if first.parts.is_empty() && first.bytes() > WHOLE_BYTES {
            first.parts = split_message(&first.message());
        }
        if first.parts.len() > 1 {
            first.parts.pop_front()
        } else {
            None
        }
    }

    /// Returns the body and the bookkeeping of each batch of published messages for the peer's
    /// subscribers. Discards all other batches.
    pub(crate) fn into_deliveries(self) -> impl Iterator<Item = (Vec<Bytes>, Tally)> {
        self.queue
            .into_iter()
            .filter(|it| it.kind == Kind::Deliver)
            .map(|it| (it.batch.body, it.tally))
    }

    pub(crate) fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.queue.iter().map(|it| &it.tally)
    }

    /// The bookkeeping of each waiting batch of published messages for the peer's subscribers.
    pub(crate) fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        self.queue
            .iter_mut()
            .filter(|it| it.kind == Kind::Deliver)
            .map(|it| &mut it.tally)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.queue.iter().map(Waiting::bytes).sum()
    }

    /// Copies the batches added since the last call out of their read buffers, so that those large
    /// buffers can be freed.
    pub(crate) fn compact(&mut self) {
        let compacted = std::mem::replace(&mut self.compacted, self.last);
        self.queue
            .iter_mut()
            .rev()
            .take_while(|it| it.number > compacted)
            .for_each(|it| it.batch.compact());
        self.queue.shrink();
    }
}
