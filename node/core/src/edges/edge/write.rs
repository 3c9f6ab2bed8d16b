//! The outbox of last values: a queue whose tasks are the values that programs at the edge have
//! written.
//!
//! A task has three parts: a frame with the idempotency key of an acked message (empty for other
//! messages), the time of the write, and the message.

use std::num::Saturating;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zmesh_zmtp::frames::{WIDEST, first_frame, frames, put_header};

use super::clock::HubClock;
use super::rules::EdgeRules;
use crate::edges::context::{Context, spans};
use crate::edges::terms::HubRules;
use crate::edges::timers::HUB_CLOCK_STEP;
use crate::mesh::Time;
use crate::names::{VALUES_OUTBOX, groups, name_of};
use crate::output::Grouped;
use crate::pubsub::{plain, subject};
use crate::wire::Stamp;
use crate::wire::edges::clocks::{Era, stamp_of};
use crate::wire::edges::{OutboxId, WriteStamp, encode};

pub(super) const OUTBOX: Bytes = Bytes::from_static(VALUES_OUTBOX);

/// When a value was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum WrittenAt {
    /// The time of the write by the hub's clock. Only data that earlier releases have stored has
    /// this variant.
    Measured(Stamp),
    /// The time of the write by the edge's clock, and the last known offset to the hub's clock.
    /// Only data that earlier releases have stored has this variant.
    Estimated(u64, i64),
    /// The value was written before the edge's first contact with its hub.
    Oldest,
    /// No new write: the edge resends a value that the hub once had. The hub stores it only if it
    /// has lost the topic.
    IfLost,
    At(Moment),
}

/// The time at which a process of the edge has accepted a written value, by three clocks: its
/// uptime, the edge's clock and the hub's estimated clock. All are in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Moment {
    pub(super) uptime: u64,
    pub(super) at_edge: u64,
    pub(super) at_hub: u64,
    /// How many nanoseconds before the write the hub's clock was last measured. If it never was,
    /// `at_hub` is a guess from the wall clock.
    pub(super) measured_ago: Option<u64>,
}

impl Moment {
    /// The stamp of this write by the hub's clock, corrected for jumps of that clock. `eras` has
    /// the offset from the writing process's uptime to the hub's clock, for each period between
    /// jumps.
    fn time(&self, mut eras: Vec<&Era>) -> Stamp {
        eras.sort_by_key(|it| it.since - it.start);
        let uptime = Saturating(i128::from(self.uptime));
        let mut time = Saturating(self.at_hub.into());
        if let (None, Some(first)) = (self.measured_ago, eras.first()) {
            // The write's time is only a guess, so recompute it from the first measurement of the
            // hub's clock. If the hub has restarted or its clock has jumped since the write, use
            // the later of both times, because either side's clock may have fallen behind.
            let shown = first.start + uptime;
            time = if shown < first.since {
                time.max(shown)
            } else {
                shown
            };
        }

        let ago = Saturating(self.measured_ago.unwrap_or(u64::MAX).into());
        for &Era { start, since, .. } in eras {
            let shown = start + uptime;
            if since <= shown - ago || (shown - time).abs() <= HUB_CLOCK_STEP {
                continue;
            }
            if since <= shown {
                time = shown;
            } else if since < time {
                // The write was made before this jump of the hub's clock, but its stamp lies after
                // the jump, and would beat newer writes. So shrink its distance from the jump to
                // the square root, which keeps the order among such writes.
                time = since + Saturating((time - since).0.isqrt());
            }
        }

        Stamp::new(stamp_of(time)).max(Stamp::OLDEST.next())
    }
}

/// Turns the last values that programs have written into tasks for the outbox, in place. These
/// values are the entries of `messages` that are addressed to the internal group with an empty
/// name.
pub(super) fn redirect_to_outbox(
    context: &mut Context<'_>,
    messages: &mut Vec<Grouped>,
    rules: &EdgeRules,
    clock: &mut HubClock,
    stored_offset: i64,
) {
    // Until this node has the hub's rules, decide by the merged topic rules of the edge's nodes
    // which values go to the hub. A joining node gets the merged rules first, and programs can
    // already write values then.
    let merged = (!rules.knows_hub()).then(|| HubRules::of(context.base));
    let hub = merged.as_ref().unwrap_or(rules.hub());
    messages.retain_mut(|message| {
        if !groups::is_nameless(&message.queue) {
            return true;
        }
        let topic = subject(first_frame(&message.body));
        let crosses = hub.keep_of(topic) > 0 && !rules.local().covers(topic);
        if crosses {
            let stamp = WrittenAt::At(clock.next_moment(context, stored_offset));
            *message = Grouped {
                receipt: message.receipt,
                ..outbox_task(&message.body, stamp)
            };
        } else if let Some(receipt) = message.receipt {
            context.base.patterns.router.handle_group_has(receipt, None);
        }
        crosses
    });
}

/// Adds a value that the edge already has to the outbox for the hub.
pub(super) fn append(context: &mut Context<'_>, message: &Bytes, stamp: impl Serialize) {
    let queues = &mut context.base.patterns.queues;
    let body = outbox_task(message, stamp).body;
    queues.append_to_outbox(&OUTBOX, body, Time::ZERO, context.now);
}

/// Adds a value to the outbox that the hub should store only if it has lost the topic. `time` is
/// when the value was first written. Nodes of older releases ignore `time`.
pub(super) fn offer(context: &mut Context<'_>, message: &Bytes, time: Option<Stamp>) {
    append(context, message, (WrittenAt::IfLost, time));
}

fn outbox_task(message: &Bytes, stamp: impl Serialize) -> Grouped {
    let topic = first_frame(message);
    let mut body = Vec::new();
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
        publisher: None,
    }
}

#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) position: u64,
    pub(super) id: OutboxId,
    pub(super) stamp: WrittenAt,
    /// For a value that the hub may have lost: when it was first written, in the hub's time.
    pub(super) first_written: Option<Stamp>,
    pub(super) name: Bytes,
    pub(super) message: Bytes,
}

impl Write {
    /// Decodes a task in the outbox of values, whose frames are the topic, the stamp and then the
    /// message. Returns `None` if the task is malformed.
    pub(super) fn parse(position: u64, id: OutboxId, body: &Bytes) -> Option<Self> {
        let (_, stamp) = frames(body, 0..body.len()).nth(1)?;
        let message = body.slice_ref(body.get(stamp.end..)?);
        let name =
            Bytes::copy_from_slice(name_of(spans(&message, WIDEST).ok()?.first()?, &message));
        let (stamp, rest) = postcard::take_from_bytes(&body[stamp]).ok()?;
        Some(Self {
            position,
            id,
            stamp,
            first_written: postcard::from_bytes(rest).unwrap_or(None),
            name,
            message,
        })
    }

    /// The write's stamp in the hub's time. It depends only on stored data, so a resend has the
    /// same stamp.
    pub(super) fn time(&self, eras: &[Era]) -> Stamp {
        match self.stamp {
            WrittenAt::At(at) => {
                let (node, _) = self.id;
                at.time(eras.iter().filter(|it| it.node == node).collect())
            }
            WrittenAt::Measured(time) => time,
            WrittenAt::Estimated(own, offset) => Stamp::new(own.saturating_add_signed(offset)),
            WrittenAt::Oldest => Stamp::OLDEST,
            WrittenAt::IfLost => WriteStamp::IF_LOST,
        }
    }

    /// Whether the hub stores this write only if it has no value for the topic.
    pub(super) fn is_filler(&self) -> bool {
        matches!(self.stamp, WrittenAt::Oldest | WrittenAt::IfLost)
    }

    /// Whether this write was made after `other`. Their positions in the outbox cannot tell,
    /// because merging copies of the queue reorders it. Nor can their stamps, because the hub's
    /// clock can jump.
    pub(super) fn is_later_than(
        &self,
        other: &Self,
        context: &Context<'_>,
        clock: &HubClock,
    ) -> bool {
        let uptime = |node, at: Moment| {
            Some(Saturating(i128::from(at.uptime)) - clock.uptimes().lead_of(context, node)?)
        };
        if self.is_filler() {
            return false;
        }
        let (own_node, own_number) = self.id;
        let (other_node, other_number) = other.id;
        if other_node == own_node {
            return other_number < own_number;
        }

        match (other.stamp, self.stamp) {
            (WrittenAt::At(before), WrittenAt::At(own)) => {
                match (uptime(other_node, before), uptime(own_node, own)) {
                    (Some(before), Some(own)) => before <= own,
                    _ => before.at_edge <= own.at_edge,
                }
            }
            // Stamps of different kinds come from different clocks and cannot be compared, so
            // assume that this write is the later one.
            (_, WrittenAt::At(_))
            | (WrittenAt::Measured(_), WrittenAt::Estimated(..))
            | (WrittenAt::Estimated(..), WrittenAt::Measured(_)) => true,
            _ => other.time(&[]) <= self.time(&[]),
        }
    }
}
