//! The role of a subscriber's node: it puts messages into its clients' queues.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameError, Item, item_at};

use super::blocked::Blocked;
use super::budget::{count_if_unwanted, enforce_budget, note_drop};
use super::client::QueueAction;
use super::delivered::Delivered;
use super::held::ValuesInfo;
use super::lane::LaneId;
use super::last_values::{ValueStamp, note_published, put_new, skips_late};
use super::queue::Segment;
use super::received::Received;
use crate::invariants::invariant;
use crate::memory::extract;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::peers::{CLEAN_UP_EVERY, Sessions};
use crate::pubsub::catch_up::catching_up;
use crate::pubsub::catch_up::refresh;
use crate::pubsub::catch_up::stamps::OriginStamp;
use crate::pubsub::context::Context;
use crate::pubsub::interest::prefixes::SetId;
use crate::pubsub::publish::owner::message_at;
use crate::pubsub::publish::trace::trace_delivered;
use crate::pubsub::system::{self, Mark, marked};
use crate::wire::pubsub::Gap;
use crate::wire::values::{FetchKind, Page};
use crate::wire::{BadMessage, Batch, Header, Stamp, StreamId};

/// A lane in the queue of one subscriber.
pub(crate) type ClientLane = (ClientId, LaneId);

/// Puts published messages into the queues of this node's subscribers, and skips duplicates.
///
/// Invariant: a record of a topic with one order enters the queues at most once. All messages of a
/// read buffer are queued before the next buffer is processed.
#[derive(Debug)]
pub(crate) struct Receiver {
    /// The last sequence number received from each origin in each stream, to skip duplicates.
    received: Received,
    pub(in crate::pubsub) delivered: Delivered,
    pub(crate) blocked: Blocked,
    local_run: Option<LocalRun>,
    /// The internal client of the uplink that the record being delivered came from. That client
    /// does not get the record, which would otherwise be echoed back.
    muted: Option<u32>,
    /// Whether the messages being delivered come from an uplink, and are not last values.
    is_from_uplink: bool,
    /// At an edge, the internal client that forwards messages to the hub. It gets no message that
    /// has come from the hub.
    pub(crate) uplink: Option<u32>,
    /// At a hub: maps the internal client that publishes an edge's outbox to the client that
    /// subscribes for that edge.
    pub(crate) siblings: BTreeMap<u32, u32>,
    /// The internal clients of uplinks that a newer uplink has replaced, each with its node.
    /// Messages that still arrive from these clients are skipped, except last values.
    pub(crate) fenced: BTreeSet<(Instance, u32)>,
    next_expiry: Time,
}

/// A record to deliver at this node. `ranges` locates the subscribed messages in `chunk`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Routed<'a> {
    pub(crate) origin: Instance,
    pub(crate) header: Header,
    pub(crate) chunk: &'a Bytes,
    pub(crate) ranges: &'a [Range<usize>],
    /// For a record of last values: the stamp that the partition's owner has given it.
    pub(crate) stamp: Option<Stamp>,
}

/// Consecutive messages for the same subscribers, collected to be queued as one segment.
#[derive(Debug)]
struct LocalRun {
    set: SetId,
    stamped: Option<ValueStamp>,
    range: Range<usize>,
    messages: u32,
}

impl Receiver {
    pub(crate) fn new(now: Time) -> Self {
        Self {
            received: Received::default(),
            delivered: Delivered::default(),
            blocked: Blocked::default(),
            local_run: None,
            muted: None,
            is_from_uplink: false,
            uplink: None,
            siblings: BTreeMap::new(),
            fenced: BTreeSet::new(),
            next_expiry: now,
        }
    }

    /// Queues for this node's subscribers a batch of messages from their origin or owner.
    pub(crate) fn handle_batch(
        &mut self,
        context: &mut Context,
        batch: &Batch,
        stamps: &[Stamp],
    ) -> Result<(), BadMessage> {
        context.clients.matcher.trim();
        let mut stamps = stamps.iter().copied();
        let delivered = batch.for_each_record(|header, chunk, range| {
            let record = Routed {
                origin: batch.origin,
                header,
                chunk,
                ranges: &[range],
                stamp: stamps.next(),
            };
            self.deliver(context, record)
        });
        self.end_buffer(context, &batch.chunk());
        delivered
    }

    /// Tells this node's subscribers that a peer has dropped messages meant for them, because the
    /// peer's link to this node is slow.
    pub(crate) fn handle_gap(context: &mut Context, gap: &Gap) {
        let Context { clients, now, .. } = context;
        clients.matcher.trim();
        for (prefix, count) in &gap.counts {
            let set = clients.matcher.find_next(prefix, &mut None);
            let (ids, lane) = clients.matcher.wanted_by(set);
            let ids: Vec<ClientId> = ids.iter().copied().map(ClientId).collect();
            let config = clients.matcher.rules().config(lane);
            // Cap the peer's count of dropped messages, so that it cannot overflow counters here.
            let count = (*count).min(1 << 40);
            for id in ids {
                let client = clients.get_mut(id);
                match client.map(|it| it.note_gap(count, lane, config.of(id), *now)) {
                    Some(QueueAction::Wake) => context.outputs.push_back(Output::Client(id)),
                    Some(QueueAction::Close) => context.outputs.push_back(Output::CloseClient(id)),
                    Some(QueueAction::Nothing | QueueAction::Hold) | None => {}
                }
            }
        }

        let partitions = gap.values_in.iter().copied().filter(|it| it.is_valid());
        context.refresh.schedule_reread(partitions);
    }

    /// Passes a page of last values on to the new subscribers, or those that missed the values.
    pub(crate) fn handle_page(
        &mut self,
        context: &mut Context,
        from: Instance,
        page: &Page,
    ) -> Result<(), BadMessage> {
        match page.id.kind() {
            FetchKind::Refresh => refresh::handle_page(context, &mut self.received, from, page),
            _ => catching_up::handle_page(context, &mut self.received, from, page),
        }
    }

    /// Queues a record's messages for the clients that subscribe to them, unless it is a duplicate.
    pub(crate) fn deliver(
        &mut self,
        context: &mut Context,
        record: Routed<'_>,
    ) -> Result<(), FrameError> {
        let origin = record.origin;
        let header = record.header;
        let chunk = record.chunk;
        let stream = header.stream;
        let last = header.last();
        let stamped = record.value_stamp();
        if stream != StreamId::DIRECT && !self.received.is_new_of(origin, stream, last) {
            context.stats.duplicate_records += 1;
            return Ok(());
        }

        let publisher = header.connection();
        let is_internal = ClientId(publisher).is_internal();
        self.is_from_uplink = is_internal && stamped.is_none();
        // Skip late messages from an uplink that a newer one has replaced. The new uplink reports
        // their loss. Let last values pass, because subscribers must end up with the same value as
        // the topic's owner.
        if self.is_from_uplink && self.fenced.contains(&(origin, publisher)) {
            return Ok(());
        }

        let muted = if !is_internal {
            None
        } else if self.uplink.is_some() {
            self.uplink
        } else if origin == context.me {
            Some(self.siblings.get(&publisher).copied().unwrap_or(publisher))
        } else {
            None
        };
        let run = self.local_run.as_ref();
        if muted != self.muted || run.is_some_and(|run| run.stamped != stamped) {
            self.end_buffer(context, chunk);
            self.muted = muted;
        }

        context
            .clients
            .set_record(Some(((origin, stream), header.last())));
        if stamped.is_none() || context.orders.has_feeds() {
            context.gates.note_record(origin, header);
        }

        let mut full = Vec::new();
        let is_resent = header.is_resent();
        for range in record.ranges {
            self.deliver_range(context, stamped, is_resent, chunk, range.clone(), &mut full)?;
        }

        let run = self.local_run.as_ref();
        let clients = &context.clients;
        let is_watched = |set| clients.has_named(set) || context.gates.is_any();
        if run.is_some_and(|run| clients.matcher.may_block(run.set) || is_watched(run.set)) {
            // Queue the collected messages now, so that they share no segment with the next record.
            // A mixed segment would hide which publisher must pause for a full queue, and up to
            // which sequence number a named or moving client has received its messages.
            full.extend(self.end_run(context, chunk));
        }

        if !full.is_empty() {
            let publisher = (origin, ClientId(publisher));
            self.blocked.block(context, publisher, full);
        }
        Ok(())
    }

    /// Queues the messages in `range` of `chunk` for their subscribers. Consecutive messages for
    /// the same subscribers share a segment. Adds to `full` the lanes for which the publisher must
    /// pause.
    fn deliver_range(
        &mut self,
        context: &mut Context,
        stamped: Option<ValueStamp>,
        is_resent: bool,
        chunk: &Bytes,
        range: Range<usize>,
        full: &mut Vec<ClientLane>,
    ) -> Result<(), FrameError> {
        let mut at = range.start;
        let mut last = None;
        let buffer = chunk.get(..range.end).ok_or(FrameError::BadFlags)?;
        let latest = &context.refresh.latest;
        let late = stamped.filter(|it| latest.may_supersede(it.partition, it.stamp));
        while at < range.end {
            let span = message_at(buffer, at, context.limits.frames)?;
            at = span.end as usize;
            let first = span.topic(buffer);
            let (mark, topic) = match marked(first) {
                Some((mark, subject)) => (Some(mark), subject),
                None => (None, first),
            };
            let set = context.clients.matcher.find_next(topic, &mut last);
            // To subscribers, the messages of a feed are ordinary ones.
            let stamped = stamped.filter(|_| !context.orders.is_feed(topic));
            let late = stamped.and(late);
            let span = span.range();
            if let Some(run) = &mut self.local_run
                && mark.is_none()
                && late.is_none()
                && run.set == set
                && run.stamped == stamped
                && run.range.end == span.start
            {
                run.range.end = span.end;
                run.messages += 1;
                continue;
            }

            full.extend(self.end_run(context, chunk));
            match mark {
                Some(Mark::Trace(id)) => trace_delivered(context, id, set),
                Some(Mark::Acked(key)) => {
                    let segment =
                        self.unless_duplicate(context, key, &chunk[span], stamped, is_resent);
                    if self.is_from_uplink
                        && let Some(segment) = &segment
                    {
                        count_if_unwanted(context, set, segment);
                    }
                    // A message that is in the edge's outbox must not also pass through the uplink.
                    let muted = match self.muted {
                        None if system::is_stored(first) => self.uplink,
                        muted => muted,
                    };
                    if let Some(segment) = segment
                        && !skips_late(context, late, &segment.bytes)
                    {
                        full.extend(queue_for_subscribers(context, set, muted, stamped, segment));
                    } else {
                        context.clients.skip_message(set);
                    }
                }
                None if skips_late(context, late, &chunk[span.clone()]) => {
                    context.clients.skip_message(set)
                }
                None => {
                    self.local_run = Some(LocalRun {
                        set,
                        stamped,
                        range: span,
                        messages: 1,
                    });
                }
            }
        }

        Ok(())
    }

    /// An acked message without its idempotency key, unless that key was seen before. Last values
    /// read from pages leave no key, so a resend is also compared by content.
    fn unless_duplicate(
        &mut self,
        context: &mut Context,
        key: u128,
        message: &[u8],
        stamped: Option<ValueStamp>,
        is_resent: bool,
    ) -> Option<Segment> {
        let segment = self.deduplicate(context, key, message);
        if segment.is_none() && !is_resent {
            // Read the partition's last values again: the owner has stored this skipped duplicate
            // as a new value, so the subscribers' value may now differ.
            context
                .refresh
                .schedule_reread(stamped.iter().map(|it| it.partition));
        }

        let segment = segment?;
        let may_be_read = is_resent && stamped.is_some();
        if may_be_read && context.refresh.latest.is_known(&segment.bytes) {
            return None;
        }
        Some(segment)
    }

    /// Strips the idempotency key from a message. Returns `None` if that key was seen before.
    fn deduplicate(&mut self, context: &mut Context, key: u128, message: &[u8]) -> Option<Segment> {
        if !self.delivered.is_new(key, context.now) {
            context.stats.duplicate_records += 1;
            return None;
        }
        match item_at(message, 0, context.limits.frames) {
            Ok(Item::Message(span)) => Some(system::unmarked(message, &span)),
            _ => None,
        }
    }

    /// Queues the consecutive messages collected in `local_run` for their subscribers, as one
    /// segment. Returns the full lanes with the policy `block`, for which the publisher must pause.
    fn end_run(&mut self, context: &mut Context, chunk: &Bytes) -> Vec<ClientLane> {
        let Some(run) = self.local_run.take() else {
            return Vec::new();
        };
        let segment = Segment {
            bytes: extract(chunk, run.range),
            messages: run.messages,
        };
        queue_for_subscribers(context, run.set, self.muted, run.stamped, segment)
    }

    /// Queues the messages from the read buffer `chunk` that were still being collected into a
    /// segment. Call this before processing another buffer.
    pub(crate) fn end_buffer(&mut self, context: &mut Context, chunk: &Bytes) {
        let full = self.end_run(context, chunk);
        invariant("with the policy `block` runs end with their record", || {
            full.is_empty()
        });
    }

    /// Removes the messages from a named client's queue that another of its nodes has delivered.
    pub(crate) fn release(&mut self, context: &mut Context, client: ClientId) {
        let Some(state) = context.clients.get_mut(client) else {
            return;
        };
        for lane in state.release(&mut context.stats, context.now) {
            self.blocked.unblock(context, |it| *it == (client, lane));
        }
    }

    /// Periodically forgets what was received from node processes that left the mesh long ago.
    pub(crate) fn expire(&mut self, sessions: &mut Sessions, context: &mut Context) {
        if context.now >= self.next_expiry {
            self.next_expiry = context.now + CLEAN_UP_EVERY;
            let me = context.me;
            let peers = &context.peers;
            let is_here = |instance| instance == me || peers.find(instance).is_some();
            self.received.expire(is_here, context.now);
            context.clients.forget_old(is_here);
            context.gates.expire(context.now);
            refresh::recompute_prefix(context);
            sessions.expire(|it| self.received.remembers(it));
            context.peers.update_all(sessions);
        }
    }

    /// Starts to track what is received from a peer that has dialed in, so its session can resume.
    pub(crate) fn remember(&mut self, peer: Instance) {
        self.received.remember(peer);
    }

    /// The number of node processes for which this node remembers the received sequence numbers.
    pub(crate) fn origins(&self) -> usize {
        self.received.len()
    }

    /// Forgets the expired idempotency keys of delivered messages.
    pub(crate) fn expire_keys(&mut self, now: Time) {
        self.delivered.expire(now);
    }

    pub(crate) fn key_bytes(&self) -> usize {
        self.delivered.bytes()
    }

    /// At an edge: sets the internal client that forwards published messages to the hub. That
    /// client gets no messages that have come from the hub.
    pub(crate) fn set_uplink(&mut self, client: ClientId) {
        self.uplink = Some(client.0);
    }

    /// At a hub: notes that two internal clients publish and subscribe for the same edge, so that
    /// the edge does not get its own messages back. `None` removes the pair.
    pub(crate) fn set_sibling(&mut self, publisher: ClientId, subscriber: Option<ClientId>) {
        match subscriber {
            Some(subscriber) => self.siblings.insert(publisher.0, subscriber.0),
            None => self.siblings.remove(&publisher.0),
        };
    }

    /// From now on, skips the messages that the internal client `client` at `node` publishes,
    /// because its uplink has been replaced. Last values still pass. Returns `false` if that client
    /// was fenced off already.
    pub(crate) fn fence(&mut self, node: Instance, client: ClientId) -> bool {
        self.fenced.insert((node, client.0))
    }

    pub(crate) fn unfence(&mut self, node: Instance, client: ClientId) {
        self.fenced.remove(&(node, client.0));
    }
}

impl Routed<'_> {
    fn value_stamp(&self) -> Option<ValueStamp> {
        let is_of_uplink = ClientId(self.header.connection()).is_internal();
        let time = self.stamp.unwrap_or(Stamp::ZERO);
        let origin = (!is_of_uplink).then_some(self.origin);
        self.header.stream.is_values().then_some(ValueStamp {
            partition: self.header.stream.partition(),
            stamp: OriginStamp { time, origin },
        })
    }
}

/// Queues a segment for the subscribers in `set`, except the client `muted`. Returns the full lanes
/// with the policy `block`, for which the publisher must pause.
fn queue_for_subscribers(
    context: &mut Context,
    set: SetId,
    muted: Option<u32>,
    stamped: Option<ValueStamp>,
    segment: Segment,
) -> Vec<ClientLane> {
    let (ids, lane) = context.clients.matcher.wanted_by(set);
    let mut ids = ids.to_vec();
    if let Some(muted) = muted {
        ids.retain(|it| *it != muted);
    }

    if context.gates.is_any() && stamped.is_none() {
        let budget = context.budgets.moving_bytes();
        ids.retain(|it| context.gates.admits(*it, &segment, budget));
    }

    if ids.is_empty() {
        return Vec::new();
    }

    match stamped {
        Some(stamped) if context.catching_up.is_any_of(&ids) => {
            put_new(context, &ids, lane, stamped, &segment)
        }
        _ => {
            let values = stamped.map(|it| note_published(context, it, &segment));
            push(context, &ids, lane, values, segment)
        }
    }
}

/// Queues a segment for the clients `ids`. Returns the full lanes that must pause its publisher.
pub(crate) fn push(
    context: &mut Context,
    ids: &[u32],
    lane: LaneId,
    values: Option<ValuesInfo>,
    segment: Segment,
) -> Vec<ClientLane> {
    let mut full = Vec::new();
    if ids.is_empty() {
        return full;
    }

    let Context {
        clients,
        stats,
        outputs,
        now,
        ..
    } = context;

    let dropped: u64 = stats.dropped.iter().sum();
    let held = clients.hold(segment, lane).of(values);
    for id in ids.iter().copied().map(ClientId) {
        match clients.push(id, &held, lane, stats, *now) {
            QueueAction::Nothing => {}
            QueueAction::Wake => outputs.push_back(Output::Client(id)),
            QueueAction::Hold => full.push((id, lane)),
            QueueAction::Close => outputs.push_back(Output::CloseClient(id)),
        }
    }

    if stats.dropped.iter().sum::<u64>() != dropped {
        note_drop(context, &held.segment(), lane);
    }
    drop(held);
    enforce_budget(context);
    full
}
