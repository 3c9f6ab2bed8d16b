//! Follows the edge's [own topics](crate::edges::own_topics) under its shortened prefixes.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::comparison::Comparison;
use super::writes::Writes;
use crate::edges::own_topics::OwnTopics;
use crate::edges::stream::Stream;
use crate::names::Prefixes;
use crate::wire::edges::Frame;
use crate::wire::edges::comparison::Salt;

/// The edge's subscription to its shortened prefixes. They stay the same for an uplink session.
#[derive(Debug, Default)]
pub(super) struct Following {
    topics: OwnTopics,
    /// The salt of the hashes in `topics`, until the hub is asked to follow them.
    unsent: Option<Salt>,
    is_confirmed: bool,
    /// The prefixes under which the hub has topics that it does not send.
    partial: BTreeSet<Bytes>,
    /// The topics that were added by a write, until the hub has published that write. If it does
    /// not, it may have a later value that it has left out before.
    unheard: BTreeSet<Bytes>,
}

impl Following {
    /// Follows the topics under `prefixes` that the session's first comparison has.
    pub(super) fn begin(prefixes: Prefixes, comparison: &Comparison, writes: &Writes) -> Self {
        let salt = comparison.salt();
        let mut new = Self {
            unsent: (!prefixes.is_empty()).then_some(salt),
            topics: OwnTopics::new(prefixes, salt, comparison.keys()),
            ..Self::default()
        };
        new.note_written(writes.names());
        new
    }

    pub(super) fn topics(&self) -> &OwnTopics {
        &self.topics
    }

    pub(super) fn send(&mut self, stream: &mut Stream) {
        if let Some(salt) = self.unsent.take() {
            let prefixes = self.topics.prefixes().iter().cloned().collect();
            stream.send(&Frame::Follow(salt, prefixes));
        }
    }

    pub(super) fn note_written<'a>(&mut self, names: impl Iterator<Item = &'a Bytes>) {
        let added = names.filter(|it| self.topics.add(it));
        self.unheard.extend(added.cloned());
    }

    pub(super) fn note_echo(&mut self, name: &[u8]) {
        self.unheard.remove(name);
    }

    /// Whether the edge may lack the hub's value of an own topic. The next uplink session gets it.
    pub(super) fn may_lack_value(&self, writes: &Writes) -> bool {
        self.unheard.iter().any(|it| !writes.has(it))
    }

    pub(super) fn handle_subscribed(&mut self, is_complete: bool) {
        self.is_confirmed |= is_complete;
    }

    pub(super) fn handle_withheld(&mut self, prefix: Bytes) {
        if self.topics.prefixes().contains(&prefix) {
            self.partial.insert(prefix);
        }
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Whether this is an own topic whose value the hub has sent, if it has one.
    pub(super) fn confirms(&self, name: &[u8]) -> bool {
        self.is_confirmed && self.topics.has(name) && !self.unheard.contains(name)
    }

    /// The prefixes under which the hub has only own topics, so that the edge has all its values.
    pub(super) fn complete(&self) -> Prefixes {
        let all = self.topics.prefixes().iter();
        all.filter(|it| !self.partial.contains(*it))
            .cloned()
            .collect()
    }
}
