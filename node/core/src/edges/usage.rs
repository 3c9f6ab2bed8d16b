//! Notices that an edge uses the topics of an *aggregate*: a prefix that the hub asks for in place
//! of many short subscriptions (see `hub::aggregates`).
//!
//! Such an edge is told of each subscription again. Otherwise, it would send and store messages
//! that nobody wants. The edge keeps a marker of each aggregate that it has used, as an entry of
//! the hub's demand. So other nodes of the hub do not offer that aggregate again.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

/// In the hub's demand, these tags are followed by an aggregate that the edge has, or has used.
const WATCHED: &[u8] = b"$zmesh.aggregate ";
const USED: &[u8] = b"$zmesh.used ";

/// The most used aggregates that are remembered for one edge. The oldest one goes first.
const MAX_USED: usize = 64;

/// Invariant: no aggregate is both `watched` and `used`.
#[derive(Debug, Default)]
pub(super) struct Usage {
    watched: Vec<Bytes>,
    used: VecDeque<Bytes>,
}

impl Usage {
    pub(super) fn is_watching(&self) -> bool {
        !self.watched.is_empty()
    }

    pub(super) fn watched(&self) -> &[Bytes] {
        &self.watched
    }

    /// Watches those of the `aggregates` that the edge has not used.
    pub(super) fn watch(&mut self, mut aggregates: Vec<Bytes>) {
        let overlap = |a: &Bytes, b: &Bytes| a.starts_with(b) || b.starts_with(a);
        aggregates.retain(|it| !self.used.iter().any(|used| overlap(it, used)));
        self.watched = aggregates;
    }

    /// Notes a topic that the edge uses. Returns whether a watched aggregate covers it.
    pub(super) fn note_topic(&mut self, topic: &[u8]) -> bool {
        let Some(aggregate) = self.watched.iter().find(|it| topic.starts_with(it)) else {
            return false;
        };
        self.note_used(aggregate.clone());
        true
    }

    pub(super) fn note_used(&mut self, aggregate: Bytes) {
        if !self.used.contains(&aggregate) {
            self.used.push_front(aggregate);
            self.used.truncate(MAX_USED);
        }
        let watched = std::mem::take(&mut self.watched);
        self.watch(watched);
    }

    pub(super) fn take_used(&mut self) -> Vec<Bytes> {
        self.used.drain(..).collect()
    }

    /// The entries for the hub's demand that name the watched and the used aggregates.
    pub(super) fn markers(&self) -> impl Iterator<Item = Bytes> {
        let watched = self.watched.iter().map(|it| [WATCHED, it].concat());
        let used = self.used.iter().map(|it| [USED, it].concat());
        watched.chain(used).map(Bytes::from)
    }

    /// Reads the used aggregates in an edge's stored demand. Returns whether there are any.
    pub(super) fn restore(&mut self, demand: &[Bytes]) -> bool {
        for aggregate in demand.iter().filter_map(|it| it.strip_prefix(USED)) {
            self.note_used(Bytes::copy_from_slice(aggregate));
        }
        !self.used.is_empty()
    }
}

/// The prefixes in an edge's stored demand that are aggregates.
pub(super) fn aggregates_in(demand: &[Bytes]) -> BTreeSet<&[u8]> {
    demand
        .iter()
        .filter_map(|it| it.strip_prefix(WATCHED))
        .collect()
}
