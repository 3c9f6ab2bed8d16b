//! Messages on topics with one order, at their origin. The origin holds each message until the
//! topic's owner reports that all interested nodes have it. So no message is lost with an owner.
//!
//! A partition's stream moves to another owner only when the old one has finished all its records.
//! Until then, new records wait in order. If the old owner is gone, or waits only for dead nodes,
//! the new one gets all unfinished records again, in order, and receivers skip duplicates.

use bytes::Bytes;

use super::budgets::RECORD_BYTES;
use crate::invariants::invariant;
use crate::memory::{PartitionMap, SmallDeque, compact};
use crate::mesh::{ClientId, Instance, Time};
use crate::pubsub::timers::RESEND_VALUES_AFTER;
use crate::stats::Times;
use crate::wire::{Header, MessageSeq, PartitionId, Stamp, StreamId};

/// A record that its origin keeps until the partition's owner reports that all interested nodes
/// have it.
#[derive(Clone, Debug)]
pub(crate) struct Undone {
    pub(crate) header: Header,
    pub(crate) stamp: Stamp,
    pub(crate) body: Bytes,
    pub(crate) taken_at: Time,
    /// The partition of the record's topic, if the publisher has asked for an ack.
    pub(crate) acked_on: Option<PartitionId>,
    /// Whether the record no longer counts towards its publisher's budget, because it may be
    /// waiting for a stalled, slow or dead node.
    pub(crate) exempt: bool,
    /// Whether all living interested nodes have the record, and only dead nodes lack it.
    pub(crate) is_reached: bool,
}

/// This origin's records on topics with one order, which it keeps until their owners report them as
/// done. It is unrelated to the outbox of an edge.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    streams: PartitionMap<StreamId, StreamState>,
    /// The memory of the records that are exempt from their publishers' budgets.
    exempt_bytes: usize,
    /// The offset from this node's monotonic time to the nodes' shared clock, for computing stamps.
    clock_start: Stamp,
    next_stamp: Stamp,
    /// The latest `taken_at` of any record so far.
    last_taken_at: Time,
}

/// This origin's records of one partition that are not yet reported as done, and the owner that
/// they are sent to.
#[derive(Debug)]
pub(crate) struct StreamState {
    next: MessageSeq,
    /// The owner that this partition's records are sent to.
    target: Instance,
    /// The version of the ring at which the partition's owner was last looked up.
    ring_version: u64,
    undone: SmallDeque<Undone>,
    /// How many of `undone`, from the front, were copied out of their read buffers.
    compacted: usize,
    /// How many of `undone`, from the front, were sent to `target`. The others wait for a change of
    /// owner.
    assigned: usize,
    /// Since when new records have been held back for a change of the partition's owner. They wait
    /// until the old owner has finished the earlier records, and the other origins have switched,
    /// too.
    moving: Option<Time>,
    /// When the unfinished records were last resent to their owner.
    resent_at: Time,
}

/// A record on topics with one order that has no sequence numbers and no owner yet.
#[derive(Clone, Debug)]
pub(crate) struct New {
    pub(crate) stream: StreamId,
    pub(crate) client: ClientId,
    pub(crate) count: u32,
    pub(crate) body: Bytes,
    pub(crate) taken_at: Time,
    /// The partition of the record's topic, if the publisher has asked for an ack.
    pub(crate) acked_on: Option<PartitionId>,
}

/// The owner that should get a partition's records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Desired {
    pub(crate) owner: Instance,
    /// The stream's records must wait, because other origins may still use another owner.
    pub(crate) is_held: bool,
}

/// The header, the stamp and the owner of a new record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Assigned {
    pub(crate) header: Header,
    pub(crate) stamp: Stamp,
    /// The owner to send the record to, or `None` if the record must wait for a change of owner.
    pub(crate) to: Option<Instance>,
}

impl Outbox {
    pub(crate) fn set_clock_start(&mut self, stamp: Stamp) {
        self.clock_start = stamp;
    }

    pub(crate) fn prefetch(&self, stream: StreamId) {
        self.streams.prefetch(stream);
    }

    /// Gives a record its sequence numbers and stamp, and keeps it until its owner reports it as
    /// done. Calls `desired` to look up that owner if the partition has no unfinished records and
    /// the ring's `version` has changed since the last lookup.
    pub(crate) fn add(
        &mut self,
        new: New,
        version: u64,
        desired: impl FnOnce() -> Desired,
    ) -> Assigned {
        let taken_at = new.taken_at;
        let stamp = self.stamp(&new);
        let state = self.streams.get_or_insert_with(new.stream, || StreamState {
            next: MessageSeq::FIRST,
            target: Instance(0),
            ring_version: u64::MAX,
            undone: SmallDeque::default(),
            compacted: 0,
            assigned: 0,
            moving: None,
            resent_at: taken_at,
        });

        let New {
            stream,
            client,
            count,
            body,
            taken_at,
            acked_on,
        } = new;
        if state.undone.is_empty() && state.ring_version != version {
            let Desired { owner, is_held } = desired();
            state.target = owner;
            state.ring_version = version;
            state.moving = is_held.then_some(taken_at);
        }

        let length = body.len() as u32;
        let header = Header {
            stream,
            publisher: client.0,
            first: state.next,
            count,
            messages: count,
            length,
        };
        state.next += u64::from(count);
        state.undone.push_back(Undone {
            header,
            stamp,
            body,
            taken_at,
            acked_on,
            exempt: false,
            is_reached: false,
        });

        let to = state.moving.is_none().then_some(state.target);
        if to.is_some() {
            state.assigned += 1;
        }
        Assigned { header, stamp, to }
    }

    /// The stamp of a new record. Stamps rise, except for an acked message that other records have
    /// overtaken while it was held back. With a higher stamp, it could replace a later value.
    fn stamp(&mut self, new: &New) -> Stamp {
        let entered = self.clock_start.after(new.taken_at);
        if new.acked_on.is_some() && new.taken_at < self.last_taken_at {
            return entered;
        }

        let stamp = self.next_stamp.max(entered);
        self.next_stamp = stamp.saturating_add(new.count.into()).next();
        self.last_taken_at = self.last_taken_at.max(new.taken_at);
        stamp
    }

    /// Removes and returns the record that ends with the sequence number `last`, which its owner
    /// has reported as done. Also returns whether a pending change of the partition's owner no
    /// longer waits for any record.
    pub(crate) fn remove_done(
        &mut self,
        stream: StreamId,
        last: MessageSeq,
    ) -> (Option<Undone>, bool) {
        let Some(state) = self.streams.get_mut(&stream) else {
            return (None, false);
        };
        let Some(index) = state.find(last) else {
            return (None, false);
        };
        // Lower the count of records sent to the owner only if it includes this record. It may not:
        // the count is reset when the owner refuses a later record, and that refusal can arrive
        // first, while this record's ack waits for a disk sync.
        if index < state.assigned {
            state.assigned -= 1;
        }
        if index < state.compacted {
            state.compacted -= 1;
        }
        let record = state.undone.remove(index);
        if let Some(record) = &record
            && record.exempt
        {
            self.exempt_bytes -= record.cost();
        }
        (record, state.moving.is_some() && state.assigned == 0)
    }

    /// Notes that only dead nodes lack a record, and exempts it from its publisher's budget.
    /// Returns the record as it was before, or `None` if it is unknown or the exempt records would
    /// exceed `max_bytes`.
    pub(crate) fn mark_reached(
        &mut self,
        stream: StreamId,
        last: MessageSeq,
        max_bytes: usize,
    ) -> Option<Undone> {
        let state = self.streams.get_mut(&stream)?;
        let record = state.undone.get_mut(state.find(last)?)?;
        let bytes = self.exempt_bytes + if record.exempt { 0 } else { record.cost() };
        if bytes > max_bytes {
            return None;
        }

        let before = record.clone();
        self.exempt_bytes = bytes;
        record.exempt = true;
        record.is_reached = true;
        record.acked_on = None;
        Some(before)
    }

    /// Whether the record that ends with the sequence number `last` still waits for its owner to
    /// report it as done.
    pub(crate) fn has(&self, stream: StreamId, last: MessageSeq) -> bool {
        let state = self.streams.get(&stream);
        state.is_some_and(|it| it.find(last).is_some())
    }

    /// The owner that a partition's records are sent to.
    pub(crate) fn target(&self, stream: StreamId) -> Option<Instance> {
        self.streams.get(&stream).map(|it| it.target)
    }

    /// Whether only dead nodes still lack the records that were sent to a partition's owner.
    pub(crate) fn is_reached(&self, stream: StreamId) -> bool {
        let state = self.streams.get(&stream);
        state.is_some_and(|stream_state| {
            let unsent = stream_state.undone.len() - stream_state.assigned;
            stream_state
                .undone
                .iter()
                .rev()
                .skip(unsent)
                .all(|it| it.is_reached)
        })
    }

    /// Whether a partition waits to change its owner, and the old owner has yet to bring some
    /// records to a living node.
    pub(crate) fn awaits_former_owner(&self, stream: StreamId) -> bool {
        let state = self.streams.get(&stream);
        state.is_some_and(|it| it.moving.is_some()) && !self.is_reached(stream)
    }

    /// Exempts records from their publishers' budgets, until all exempt records take `max_bytes`.
    /// Applies to those published no later than `since`, if `applies_to` accepts their owner and
    /// publisher. Returns the publisher and the length of each newly exempt record.
    pub(crate) fn exempt(
        &mut self,
        since: Time,
        max_bytes: usize,
        applies_to: impl Fn(Instance, ClientId) -> bool,
    ) -> Vec<(ClientId, usize)> {
        let mut exempt = Vec::new();
        let applies_to = &applies_to;
        let records = self.streams.values_mut().flat_map(|state| {
            let owner = state.target;
            state
                .undone
                .iter_mut()
                .filter(move |it| applies_to(owner, ClientId(it.header.publisher)))
        });
        for record in records.filter(|record| !record.exempt && record.taken_at <= since) {
            if self.exempt_bytes + record.cost() > max_bytes {
                break;
            }
            record.exempt = true;
            self.exempt_bytes += record.cost();
            exempt.push((ClientId(record.header.publisher), record.body.len()));
        }

        exempt
    }

    /// Redirects a partition's records to the `desired` owner, once the old owner has finished its
    /// records or is `gone`. Returns the owner and the records to send to it now, in order. Adds
    /// the duration of the wait to the histogram `waited`.
    pub(crate) fn redirect(
        &mut self,
        stream: StreamId,
        desired: Desired,
        version: u64,
        gone: impl FnOnce(Instance) -> bool,
        now: Time,
        waited: &mut Times,
    ) -> Option<(Instance, Vec<Undone>)> {
        let state = self.streams.get_mut(&stream)?;
        state.ring_version = version;
        invariant(
            "a stream holds records back only while it waits to move",
            || {
                state.assigned == state.undone.len()
                    || state.moving.is_some() && state.assigned < state.undone.len()
            },
        );

        let moves = state.target != desired.owner && (state.assigned == 0 || gone(state.target));
        if moves {
            state.target = desired.owner;
            state.assigned = 0;
        }

        if desired.is_held || state.target != desired.owner {
            state.moving.get_or_insert(now);
            return None;
        }

        let since = state.moving.take();
        // Add the time for which records were held back to the statistics of owner changes. For
        // last values, do so only if the owner has really changed, because they are also held back
        // after an owner has refused a record.
        let has_moved = moves || (since.is_some() && !stream.is_values());
        if has_moved && !state.undone.is_empty() {
            waited.observe(now.saturating_sub(since.unwrap_or(now)), 1);
        }
        state.assign_from(state.assigned)
    }

    /// Marks a stream's records as unsent, because the node that got them has replied that it is
    /// not their owner. They wait until the stream's owner is chosen again.
    pub(crate) fn refuse(&mut self, stream: StreamId, now: Time) {
        let state = self.streams.get_mut(&stream);
        if let Some(state) = state.filter(|state| !state.undone.is_empty()) {
            state.assigned = 0;
            state.moving.get_or_insert(now);
        }
    }

    /// The records that were sent to the owner `target`, and that it has not reported as done.
    pub(crate) fn assigned_to(&self, target: Instance) -> Vec<Undone> {
        self.streams
            .values()
            .filter(|it| it.target == target)
            .flat_map(|it| it.undone.iter().take(it.assigned))
            .cloned()
            .collect()
    }

    /// Returns the records of last values that their owner has not reported as done in time, each
    /// with that owner, and restarts their timer. They must be resent, because the owner may have
    /// refused them in a reply that was lost.
    pub(crate) fn poll_overdue(&mut self, now: Time) -> Vec<(Instance, Undone)> {
        let mut late = Vec::new();
        let streams = self.streams.iter_mut();
        for (_, state) in streams.filter(|(stream, _)| stream.is_values()) {
            let since = state.undone.front().map_or(now, |record| record.taken_at);
            if now.saturating_sub(since.max(state.resent_at)) >= RESEND_VALUES_AFTER {
                state.resent_at = now;
                let assigned = state.undone.iter().take(state.assigned);
                late.extend(assigned.map(|record| (state.target, record.clone())));
            }
        }
        late
    }

    /// Copies the records added since the last call out of their read buffers, so that those large
    /// buffers can be freed.
    pub(crate) fn compact(&mut self) {
        for state in self.streams.values_mut() {
            for record in state.undone.iter_mut().skip(state.compacted) {
                record.body = compact(&record.body);
            }
            state.compacted = state.undone.len();
        }
    }

    /// The streams with records that their owner has not yet reported as done.
    pub(crate) fn active(&self) -> Vec<StreamId> {
        self.streams
            .iter()
            .filter(|(_, state)| !state.undone.is_empty())
            .map(|(stream, _)| stream)
            .collect()
    }

    /// Every unfinished record, with its owner.
    pub(crate) fn undone(&self) -> impl Iterator<Item = (Instance, &Undone)> {
        self.streams
            .values()
            .flat_map(|state| state.undone.iter().map(|record| (state.target, record)))
    }

    /// The number of messages that their owners have not yet reported as done.
    pub(crate) fn undone_messages(&self) -> u64 {
        let records = self.undone().map(|(_, record)| record);
        records.map(|record| u64::from(record.header.count)).sum()
    }

    /// The number of a stream's messages that the owner has not reported as done, and whether the
    /// stream waits for a change of owner.
    pub(crate) fn stream_status(&self, stream: StreamId) -> (u64, bool) {
        let Some(state) = self.streams.get(&stream) else {
            return (0, false);
        };
        let counts = state
            .undone
            .iter()
            .map(|record| u64::from(record.header.count));
        (counts.sum(), state.is_waiting())
    }

    /// The number of partitions whose messages wait for a change of owner.
    pub(crate) fn moving(&self) -> usize {
        self.streams
            .values()
            .filter(|state| state.is_waiting())
            .count()
    }
}

impl Undone {
    fn cost(&self) -> usize {
        self.body.len() + RECORD_BYTES
    }
}

impl StreamState {
    /// The index in `undone` of the record that ends with the sequence number `last`.
    fn find(&self, last: MessageSeq) -> Option<usize> {
        let index = self.undone.partition_point(|it| it.header.last() < last);
        (self.undone.get(index)?.header.last() == last).then_some(index)
    }

    fn is_waiting(&self) -> bool {
        self.moving.is_some() && !self.undone.is_empty()
    }

    fn assign_from(&mut self, index: usize) -> Option<(Instance, Vec<Undone>)> {
        self.assigned = self.undone.len();
        let records: Vec<Undone> = self.undone.iter().skip(index).cloned().collect();
        (!records.is_empty()).then_some((self.target, records))
    }
}

#[cfg(test)]
mod tests;
