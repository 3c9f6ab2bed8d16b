//! Deletions for the topics that subscribers still have, although their owner does not know them.

use std::collections::BTreeSet;

use zmesh_zmtp::frames::WIDEST;

use super::compare::PageTopics;
use crate::pubsub::context::Context;
use crate::pubsub::last_values::digest::for_each_topic;

/// Deletions of the values with a prefix that subscribers have got, and that a page lacks.
pub(super) fn values(
    context: &Context,
    partition: u16,
    prefix: &[u8],
    page: &PageTopics,
) -> PageTopics {
    let (latest, present) = (&context.refresh.latest, names_in(page));
    let lost = latest
        .names_in(partition, prefix)
        .filter(|it| !present.contains(it));
    topics(
        partition,
        lost.flat_map(|it| latest.deletion_of(it)).collect(),
    )
}

/// The deletions that waiting subscribers have missed, unless this node or the page knows better.
pub(super) fn deletions(context: &Context, partition: u16, page: &PageTopics) -> PageTopics {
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

fn topics(partition: u16, messages: Vec<u8>) -> PageTopics {
    let range = 0..messages.len();
    PageTopics::new(partition, &messages.into(), range, WIDEST)
        .expect("deletions are whole messages")
}
