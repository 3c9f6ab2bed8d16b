//! How an owner in a hub stamps the writes that come from an edge.
//!
//! A write is stamped with the time when it was made at the edge. That time is capped at its
//! arrival in the hub, so that an edge cannot advance the hub's clock. The write is dropped if its
//! topic has a later value, and postponed while an absent node may have such a value.

use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use super::last_since;
use crate::mesh::{TRANSIT, Time};
use crate::names::deletes;
use crate::values::context::Context;
use crate::values::log::Log;
use crate::values::store::{Store, key_of, unmarked_body};
use crate::values::timers::CONCURRENT_EDGE_WRITE;
use crate::wire::edges::WriteStamp;
use crate::wire::edges::offers::date_in;
use crate::wire::values::Record;
use crate::wire::{PartitionId, Stamp};

/// The lowest stamp that stands for a real time. Lower stamps are placeholders for an unknown time.
/// They are given to values that an edge wrote before it first reached its hub, or that it resends
/// in case the hub has lost them.
const FIRST_DATE: Stamp = Stamp::new(1_000_000);

/// Chooses the stamp of an edge's write at the hub. Returns the record without its message if the
/// topic has a later value, or the write has expired or must be resent later. Returns `None` if the
/// record has no idempotency key.
pub(super) fn choose_stamp(
    context: &Context,
    record: &Record,
    entered: Stamp,
    values: &mut Store,
    log: &Log,
) -> Option<(Record, Stamp)> {
    let (key, name) = key_of(record)?;
    let stated = WriteStamp::of_key(key);
    let now = context.now;
    let written = stated.time.min(entered);
    let (last, _) = last_since(written, name, log, u32::MAX).max(values.last_of(name));
    let delay = entered.since(written);
    let incomplete_since = context.mesh.incomplete_since();
    let stamp = if stated.is_if_lost() {
        let may_be_deleted = values.has_lost_names(PartitionId::of_topic(name));
        // The edge resends this value in case the hub has lost it. Stamp it with its original time
        // only if no data may be missing in the hub. That time is an estimate, and must not win
        // against a value that an absent node still has.
        let time = date_in(key, name).filter(|_| incomplete_since.is_none());
        let is_lost = last == Stamp::ZERO && !may_be_deleted;
        is_lost.then(|| time.unwrap_or_default().min(entered).max(Stamp::OLDEST))
    } else {
        let is_concurrent = delay < CONCURRENT_EDGE_WRITE && values.has_history(name);
        // A feed has no value that a late message could replace.
        let is_accepted = last < written || is_concurrent || values.is_feed(name);
        is_accepted.then(|| written.max(last.next()))
    };
    let Some(stamp) = stamp.filter(|it| !has_expired(record, name, *it, values, now)) else {
        return Some((record.clone().emptied(), entered));
    };

    let age = values.clock().read(now).since(written);
    let may_have_lost = last == Stamp::ZERO && incomplete_since.is_some_and(|it| it + age > now);
    if may_have_lost && delay >= TRANSIT && may_postpone(record, values) {
        // An absent node may have a later value, so fail the write, which the edge will resend.
        // Clear `publisher`, which identifies the record as an edge's, because an edge's record is
        // acked even if its message was removed.
        let mut failed = record.clone().emptied();
        failed.header.publisher = 0;
        return Some((failed, entered));
    }

    Some((record.clone(), values.give_stamp(record, stamp, now)))
}

/// The age of an edge's write with this stamp. It is zero if the stamp is below [`FIRST_DATE`], and
/// so is no real time.
pub(in crate::values) fn age_of_write(stamp: Stamp, present: Stamp) -> Time {
    if stamp < FIRST_DATE {
        Time::ZERO
    } else {
        present.since(stamp)
    }
}

/// Whether an edge's write is already older than its topic's `keep-for`. Deletions do not expire.
fn has_expired(record: &Record, name: &[u8], stamp: Stamp, values: &mut Store, now: Time) -> bool {
    let age = age_of_write(stamp, values.clock().read(now));
    if values.keep_for(name).is_none_or(|keep_for| age < keep_for) {
        return false;
    }

    let message = unmarked_body(record);
    !matches!(item_at(&message, 0, WIDEST), Ok(Item::Message(span)) if deletes(&span, &message))
}

/// Whether the hub may fail an edge's write now, to have it resent later. It may not if the write
/// is flagged as urgent, as when the edge drains, or if the topic has `keep` above 1, because its
/// messages would get out of order. A conditional write (one with a `Guard`) counts as urgent.
pub(super) fn may_postpone(record: &Record, values: &mut Store) -> bool {
    key_of(record)
        .is_some_and(|(key, name)| !WriteStamp::of_key(key).is_urgent && !values.has_history(name))
}
