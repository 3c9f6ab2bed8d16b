//! Compares the first pages of a new subscription with the values of the other subscribers.
//!
//! The pages can be older or newer than these values. Each difference is noted, so that the next
//! trusted page brings all subscribers to the same value.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::compare::{Topic, pass_on};
use crate::forward::ClientId;
use crate::forward::catching_up;
use crate::forward::context::Context;
use crate::forward::digest::Digest;
use crate::forward::latest::{Name, Value};
use crate::forward::missed::Key;
use crate::kept::PartitionSet;

/// A new subscription to a prefix has got the kept messages of a topic. `is_behind` says that their
/// owner lacks a message that this node has received.
pub(in crate::forward) fn note_first_read(
    context: &mut Context,
    (client, prefix): (ClientId, &[u8]),
    topic: &Topic<'_>,
    is_behind: bool,
) {
    let name = topic.name();
    let known = context.refresh.latest.get(name).cloned();
    // A longer prefix matches only some messages of the topic, and maybe not the last one.
    if prefix.len() > name.1.len() && known.is_some() {
        return;
    }
    if topic.is_known(known.as_ref()) {
        return context.refresh.latest.set(name, topic.value());
    }
    let has_read = catching_up::has_read_other(context, (client, prefix), topic, topic.last());
    if !is_behind {
        pass_on(context, topic, (!has_read).then_some(client));
        return;
    }
    // The other subscribers must not go back to this value.
    context.refresh.deferred.insert(topic.partition);
    if has_read {
        return;
    }
    let others = known
        .as_ref()
        .map(|it| holders(context, (client, prefix), name, it));
    let others = others.unwrap_or_default();
    let latest = &mut context.refresh.latest;
    if others.is_empty() || known.map(|it| it.digest) == topic.value() {
        let ids: BTreeSet<u32> = others.iter().copied().chain([client.0]).collect();
        latest.set(name, topic.value());
        latest.restrict(name, ids.into_iter().collect());
    } else if let Some(client) = context.clients.get_mut(client) {
        latest.restrict(name, others);
        let (message, end) = (topic.message(topic.last()), client.queue.end());
        (client.queue.missed).add(topic.key(), topic.value(), message, end);
    }
}

/// A new subscription has read these partitions, and got only these topics.
pub(in crate::forward) fn note_unread(
    context: &mut Context,
    (client, prefix): (ClientId, &[u8]),
    partitions: &PartitionSet,
    got: &BTreeSet<Key>,
) {
    let topics = context.refresh.latest.with_prefix(partitions, prefix);
    let unread = topics.filter(|((partition, name), value)| {
        value.is_at(client.0) && !got.contains(&(*partition, Digest::of(name)))
    });
    let unread = unread.map(|((partition, name), value)| (partition, name.to_vec(), value.clone()));
    // Most topics have the same subscribers.
    let mut shared: BTreeSet<Rc<[u32]>> = BTreeSet::new();
    for (partition, name, value) in unread.collect::<Vec<_>>() {
        let ids = holders(context, (client, prefix), (partition, &name), &value);
        let ids = shared.get(&ids).cloned().unwrap_or(ids);
        shared.insert(Rc::clone(&ids));
        context.refresh.latest.restrict((partition, &name), ids);
        context.refresh.deferred.insert(partition);
    }
}

/// The subscribers that have a value, given that this subscription has not got it.
fn holders(
    context: &mut Context,
    (client, prefix): (ClientId, &[u8]),
    (partition, name): Name<'_>,
    value: &Value,
) -> Rc<[u32]> {
    context.clients.index.trim();
    let set = context.clients.index.find(name);
    let ids = context.clients.wanted_by(set).0.iter().copied();
    let has_it = |id: &u32| {
        let except = (*id == client.0).then_some(prefix);
        let topic = (partition, name);
        value.is_at(*id) && catching_up::has_read_except(context, ClientId(*id), topic, except)
    };
    ids.filter(has_it).collect()
}
