//! Compares the first pages of a new subscription with the values of the other subscribers.
//!
//! The pages can be older or newer than these values. Each difference is noted, so that the next
//! trusted page brings all subscribers to the same value.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::compare::{Topic, pass_on};
use crate::mesh::ClientId;
use crate::pubsub::context::Context;
use crate::pubsub::last_values::catching_up;
use crate::pubsub::last_values::digest::Digest;
use crate::pubsub::last_values::latest::Value;
use crate::pubsub::last_values::missed::Key;
use crate::wire::PartitionSet;

/// A new subscription to a prefix has got the kept messages of a topic. `is_behind` says that their
/// owner lacks a message that this node has received.
pub(crate) fn note_first_read(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    topic: &Topic<'_>,
    is_behind: bool,
) {
    let name = topic.name();
    let known = context.refresh.latest.get(name.bytes()).cloned();
    // A longer prefix matches only some messages of the topic, and maybe not the last one.
    if of_names(prefix).len() > name.bytes().len() && known.is_some() {
        return;
    }
    if topic.is_known(known.as_ref()) {
        return topic.raise_stamp(context);
    }
    let has_read = catching_up::has_read_other(context, client, prefix, topic, topic.last());
    if !is_behind && !topic.is_behind(&context.refresh) {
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
        .map(|it| holders(context, client, prefix, name.bytes(), it));
    let others = others.unwrap_or_default();
    let latest = &mut context.refresh.latest;
    if others.is_empty() || known.map(|it| it.digest) == topic.value() {
        let ids: BTreeSet<u32> = others.iter().copied().chain([client.0]).collect();
        // The others may have got a later deletion.
        let stamp = match topic.is_current(latest) {
            true => topic.stamp,
            false => latest.stamp_of(name.bytes()),
        };
        latest.set(name, topic.value(), stamp);
        latest.restrict(name.bytes(), ids.into_iter().collect());
    } else {
        latest.restrict(name.bytes(), others);
        topic.note_gap(context, client, topic.value());
        topic.raise_stamp(context);
    }
}

/// A new subscription has read these partitions, and got only these topics.
pub(crate) fn note_unread(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    partitions: &PartitionSet,
    got: &BTreeSet<Key>,
) {
    let start = of_names(prefix);
    let topics = context.refresh.latest.with_prefix(start);
    let unread = topics.filter(|(name, value)| {
        partitions.contains(value.partition)
            && (*name == start || name.starts_with(prefix))
            && value.is_at(client.0)
            && !got.contains(&(value.partition, Digest::of(name)))
    });
    let unread = unread.map(|(name, value)| (name.to_vec(), value.clone()));
    // Most topics have the same subscribers.
    let mut shared: BTreeSet<Rc<[u32]>> = BTreeSet::new();
    for (name, value) in unread.collect::<Vec<_>>() {
        let ids = holders(context, client, prefix, &name, &value);
        let ids = shared.get(&ids).cloned().unwrap_or(ids);
        shared.insert(Rc::clone(&ids));
        context.refresh.latest.restrict(&name, ids);
        context.refresh.deferred.insert(value.partition);
    }
}

/// The prefix of the names that a subscription matches. In a message with one frame, a space
/// follows the name.
fn of_names(prefix: &[u8]) -> &[u8] {
    let name = prefix.strip_suffix(b" ");
    name.filter(|it| !it.contains(&b' ')).unwrap_or(prefix)
}

/// The subscribers that have a value, given that this subscription has not got it.
fn holders(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    name: &[u8],
    value: &Value,
) -> Rc<[u32]> {
    let subject = [name, b" "].concat();
    context.clients.matcher.trim();
    let set = context.clients.matcher.find(&subject);
    let ids = context.clients.matcher.wanted_by(set).0.iter().copied();
    let has_it = |id: &u32| {
        let except = (*id == client.0).then_some(prefix);
        let (holder, partition) = (ClientId(*id), value.partition);
        value.is_at(*id)
            && catching_up::has_read_except(context, holder, partition, &subject, except)
    };
    ids.filter(has_it).collect()
}
