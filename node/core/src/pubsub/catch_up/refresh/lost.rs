//! Deletions for the topics that subscribers still have, although their owner does not know them.

use std::collections::BTreeSet;

use zmesh_zmtp::frames::WIDEST;

use super::compare::PageTopics;
use crate::pubsub::catch_up::digest::for_each_topic;
use crate::pubsub::context::Context;
use crate::wire::{PartitionId, Stamp};

/// Finds the topics with a prefix that subscribers have, but that a page lacks. Returns deletions
/// for the lost values, deletions for the expired values, and the names of evicted values, which
/// subscribers retain.
///
/// Only its age shows that a value has expired. A younger one may be at an owner that is cut off.
pub(super) fn values(
    context: &mut Context,
    (partition, is_pruned): (PartitionId, bool),
    prefix: &[u8],
    page: &PageTopics,
) -> ([PageTopics; 2], Vec<Vec<u8>>) {
    let (latest, present) = (&context.refresh.latest, names_in(page));
    let clock = context.clock_start.as_time() + context.now;
    let [mut lost, mut expired] = [(); 2].map(|()| (Vec::new(), Vec::new()));
    let (names, mut evicted) = (latest.names_in(partition, prefix), Vec::new());
    for name in names.filter(|it| !present.contains(it)) {
        let stamp = latest.stamp_of(name).time;
        let add = |(messages, stamps): &mut (Vec<u8>, Vec<Stamp>)| {
            messages.extend(latest.deletion_of(name));
            stamps.push(stamp);
        };
        match context.orders.notifies_after(name) {
            Some(time) if stamp > Stamp::ZERO && stamp.as_time() + time <= clock => {
                add(&mut expired)
            }
            // Without `notify-expiry`, subscribers keep what was evicted or has expired.
            None if is_pruned => evicted.push(name.to_vec()),
            // At an edge, send no deletion for an evicted value. It would make the edge fetch the
            // value from its hub again, and evict another one.
            Some(_) if is_pruned && context.refresh.is_cache => evicted.push(name.to_vec()),
            _ => add(&mut lost),
        }
    }
    // Give each deletion the stamp of the deleted value, so that any later message still wins.
    let [lost, expired] = [lost, expired].map(|it| topics(partition, it.0).stamped(it.1.iter()));
    ([lost, expired.into_notices()], evicted)
}

/// The deletions that waiting subscribers have missed, unless this node or the page has a newer
/// message of the topic.
pub(super) fn deletions(
    context: &Context,
    partition: PartitionId,
    page: &PageTopics,
) -> PageTopics {
    let waiting = context.refresh.waiting.iter();
    let waiting = waiting.filter(|it| it.1.partitions.contains(partition));
    let clients = waiting.filter_map(|it| context.clients.get(*it.0));
    let missed = clients.flat_map(|it| it.queue().missed.deletions_in(partition));
    let (mut present, mut messages) = (None, Vec::new());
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
