//! The names that clients choose, their limits, and those that the mesh reserves.

pub mod groups;
pub mod id;
mod prefixes;
mod timers;
mod values;

pub use self::prefixes::Prefixes;
pub use self::values::stem;
pub(crate) use self::values::{deletes, name_of};

/// The maximum length of a service's name.
pub const MAX_SERVICE_BYTES: usize = 255;

/// The maximum length of a queue's name.
pub const MAX_QUEUE_BYTES: usize = 255;

/// The longest prefix that a client may subscribe to.
pub const MAX_PREFIX_BYTES: usize = 4096;

/// A client names itself by subscribing to this topic, followed by its name.
const NAME_TOPIC: &[u8] = b"$zmesh.client.";

/// The error for a name that [`is_reserved`].
pub const RESERVED_RULE: &str = "names that begin with $zmesh., $group. or $client. are reserved";

/// A node announces a named client to its peers as a subscription to this prefix plus the name. No
/// topic begins with it.
pub(crate) const CLIENT: &[u8] = b"$client.";

/// Notifies a client that every member knows its subscription.
pub(crate) const READY_TOPIC: &[u8] = b"$zmesh.ready";

/// Reports to a client, at the position of the gap in its queue, how many messages were dropped
/// there.
pub(crate) const DROPPED_TOPIC: &[u8] = b"$zmesh.dropped";

/// Notifies a client that a subscription is not allowed.
pub const DENIED_TOPIC: &[u8] = b"$zmesh.denied";

/// Marks where a node begins and ends to deliver to a named client. A client must subscribe to
/// exactly this topic, so that a subscription to all system topics gets no marks.
pub const TERM_TOPIC: &[u8] = b"$zmesh.term";

/// Marks the snapshots of a watcher, which subscribes to exactly this topic. libzmq sends its
/// subscriptions in sorted order, and this topic must sort before `$zmesh.ready`.
pub const CURRENT_TOPIC: &[u8] = b"$zmesh.current";

/// No outbox of an edge waits for a client that subscribes to exactly this topic.
pub(crate) const CASUAL_TOPIC: &[u8] = b"$zmesh.casual";

/// The queue in which an edge's writes of last values wait for its hub.
pub(crate) const VALUES_OUTBOX: &[u8] = b"$zmesh.uplink values";

/// The queue in which an edge's acked messages wait for its hub.
pub(crate) const MESSAGES_OUTBOX: &[u8] = b"$zmesh.uplink messages";

/// The prefix of system topics, which each node publishes to its own clients.
pub(crate) const SYSTEM: &[u8] = b"$zmesh.";

/// Whether a subscription to this prefix names the client.
pub fn is_name(prefix: &[u8]) -> bool {
    announced(prefix).is_some()
}

/// If `prefix` is a subscription by which a client names itself, returns the subscription that
/// announces this name to other nodes.
pub(crate) fn announced(prefix: &[u8]) -> Option<Vec<u8>> {
    let name = prefix.strip_prefix(NAME_TOPIC)?;
    (!name.is_empty()).then(|| [CLIENT, name].concat())
}

/// Whether a subscription to this prefix asks for a system topic. It may be a part of the topic's
/// name, but must begin with `$zmesh.`, so that a subscription to all topics does not match.
pub fn asks_for(topic: &[u8], prefix: &[u8]) -> bool {
    prefix.starts_with(SYSTEM) && topic.starts_with(prefix)
}

/// Whether the name of a topic, queue or service is reserved for the mesh itself. Clients' messages
/// on reserved topics are dropped.
#[inline]
pub fn is_reserved(name: &[u8]) -> bool {
    let own = [SYSTEM, groups::GROUP, CLIENT];
    name.first() == Some(&b'$') && own.iter().any(|it| name.starts_with(it))
}
