//! Compares an owner's values with those of the subscribers, and sends each what it lacks.
//!
//! A topic is passed on if its stamp is later than that of the subscribers' value. A page returns a
//! topic to an older value, or deletes it, only if the page is complete and was requested after
//! their value had arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameError, FrameLimits, Span};

use super::{READ_AHEAD_BYTES, ask, choose, is_calm, lost};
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
    /// The stamps of the topics, in their order. The list can be shorter than the topics.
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
    /// Whether the message is a deletion that only reports an expiry. Uplinks do not get it,
    /// because they would forward it as a real deletion.
    is_notice: bool,
}

/// The state of comparing one page with the subscribers' values.
#[derive(Debug, Default)]
struct Pass {
    is_calm: bool,
    /// The version of this node's table of subscribers' values at the time when the page was
    /// requested. `None` unless the page is complete.
    complete_at: Option<u64>,
    /// Whether a subscriber had room when the page arrived.
    has_room: BTreeMap<ClientId, bool>,
    /// The subscribers that have received all their missed values of some partition from this page.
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

    /// Takes one stamp for each topic from the page's `stamps`.
    pub(crate) fn stamped<'a>(self, stamps: impl Iterator<Item = &'a Stamp>) -> Self {
        let stamps = self.iter().zip(stamps).map(|(_, it)| *it).collect();
        Self { stamps, ..self }
    }

    pub(super) fn into_notices(mut self) -> Self {
        self.are_notices = true;
        self
    }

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

    /// The position of the last message with this digest.
    pub(crate) fn find(&self, digest: Digest) -> Option<usize> {
        (0..self.spans.len()).rfind(|at| Digest::of(self.message(*at)) == digest)
    }

    pub(super) fn message(&self, at: usize) -> &[u8] {
        &self.chunk[self.spans[at].range()]
    }

    pub(super) fn last(&self) -> usize {
        self.spans.len() - 1
    }

    /// The current value, unless it is deleted.
    pub(crate) fn value(&self) -> Option<Digest> {
        let is_deleted = deletes(&self.spans[self.last()], self.chunk);
        (!is_deleted).then(|| Digest::of(self.message(self.last())))
    }

    /// Whether all subscribers were given the current value.
    pub(super) fn is_known(&self, latest: &Latest) -> bool {
        latest.get(self.name).map(|it| it.digest) == self.value()
    }

    /// Whether the topic's stamp is later than that of the subscribers' value, or they have none.
    pub(super) fn is_later(&self, latest: &Latest) -> bool {
        let known = latest.find_stamp(self.name);
        known.is_none_or(|it| it.time.is_known_before(self.stamp.time))
    }

    /// The index of the first of this topic's messages to send to a subscriber that has missed
    /// messages from `start` on. It is past the end if there is nothing to send.
    fn first_of(&self, start: Start) -> usize {
        match start {
            // Send all messages if the owner no longer has the first missed one: they are all
            // newer.
            Start::At(first) => self.find(first).unwrap_or(0),
            // Send only the last message, unless the subscriber has it. After a merge, the earlier
            // messages may include some that the subscriber has already received.
            Start::After(value @ Some(_)) => self.last() + usize::from(value == self.value()),
            Start::After(None) => usize::from(deletes(&self.spans[0], self.chunk)),
        }
    }

    /// Whether a client subscribes to the topic's message `at`, and will not get it anyway through
    /// the first read of a new subscription.
    fn is_for(&self, context: &mut Context, at: usize, client: ClientId) -> bool {
        let (span, ids) = (&self.spans[at], self.subscribers(context, at));
        ids.binary_search(&client.0).is_ok()
            && !(self.is_notice && client.is_internal())
            && (deletes(span, self.chunk)
                || catching_up::has_read(context, client, self.partition, span.topic(self.chunk)))
    }

    /// The clients that subscribe to the topic's message `at`.
    fn subscribers<'a>(&self, context: &'a mut Context, at: usize) -> &'a [u32] {
        let topic = self.spans[at].topic(self.chunk);
        let set = context.clients.matcher.find(topic);
        context.clients.matcher.wanted_by(set).0
    }
}

/// An owner has answered a request of [`ask`].
pub(crate) fn handle_page(
    context: &mut Context,
    received: &mut Received,
    from: Instance,
    page: &Page,
) -> Result<(), BadMessage> {
    let (mut partitions, mut stamps) = (BTreeMap::new(), page.stamps.iter());
    page.batch.for_each_record(|header, chunk, range| {
        let partition = header.stream.partition();
        let topics = PageTopics::new(partition, chunk, range, context.limits.frames)?;
        partitions.insert(partition, topics.stamped(&mut stamps));
        Ok(())
    })?;
    let requests = &mut context.refresh.requests;
    let is_answer = requests.get(&from).is_some_and(|it| it.id == page.id);
    let Some(request) = is_answer.then(|| requests.remove(&from)).flatten() else {
        return Ok(());
    };
    let read = page.partitions.and(&request.partitions);
    let unread = request.unsure.iter().filter(|it| !read.contains(*it));
    context.refresh.doubt(unread);
    context.clients.matcher.trim();
    let heard = Heard::of(page);
    let mut pass = Pass {
        is_calm: is_calm(context),
        complete_at: page.is_complete.0.then_some(request.version),
        ..Pass::default()
    };
    let (pruned, mut current) = (
        BTreeSet::from_iter(page.pruned.iter()),
        PartitionSet::default(),
    );
    for partition in read.iter() {
        let stored = partitions.remove(&partition).unwrap_or_default();
        let place = (partition, pruned.contains(&partition));
        let ([lost, expired], evicted) = lost::values(context, place, &request.prefix, &stored);
        let deleted = lost::deletions(context, partition, &stored);
        match pass.compare(
            context,
            partition,
            &[stored, lost, deleted, expired],
            &evicted,
        ) {
            true => current.insert(partition),
            false => context.refresh.deferred.insert(partition),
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
        choose(context, client);
    }
    // Request more at once only if this page has completed a partition. Otherwise, the owner would
    // send the same page again.
    if !read.is_empty() {
        ask(context);
    }
    Ok(())
}

impl Pass {
    fn may_take_back(&self, latest: &Latest, name: &[u8]) -> bool {
        (self.complete_at).is_some_and(|it| !latest.has_changed(name, it))
    }

    /// Whether a topic replaces what the subscribers have.
    fn counts(&self, latest: &Latest, topic: &Topic<'_>) -> bool {
        let is_earlier = topic
            .stamp
            .time
            .is_known_before(latest.stamp_of(topic.name).time);
        let takes_back =
            || (is_earlier || !topic.is_known(latest)) && self.may_take_back(latest, topic.name);
        self.is_calm && (topic.is_later(latest) || topic.is_notice || takes_back())
    }

    /// Compares the topics of a partition. Returns `false` if subscribers must wait for another
    /// page.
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
            && all().all(|it| {
                let latest = &context.refresh.latest;
                it.is_known(latest)
                    || self.counts(latest, &it)
                    || it.subscribers(context, it.last()).is_empty()
            });
        for topic in all() {
            let (mut clients, latest) = (waiting.clone(), &context.refresh.latest);
            if self.counts(latest, &topic) {
                let lacking = pass_on(context, &topic, None).into_iter();
                let others = lacking.filter(|it| waiting.binary_search(it).is_err());
                clients.extend(others.filter(|it| self.has_room(context, *it)));
            } else if !topic.is_known(latest) {
                continue;
            }
            let whole = |it: ClientId| is_current && waiting.binary_search(&it).is_ok();
            refill(context, &topic, &clients, whole);
        }
        for name in evicted {
            // Forget an evicted value that a subscriber has missed. If the value returns, it then
            // counts as new, and the subscriber gets it.
            let key = (partition, Digest::of(name));
            let mut clients = waiting.iter().filter_map(|it| context.clients.get(*it));
            if clients.any(|it| it.queue().missed.contains(key)) {
                let latest = &mut context.refresh.latest;
                is_current &= self.may_take_back(latest, name) && latest.remove(name).is_some();
            }
        }
        for id in waiting.into_iter().filter(|_| is_current) {
            if let Some(client) = context.clients.get_mut(id) {
                let start = client.queue().start();
                client.missed_mut().settle(partition, start);
                self.served.insert(id);
            }
        }
        is_current
    }

    /// The subscribers that wait for a partition and have room for it, in ascending order.
    fn take_waiting(&mut self, context: &mut Context, partition: PartitionId) -> Vec<ClientId> {
        let all = context.refresh.waiting.iter();
        let waiting = all.filter(|(_, it)| it.partitions.contains(partition));
        let mut waiting: Vec<ClientId> = waiting.map(|(id, _)| *id).collect();
        waiting.retain(|id| {
            let has_room = self.has_room(context, *id);
            let waiting = context.refresh.waiting.entry(*id).or_default();
            match has_room {
                true => _ = waiting.partitions.remove(partition),
                false => waiting.was_full = true,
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

/// The owner's value of a topic is new to this node. Notes it as missed at the subscribers, and
/// returns them. The client `reader` is left out, because it gets the value from its own page.
pub(super) fn pass_on(
    context: &mut Context,
    topic: &Topic<'_>,
    reader: Option<ClientId>,
) -> Vec<ClientId> {
    let ids = topic.subscribers(context, topic.last()).to_vec();
    if ids.is_empty() {
        return Vec::new();
    }
    let (latest, key, value) = (&mut context.refresh.latest, topic.key(), topic.value());
    let has = latest.get(topic.name).map(|it| it.digest);
    let origin = latest.stamp_of(topic.name).origin.filter(|_| has == value);
    latest.set(
        topic.name(),
        value,
        OriginStamp {
            origin,
            ..topic.stamp
        },
    );
    let subject = topic.spans[topic.last()].topic(topic.chunk);
    let lacks = |id: &ClientId| {
        let elsewhere = context.refresh.read_elsewhere.get(id);
        let is_unknown = elsewhere.is_some_and(|it| it.contains(topic.partition));
        let has_value = has == value || has.is_none() && is_unknown;
        let has_value = has_value || topic.is_notice && id.is_internal();
        let has_read = catching_up::has_read(context, *id, topic.partition, subject)
            || value.is_none() && catching_up::may_be_ahead(context, *id);
        if has_value || !has_read {
            return false;
        }
        context.clients.get_mut(*id).is_some_and(|client| {
            let (start, end) = (client.queue().start(), client.queue().end());
            let missed = client.missed_mut();
            // Send nothing if a merge has undone the changes that the subscriber has missed,
            // because the subscriber's old value is current again.
            if !is_unknown && missed.cancel(key, value, start) {
                return false;
            }
            missed.add(key, has, topic.message(topic.last()), end);
            true
        })
    };
    let ids = ids.into_iter().map(ClientId);
    ids.filter(|id| reader != Some(*id)).filter(lacks).collect()
}

/// Queues the messages of a topic that these subscribers have missed. `takes_whole` says whether a
/// subscriber gets the last message if it may have missed anything in the partition.
fn refill(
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
        let (start, missed) = (client.queue().start(), client.missed_mut());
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
            let (stats, now) = (&mut context.stats, context.now);
            let client = context.clients.get_mut(id);
            if client.is_some_and(|it| it.refill(held, stats, now)) {
                context.outputs.push_back(Output::Client(id));
            }
        }
    }
}
