//! The size limits of subscribers' queues, and what happens when such a queue is full.

use crate::mesh::ClientId;
use crate::names::{MAX_PREFIX_BYTES, RESERVED_RULE, is_reserved};

/// The maximum number of rules for subscribers' queues. Each rule adds a lane to a subscriber's
/// queue, and all lanes are checked for each message.
pub const MAX_RULES: usize = 256;

/// The limit and the policy of a subscriber's queue.
// This type is part of the released API of `zmesh-node`, so it gets no new field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueConfig {
    /// How many bytes may wait for one subscriber. One message always fits, whatever its size.
    pub bytes: usize,
    /// What happens to messages when the queue is full.
    pub policy: QueuePolicy,
}

impl QueueConfig {
    /// Adapts these queue settings to one subscriber. For the internal client of an uplink, the
    /// policies `Block` and `Disconnect` become `DropOldest`. No publisher may wait for an uplink,
    /// and a disconnect would stop the uplink's other traffic.
    pub(crate) fn of(self, client: ClientId) -> Self {
        match self.policy {
            QueuePolicy::Block | QueuePolicy::Disconnect if client.is_internal() => Self {
                policy: QueuePolicy::DropOldest,
                ..self
            },
            _ => self,
        }
    }
}

impl Default for QueueConfig {
    fn default() -> Self {
        Self {
            // Allow 256 MiB per subscriber. A publisher at full speed can get this far ahead even
            // of a subscriber that keeps reading, so a smaller queue would drop messages.
            bytes: 256 << 20,
            policy: QueuePolicy::DropNewest,
        }
    }
}

/// Gives the topics with a prefix their own size limit and overflow policy in each subscriber's
/// queue. The rule with the longest matching prefix applies, or the node's [`QueueConfig`] if none
/// matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueRule {
    /// The rule applies to the topics that begin with this prefix.
    pub prefix: String,
    /// What happens to messages when the queue is full.
    pub policy: QueuePolicy,
    /// How many bytes of this rule's topics may wait for one subscriber. Messages of other topics
    /// do not count towards this limit. The default is the size in the node's [`QueueConfig`].
    pub bytes: Option<usize>,
}

impl QueueRule {
    /// The size limit and overflow policy for this rule's topics in a subscriber's queue. If the
    /// rule sets no size, that of `default` applies.
    pub(crate) fn config(&self, default: QueueConfig) -> QueueConfig {
        QueueConfig {
            bytes: self.bytes.unwrap_or(default.bytes),
            policy: self.policy,
        }
    }

    /// Why the rule is not valid, if it is not.
    pub fn problem(&self) -> Option<String> {
        let prefix = &self.prefix;
        let wrong = if prefix.is_empty() {
            "an empty prefix is every topic: set queue-policy and queue-size instead"
        } else if prefix.len() > MAX_PREFIX_BYTES {
            "a prefix has at most 4096 bytes"
        } else if is_reserved(prefix.as_bytes()) {
            RESERVED_RULE
        } else if self.bytes == Some(0) {
            "a size is at least 1 byte"
        } else {
            return None;
        };
        Some(format!("{prefix:?}: {wrong}"))
    }
}

/// What happens to a message for a subscriber whose queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub enum QueuePolicy {
    /// The new message is dropped, as in ZeroMQ itself, and the drop is counted. If the queues of
    /// all subscribers together exceed the node's memory budget for them, the oldest messages are
    /// dropped, too.
    DropNewest,
    /// The oldest waiting messages are dropped, and the drops are counted. This suits subscribers
    /// that need only the latest data.
    DropOldest,
    /// The subscriber is disconnected; ZeroMQ reconnects it by itself.
    Disconnect,
    /// Publishers of the topic are slowed down to this subscriber's speed.
    Block,
}

impl QueuePolicy {
    /// Every policy with its name in configuration files.
    pub const ALL: [(&'static str, Self); 4] = [
        ("drop-newest", Self::DropNewest),
        ("drop-oldest", Self::DropOldest),
        ("disconnect", Self::Disconnect),
        ("block", Self::Block),
    ];

    /// The name of the policy in configuration files.
    pub fn name(self) -> &'static str {
        let (name, _) = Self::ALL[self as usize];
        name
    }
}
