//! Handles the pages of last values that arrive for a new subscription, and puts the values into
//! the subscriber's queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zmesh_partition::Partition;

use super::{has_read_other, may_be_ahead, request_pages};
use crate::memory::extract;
use crate::mesh::{ClientId, Instance, Ring};
use crate::names::deletes;
use crate::output::{Inner, Output};
use crate::pubsub::catch_up::digest::Digest;
use crate::pubsub::catch_up::missed::{Key, for_each_key};
use crate::pubsub::catch_up::refresh::{PageTopics, Topic};
use crate::pubsub::catch_up::{refresh, snapshots};
use crate::pubsub::context::Context;
use crate::pubsub::publish::owner::for_each_message;
use crate::pubsub::subscribers::held::ValuesInfo;
use crate::pubsub::subscribers::queue::Segment;
use crate::pubsub::subscribers::received::{Heard, Received};
use crate::pubsub::subscribers::receiver::push;
use crate::wire::values::{FetchId, FetchKind, Page};
use crate::wire::{BadMessage, PartitionId, PartitionSet, StreamId};

/// Caches which partitions each node owns. So checking that a page of last values comes from their
/// owner needs no lookups in the ring.
#[derive(Debug, Default)]
pub(super) struct Owners {
    ring: Option<Arc<Ring>>,
    owned: BTreeMap<Option<Instance>, PartitionSet>,
}

impl Owners {
    fn partitions_of(&mut self, ring: &Arc<Ring>, node: Instance) -> &PartitionSet {
        if !self.ring.as_ref().is_some_and(|it| Arc::ptr_eq(it, ring)) {
            self.ring = Some(Arc::clone(ring));
            self.owned = BTreeMap::new();
            for partition in Partition::all() {
                let owned = self.owned.entry(ring.owner(partition)).or_default();
                owned.insert(partition.into());
            }
        }
        self.owned.entry(Some(node)).or_default()
    }
}

/// Handles a page of last values that was requested for a new subscription or a `$zmesh.get`. Also
/// handles the page that an owner sends at the start of a session, which tells how far it had
/// published before.
pub(crate) fn handle_page(
    context: &mut Context,
    received: &mut Received,
    from: Instance,
    page: &Page,
) -> Result<(), BadMessage> {
    if page.id == FetchId::SESSION_START {
        received.note_start(page, context.now);
        return Ok(());
    }
    let stale = received.stale_in(page);
    if page.id.kind() == FetchKind::Get {
        let frames = context.limits.frames;
        page.batch
            .for_each_record(|_, chunk, range| for_each_message(chunk, range, frames, |_| {}))?;
        let page = Output::Inner(Inner::Got(from, Box::new(page.clone()), stale));
        context.outputs.push_back(page);
        return Ok(());
    }
    take_page(context, received, from, page, stale)
}

/// Handles a page of last values for a client's subscription. Ignores a page that no open read has
/// asked for. `stale` has the partitions in which the page is known to be outdated.
fn take_page(
    context: &mut Context,
    received: &mut Received,
    from: Instance,
    page: &Page,
    mut stale: PartitionSet,
) -> Result<(), BadMessage> {
    let Some((client, prefix)) = context.catching_up.requests.get(&page.id).cloned() else {
        return Ok(());
    };

    let is_valid = snapshots::is_valid(context, client);
    let readings = context.catching_up.clients.get_mut(&client);
    let reading = readings.and_then(|all| all.get_mut(&prefix));
    let Some(reading) = reading.filter(|it| it.reader.has_asked_for(from, page)) else {
        return Ok(());
    };
    if page.is_warning() {
        context.snapshots.schedule_snapshot(client);
        return Ok(());
    }
    if reading.is_repeated && !is_valid {
        // End the watcher's repeated snapshot, which can no longer become complete, and schedule
        // another. Discard the page, because the watcher may already have newer values.
        context.snapshots.schedule_snapshot(client);
        finish_read(context, client, &prefix, true);
        return Ok(());
    }

    let owners = &mut context.catching_up.owners;
    let foreign = page
        .partitions
        .without(owners.partitions_of(&context.ring, from));
    if context.snapshots.is_watcher(client) {
        stale.unite(&foreign);
    }

    // Treat the page as outdated for a partition if it lacks a message that this node has received.
    // That message may have been skipped for the client, on the assumption that the page would
    // include it.
    let heard = Heard::of(page);
    let skipped = page.partitions.and(&reading.skipped);
    let is_ahead = |it: &PartitionId| received.is_ahead_of(&heard, *it);
    stale.extend(skipped.iter().filter(is_ahead));

    let reader = &mut reading.reader;
    let read = reader.take(from, page, &stale, context.now);
    let is_complete = reader.pending.is_empty();
    let is_repeated = reading.is_repeated;
    deliver_page(context, client, &prefix, page, &read, is_repeated)?;

    // If the page's sender does not own some of these partitions, schedule another read of them.
    // The sender may be a former owner that does not know of its successor's newer values.
    let moved = read.and(&foreign);
    snapshots::handle_page(context, client, moved.is_empty());
    context.refresh.schedule_reread(moved.iter());

    let numbered = read.and(&page.numbers().map(|it| it.partition).collect());
    numbered.iter().for_each(|it| received.include(&heard, it));
    mark_covered(context, client, page, &read);
    if is_complete {
        finish_read(context, client, &prefix, is_repeated)
    } else {
        request_pages(context, client, Some(&prefix))
    }
    Ok(())
}

/// Puts the last values of a page into a client's queue, but only for the partitions in `read`.
fn deliver_page(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    page: &Page,
    read: &PartitionSet,
    is_repeated: bool,
) -> Result<(), BadMessage> {
    let mut delivered = BTreeSet::new();
    context.clients.matcher.trim();
    let queued = queued_values(context, client);
    let mut stamps = page.stamps.iter();
    page.batch.for_each_record(|header, chunk, range| {
        let partition = header.stream.partition();
        let topics = PageTopics::new(partition, chunk, range, context.limits.frames)?;
        let topics = topics
            .stamped(&mut stamps)
            .without_feeds(&mut context.orders);
        if read.contains(partition) {
            for topic in topics.iter() {
                if topic.value().is_some() {
                    deliver(context, client, prefix, &topic, &queued, is_repeated);
                } else if may_be_ahead(context, client) {
                    // Do not count this deleted topic as received, so that `note_unread` can note
                    // it as missed. The watcher may still have a value of the topic, and then needs
                    // the deletion.
                    continue;
                }
                refresh::note_first_read(context, client, prefix, &topic);
                delivered.insert(topic.key());
            }
        }

        Ok(())
    })?;
    refresh::note_unread(context, client, prefix, read, &delivered);
    Ok(())
}

/// Notes that a named client needs none of the published messages that a page of last values
/// already includes. Applies only to the partitions in `read`.
fn mark_covered(context: &mut Context, client: ClientId, page: &Page, read: &PartitionSet) {
    // Note nothing if this node is stopping and has removed its subscriptions. It then no longer
    // gets the messages for the client's other prefixes, so it must not tell other nodes that the
    // client has received them.
    if !context.clients.is_withdrawn()
        && let Some(progress) = context.clients.progress_mut(client)
    {
        let last = page
            .numbers()
            .filter(|it| read.contains(it.partition))
            .map(|it| ((it.origin, StreamId::values(it.partition)), it.number));
        progress.cover(&Vec::from_iter(last));
    }
}

/// Ends the read of last values for a subscription. After a first read, sends `$zmesh.ready` if the
/// client wants it. Also ends a watcher's snapshot, unless its other subscriptions are still being
/// read.
fn finish_read(context: &mut Context, client: ClientId, prefix: &[u8], is_repeated: bool) {
    context.catching_up.end(client, prefix);
    if !is_repeated && let Some(state) = context.clients.get_mut(client) {
        state.note_read(prefix);
        if state.subscribed().wants_ready() {
            snapshots::notify_ready(context, client, prefix);
        }
    }
    snapshots::handle_end(context, client);
}

/// For each topic with `keep`, the hash of its last message in a named client's queue, so that a
/// page of last values can skip what is queued. Such messages exist if another node has delivered
/// to the client before.
fn queued_values(context: &Context, client: ClientId) -> BTreeMap<Key, Digest> {
    let mut queued = BTreeMap::new();
    if let Some(client) = context.clients.get(client)
        && let Some(progress) = client.progress()
    {
        for (_, held) in client
            .queue()
            .positions()
            .filter(|(at, _)| !progress.will_skip(*at))
        {
            for_each_key(held, |key, _, last| {
                _ = queued.insert(key, Digest::of(last))
            });
        }
    }
    queued
}

/// Puts the last values of a topic into a client's queue. Skips the values that are already queued
/// or were written to the client, unless a watcher needs them for its snapshot.
fn deliver(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    topic: &Topic<'_>,
    queued: &BTreeMap<Key, Digest>,
    is_repeated: bool,
) {
    let Some(state) = context.clients.get_mut(client) else {
        return;
    };

    let key = topic.key();
    let current = queued
        .get(&key)
        .copied()
        .or(state.queue().missed.written(key));
    let first = match current.and_then(|digest| topic.find(digest)) {
        Some(at) => at + 1,
        None => 0,
    };
    let is_watcher = context.snapshots.is_watcher(client);
    let last = topic.spans.len() - 1;
    // Send a watcher the topic's last message even if it has that message already, because a
    // watcher deletes the topics that its snapshot lacks.
    let first = if is_repeated || (is_watcher && first > last) {
        last
    } else {
        first
    };

    // Queue the values without sequence numbers, because messages in a page have none. They count
    // as received by a named client once it has received the next message that has a number.
    context.clients.set_record(None);
    for (at, span) in topic.spans.iter().enumerate().skip(first) {
        let subject = span.topic(topic.chunk);
        if !subject.starts_with(prefix)
            || deletes(span, topic.chunk)
            || has_read_other(context, client, prefix, topic, at)
        {
            continue;
        }

        let set = context.clients.matcher.find(subject);
        let (_, lane) = context.clients.matcher.wanted_by(set);
        let message = extract(topic.chunk, span.range());
        let segment = Segment {
            bytes: context.catching_up.large.share(message),
            messages: 1,
        };
        let values = ValuesInfo::unknown(topic.partition);
        if is_watcher {
            snapshots::queue(context, client, segment, Some(values))
        } else {
            _ = push(context, &[client.0], lane, Some(values), segment)
        }
    }
}
