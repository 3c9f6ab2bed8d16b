//! Compares the first pages of a new subscription with the values of the other subscribers. If the
//! pages are older, the new subscriber has missed these values.

use std::collections::BTreeSet;

use super::compare::{Topic, pass_on};
use crate::mesh::ClientId;
use crate::pubsub::catch_up::catching_up;
use crate::pubsub::catch_up::digest::Digest;
use crate::pubsub::catch_up::missed::Key;
use crate::pubsub::context::Context;
use crate::wire::PartitionSet;

/// Compares a topic that a new subscription has just read with the other subscribers' value.
/// Whoever has the older value is noted as having missed the newer.
pub(crate) fn note_first_read(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    topic: &Topic<'_>,
) {
    let (name, latest) = (topic.name().bytes(), &context.refresh.latest);
    // Skip the comparison if the prefix is longer than the topic's name. Such a prefix matches only
    // some messages of the topic, and maybe not the last one.
    if of_names(prefix).len() > name.len() && latest.get(name).is_some() {
        return;
    }
    let has_read = catching_up::has_read_other(context, client, prefix, topic, topic.last());
    if topic.is_later(latest) {
        pass_on(context, topic, (!has_read).then_some(client));
    } else if !topic.is_known(latest) && !has_read {
        note_missed(context, client, topic.key(), topic.value());
    }
}

/// A new subscription has read `partitions`, and received only the topics in `got`. Notes as missed
/// the further topics that other subscribers have.
pub(crate) fn note_unread(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    partitions: &PartitionSet,
    got: &BTreeSet<Key>,
) {
    let start = of_names(prefix);
    let latest = &context.refresh.latest;
    let all = latest.with_prefix(start).map(|it| (it.1.partition, it.0));
    let mut topics = Vec::from_iter(all.take(partitions.len()));
    // If the prefix has many topics, look them up by partition instead. Otherwise, each of its many
    // pages would visit all of its topics.
    if topics.len() == partitions.len() {
        let of = |partition| {
            latest
                .names_in(partition, start)
                .map(move |it| (partition, it))
        };
        topics = partitions.iter().flat_map(of).collect();
    }
    let unread = topics.into_iter().filter_map(|(partition, name)| {
        let key = (partition, Digest::of(name));
        let has_read = || {
            let subject = [name, b" "].concat();
            catching_up::has_read_except(context, client, key.0, &subject, Some(prefix))
        };
        let is_meant = partitions.contains(key.0) && (name == start || name.starts_with(prefix));
        (is_meant && !got.contains(&key) && !has_read()).then_some(key)
    });
    // If a watcher may have a value that the page lacks, note that value under a digest that no
    // message has. So the watcher gets the owner's value or deletion in any case.
    let value = catching_up::may_be_ahead(context, client).then_some(Digest::MIN);
    for key in Vec::from_iter(unread) {
        note_missed(context, client, key, value);
    }
}

fn note_missed(context: &mut Context, id: ClientId, key: Key, value: Option<Digest>) {
    if let Some(client) = context.clients.get_mut(id) {
        let end = client.queue().end();
        client.missed_mut().add(key, value, &[], end);
    }
}

/// The prefix of the names that a subscription matches. In a message with one frame, a space
/// follows the name.
fn of_names(prefix: &[u8]) -> &[u8] {
    let name = prefix.strip_suffix(b" ");
    name.filter(|it| !it.contains(&b' ')).unwrap_or(prefix)
}
