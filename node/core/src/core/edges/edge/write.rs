//! The outbox of last values: a queue whose tasks are the values that programs have written.
//!
//! A task has three parts: the mark of an acked message or an empty frame, a stamp, and the
//! message.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zmesh_zmtp::frames::{WIDEST, frames, put_header};

use super::clock::HubClock;
use super::rules::EdgeRules;
use crate::core::edges::context::{Context, spans};
use crate::core::edges::terms::HubRules;
use crate::mesh::{Instance, Time};
use crate::names::{VALUES_OUTBOX, groups, name_of};
use crate::output::Grouped;
use crate::pubsub::{plain, subject};
use crate::wire::edges::{IF_LOST, OutboxId, encode};

pub(super) const OUTBOX: Bytes = Bytes::from_static(VALUES_OUTBOX);

/// The nodes of an edge agree on the hub's time within so many nanoseconds. A write that is older
/// than the one before it by more has come with a merge.
const CLOCK_ERROR: u64 = 1_000_000_000;

/// When a value was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stamp {
    /// In the hub's time.
    Measured(u64),
    /// By a process that had not met the hub: its own clock, and the offset on its disk.
    Estimated(u64, i64),
    /// Before the first contact.
    Oldest,
    /// The hub has had this value, and may have lost it.
    IfLost,
}

/// Turns the messages for the group without a name into tasks of the outbox.
pub(super) fn redirect(
    context: &mut Context<'_>,
    messages: &mut Vec<Grouped>,
    rules: &EdgeRules,
    stamp: Stamp,
) {
    // A new node learns the group and the rules of the other members before those of the hub.
    let merged = (!rules.knows_hub()).then(|| HubRules::of(context.core));
    let hub = merged.as_ref().unwrap_or(rules.hub());
    messages.retain_mut(|message| {
        if !groups::is_nameless(&message.queue) {
            return true;
        }
        let topic = subject(first_frame(&message.body));
        let crosses = hub.keep_of(topic) > 0 && !rules.local().covers(topic);
        if crosses {
            *message = Grouped {
                receipt: message.receipt,
                ..task(&message.body, stamp)
            };
        } else if let Some(receipt) = message.receipt {
            context
                .core
                .patterns
                .router
                .handle_group_has(receipt, false);
        }
        crosses
    });
}

/// Adds a value that the edge has stored before.
pub(super) fn append(context: &mut Context<'_>, message: &Bytes, stamp: Stamp) {
    let (queues, body) = (&mut context.core.patterns.queues, task(message, stamp).body);
    queues.append_to_outbox(&OUTBOX, body, Time::ZERO, context.now);
}

fn task(message: &Bytes, stamp: Stamp) -> Grouped {
    let (topic, mut body) = (first_frame(message), Vec::new());
    for frame in [
        &topic[..topic.len() - subject(topic).len()],
        &encode(&stamp),
    ] {
        put_header(&mut body, true, frame.len());
        body.extend_from_slice(frame);
    }
    body.extend_from_slice(&plain(message));
    Grouped {
        queue: OUTBOX,
        body: body.into(),
        receipt: None,
    }
}

pub(super) fn first_frame(message: &[u8]) -> &[u8] {
    frames(message, 0..message.len())
        .next()
        .and_then(|it| message.get(it.1))
        .unwrap_or_default()
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) position: u64,
    pub(super) id: OutboxId,
    pub(super) stamp: Stamp,
    pub(super) name: Bytes,
    pub(super) message: Bytes,
}

impl Write {
    pub(super) fn parse(position: u64, id: OutboxId, body: &Bytes) -> Option<Self> {
        let (_, stamp) = frames(body, 0..body.len()).nth(1)?;
        let message = body.slice_ref(body.get(stamp.end..)?);
        let name =
            Bytes::copy_from_slice(name_of(spans(&message, WIDEST).ok()?.first()?, &message));
        Some(Self {
            position,
            id,
            stamp: postcard::from_bytes(&body[stamp]).ok()?,
            name,
            message,
        })
    }

    /// Its stamp in the hub's time.
    pub(super) fn time(&self, context: &Context<'_>, clock: &HubClock) -> u64 {
        match self.stamp {
            Stamp::Measured(time) => time,
            Stamp::Estimated(own, stored) => {
                let offset = clock.offset_of(context, Instance(self.id.0));
                own.saturating_add_signed(offset.unwrap_or(stored))
            }
            Stamp::Oldest => 1,
            Stamp::IfLost => IF_LOST,
        }
    }

    /// Whether it is later than a write that precedes it in the outbox. `present` is the hub's.
    pub(super) fn follows(&self, id: OutboxId, stamp: Stamp, present: Option<u64>) -> bool {
        match (stamp, self.stamp) {
            (_, Stamp::Oldest | Stamp::IfLost) => false,
            _ if id.0 == self.id.0 => id.1 < self.id.1,
            // Only the other write lies in the future, so the hub's clock went back between them.
            (Stamp::Measured(before), Stamp::Measured(own))
                if present
                    .is_some_and(|it| it < before && own <= it.saturating_add(CLOCK_ERROR)) =>
            {
                true
            }
            (Stamp::Measured(before), Stamp::Measured(own))
            | (Stamp::Estimated(before, _), Stamp::Estimated(own, _)) => {
                before <= own.saturating_add(CLOCK_ERROR)
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_a_merge_appends_follows_only_older_ones() {
        for stamp in [Stamp::Measured, |time| Stamp::Estimated(time, 0)] {
            let write = Write {
                position: 2,
                id: (2, 1),
                stamp: stamp(5 * CLOCK_ERROR),
                name: Bytes::new(),
                message: Bytes::new(),
            };
            assert!(write.follows((1, 1), stamp(CLOCK_ERROR), None));
            assert!(!write.follows((1, 1), stamp(9 * CLOCK_ERROR), None));
        }
    }
}
