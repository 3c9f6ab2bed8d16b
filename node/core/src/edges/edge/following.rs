//! Follows the edge's [own topics](crate::edges::own_topics) under its written prefixes.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::comparison::Comparison;
use super::writes::Writes;
use crate::edges::own_topics::OwnTopics;
use crate::edges::stream::Stream;
use crate::names::Prefixes;
use crate::wire::edges::Frame;

/// The prefixes whose last values the edge needs, within its rights and the hub's limits.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) subscribed: Prefixes,
    pub(super) written: Prefixes,
    /// Both together, for a hub that cannot tell the edge's own topics from others.
    pub(super) all: Prefixes,
}

/// What the edge asks the hub for.
pub(super) struct Request {
    /// The hub sends all values under these prefixes.
    pub(super) subscribed: Prefixes,
    /// It sends only the edge's own topics under these.
    pub(super) followed: Prefixes,
}

/// The edge's subscription to its own topics.
#[derive(Debug, Default)]
pub(super) struct Following {
    topics: OwnTopics,
    has_begun: bool,
    /// The change of the prefixes, until the comparison before it has ended.
    unsent: Option<Frame>,
    confirmed: Prefixes,
    /// The prefixes under which the hub has topics that it does not send.
    partial: BTreeSet<Bytes>,
    /// The topics that were added by a write, until the hub has published that write. If the hub
    /// does not publish it, the hub may have a later value that it has left out before.
    awaiting_echo: BTreeSet<Bytes>,
}

impl Following {
    pub(super) fn topics(&self) -> &OwnTopics {
        &self.topics
    }

    /// Chooses the next request in a session that has `asked` for all values of some prefixes.
    /// Returns `None` if a new prefix covers longer topics of the edge. Only a new session can tell
    /// the hub that these are its own.
    pub(super) fn next_request(
        &self,
        wanted: &Wanted,
        asked: &Prefixes,
        has_longer: impl Fn(&[u8]) -> bool,
    ) -> Option<Request> {
        // A topic must not change between the hub's two subscribers while a program may watch it,
        // because a message could be lost or repeated then.
        let is_watched = |it: &Bytes| asked.overlaps(it) || wanted.subscribed.overlaps(it);
        let current = self.topics.prefixes();
        let mut followed: Vec<_> = current
            .iter()
            .filter(|it| wanted.written.covers(it) || is_watched(it))
            .cloned()
            .collect();

        let mut subscribed: Vec<_> = wanted.subscribed.iter().cloned().collect();
        for prefix in wanted.written.iter().filter(|it| !current.covers(it)) {
            if asked.contains(prefix) || wanted.subscribed.covers(prefix) {
                subscribed.push(prefix.clone());
            } else if has_longer(prefix) || current.overlaps(prefix) {
                return None;
            } else if asked.covers(prefix) {
                subscribed.push(prefix.clone());
            } else {
                followed.push(prefix.clone());
            }
        }
        Some(Request {
            subscribed: subscribed.into_iter().collect(),
            followed: followed.into_iter().collect(),
        })
    }

    /// Follows `prefixes` from now on. `comparison` has begun for those that are new.
    pub(super) fn set_prefixes(&mut self, prefixes: Prefixes, comparison: &Comparison) {
        if prefixes == *self.topics.prefixes() {
            return;
        }
        if !self.has_begun {
            self.has_begun = true;
            self.topics = OwnTopics::new(comparison.salt(), comparison.keys());
        }

        self.unsent = Some(Frame::Follow {
            salt: comparison.salt(),
            added: prefixes.without(self.topics.prefixes()),
            removed: self.topics.prefixes().without(&prefixes),
        });
        self.confirmed = self.confirmed.and(&prefixes);
        self.partial.retain(|it| prefixes.contains(it));
        self.topics.set_prefixes(prefixes);
    }

    pub(super) fn send(&mut self, stream: &mut Stream) {
        if let Some(change) = self.unsent.take() {
            stream.send(&change);
        }
    }

    pub(super) fn note_written(&mut self, names: &[Bytes]) {
        for name in names {
            let is_added = self.topics.add(name);
            if is_added {
                self.awaiting_echo.insert(name.clone());
            }
        }
    }

    pub(super) fn note_echo(&mut self, name: &[u8]) {
        self.awaiting_echo.remove(name);
    }

    /// Whether the edge may lack the hub's value of an own topic. The next uplink session gets it.
    pub(super) fn may_lack_value(&self, writes: &Writes) -> bool {
        self.awaiting_echo.iter().any(|it| !writes.has(it))
    }

    pub(super) fn handle_subscribed(&mut self, is_complete: bool) {
        if is_complete {
            self.confirmed = self.topics.prefixes().clone();
        }
    }

    /// Notes that the hub has left out topics under a prefix. Returns whether the prefix has
    /// counted as complete until now.
    pub(super) fn handle_withheld(&mut self, prefix: Bytes) -> bool {
        if !self.topics.prefixes().contains(&prefix) {
            return false;
        }
        let is_confirmed = self.confirmed.contains(&prefix);
        let is_new = self.partial.insert(prefix);
        is_new && is_confirmed
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.confirmed == *self.topics.prefixes()
    }

    /// Whether the hub has sent its value of this own topic, if it has one.
    pub(super) fn confirms(&self, name: &[u8]) -> bool {
        self.confirmed.covers(name) && !self.awaiting_echo.contains(name)
    }

    /// The prefixes under which the hub has only own topics, so that the edge has all its values.
    pub(super) fn complete(&self) -> Prefixes {
        self.confirmed
            .iter()
            .filter(|it| !self.partial.contains(*it))
            .cloned()
            .collect()
    }
}
