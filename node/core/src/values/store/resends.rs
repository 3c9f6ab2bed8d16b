//! Recognizes the records in which a publisher repeats a message, by their idempotency keys.

use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use super::{Store, clock};
use crate::mesh::{Time, mix};
use crate::names;
use crate::pubsub::{Mark, marked};
use crate::values::stamping::is_of_edge;
use crate::values::topic::stand_in;
use crate::wire::Stamp;
use crate::wire::values::{Id, Record};

/// The idempotency key and the topic of a record whose publisher wants an ack. Such a record has
/// only one message.
pub(in crate::values) fn key_of(record: &Record) -> Option<(u128, &[u8])> {
    if record.header.count != 1 {
        return None;
    }
    let Ok(Item::Message(span)) = item_at(&record.body, 0, WIDEST) else {
        return None;
    };
    match marked(span.topic(&record.body))? {
        (Mark::Acked(key), name) if span.frames == 1 => Some((key, names::stem(name))),
        (Mark::Acked(key), name) => Some((key, name)),
        _ => None,
    }
}

/// The id (origin and sequence number) under which a message with an idempotency key is stored. An
/// edge's write gets a made-up id, so that only its stamp orders it. Its real sequence number would
/// put it behind newer messages that reached its origin first.
pub(super) fn id_of(record: &Record) -> Id {
    if is_of_edge(record) {
        stand_in(record.origin.0 ^ mix(record.header.first.get()))
    } else {
        (record.origin, record.header.first)
    }
}

/// Whether the record's publisher has asked for an ack.
pub(in crate::values) fn is_acked(record: &Record) -> bool {
    key_of(record).is_some()
}

/// For a message that a publisher has resent: whether the original is still its topic's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::values) enum FirstAttempt {
    /// The original of the resent message is still its topic's last message, and has this stamp.
    Current(Stamp),
    /// The original of the resent message is no longer its topic's last message.
    Outdated,
}

impl Store {
    /// Whether another message with the record's idempotency key was stored, and that key has not
    /// expired.
    pub(in crate::values) fn knows_original(&self, record: &Record, now: Time) -> bool {
        let first = key_of(record).and_then(|(key, _)| self.keys.get(record.partition(), key));
        first.is_some_and(|it| it.id != id_of(record) && !it.has_expired(clock(now)))
    }

    /// If a record is a publisher's resend, tells whether the original is still its topic's value.
    pub(in crate::values) fn first_attempt(&self, record: &Record) -> Option<FirstAttempt> {
        let (key, name) = key_of(record)?;
        let Some(first) = self.keys.get(record.partition(), key) else {
            return record.header.is_resent().then_some(FirstAttempt::Outdated);
        };
        if first.id == id_of(record) {
            return None;
        }

        match self.topic(name).and_then(|it| it.entries().back()) {
            Some(last) if last.id() == first.id => Some(FirstAttempt::Current(last.stamp)),
            _ => Some(FirstAttempt::Outdated),
        }
    }

    /// Whether a record has an idempotency key that the store does not know.
    pub(in crate::values) fn lacks_acked(&self, record: &Record) -> bool {
        key_of(record).is_some_and(|(key, _)| self.keys.get(record.partition(), key).is_none())
    }
}
