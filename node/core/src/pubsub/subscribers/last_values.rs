//! What a subscriber's node does with published last values, beyond putting them into queues.

use super::held::ValuesInfo;
use super::lane::LaneId;
use super::queue::Segment;
use super::receiver::{ClientLane, push};
use crate::invariants::invariant;
use crate::pubsub::catch_up::catching_up::live_recipients;
use crate::pubsub::catch_up::digest::for_each_topic;
use crate::pubsub::catch_up::stamps::OriginStamp;
use crate::pubsub::context::Context;
use crate::pubsub::publish::owner::for_each_message;
use crate::wire::PartitionId;

/// The partition and the stamp of messages on topics with `keep`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ValueStamp {
    pub(super) partition: PartitionId,
    pub(super) stamp: OriginStamp,
}

/// Whether to skip a last value because subscribers already have one with a higher stamp. If so,
/// schedules a new read of the partition from its owner, whose value is authoritative. `late` has
/// the message's partition and stamp, or is `None` if the message cannot be outdated.
pub(super) fn skips_late(context: &mut Context, late: Option<ValueStamp>, message: &[u8]) -> bool {
    let Some(ValueStamp { partition, stamp }) = late else {
        return false;
    };
    let mut is_superseded = false;
    for_each_topic(message, |name, _, _| {
        is_superseded = context.refresh.latest.stamp_of(name).supersedes(stamp)
            && context.orders.rule_of(name).is_some_and(|it| it.keep == 1);
    });
    if is_superseded {
        context.stats.superseded_messages += 1;
        context.refresh.schedule_reread([partition].into_iter());
    }
    is_superseded
}

/// Remembers a segment's last values as those that subscribers now have. Returns what they replace.
pub(super) fn note_published(
    context: &mut Context,
    stamped: ValueStamp,
    segment: &Segment,
) -> ValuesInfo {
    let ValueStamp { partition, stamp } = stamped;
    let replaced = context
        .refresh
        .latest
        .note_published(partition, stamp, &segment.bytes);
    ValuesInfo {
        partition,
        replaced,
    }
}

/// Queues newly published last values for the clients `ids`. Skips a client that is still reading
/// its initial values and will find the new value in a later page. Returns the blocking full lanes.
pub(super) fn put_new(
    context: &mut Context,
    ids: &[u32],
    lane: LaneId,
    stamped: ValueStamp,
    segment: &Segment,
) -> Vec<ClientLane> {
    let mut full = Vec::new();
    let bytes = &segment.bytes;
    let read = for_each_message(bytes, 0..bytes.len(), context.limits.frames, |span| {
        let ids = live_recipients(context, ids, stamped.partition, span.topic(bytes));
        let segment = Segment {
            bytes: bytes.slice(span.range()),
            messages: 1,
        };
        let values = note_published(context, stamped, &segment);
        full.extend(push(context, &ids, lane, Some(values), segment));
    });
    invariant("segments contain whole messages", || read.is_ok());
    full
}
