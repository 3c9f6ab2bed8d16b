//! Builds deletion messages for topics of which subscribers still have a value, although the
//! topic's owner no longer has one.

use std::collections::BTreeSet;

use zmesh_zmtp::frames::WIDEST;

use super::compare::PageTopics;
use crate::pubsub::catch_up::digest::for_each_topic;
use crate::pubsub::context::Context;
use crate::wire::{PartitionId, Stamp};

/// Consecutive messages, and one stamp for each.
#[derive(Default)]
struct StampedMessages {
    messages: Vec<u8>,
    stamps: Vec<Stamp>,
}

/// Finds the topics under `prefix` of which subscribers have a value, but which the owner's `page`
/// lacks. Returns deletion messages for the lost values, deletion messages for the expired values,
/// and the names of the values that the owner has evicted. Subscribers keep evicted values.
///
/// A missing value counts as expired only if its stamp is old enough. A younger value may still
/// exist at another owner that is cut off.
pub(super) fn values(
    context: &mut Context,
    partition: PartitionId,
    is_pruned: bool,
    prefix: &[u8],
    page: &PageTopics,
) -> ([PageTopics; 2], Vec<Vec<u8>>) {
    let latest = &context.refresh.latest;
    let present = names_in(page);
    let clock = context.clock_start.as_time() + context.now;
    let mut lost = StampedMessages::default();
    let mut expired = StampedMessages::default();
    let names = latest.names_in(partition, prefix);
    let mut evicted = Vec::new();
    for name in names.filter(|it| !present.contains(it)) {
        let stamp = latest.stamp_of(name).time;
        let add = |deletions: &mut StampedMessages| {
            deletions.messages.extend(latest.deletion_of(name));
            deletions.stamps.push(stamp);
        };
        // Subscribers have this value from before the topic became a feed.
        if context.orders.is_feed(name) {
            evicted.push(name.to_vec());
            continue;
        }

        match context.orders.notifies_after(name) {
            Some(time) if stamp > Stamp::ZERO && stamp.as_time() + time <= clock => {
                add(&mut expired)
            }
            // The owner may have evicted this value, or let it expire. Send no deletion, because
            // subscribers keep such values unless the topic has `notify-expiry`.
            None if is_pruned => evicted.push(name.to_vec()),
            // At an edge, send subscribers no deletion for an evicted value. The deletion would
            // make the edge fetch that value from its hub again, and evict another one.
            Some(_) if is_pruned && context.refresh.is_cache => evicted.push(name.to_vec()),
            _ => add(&mut lost),
        }
    }

    // Give each deletion the stamp of the deleted value, so that any later message still wins.
    let [lost, expired] =
        [lost, expired].map(|it| topics(partition, it.messages).stamped(it.stamps.iter()));
    ([lost, expired.into_notices()], evicted)
}

/// Collects the deletion messages that subscribers have missed in `partition` and now wait for.
/// Skips a topic if the owner's `page` has it, or if this node has since received a new value for
/// it.
pub(super) fn deletions(
    context: &Context,
    partition: PartitionId,
    page: &PageTopics,
) -> PageTopics {
    let missed = context
        .refresh
        .waiting
        .iter()
        .filter(|(_, waiting)| waiting.partitions.contains(partition))
        .filter_map(|(id, _)| context.clients.get(*id))
        .flat_map(|client| client.queue().missed.deletions_in(partition));
    let mut present = None;
    let mut messages = Vec::new();
    for deletion in BTreeSet::from_iter(missed) {
        let present = present.get_or_insert_with(|| names_in(page));
        for_each_topic(deletion, |name, _, _| {
            if !present.contains(name) && context.refresh.latest.get(name).is_none() {
                messages.extend_from_slice(deletion);
            }
        });
    }
    topics(partition, messages)
}

fn names_in(page: &PageTopics) -> BTreeSet<&[u8]> {
    page.iter().map(|it| it.name().bytes()).collect()
}

fn topics(partition: PartitionId, messages: Vec<u8>) -> PageTopics {
    let range = 0..messages.len();
    PageTopics::new(partition, &messages.into(), range, WIDEST)
        .expect("deletions are whole messages")
}
