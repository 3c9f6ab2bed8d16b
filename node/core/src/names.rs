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

/// A subscriber becomes a named client by subscribing to this prefix plus its name.
const NAME_TOPIC: &[u8] = b"$zmesh.client.";

/// The error for a name that [`is_reserved`].
pub const RESERVED_RULE: &str = "names that begin with $zmesh., $group. or $client. are reserved";

/// A node announces a named client to its peers as a subscription to this prefix plus the client's
/// name. The prefix is reserved, so such a subscription matches no topic.
pub(crate) const CLIENT: &[u8] = b"$client.";

/// The system topic that tells a client that all nodes know the client's subscription.
pub(crate) const READY_TOPIC: &[u8] = b"$zmesh.ready";

/// The system topic that tells a subscriber how many of its messages were dropped. The report takes
/// the place of those messages in the subscriber's queue.
pub(crate) const DROPPED_TOPIC: &[u8] = b"$zmesh.dropped";

/// Notifies a client that a subscription is not allowed.
pub const DENIED_TOPIC: &[u8] = b"$zmesh.denied";

/// The system topic on which a node tells a named client that the node starts or stops delivering
/// to it. A client must subscribe to exactly this topic: a shorter prefix does not match.
pub const TERM_TOPIC: &[u8] = b"$zmesh.term";

/// The system topic whose messages mark the start and the end of a snapshot of last values. A
/// client gets snapshots by subscribing to exactly this topic. The name must sort before
/// `$zmesh.ready`, because libzmq sends subscriptions in sorted order, and this one must come
/// first.
pub const CURRENT_TOPIC: &[u8] = b"$zmesh.current";

/// A client of a hub subscribes to exactly this topic to say that it may miss messages. While that
/// client is away, the stored messages in the edges' outboxes do not wait for its return.
pub(crate) const CASUAL_TOPIC: &[u8] = b"$zmesh.casual";

/// The queue in which an edge's writes of last values wait for its hub.
pub(crate) const VALUES_OUTBOX: &[u8] = b"$zmesh.uplink values";

/// The queue in which an edge's acked messages wait for its hub.
pub(crate) const MESSAGES_OUTBOX: &[u8] = b"$zmesh.uplink messages";

/// The prefix of system topics, which each node publishes to its own clients.
pub(crate) const SYSTEM: &[u8] = b"$zmesh.";

/// Whether `prefix` is `$zmesh.client.NAME`, the subscription by which a client gives itself a
/// name.
pub fn is_name(prefix: &[u8]) -> bool {
    announced(prefix).is_some()
}

/// If `prefix` is a subscription by which a client names itself, returns the subscription that
/// announces this name to other nodes.
pub(crate) fn announced(prefix: &[u8]) -> Option<Vec<u8>> {
    let name = prefix.strip_prefix(NAME_TOPIC)?;
    (!name.is_empty()).then(|| [CLIENT, name].concat())
}

/// Whether a subscription to `prefix` matches the system topic `topic`. The prefix must itself
/// begin with `$zmesh.`, so that a subscription to all topics gets no system topics.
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
