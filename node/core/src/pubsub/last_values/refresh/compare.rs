//! Compares an owner's values with those of the subscribers, and sends each what it lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameError, FrameLimits, Span};

use super::{READ_AHEAD_BYTES, Refresh, ask, choose, lost};
use crate::memory::extract;
use crate::mesh::{ClientId, Instance};
use crate::names::{deletes, name_of};
use crate::output::Output;
use crate::pubsub::context::Context;
use crate::pubsub::last_values::catching_up;
use crate::pubsub::last_values::digest::Digest;
use crate::pubsub::last_values::latest::{Latest, Name, Value};
use crate::pubsub::last_values::missed::{Key, Start};
use crate::pubsub::last_values::stamps::Stamp;
use crate::pubsub::publish::owner::for_each_message;
use crate::pubsub::subscribers::held::{Held, Kept};
use crate::pubsub::subscribers::queue::Segment;
use crate::pubsub::subscribers::received::{Heard, Received};
use crate::wire::values::{KEPT, Page};
use crate::wire::{BadMessage, PartitionSet};

/// The kept messages of one partition in a page.
#[derive(Debug, Default)]
pub(crate) struct PageTopics {
    partition: u16,
    chunk: Bytes,
    spans: Vec<Span>,
    /// Of the first topics.
    stamps: Vec<u64>,
    are_notices: bool,
}

/// The kept messages of one topic, oldest first. The first can be a deletion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Topic<'a> {
    pub(crate) partition: u16,
    name: &'a [u8],
    pub(crate) chunk: &'a Bytes,
    pub(crate) spans: &'a [Span],
    /// The stamp of the last one.
    pub(super) stamp: Stamp,
    /// Whether it is a deletion that only reports an expiry. An uplink would make a write of it.
    is_notice: bool,
}

/// What is decided once for a whole page.
#[derive(Debug, Default)]
struct Pass {
    /// Whether a subscriber had room when the page arrived.
    has_room: BTreeMap<ClientId, bool>,
    /// Subscribers that have got all they lacked of some partition.
    served: BTreeSet<ClientId>,
}

impl PageTopics {
    pub(crate) fn new(
        partition: u16,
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

    /// Takes the next stamps of their page.
    pub(crate) fn stamped<'a>(self, stamps: impl Iterator<Item = &'a u64>) -> Self {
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
            stamp: Stamp {
                time: self.stamps.get(at).copied().unwrap_or(0),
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
    pub(super) fn is_known(&self, known: Option<&Value>) -> bool {
        let is_at_all = known.is_none_or(|it| it.only_at.is_none());
        is_at_all && known.map(|it| it.digest) == self.value()
    }

    /// Whether its stamp shows that it takes no subscriber back.
    pub(super) fn is_current(&self, latest: &Latest) -> bool {
        match latest.find_stamp(self.name) {
            None => self.stamp.time > 0,
            Some(known) => (1..=self.stamp.time).contains(&known.time),
        }
    }

    /// Whether its stamp shows that its owner is behind. The numbers of an origin hide that once
    /// the owner has a later message of it. Without a cut, a merge has lowered the stamp.
    pub(super) fn is_behind(&self, refresh: &Refresh) -> bool {
        refresh.trust.is_cut()
            && (1..refresh.latest.stamp_of(self.name).time).contains(&self.stamp.time)
    }

    /// Some subscribers follow an owner that may be behind, and others keep their value. No
    /// message may take either back.
    pub(crate) fn raise_stamp(&self, context: &mut Context) {
        let latest = &mut context.refresh.latest;
        if self.stamp.time > latest.stamp_of(self.name).time {
            latest.restamp(self.name(), self.stamp);
        }
    }

    /// Notes that a subscriber has this value, which may not be the current one.
    pub(super) fn note_gap(&self, context: &mut Context, id: ClientId, value: Option<Digest>) {
        if let Some(client) = context.clients.get_mut(id) {
            let (message, end) = (self.message(self.last()), client.queue().end());
            client.missed_mut().add(self.key(), value, message, end);
        }
    }

    /// The position of the first message that fills a gap. It is past the last one if none does.
    fn first_of(&self, start: Start) -> usize {
        match start {
            // If it is no longer kept, all kept messages are newer.
            Start::At(first) => self.find(first).unwrap_or(0),
            // After a merge, earlier messages may be some that the subscriber has received.
            Start::After(value @ Some(_)) => self.last() + usize::from(value == self.value()),
            Start::After(None) => usize::from(deletes(&self.spans[0], self.chunk)),
        }
    }

    /// Whether a client subscribes to one of its messages, and will not read it with a new
    /// subscription.
    fn is_for(&self, context: &mut Context, at: usize, client: ClientId) -> bool {
        let (span, ids) = (&self.spans[at], self.subscribers(context, at));
        ids.binary_search(&client.0).is_ok()
            && !(self.is_notice && client.is_internal())
            && (deletes(span, self.chunk)
                || catching_up::has_read(context, client, self.partition, span.topic(self.chunk)))
    }

    /// The subscribers of one of its messages.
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
        let partition = header.partition & !KEPT;
        let topics = PageTopics::new(partition, chunk, range, context.limits.frames)?;
        partitions.insert(partition, topics.stamped(&mut stamps));
        Ok(())
    })?;
    let requests = &mut context.refresh.requests;
    let is_answer = requests.get(&from).is_some_and(|it| it.id == page.id);
    let Some(request) = is_answer.then(|| requests.remove(&from)).flatten() else {
        return Ok(());
    };
    // The page can arrive before the first tick after a pause, which was no time without a cut.
    if context.has_stood_still() {
        let trust = &mut context.refresh.trust;
        trust.handle_tick(&context.mesh, &context.peers, context.now);
    }
    let read = page.partitions.and(&request.partitions);
    let unread = request.unsure.iter().filter(|it| !read.contains(*it));
    context.refresh.doubt(unread);
    context.clients.matcher.trim();
    let heard = Heard::of(page);
    let (mut pass, mut trusted) = (Pass::default(), PartitionSet::default());
    let pruned = BTreeSet::from_iter(page.pruned.iter());
    for partition in read.iter() {
        let kept = partitions.remove(&partition).unwrap_or_default();
        let place = (partition, pruned.contains(&partition));
        let [lost, expired] = lost::values(context, place, &request.prefix, &kept);
        let deleted = lost::deletions(context, partition, &kept);
        let topics = [kept, lost, deleted, expired];
        if pass.compare(context, received, &heard, partition, &topics) {
            trusted.insert(partition);
        }
    }
    context.refresh.read_elsewhere.retain(|_, unknown| {
        unknown.subtract(&trusted);
        !unknown.is_empty()
    });
    for client in pass.served {
        choose(context, client);
    }
    // Without progress, the owner would send the same page again.
    if !read.is_empty() {
        ask(context);
    }
    Ok(())
}

impl Pass {
    /// Takes the kept, lost, deleted and expired topics of a partition, as far as they can be
    /// trusted. Returns whether all can.
    fn compare(
        &mut self,
        context: &mut Context,
        received: &mut Received,
        heard: &Heard,
        partition: u16,
        topics: &[PageTopics; 4],
    ) -> bool {
        let ([kept, lost, _, expired], now) = (topics, context.now);
        let is_older = |it: Topic<'_>| {
            it.is_behind(&context.refresh) && !it.is_known(context.refresh.latest.get(it.name))
        };
        let is_behind = received.is_ahead_of(heard, partition)
            || kept.iter().any(is_older)
            || lost.iter().any(|it| !it.subscribers(context, 0).is_empty());
        let refresh = &context.refresh;
        let is_trusted = refresh.trust.trusts(partition, is_behind, now);
        // An owner that is behind can still have later values of other topics.
        let may_spare = !is_trusted && refresh.trust.is_calm();
        let spared = may_spare.then(|| kept.iter().filter(|it| it.is_current(&refresh.latest)));
        let mut spared = BTreeSet::from_iter(spared.into_iter().flatten().map(|it| it.name));
        let has_current = !spared.is_empty();
        spared.extend(expired.iter().filter(|_| may_spare).map(|it| it.name));
        let is_settled = self.take_partition(context, partition, topics, is_trusted, &spared);
        let refresh = &mut context.refresh;
        refresh.trust.note(partition, is_behind && !is_settled, now);
        if is_trusted || has_current {
            received.include(heard, partition);
        }
        if !is_trusted && (!is_settled || !refresh.trust.is_calm()) {
            refresh.deferred.insert(partition);
        }
        is_trusted
    }

    /// Compares the topics of a partition. Returns `false` if the page must be trusted for that.
    /// The `spared` topics are trusted in any case.
    fn take_partition(
        &mut self,
        context: &mut Context,
        partition: u16,
        topics: &[PageTopics],
        is_trusted: bool,
        spared: &BTreeSet<&[u8]>,
    ) -> bool {
        let waiting = self.take_waiting(context, partition);
        let mut is_settled = true;
        for topic in topics.iter().flat_map(PageTopics::iter) {
            let mut clients = waiting.clone();
            if !topic.is_known(context.refresh.latest.get(topic.name)) {
                if !is_trusted && !spared.contains(topic.name) {
                    is_settled &= topic.subscribers(context, topic.last()).is_empty();
                    self.serve_newcomers(context, &topic);
                    continue;
                }
                let lacking = pass_on(context, &topic, None).into_iter();
                let others = lacking.filter(|it| waiting.binary_search(it).is_err());
                clients.extend(others.filter(|it| self.has_room(context, *it)));
            } else if is_trusted && topic.stamp.time > 0 && !topic.is_behind(&context.refresh) {
                let latest = &mut context.refresh.latest;
                let origin = latest.stamp_of(topic.name).origin;
                latest.restamp(
                    topic.name(),
                    Stamp {
                        origin,
                        ..topic.stamp
                    },
                );
            }
            let whole = |it: ClientId| is_trusted && waiting.binary_search(&it).is_ok();
            refill(context, &topic, &clients, whole);
        }
        for id in waiting {
            let Some(client) = context.clients.get_mut(id) else {
                continue;
            };
            let (start, missed) = (client.queue().start(), client.missed_mut());
            if is_trusted {
                missed.settle(partition, start);
                self.served.insert(id);
            }
            is_settled &= !missed.lacks(partition, start);
        }
        is_settled
    }

    /// Gives the messages of an owner that is behind to the subscribers that have got nothing of
    /// the topic. They cannot go back, and a new subscriber would get these, too.
    fn serve_newcomers(&mut self, context: &mut Context, topic: &Topic<'_>) {
        let known = context.refresh.latest.get(topic.name).cloned();
        let is_due = context.refresh.trust.is_calm()
            && topic.value().is_some()
            && !context.refresh.latest.ends_with_deletion(topic.name);
        let Some(known) = known.filter(|_| is_due) else {
            return;
        };
        let ids = topic.subscribers(context, topic.last()).iter();
        let mut ids = Vec::from_iter(ids.filter(|it| !known.is_at(**it)).map(|it| ClientId(*it)));
        ids.retain(|id| {
            let client = context.clients.get(*id);
            client.is_some_and(|it| !it.queue().missed.contains(topic.key()))
                && !context.refresh.read_elsewhere.contains_key(id)
                && topic.is_for(context, topic.last(), *id)
                && self.has_room(context, *id)
        });
        ids.iter().for_each(|id| topic.note_gap(context, *id, None));
        refill(context, topic, &ids, |_| false);
        // The next trusted page corrects them.
        for id in ids {
            topic.note_gap(context, id, topic.value());
            topic.raise_stamp(context);
        }
    }

    /// The subscribers that wait for a partition and have room for it, in ascending order.
    fn take_waiting(&mut self, context: &mut Context, partition: u16) -> Vec<ClientId> {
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
/// returns them. The `reader` gets it anyway.
pub(super) fn pass_on(
    context: &mut Context,
    topic: &Topic<'_>,
    reader: Option<ClientId>,
) -> Vec<ClientId> {
    let known = context.refresh.latest.get(topic.name).cloned();
    let ids = topic.subscribers(context, topic.last()).to_vec();
    if ids.is_empty() {
        return Vec::new();
    }
    let (key, value) = (topic.key(), topic.value());
    context.refresh.latest.set(topic.name(), value, topic.stamp);
    let subject = topic.spans[topic.last()].topic(topic.chunk);
    let lacks = |id: &ClientId| {
        let has = known.as_ref().filter(|it| it.is_at(id.0));
        let has = has.map(|it| it.digest);
        let elsewhere = context.refresh.read_elsewhere.get(id);
        let is_unknown = elsewhere.is_some_and(|it| it.contains(topic.partition));
        let has_value = has == value || has.is_none() && is_unknown;
        let has_value = has_value || topic.is_notice && id.is_internal();
        if has_value || !catching_up::has_read(context, *id, topic.partition, subject) {
            return false;
        }
        context.clients.get_mut(*id).is_some_and(|client| {
            let (start, end) = (client.queue().start(), client.queue().end());
            let missed = client.missed_mut();
            // A merge has undone the last changes. A subscriber that has missed them is up to date.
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

/// Queues the messages of a topic that these subscribers have missed. `takes_whole` says whether
/// one gets the last message if it may have missed anything in the partition.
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
                    .of(Some(Kept::unknown(topic.partition)))
            });
            let (stats, now) = (&mut context.stats, context.now);
            let client = context.clients.get_mut(id);
            if client.is_some_and(|it| it.refill(held, stats, now)) {
                context.outputs.push_back(Output::Client(id));
            }
        }
    }
}
