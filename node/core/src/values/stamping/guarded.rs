//! How an owner in an edge stamps the values that come from the hub.
//!
//! The edge's node that publishes the hub's values may not know the latest local write. So each
//! record has a *guard* that names the value to replace, as in a compare-and-swap. If the owner
//! finds another value, it drops the record, and the publishing node compares the edge's and the
//! hub's values again.

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, Span, WIDEST, item_at};

use crate::mesh::Time;
use crate::names::{deletes, name_of};
use crate::pubsub::{Mark, for_each_message, marked, plain};
use crate::values::log::Log;
use crate::values::store::{Store, unmarked_body};
use crate::values::timers::{GUARD_CLOCK_ERROR, GUARD_WAIVED_AFTER};
use crate::wire::Stamp;
use crate::wire::edges::guard::Guard;
use crate::wire::values::Record;

/// Stamps a conditional write from the hub: a record whose *guard* names the values that it may
/// replace. Returns the record without the guard, or without any messages if the topic has another
/// value. Returns `None` if the record has no guard.
pub(super) fn choose_stamp(
    record: &Record,
    entered: Stamp,
    values: &mut Store,
    log: &Log,
    now: Time,
) -> Option<(Record, Stamp)> {
    let span = first_in(&record.body)?;
    let (Mark::Acked(key), _) = marked(span.topic(&record.body))? else {
        return None;
    };

    let guard = Guard::of_key(key)?;
    let first = plain(&record.body);
    let name = name_of(&first_in(&first)?, &first);
    let mut record = record.clone();
    let stored = values
        .entries(name, b"", now)
        .last()
        .map(|it| (it.stamp, it.message.to_bytes()));
    let last = stored.max(last_unpublished(name, log));
    if let Some((stamp, message)) = &last {
        let value = first_in(message).filter(|it| !deletes(it, message));
        let is_expected = guard.expects(value.map(|_| &message[..]))
            && *stamp <= entered.after(GUARD_CLOCK_ERROR);
        if !is_expected && entered < stamp.after(GUARD_WAIVED_AFTER) {
            return Some((record.emptied(), entered));
        }
    }

    let body = Bytes::from([&first, &record.body[span.end as usize..]].concat());
    record.header.length = body.len() as u32;
    record.body = body.into();
    let (highest_stored, _) = values.last_of(name);
    let last = highest_stored.max(last.map_or(Stamp::ZERO, |(stamp, _)| stamp));
    let stamp = values.give_stamp(&record, entered.max(last.next()), now);
    Some((record, stamp))
}

/// The stamp and the bytes of a topic's last message that is in the log but not yet in the store.
fn last_unpublished(name: &[u8], log: &Log) -> Option<(Stamp, Bytes)> {
    let mut entries = log
        .unfinished
        .iter()
        .rev()
        .take_while(|it| it.logged.first > log.stored);
    entries.find_map(|entry| {
        let body = unmarked_body(&entry.logged.record);
        let mut stamp = entry.stamp;
        let mut last = None;
        // Ignore a framing error in a peer's record: only the messages before it count.
        let _ = for_each_message(&body, 0..body.len(), WIDEST, |span| {
            if name_of(&span, &body) == name {
                last = Some((stamp, span.range()));
            }
            stamp = stamp.next();
        });
        last.map(|(stamp, range)| (stamp, body.slice(range)))
    })
}

fn first_in(messages: &[u8]) -> Option<Span> {
    match item_at(messages, 0, WIDEST) {
        Ok(Item::Message(span)) => Some(span),
        _ => None,
    }
}
