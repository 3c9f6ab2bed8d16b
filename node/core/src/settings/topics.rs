//! Topic rules, which set the message order and the last values of the topics with a prefix.

use std::time::Duration;

use crate::names::{MAX_PREFIX_BYTES, RESERVED_RULE, is_reserved};

/// The maximum of [`TopicRule::keep`].
pub const MAX_KEEP: u32 = 10_000;

/// Whether messages stay in order per publisher or per topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicOrder {
    /// Messages of each publisher stay in order, across its topics.
    #[default]
    Publisher,
    /// Messages of a topic have one order: all subscribers receive the messages of several
    /// publishers in the same order.
    Topic,
}

impl TopicOrder {
    /// Every variant with its name in configuration files.
    pub const ALL: [(&'static str, Self); 2] =
        [("publisher", Self::Publisher), ("topic", Self::Topic)];

    /// The name of the order in configuration files.
    pub fn name(self) -> &'static str {
        let (name, _) = Self::ALL[self as usize];
        name
    }
}

/// Sets the message order and the last values of the topics with a prefix. If several rules match a
/// topic, the one with the longest prefix applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRule {
    /// The rule applies to the topics that begin with this prefix. An empty prefix matches every
    /// topic.
    pub prefix: String,
    /// Whether the messages of these topics stay in order per publisher or per topic.
    pub order: TopicOrder,
    /// How many last values of each topic are stored for new subscribers. If this is above 0, all
    /// subscribers get the topic's messages in the same order, as with [`TopicOrder::Topic`].
    pub keep: u32,
    /// Last values are removed when their topic has been silent for this long.
    pub keep_for: Option<Duration>,
    /// Whether the rule has `when-full = refuse`. A node without room for more last values then
    /// refuses new values of these topics, and never evicts the stored ones.
    pub is_protected: bool,
    /// `notify-expiry`: subscribers get a deletion when a value expires.
    pub notifies_expiry: bool,
    /// `feed`: the stored messages are for followers and gets. Subscribers get only new messages,
    /// and the oldest messages go first when memory is short. At an edge, a feed of the hub has no
    /// `keep`.
    pub is_feed: bool,
    /// Whether the rule was removed from the settings of all members. The last values of its topics
    /// are still stored for a while, but clients cannot read them. Only the core sets this field.
    #[doc(hidden)]
    pub is_removed: bool,
}

impl TopicRule {
    /// A rule for `prefix` with the defaults: order per publisher, and no last values.
    pub fn new(prefix: &str) -> Self {
        Self {
            prefix: prefix.into(),
            order: TopicOrder::default(),
            keep: 0,
            keep_for: None,
            is_protected: false,
            notifies_expiry: false,
            is_feed: false,
            is_removed: false,
        }
    }

    /// Whether a topic can begin both with `prefix` and with the rule's own prefix.
    pub(crate) fn overlaps(&self, prefix: &[u8]) -> bool {
        let own = self.prefix.as_bytes();
        own.starts_with(prefix) || prefix.starts_with(own)
    }

    /// Whether clients can read last values of the rule's topics.
    pub(crate) fn shows_values(&self) -> bool {
        self.keep > 0 && !self.is_removed
    }

    /// The time after which a last value expires (`keep-for`). `None` unless the rule also has
    /// `notify-expiry`, which tells subscribers of the expiry.
    pub(crate) fn notifies_after(&self) -> Option<Duration> {
        self.keep_for.filter(|_| self.notifies_expiry)
    }

    /// Why the rule is not valid, if it is not.
    pub fn problem(&self) -> Option<String> {
        let prefix = &self.prefix;
        let wrong = if prefix.len() > MAX_PREFIX_BYTES {
            "a prefix has at most 4096 bytes"
        } else if is_reserved(prefix.as_bytes()) {
            RESERVED_RULE
        } else {
            return None;
        };
        Some(format!("{prefix:?}: {wrong}"))
    }
}
