//! Compares the last values that a new subscription has read with those that this node's other
//! subscribers have. A subscriber with the older value of a topic counts as missing the newer
//! one, and gets it later.

use std::collections::BTreeSet;

use super::compare::{Topic, pass_on};
use crate::mesh::ClientId;
use crate::pubsub::catch_up::catching_up;
use crate::pubsub::catch_up::digest::Digest;
use crate::pubsub::catch_up::missed::Key;
use crate::pubsub::context::Context;
use crate::wire::PartitionSet;

/// Compares the value of a topic that a new subscription has just read with the value that this
/// node's other subscribers have. The subscribers with the older value are noted as having missed
/// the newer one, so that they get it later.
pub(crate) fn note_first_read(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    topic: &Topic<'_>,
) {
    let name = topic.name().bytes();
    let latest = &context.refresh.latest;
    // Do not compare with the other subscribers' value if the subscribed prefix extends past the
    // topic's name into the payload. Such a prefix matches only some messages of the topic, and
    // maybe not the newest.
    if name_prefix(prefix).len() > name.len() && latest.get(name).is_some() {
        return;
    }
    let has_read = catching_up::has_read_other(context, client, prefix, topic, topic.last());
    if topic.is_later(latest) {
        pass_on(context, topic, (!has_read).then_some(client));
    } else if !topic.is_known(latest) && !has_read {
        note_missed(context, client, topic.key(), topic.value());
    }
}

/// Finds the topics under `prefix` in `partitions` of which other subscribers have a value, but
/// which a client's new subscription has not received. Notes them as missed by that client.
/// `received` has the topics that it has received.
pub(crate) fn note_unread(
    context: &mut Context,
    client: ClientId,
    prefix: &[u8],
    partitions: &PartitionSet,
    received: &BTreeSet<Key>,
) {
    let start = name_prefix(prefix);
    let latest = &context.refresh.latest;
    let all = latest
        .with_prefix(start)
        .map(|(name, value)| (value.partition, name));
    let mut topics: Vec<_> = all.take(partitions.len()).collect();
    // If the prefix matches at least as many topics as there are `partitions`, look the topics up
    // by partition. This function runs for each page, so scanning all topics of the prefix every
    // time would be slow.
    if topics.len() == partitions.len() {
        let topics_in = |partition| {
            latest
                .names_in(partition, start)
                .map(move |it| (partition, it))
        };
        topics = partitions.iter().flat_map(topics_in).collect();
    }

    let unread = topics.into_iter().filter_map(|(partition, name)| {
        let key = (partition, Digest::of(name));
        let has_read = || {
            let subject = [name, b" "].concat();
            catching_up::has_read_except(context, client, partition, &subject, Some(prefix))
        };
        let is_covered =
            partitions.contains(partition) && (name == start || name.starts_with(prefix));
        let is_unread = is_covered && !received.contains(&key) && !has_read();
        is_unread.then_some(key)
    });

    // A watcher that got new messages during its snapshot may have any value of these topics. Note
    // its value as a dummy hash that matches no message, so that it is always sent the owner's
    // value or a deletion.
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

/// Converts a subscribed prefix to a prefix of topic names, by removing a trailing space if that is
/// its only space. In a message with one frame, that space separates the name from the payload.
fn name_prefix(prefix: &[u8]) -> &[u8] {
    let name = prefix.strip_suffix(b" ");
    name.filter(|it| !it.contains(&b' ')).unwrap_or(prefix)
}
