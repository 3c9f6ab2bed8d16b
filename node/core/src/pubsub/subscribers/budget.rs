//! The memory budget of all subscribers' queues, and who loses messages when it is exceeded.

use std::collections::BinaryHeap;

use super::lane::LaneId;
use super::queue::Segment;
use super::receiver::ClientLane;
use crate::output::Output;
use crate::pubsub::DropReason;
use crate::pubsub::context::Context;
use crate::pubsub::interest::prefixes::SetId;
use crate::settings::QueuePolicy;

/// When the subscribers' queues exceed their memory budget, messages are dropped until `1 / FREED`
/// of the budget is free. This margin keeps the costly search through all queues rare.
const FREED: usize = 8;

/// Drops queued messages if all subscribers' queues together exceed their memory budget.
///
/// Lanes are ranked by their size times the time since their subscriber last read, and the highest
/// loses messages first. So a subscriber that keeps reading loses nothing because of others.
pub(crate) fn enforce_budget(context: &mut Context) {
    let budget = context.limits.queue_budget;
    if context.clients.memory().bytes() <= budget {
        return;
    }
    let mut lanes: BinaryHeap<(u128, ClientLane)> =
        context.clients.droppable(context.now).collect();
    while context.clients.memory().bytes() > budget - budget / FREED
        && let Some((weight, lane)) = lanes.pop()
    {
        if halve(context, lane) {
            lanes.push((weight / 2, lane));
        }
    }
}

/// Drops the older half of the messages in a subscriber's lane, or disconnects the subscriber if
/// the lane's policy is `disconnect`. Returns `false` if another call cannot free more memory,
/// because the lane was empty or the subscriber is gone.
fn halve(context: &mut Context, (id, lane): ClientLane) -> bool {
    let now = context.now;
    let policy = context.clients.matcher.policy(lane);
    let Some(client) = context.clients.get_mut(id) else {
        return false;
    };
    let Some(oldest) = client.queue().oldest(lane) else {
        return false;
    };
    if policy == QueuePolicy::Disconnect {
        client.give_up(&mut context.stats);
        context.outputs.push_back(Output::CloseClient(id));
        return false;
    }

    context.clients.halve((id, lane), &mut context.stats, now);
    note_drop(context, &oldest, lane);
    true
}

/// Notes the time and the reason of a drop in a subscriber's queue, for `zmesh explain`. The drop
/// is attributed to the partitions of the messages in `segment`, even if older messages were
/// dropped to make room for them.
pub(crate) fn note_drop(context: &mut Context, segment: &Segment, lane: LaneId) {
    let reason = DropReason::of_policy(context.clients.matcher.policy(lane));
    context.note_drop(&segment.bytes, reason);
}

/// Counts a message from an edge's outbox as dropped if it matches no client here, because its
/// subscriber has left meanwhile. The edge considers the message delivered, so the loss would
/// otherwise be counted nowhere.
pub(super) fn count_if_unwanted(context: &mut Context, set: SetId, message: &Segment) {
    let (subscribers, _) = context.clients.matcher.wanted_by(set);
    if subscribers.is_empty() {
        let stats = &mut context.stats;
        let bytes = message.bytes.len();
        stats.matched_messages += 1;
        stats.matched_bytes += bytes as u64;
        stats.drop(DropReason::SubscriberGone, 1, bytes);
    }
}
