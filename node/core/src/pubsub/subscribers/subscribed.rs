//! The prefixes that one client subscribes to.

use std::collections::{BTreeSet, HashSet};

use crate::names::groups::GROUP;
use crate::names::{self, CURRENT_TOPIC, SYSTEM, TERM_TOPIC};
use crate::pubsub::system::{DROPPED_TOPIC, EVENT_TOPIC, READY_TOPIC};

/// The prefixes that one client subscribes to. As in libzmq, they form a set: one cancellation
/// removes a prefix, however often the client has subscribed to it.
///
/// Invariant: `ready`, `dropped`, `terms` and `events` cache which system topics the client
/// subscribes to, and always agree with `prefixes`.
#[derive(Debug, Default)]
pub(crate) struct Subscribed {
    prefixes: HashSet<Vec<u8>>,
    bytes: usize,
    /// How many of the client's subscribed prefixes match [`READY_TOPIC`].
    ready: u32,
    dropped: u32,
    terms: bool,
    /// The client's subscribed prefixes that can match a `$zmesh.event.…` topic.
    events: BTreeSet<Vec<u8>>,
}

impl Subscribed {
    pub(crate) fn prefixes(&self) -> &HashSet<Vec<u8>> {
        &self.prefixes
    }

    /// The total length of the client's prefixes, which counts towards the size limit on its
    /// subscriptions. It still includes the prefixes that a stopping node has removed by itself.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the client subscribes to `$zmesh.ready`.
    pub(crate) fn wants_ready(&self) -> bool {
        self.ready > 0
    }

    /// Whether the client subscribes to `$zmesh.dropped`.
    pub(crate) fn wants_dropped(&self) -> bool {
        self.dropped > 0
    }

    /// Whether the client subscribes to `$zmesh.term`, which tells a named client when a node
    /// begins or stops delivering to it.
    pub(crate) fn wants_terms(&self) -> bool {
        self.terms
    }

    /// Whether the client subscribes to `$zmesh.current`, by which it asks for snapshots of its
    /// last values.
    pub(super) fn wants_snapshots(&self) -> bool {
        self.prefixes.contains(CURRENT_TOPIC)
    }

    pub(super) fn wants_event(&self, topic: &[u8]) -> bool {
        // Look up each prefix of the topic, instead of scanning the client's subscriptions. So the
        // cost depends on the topic's length, not on the number of subscriptions.
        let mut prefixes = (SYSTEM.len()..=topic.len()).map(|end| &topic[..end]);
        !self.events.is_empty() && prefixes.any(|prefix| self.events.contains(prefix))
    }

    /// Adds a prefix. Returns whether it is new.
    pub(super) fn insert(&mut self, prefix: &[u8]) -> bool {
        if !self.prefixes.insert(prefix.to_vec()) {
            return false;
        }
        self.bytes += prefix.len();
        if names::asks_for(EVENT_TOPIC, prefix) || prefix.starts_with(EVENT_TOPIC) {
            self.events.insert(prefix.to_vec());
        }
        if prefix == TERM_TOPIC {
            self.terms = true;
        }
        if names::asks_for(READY_TOPIC, prefix) {
            self.ready += 1;
        }
        if names::asks_for(DROPPED_TOPIC, prefix) {
            self.dropped += 1;
        }
        true
    }

    /// Removes a prefix. Returns whether it was there.
    pub(super) fn remove(&mut self, prefix: &[u8]) -> bool {
        if !self.prefixes.remove(prefix) {
            return false;
        }
        self.bytes -= prefix.len();
        self.events.remove(prefix);
        if prefix == TERM_TOPIC {
            self.terms = false;
        }
        if names::asks_for(READY_TOPIC, prefix) {
            self.ready -= 1;
        }
        if names::asks_for(DROPPED_TOPIC, prefix) {
            self.dropped -= 1;
        }
        true
    }

    /// Removes and returns all prefixes except those of system topics and groups.
    pub(super) fn withdraw(&mut self) -> impl Iterator<Item = Vec<u8>> {
        self.prefixes.extract_if(|prefix| is_matched(prefix))
    }

    pub(super) fn into_sorted(self) -> Vec<Vec<u8>> {
        let mut prefixes: Vec<_> = self.prefixes.into_iter().collect();
        prefixes.sort_unstable();
        prefixes
    }
}

/// Whether a subscribed prefix belongs in the index that matches published messages to clients.
/// System topics do not, because the node generates their messages itself. Groups do not, because
/// their messages come through a work queue.
pub(super) fn is_matched(prefix: &[u8]) -> bool {
    !prefix.starts_with(SYSTEM) && !prefix.starts_with(GROUP)
}
