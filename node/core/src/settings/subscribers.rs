//! The limits and policies of subscribers' queues.

use crate::mesh::ClientId;
use crate::names::{MAX_PREFIX_BYTES, RESERVED_RULE, is_reserved};

/// The maximum number of queue rules. A subscriber's queue has a part for each rule, and checks all
/// parts for each message.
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
    /// The settings for one client. An uplink drops its oldest messages instead of blocking or
    /// disconnecting, because no publisher may wait for it, and its other traffic must go on.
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
            // The default is large, because at full speed a publisher can be this far ahead of a
            // subscriber that keeps reading.
            bytes: 256 << 20,
            policy: QueuePolicy::DropNewest,
        }
    }
}

/// A queue rule. A message falls under the rule with the longest prefix that matches its topic, or
/// under the node's [`QueueConfig`] if there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueRule {
    /// The prefix of the topics.
    pub prefix: String,
    /// What happens to messages when the queue is full.
    pub policy: QueuePolicy,
    /// How many bytes of matching messages may wait for one subscriber, in addition to other
    /// messages. The default is the size in the node's [`QueueConfig`].
    pub bytes: Option<usize>,
}

impl QueueRule {
    /// The limit and the policy for the topics of this rule.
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
    /// The new message is dropped and counted, as in ZeroMQ itself. If all queues together exceed
    /// their budget, the oldest messages are dropped, too.
    DropNewest,
    /// The oldest waiting messages are dropped and counted. This suits readers of live values.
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
        Self::ALL[self as usize].0
    }
}
