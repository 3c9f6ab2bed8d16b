//! Chooses the stamp that a record gets in its owner's log.
//!
//! The origin stamps a record when it enters the mesh. The owner raises that stamp above all
//! earlier ones, so that the last write in the log wins.
//!
//! The exception is a message that asks for an ack, and was delayed while nodes were apart. It may
//! have been resent and acked elsewhere, so it must not replace a newer value. It fails instead,
//! and a publisher that still waits for the ack sends it again.

mod edges;
mod guarded;

use zmesh_zmtp::frames::WIDEST;

pub(super) use self::edges::age_of_write;
use super::context::Context;
use super::log::Log;
use super::store::{Store, key_of};
use crate::mesh::{ClientId, TRANSIT};
use crate::names::name_of;
use crate::pubsub::for_each_message;
use crate::wire::Stamp;
use crate::wire::values::{Id, Record};

/// To check whether a delayed write would replace a newer value, at most this many unpublished
/// messages are searched. If there are more, the write fails, which is always safe.
const MAX_SEARCHED: u32 = 1024;

/// A record that has reached its owner.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) record: Record,
    /// The stamp that the origin has given the record, if any.
    pub(super) stamp: Option<Stamp>,
    /// Whether the record was delayed because no owner was ready for it: its origin has resent it,
    /// or this node has held it back.
    pub(super) has_waited: bool,
}

impl Arrival {
    pub(super) fn new(mut record: Record, stamp: Option<Stamp>) -> Self {
        let has_waited = record.header.is_resent();
        record.header.set_resent(false);
        Self {
            record,
            stamp,
            has_waited,
        }
    }

    /// Whether this record is a resend of a write that an owner has already rejected. That is so if
    /// the log knows its sequence number, but the store lacks its idempotency key. The origin must
    /// then be told of the failure again, and not get an ack.
    pub(super) fn has_failed(&self, values: &mut Store, log: &Log) -> bool {
        let record = &self.record;
        let is_known = log
            .next_of(record.origin)
            .is_some_and(|next| next > record.header.last());
        is_known
            && self.stamp.is_some()
            && (!is_of_edge(record) || edges::may_postpone(record, values))
            && values.lacks_acked(record)
    }

    /// Chooses the record's stamp in the log. A delayed write that must not replace a newer value
    /// is returned without its message, so that it fails.
    pub(super) fn choose_stamp(
        self,
        context: &Context,
        values: &mut Store,
        log: &Log,
    ) -> (Record, Stamp) {
        let record = self.record;
        let now = context.now;
        let present = values.clock().read(now);
        let entered = self.stamp.unwrap_or(present);
        if is_of_edge(&record)
            && let Some(placed) = guarded::choose_stamp(&record, entered, values, log, now)
                .or_else(|| edges::choose_stamp(context, &record, entered, values, log))
        {
            return placed;
        }

        let age = present.since(entered);
        let latest = values.latest_stamp(record.partition());
        let was_whole = context.mesh.whole_since().is_some_and(|it| it + age <= now);
        let was_delayed = self.has_waited || age >= TRANSIT;
        let is_late = entered <= latest
            && was_delayed
            && !was_whole
            && log
                .next_of(record.origin)
                .is_none_or(|next| next <= record.header.first);
        let late_key = if is_late { key_of(&record) } else { None };
        let Some((_, name)) = late_key else {
            // Do not raise the stamp of a record that is already stored, as after a merge. With a
            // higher stamp, subscribers would take it for a new value.
            if self.stamp.is_some() && values.has_seen(&record) {
                return (record, entered);
            }
            let stamp = values.give_stamp(&record, entered.max(latest.next()), now);
            return (record, stamp);
        };

        let (last, id) = last_since(entered, name, log, MAX_SEARCHED).max(values.last_of(name));
        // Fail this delayed write if it would replace a newer value. A value that the same origin
        // has sent earlier never counts as newer, even if an owner has raised its stamp.
        let is_earlier = id.is_some_and(|(origin, number)| {
            origin == record.origin && number <= record.header.first
        });
        if last > entered && !is_earlier {
            return (record.emptied(), entered);
        }

        let least = last.next();
        let stamp = values.give_stamp(&record, entered.max(least), now);
        (record, stamp)
    }
}

/// Whether a record has come over an uplink.
pub(super) fn is_of_edge(record: &Record) -> bool {
    ClientId(record.header.connection()).is_internal()
}

/// Finds the log's latest unpublished record with the topic `name`, and returns the stamp and id of
/// its last message. Records older than `stamp` may be ignored. After `most` messages, the search
/// gives up and returns `Stamp::MAX`.
fn last_since(stamp: Stamp, name: &[u8], log: &Log, most: u32) -> (Stamp, Option<Id>) {
    let entries = log.unfinished.iter().rev();
    let mut searched = 0_u32;
    for entry in entries.take_while(|it| it.logged.first > log.stored) {
        let record = &entry.logged.record;
        let count = entry.logged.record.header.count;
        let last = entry.stamp.saturating_add(count.saturating_sub(1).into());
        let is_read = last >= stamp || count == 1;
        searched = searched.saturating_add(if is_read { count } else { 1 });
        if searched > most {
            return (Stamp::MAX, None);
        }
        if is_read && has_topic(record, name) {
            return (last, Some((record.origin, record.header.last())));
        }
    }

    (Stamp::ZERO, None)
}

fn has_topic(record: &Record, name: &[u8]) -> bool {
    if let Some((_, topic)) = key_of(record) {
        return topic == name;
    }
    let body = &record.body;
    let mut is_found = false;
    // Ignore a framing error in a peer's record: only the messages before it count.
    let _ = for_each_message(body, 0..body.len(), WIDEST, |span| {
        is_found |= name_of(&span, body) == name;
    });
    is_found
}

/// Sorts records by the stamps from their origins, so that none is refused because a newer one was
/// added first. The records of one origin and partition must be adjacent in the input, and keep
/// their order.
pub(super) fn sorted_by_stamp(arrivals: impl Iterator<Item = Arrival>) -> Vec<Arrival> {
    let mut last = None;
    let mut all: Vec<_> = arrivals
        .map(|arrival| {
            let stream = (arrival.record.origin, arrival.record.partition());
            let before = match last {
                Some((last_stream, stamp)) if last_stream == stream => Some(stamp),
                _ => None,
            };
            let stamp = arrival.stamp.max(before).unwrap_or(Stamp::ZERO);
            last = Some((stream, stamp));
            (stamp, arrival)
        })
        .collect();
    all.sort_by_key(|(stamp, _)| *stamp);
    all.into_iter().map(|(_, it)| it).collect()
}
