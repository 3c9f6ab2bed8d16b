//! Messages on topics with one order, at their origin. The origin holds each message until the
//! topic's owner reports that all interested nodes have it. So no message is lost with an owner.
//!
//! A partition's stream moves to another owner only when the old one has finished all its records.
//! Until then, new records wait in order. If the old owner is gone, or waits only for dead nodes,
//! the new one gets all unfinished records again, in order, and receivers skip duplicates.

use std::collections::VecDeque;

use bytes::Bytes;

use super::budgets::RECORD_BYTES;
use crate::invariants::invariant;
use crate::memory::{PartitionMap, Shrink, compact};
use crate::mesh::{ClientId, Instance, Time};
use crate::pubsub::timers::RESEND_VALUES_AFTER;
use crate::stats::Times;
use crate::wire::Header;
use crate::wire::values::is_kept;

/// A record that is not done.
#[derive(Clone, Debug)]
pub(crate) struct Undone {
    pub(crate) header: Header,
    pub(crate) stamp: u64,
    pub(crate) body: Bytes,
    pub(crate) taken_at: Time,
    /// The partition of the record's topic, if it is an acked message.
    pub(crate) acked_on: Option<u16>,
    /// The record waits for a stalled node, and does not count towards its publisher's budget.
    pub(crate) exempt: bool,
    /// Whether all living interested nodes have the record, and only dead nodes lack it.
    pub(crate) is_reached: bool,
}

/// All streams of this node, by partition.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    streams: PartitionMap<Stream>,
    /// The memory of the records that are exempt from their publishers' budgets.
    exempt_bytes: usize,
    /// The nodes' shared clock at the monotonic time zero, from which stamps are computed.
    clock_start: u64,
    next_stamp: u64,
}

/// The records of one partition.
#[derive(Debug)]
pub(crate) struct Stream {
    next: u64,
    /// The owner that the assigned records go to.
    target: Instance,
    /// Ring version at which `target` was last looked up.
    checked: u64,
    undone: VecDeque<Undone>,
    /// How many of `undone`, from the front, were copied out of their read buffers.
    compacted: usize,
    /// How many of `undone`, from the front, were sent to the target. The others wait until the
    /// stream moves.
    assigned: usize,
    /// Since when the stream waits to move: for the target to finish, or for other origins.
    moving: Option<Time>,
    /// When the assigned records were last sent again.
    sent_again: Time,
}

/// A new record.
#[derive(Clone, Debug)]
pub(crate) struct New {
    pub(crate) partition: u16,
    pub(crate) client: ClientId,
    pub(crate) count: u32,
    pub(crate) body: Bytes,
    pub(crate) taken_at: Time,
    /// The partition of the record's topic, if it is an acked message.
    pub(crate) acked_on: Option<u16>,
}

/// Where a stream should go.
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
    pub(crate) stamp: u64,
    /// `None` if the record waits until the stream has moved.
    pub(crate) to: Option<Instance>,
}

impl Outbox {
    pub(crate) fn set_clock_start(&mut self, stamp: u64) {
        self.clock_start = stamp;
    }

    /// Numbers a record and keeps it. If the stream has no unfinished records, it calls `desired`
    /// for the owner, unless `version` is unchanged since the last call.
    pub(crate) fn add(
        &mut self,
        new: New,
        version: u64,
        desired: impl FnOnce() -> Desired,
    ) -> Assigned {
        let taken_at = new.taken_at;
        let stamp = self
            .next_stamp
            .max(self.clock_start + taken_at.as_nanos() as u64);
        self.next_stamp = stamp + u64::from(new.count) + 1;
        let stream = self.streams.get_or_insert_with(new.partition, || Stream {
            next: 1,
            target: Instance(0),
            checked: u64::MAX,
            undone: VecDeque::new(),
            compacted: 0,
            assigned: 0,
            moving: None,
            sent_again: taken_at,
        });
        let New {
            partition,
            client,
            count,
            body,
            taken_at,
            acked_on,
        } = new;
        if stream.undone.is_empty() && stream.checked != version {
            let Desired { owner, is_held } = desired();
            (stream.target, stream.checked) = (owner, version);
            stream.moving = is_held.then_some(taken_at);
        }
        let length = body.len() as u32;
        let header = Header {
            partition,
            publisher: client.0,
            first: stream.next,
            count,
            messages: count,
            length,
        };
        stream.next += u64::from(count);
        stream.undone.push_back(Undone {
            header,
            stamp,
            body,
            taken_at,
            acked_on,
            exempt: false,
            is_reached: false,
        });
        let to = stream.moving.is_none().then_some(stream.target);
        stream.assigned += usize::from(to.is_some());
        Assigned { header, stamp, to }
    }

    /// The owner has finished the record that ends with this sequence number. Returns the record,
    /// and whether the stream can now move.
    pub(crate) fn done(&mut self, partition: u16, last: u64) -> (Option<Undone>, bool) {
        let Some(stream) = self.streams.get_mut(&partition) else {
            return (None, false);
        };
        let undone = &stream.undone;
        let found = undone.binary_search_by_key(&last, |record| record.header.last());
        let Ok(index) = found else {
            return (None, false);
        };
        // The record may no longer count as assigned: an ack that has waited for disks can follow
        // the refusal of a later record.
        stream.assigned -= usize::from(index < stream.assigned);
        stream.compacted -= usize::from(index < stream.compacted);
        let record = stream.undone.remove(index);
        stream.undone.shrink();
        let exempt = record.iter().filter(|record| record.exempt);
        self.exempt_bytes -= exempt.map(Undone::cost).sum::<usize>();
        (record, stream.moving.is_some() && stream.assigned == 0)
    }

    /// Notes that only dead nodes lack a record, and exempts it from its publisher's budget.
    /// Returns the record as it was before, or `None` if it is unknown or the exempt records would
    /// exceed `max_bytes`.
    pub(crate) fn reach(&mut self, partition: u16, last: u64, max_bytes: usize) -> Option<Undone> {
        let undone = &mut self.streams.get_mut(&partition)?.undone;
        let index = undone.binary_search_by_key(&last, |it| it.header.last());
        let record = &mut undone[index.ok()?];
        let bytes = self.exempt_bytes + if record.exempt { 0 } else { record.cost() };
        let before = (bytes <= max_bytes).then(|| record.clone())?;
        self.exempt_bytes = bytes;
        (record.exempt, record.is_reached, record.acked_on) = (true, true, None);
        Some(before)
    }

    /// Whether the record that ends with this sequence number is not done.
    pub(crate) fn has(&self, partition: u16, last: u64) -> bool {
        let find = |it: &Stream| it.undone.binary_search_by_key(&last, |it| it.header.last());
        self.streams
            .get(&partition)
            .is_some_and(|it| find(it).is_ok())
    }

    /// The owner that a stream goes to.
    pub(crate) fn target(&self, partition: u16) -> Option<Instance> {
        self.streams.get(&partition).map(|it| it.target)
    }

    /// Whether the owner of a stream waits only for dead nodes.
    pub(crate) fn is_reached(&self, partition: u16) -> bool {
        let stream = self.streams.get(&partition);
        stream.is_some_and(|it| {
            it.undone
                .iter()
                .take(it.assigned)
                .rev()
                .all(|it| it.is_reached)
        })
    }

    /// Whether a stream waits to move, and a living node lacks records that its owner has got.
    pub(crate) fn awaits_former_owner(&self, partition: u16) -> bool {
        let stream = self.streams.get(&partition);
        stream.is_some_and(|it| it.moving.is_some()) && !self.is_reached(partition)
    }

    /// Exempts the records taken by `since` from their publishers' budgets, up to a total of
    /// `max_bytes`. Returns the publisher and the length of each newly exempt record.
    pub(crate) fn exempt(
        &mut self,
        since: Time,
        max_bytes: usize,
        is_meant: impl Fn(Instance, ClientId) -> bool,
    ) -> Vec<(ClientId, usize)> {
        let mut exempt = Vec::new();
        let is_meant = &is_meant;
        let records = self.streams.values_mut().flat_map(|stream| {
            let (owner, records) = (stream.target, stream.undone.iter_mut());
            records.filter(move |it| is_meant(owner, ClientId(it.header.publisher)))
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

    /// Moves a stream to the desired owner if it can move now. Returns the owner and the records to
    /// send to it, in order. `waited` counts how long the stream waited.
    pub(crate) fn revise(
        &mut self,
        partition: u16,
        desired: Desired,
        version: u64,
        gone: impl FnOnce(Instance) -> bool,
        now: Time,
        waited: &mut Times,
    ) -> Option<(Instance, Vec<Undone>)> {
        let stream = self.streams.get_mut(&partition)?;
        stream.checked = version;
        invariant(
            "a stream holds records back only while it waits to move",
            || {
                stream.assigned == stream.undone.len()
                    || stream.moving.is_some() && stream.assigned < stream.undone.len()
            },
        );
        let moves = stream.target != desired.owner && (stream.assigned == 0 || gone(stream.target));
        if moves {
            (stream.target, stream.assigned) = (desired.owner, 0);
        }
        if desired.is_held || stream.target != desired.owner {
            stream.moving.get_or_insert(now);
            return None;
        }
        let since = stream.moving.take();
        // A stream of values also waits after its owner has refused a record. That wait is not
        // counted as a move.
        let has_moved = moves || since.is_some() && !is_kept(partition);
        if has_moved && !stream.undone.is_empty() {
            waited.observe(now.saturating_sub(since.unwrap_or(now)), 1);
        }
        stream.assign_from(stream.assigned)
    }

    /// The node that got a partition's records has refused them, because it is not the owner. The
    /// records wait until the stream's owner is chosen again.
    pub(crate) fn refuse(&mut self, partition: u16, now: Time) {
        let stream = self.streams.get_mut(&partition);
        if let Some(stream) = stream.filter(|stream| !stream.undone.is_empty()) {
            stream.assigned = 0;
            stream.moving.get_or_insert(now);
        }
    }

    /// Records that a node must get again when a session to it begins.
    pub(crate) fn assigned_to(&self, target: Instance) -> Vec<Undone> {
        let streams = self.streams.values().filter(|it| it.target == target);
        let records = streams.flat_map(|it| it.undone.iter().take(it.assigned));
        records.cloned().collect()
    }

    /// The records of last values to resend, because their owner has not finished them in time. The
    /// owner's refusal may be lost.
    pub(crate) fn late(&mut self, now: Time) -> Vec<(Instance, Undone)> {
        let mut late = Vec::new();
        let streams = self.streams.iter_mut();
        for (_, stream) in streams.filter(|(partition, _)| is_kept(*partition)) {
            let since = stream.undone.front().map_or(now, |record| record.taken_at);
            if now.saturating_sub(since.max(stream.sent_again)) >= RESEND_VALUES_AFTER {
                stream.sent_again = now;
                let assigned = stream.undone.iter().take(stream.assigned);
                late.extend(assigned.map(|record| (stream.target, record.clone())));
            }
        }
        late
    }

    /// Copies records that have waited since the last call out of their read buffers.
    pub(crate) fn compact(&mut self) {
        for stream in self.streams.values_mut() {
            for record in stream.undone.iter_mut().skip(stream.compacted) {
                record.body = compact(&record.body);
            }
            stream.compacted = stream.undone.len();
        }
    }

    /// Partitions with records that are not done.
    pub(crate) fn active(&self) -> Vec<u16> {
        let active = self
            .streams
            .iter()
            .filter(|(_, stream)| !stream.undone.is_empty());
        active.map(|(partition, _)| partition).collect()
    }

    /// Every unfinished record, with its owner.
    pub(crate) fn undone(&self) -> impl Iterator<Item = (Instance, &Undone)> {
        let streams = self.streams.values();
        streams.flat_map(|stream| stream.undone.iter().map(|record| (stream.target, record)))
    }

    /// Number of unfinished messages.
    pub(crate) fn undone_messages(&self) -> u64 {
        let records = self.undone().map(|(_, record)| record);
        records.map(|record| u64::from(record.header.count)).sum()
    }

    /// The number of a partition's unfinished messages, and whether its stream waits to move.
    pub(crate) fn standing(&self, partition: u16) -> (u64, bool) {
        let Some(stream) = self.streams.get(&partition) else {
            return (0, false);
        };
        let counts = stream
            .undone
            .iter()
            .map(|record| u64::from(record.header.count));
        (counts.sum(), stream.is_waiting())
    }

    /// Number of streams that wait to move.
    pub(crate) fn moving(&self) -> usize {
        self.streams
            .values()
            .filter(|stream| stream.is_waiting())
            .count()
    }
}

impl Undone {
    fn cost(&self) -> usize {
        self.body.len() + RECORD_BYTES
    }
}

impl Stream {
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
