//! Compares a page of last values from an owner with the values that this node's subscribers have,
//! and sends each subscriber what it lacks.
//!
//! A value in the page is delivered if its stamp is later than that of the subscribers' value. A
//! page can also revert a topic to an older value, or delete a topic that it lacks. For that, the
//! page must be complete, and must have been requested after the subscribers' value arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameError, FrameLimits, Span};

use super::{READ_AHEAD_BYTES, choose_partitions_to_resend, is_calm, lost, request_from_owners};
use crate::memory::extract;
use crate::mesh::{ClientId, Instance};
use crate::names::{deletes, name_of};
use crate::output::Output;
use crate::pubsub::catch_up::catching_up;
use crate::pubsub::catch_up::digest::Digest;
use crate::pubsub::catch_up::latest::{Latest, Name};
use crate::pubsub::catch_up::missed::{Key, Start};
use crate::pubsub::catch_up::stamps::OriginStamp;
use crate::pubsub::context::Context;
use crate::pubsub::publish::orders::Orders;
use crate::pubsub::publish::owner::for_each_message;
use crate::pubsub::subscribers::held::{Held, ValuesInfo};
use crate::pubsub::subscribers::queue::Segment;
use crate::pubsub::subscribers::received::{Heard, Received};
use crate::wire::values::Page;
use crate::wire::{BadMessage, PartitionId, PartitionSet, Stamp};

/// The last values of one partition in a page.
#[derive(Debug, Default)]
pub(crate) struct PageTopics {
    partition: PartitionId,
    chunk: Bytes,
    spans: Vec<Span>,
    /// The stamp of each topic's last message, in the order of the topics in the page. Topics
    /// beyond the end of this list have an unknown stamp.
    stamps: Vec<Stamp>,
    are_notices: bool,
}

/// The last values of one topic, oldest first. The first can be a deletion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Topic<'a> {
    pub(crate) partition: PartitionId,
    name: &'a [u8],
    pub(crate) chunk: &'a Bytes,
    pub(crate) spans: &'a [Span],
    /// The stamp of the topic's last message.
    pub(super) stamp: OriginStamp,
    /// Whether the topic's message is a deletion that this node has built to tell subscribers that
    /// the value has expired. Uplinks do not get it, because they would forward it as a real
    /// deletion.
    is_notice: bool,
}

/// The state of comparing one page with the subscribers' values.
#[derive(Debug, Default)]
struct Pass {
    is_calm: bool,
    /// The version that the table of the subscribers' values had when the page was requested. The
    /// page may revert only topics that are unchanged since then. `None` if the page is not
    /// complete, and so may revert nothing.
    complete_at: Option<u64>,
    /// For each subscriber, whether its queue had room for resent values when the page arrived.
    has_room: BTreeMap<ClientId, bool>,
    /// The subscribers for which this page has supplied all missed values of at least one
    /// partition. More partitions can then be requested for them.
    served: BTreeSet<ClientId>,
}

impl PageTopics {
    pub(crate) fn new(
        partition: PartitionId,
        chunk: &Bytes,
        range: Range<usize>,
        limits: FrameLimits,
    ) -> Result<Self, FrameError> {
        let mut spans = Vec::new();
        for_each_message(chunk, range, limits, |span| spans.push(span))?;
        let chunk = chunk.clone();
        Ok(Self {
            partition,
            chunk,
            spans,
            ..Self::default()
        })
    }

    /// Gives each topic its stamp, by consuming one item of `stamps` per topic, in order.
    pub(crate) fn stamped<'a>(self, stamps: impl Iterator<Item = &'a Stamp>) -> Self {
        let stamps = self.iter().zip(stamps).map(|(_, it)| *it).collect();
        Self { stamps, ..self }
    }

    /// Removes the topics that are feeds. Their owner may not know that yet.
    pub(crate) fn without_feeds(self, orders: &mut Orders) -> Self {
        if !orders.has_feeds() {
            return self;
        }
        let mut spans = Vec::new();
        let mut stamps = Vec::new();
        for topic in self.iter().filter(|it| !orders.is_feed(it.name)) {
            spans.extend_from_slice(topic.spans);
            stamps.push(topic.stamp.time);
        }
        Self {
            spans,
            stamps,
            ..self
        }
    }

    pub(super) fn into_notices(mut self) -> Self {
        self.are_notices = true;
        self
    }

    /// The topics in order, each with its consecutive messages and its stamp.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Topic<'_>> {
        let name = |span: &Span| name_of(span, &self.chunk);
        let topics = self.spans.chunk_by(move |a, b| name(a) == name(b));
        topics.enumerate().map(move |(at, spans)| Topic {
            partition: self.partition,
            name: name(&spans[0]),
            chunk: &self.chunk,
            spans,
            stamp: OriginStamp {
                time: self.stamps.get(at).copied().unwrap_or(Stamp::ZERO),
                origin: None,
            },
            is_notice: self.are_notices,
        })
    }
}

impl<'page> Topic<'page> {
    pub(crate) fn key(&self) -> Key {
        (self.partition, Digest::of(self.name))
    }

    pub(super) fn name(&self) -> Name<'page> {
        Name::new(self.partition, self.name, &self.spans[self.last()])
    }

    /// The index, among this topic's messages, of the last one with the hash `digest`.
    pub(crate) fn find(&self, digest: Digest) -> Option<usize> {
        (0..self.spans.len()).rfind(|at| Digest::of(self.message(*at)) == digest)
    }

    pub(super) fn message(&self, at: usize) -> &[u8] {
        &self.chunk[self.spans[at].range()]
    }

    pub(super) fn last(&self) -> usize {
        self.spans.len() - 1
    }

    /// The hash of the topic's newest message, or `None` if that message is a deletion.
    pub(crate) fn value(&self) -> Option<Digest> {
        let is_deleted = deletes(&self.spans[self.last()], self.chunk);
        (!is_deleted).then(|| Digest::of(self.message(self.last())))
    }

    /// Whether the topic's newest value in the page is the one that this node has last passed to
    /// its subscribers.
    pub(super) fn is_known(&self, latest: &Latest) -> bool {
        latest.get(self.name).map(|it| it.digest) == self.value()
    }

    /// Whether the topic has a later stamp in the page than the value that this node's subscribers
    /// have. Also `true` if they have received nothing on this topic.
    pub(super) fn is_later(&self, latest: &Latest) -> bool {
        match latest.find_stamp(self.name) {
            Some(known) => known.time.is_known_before(self.stamp.time),
            None => true,
        }
    }

    /// The index of the first of this topic's messages to send to a subscriber that has missed
    /// messages from `start` on. It is past the end if there is nothing to send.
    fn first_of(&self, start: Start) -> usize {
        match start {
            // Resend from the first missed message on. If the owner no longer stores that message,
            // all that it stores are newer, so resend them all.
            Start::At(first) => self.find(first).unwrap_or(0),
            // Send only the topic's newest message, or nothing if the subscriber has it. Skip the
            // earlier ones, because after a merge the subscriber may have received some of them.
            Start::After(value @ Some(_)) if value == self.value() => self.spans.len(),
            Start::After(Some(_)) => self.last(),
            // The subscriber has no value, so it needs no leading deletion.
            Start::After(None) if deletes(&self.spans[0], self.chunk) => 1,
            Start::After(None) => 0,
        }
    }

    /// Whether to resend this topic's message at index `at` to a client. The client must subscribe
    /// to it, and must not be about to get it among the initial last values of a new subscription.
    fn is_for(&self, context: &mut Context, at: usize, client: ClientId) -> bool {
        let span = &self.spans[at];
        let ids = self.subscribers(context, at);
        let is_subscribed = ids.binary_search(&client.0).is_ok();
        let is_notice_for_uplink = self.is_notice && client.is_internal();
        if !is_subscribed || is_notice_for_uplink {
            return false;
        }

        deletes(span, self.chunk)
            || catching_up::has_read(context, client, self.partition, span.topic(self.chunk))
    }

    /// The ids of the clients whose subscriptions match this topic's message at index `at`.
    fn subscribers<'a>(&self, context: &'a mut Context, at: usize) -> &'a [u32] {
        let topic = self.spans[at].topic(self.chunk);
        let set = context.clients.matcher.find(topic);
        let (ids, _) = context.clients.matcher.wanted_by(set);
        ids
    }
}

/// Handles a page of last values that was requested because values may have been missed. Compares
/// it with the values that this node's subscribers have, and queues what each one lacks.
pub(crate) fn handle_page(
    context: &mut Context,
    received: &mut Received,
    from: Instance,
    page: &Page,
) -> Result<(), BadMessage> {
    let mut partitions = BTreeMap::new();
    let mut stamps = page.stamps.iter();
    page.batch.for_each_record(|header, chunk, range| {
        let partition = header.stream.partition();
        let topics = PageTopics::new(partition, chunk, range, context.limits.frames)?;
        let topics = topics.stamped(&mut stamps);
        partitions.insert(partition, topics.without_feeds(&mut context.orders));
        Ok(())
    })?;

    let requests = &mut context.refresh.requests;
    let is_answer = requests.get(&from).is_some_and(|it| it.id == page.id);
    if !is_answer {
        return Ok(());
    }
    let Some(request) = requests.remove(&from) else {
        return Ok(());
    };

    let read = page.partitions.and(&request.partitions);
    let unread = request.unsure.iter().filter(|it| !read.contains(*it));
    context.refresh.schedule_reread(unread);
    context.clients.matcher.trim();

    let heard = Heard::of(page);
    let mut pass = Pass {
        is_calm: is_calm(context),
        complete_at: page.is_complete.0.then_some(request.version),
        ..Pass::default()
    };
    let pruned: BTreeSet<_> = page.pruned.iter().collect();
    let mut current = PartitionSet::default();
    for partition in read.iter() {
        let stored = partitions.remove(&partition).unwrap_or_default();
        let is_pruned = pruned.contains(&partition);
        let ([lost, expired], evicted) =
            lost::values(context, partition, is_pruned, &request.prefix, &stored);
        let deleted = lost::deletions(context, partition, &stored);
        let topics = [stored, lost, deleted, expired];
        if pass.compare(context, partition, &topics, &evicted) {
            current.insert(partition)
        } else {
            context.refresh.deferred.insert(partition)
        };
        if pass.is_calm {
            received.include(&heard, partition);
        }
    }

    context.refresh.read_elsewhere.retain(|_, unknown| {
        unknown.subtract(&current);
        !unknown.is_empty()
    });
    for client in pass.served {
        choose_partitions_to_resend(context, client);
    }

    // Send the next requests at once only if this page covered a requested partition. If it covered
    // none, the same request would only return the same page.
    if !read.is_empty() {
        request_from_owners(context);
    }
    Ok(())
}

impl Pass {
    fn may_revert(&self, latest: &Latest, name: &[u8]) -> bool {
        self.complete_at
            .is_some_and(|it| !latest.has_changed(name, it))
    }

    /// Whether a topic's value in the page replaces the value that this node's subscribers have.
    fn replaces(&self, latest: &Latest, topic: &Topic<'_>) -> bool {
        let is_earlier = topic
            .stamp
            .time
            .is_known_before(latest.stamp_of(topic.name).time);
        let reverts =
            || (is_earlier || !topic.is_known(latest)) && self.may_revert(latest, topic.name);
        self.is_calm && (topic.is_later(latest) || topic.is_notice || reverts())
    }

    /// Compares the owner's `topics` of one partition with the subscribers' values, and queues what
    /// each subscriber lacks. Returns `false` if the partition must be read again, because this
    /// page could not bring them up to date.
    fn compare(
        &mut self,
        context: &mut Context,
        partition: PartitionId,
        topics: &[PageTopics],
        evicted: &[Vec<u8>],
    ) -> bool {
        let waiting = self.take_waiting(context, partition);
        let all = || topics.iter().flat_map(PageTopics::iter);
        let mut is_current = self.is_calm
            && all().all(|topic| {
                let latest = &context.refresh.latest;
                topic.is_known(latest)
                    || self.replaces(latest, &topic)
                    || topic.subscribers(context, topic.last()).is_empty()
            });
        for topic in all() {
            let mut clients = waiting.clone();
            let latest = &context.refresh.latest;
            if self.replaces(latest, &topic) {
                let others = pass_on(context, &topic, None)
                    .into_iter()
                    .filter(|it| waiting.binary_search(it).is_err());
                clients.extend(others.filter(|it| self.has_room(context, *it)));
            } else if !topic.is_known(latest) {
                continue;
            }
            let whole = |it: ClientId| is_current && waiting.binary_search(&it).is_ok();
            queue_missed(context, &topic, &clients, whole);
        }

        for name in evicted {
            // If a subscriber has missed a value that the owner has since evicted, forget that this
            // node has seen the value. Should it be stored again, it then counts as new, and the
            // subscriber gets it.
            let key = (partition, Digest::of(name));
            let mut clients = waiting.iter().filter_map(|it| context.clients.get(*it));
            if clients.any(|it| it.queue().missed.contains(key)) {
                let latest = &mut context.refresh.latest;
                is_current &= self.may_revert(latest, name) && latest.remove(name).is_some();
            }
        }

        if !is_current {
            return false;
        }
        for id in waiting {
            if let Some(client) = context.clients.get_mut(id) {
                let start = client.queue().start();
                client.missed_mut().forget_remaining(partition, start);
                self.served.insert(id);
            }
        }
        true
    }

    /// Returns the subscribers that wait for missed values of `partition` and have room in their
    /// queues, sorted by id. They no longer count as waiting for that partition.
    fn take_waiting(&mut self, context: &mut Context, partition: PartitionId) -> Vec<ClientId> {
        let mut waiting: Vec<ClientId> = context
            .refresh
            .waiting
            .iter()
            .filter(|(_, it)| it.partitions.contains(partition))
            .map(|(id, _)| *id)
            .collect();
        waiting.retain(|id| {
            let has_room = self.has_room(context, *id);
            let waiting = context.refresh.waiting.entry(*id).or_default();
            if has_room {
                _ = waiting.partitions.remove(partition)
            } else {
                waiting.was_full = true
            }
            has_room
        });
        waiting
    }

    fn has_room(&mut self, context: &Context, id: ClientId) -> bool {
        *self.has_room.entry(id).or_insert_with(|| {
            let client = context.clients.get(id);
            let has_room = client.is_some_and(|it| it.queue().refill_bytes() < READ_AHEAD_BYTES);
            has_room && !context.clients.stands_by(id)
        })
    }
}

/// Makes a topic's value from a page the current one for this node's subscribers. Notes it as
/// missed for each subscriber that lacks it, and returns these subscribers. The client `reader` is
/// skipped, because it gets the value directly from the page.
pub(super) fn pass_on(
    context: &mut Context,
    topic: &Topic<'_>,
    reader: Option<ClientId>,
) -> Vec<ClientId> {
    let ids = topic.subscribers(context, topic.last()).to_vec();
    if ids.is_empty() {
        return Vec::new();
    }

    let latest = &mut context.refresh.latest;
    let key = topic.key();
    let value = topic.value();
    let previous = latest.get(topic.name).map(|it| it.digest);
    let origin = if previous == value {
        latest.stamp_of(topic.name).origin
    } else {
        None
    };
    latest.set(
        topic.name(),
        value,
        OriginStamp {
            origin,
            ..topic.stamp
        },
    );

    let subject = topic.spans[topic.last()].topic(topic.chunk);
    let note_missed = |id: &ClientId| {
        let elsewhere = context.refresh.read_elsewhere.get(id);
        let is_unknown = elsewhere.is_some_and(|it| it.contains(topic.partition));
        let has_value = previous == value || (previous.is_none() && is_unknown);
        let is_notice_for_uplink = topic.is_notice && id.is_internal();
        let has_read = catching_up::has_read(context, *id, topic.partition, subject)
            || (value.is_none() && catching_up::may_be_ahead(context, *id));
        if has_value || is_notice_for_uplink || !has_read {
            return false;
        }

        let Some(client) = context.clients.get_mut(*id) else {
            return false;
        };
        let start = client.queue().start();
        let end = client.queue().end();
        let missed = client.missed_mut();
        // Cancel the resend if the subscriber already has this value. That happens when a merge
        // has undone the changes that the subscriber missed.
        if !is_unknown && missed.cancel(key, value, start) {
            return false;
        }
        missed.add(key, previous, topic.message(topic.last()), end);
        true
    };

    ids.into_iter()
        .map(ClientId)
        .filter(|id| reader != Some(*id))
        .filter(note_missed)
        .collect()
}

/// Queues for each of `clients` the messages of a topic that it has missed. For some clients, it is
/// unknown which topics of the partition they have missed. Such a client gets the topic's newest
/// message if `takes_whole` returns `true` for it.
fn queue_missed(
    context: &mut Context,
    topic: &Topic<'_>,
    clients: &[ClientId],
    takes_whole: impl Fn(ClientId) -> bool,
) {
    if clients.is_empty() {
        return;
    }

    let key = topic.key();
    let mut shared: BTreeMap<usize, Held> = BTreeMap::new();
    for id in clients.iter().copied() {
        let Some(client) = context.clients.get_mut(id) else {
            continue;
        };

        let start = client.queue().start();
        let missed = client.missed_mut();
        let first = match missed.take(key, start) {
            Some(start) => topic.first_of(start),
            None if missed.lacks_whole(topic.partition) && takes_whole(id) => topic.last(),
            None => continue,
        };
        for at in first..topic.spans.len() {
            if !topic.is_for(context, at, id) {
                continue;
            }
            let held = shared.entry(at).or_insert_with(|| {
                let bytes = extract(topic.chunk, topic.spans[at].range());
                let segment = Segment { bytes, messages: 1 };
                Held::new(segment, context.clients.memory(), false)
                    .of(Some(ValuesInfo::unknown(topic.partition)))
            });
            let stats = &mut context.stats;
            let now = context.now;
            if let Some(client) = context.clients.get_mut(id)
                && client.refill(held, stats, now)
            {
                context.outputs.push_back(Output::Client(id));
            }
        }
    }
}
