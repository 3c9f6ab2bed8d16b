//! Rules for single topics.

use std::time::Duration;

use crate::names::{MAX_PREFIX_BYTES, RESERVED_RULE, is_reserved};

/// The maximum of [`TopicRule::keep`].
pub const MAX_KEEP: u32 = 10_000;

/// The scope in which messages stay in order.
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
    /// Every order with its name.
    pub const ALL: [(&'static str, Self); 2] =
        [("publisher", Self::Publisher), ("topic", Self::Topic)];

    /// The name of the order in configuration files.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }
}

/// A rule for the topics with a prefix. The longest matching prefix counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRule {
    /// The prefix; every topic if it is empty.
    pub prefix: String,
    /// The scope in which the messages of these topics stay in order.
    pub order: TopicOrder,
    /// How many last values of each topic are stored for new subscribers. A topic with `keep` has
    /// one order.
    pub keep: u32,
    /// Last values are removed when their topic has been silent for this long.
    pub keep_for: Option<Duration>,
    /// `when-full = refuse`: values are never evicted, and new ones are refused while a node is
    /// full.
    pub is_protected: bool,
    /// `notify-expiry`: subscribers get a deletion when a value expires.
    pub notifies_expiry: bool,
    /// No member has this rule any longer, so its values are stored but cannot be read. Only the
    /// core sets this.
    #[doc(hidden)]
    pub is_removed: bool,
}

impl TopicRule {
    /// A rule that changes nothing.
    pub fn new(prefix: &str) -> Self {
        Self {
            prefix: prefix.into(),
            order: TopicOrder::default(),
            keep: 0,
            keep_for: None,
            is_protected: false,
            notifies_expiry: false,
            is_removed: false,
        }
    }

    /// Whether the rule can match a topic with this prefix.
    pub(crate) fn overlaps(&self, prefix: &[u8]) -> bool {
        let own = self.prefix.as_bytes();
        own.starts_with(prefix) || prefix.starts_with(own)
    }

    /// Whether clients can read last values of the rule's topics.
    pub(crate) fn shows_values(&self) -> bool {
        self.keep > 0 && !self.is_removed
    }

    /// The rule's `keep-for`, if subscribers get a deletion when a value expires.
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
