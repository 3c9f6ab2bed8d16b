//! The order in which topics lose their messages when memory is short.

use std::collections::BTreeSet;

use crate::memory::TopicName;
use crate::mesh::Time;
use crate::values::topic::Topic;

/// Feeds are sorted by their size in steps of this many bytes, so that most messages move none.
const SIZE_STEP: usize = 16 << 10;

/// A feed counts as long if it takes more than the memory limit divided by this number.
const LONG_FEED_SHARE: usize = 64;

/// Topics in the order of their last write ([`Topic::listed`]), and their total memory.
#[derive(Debug, Default)]
pub(super) struct List {
    pub(super) by_silence: BTreeSet<(u64, TopicName)>,
    pub(super) bytes: usize,
}

/// Topics with messages that may be removed to make room.
///
/// Invariant: `feeds_by_size` has the topics of `feeds` that take at least [`SIZE_STEP`].
#[derive(Debug, Default)]
pub(super) struct Evictable {
    values: List,
    feeds: List,
    feeds_by_size: BTreeSet<(usize, TopicName)>,
}

/// The topic that has to make room.
pub(super) enum Victim {
    /// It loses its oldest messages.
    Feed(TopicName),
    /// It loses all its messages.
    Value(TopicName),
}

impl List {
    /// Adds a topic's memory, and with `is_new` also the topic.
    pub(super) fn add(&mut self, topic: &Topic, is_new: bool) {
        self.bytes += topic.cost();
        if is_new {
            self.by_silence.insert((topic.listed, topic.name.clone()));
        }
    }

    /// Subtracts the memory that a topic had, and with `leaves` also removes the topic.
    pub(super) fn subtract(&mut self, topic: &Topic, cost: usize, leaves: bool) {
        self.bytes -= cost;
        if leaves {
            let was_listed = self.by_silence.remove(&(topic.listed, topic.name.clone()));
            assert!(was_listed, "each topic is in the list of its kind");
        }
    }

    /// The least recently written topic of this list: the approximate time of that write, and the
    /// topic's name.
    pub(super) fn oldest(&self) -> Option<(Time, TopicName)> {
        let (listed, name) = self.by_silence.first()?;
        Some((Time::from_nanos(*listed), name.clone()))
    }
}

impl Evictable {
    pub(super) fn bytes(&self) -> usize {
        self.values.bytes + self.feeds.bytes
    }

    pub(super) fn feed_bytes(&self) -> usize {
        self.feeds.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.values.by_silence.len() + self.feeds.by_silence.len()
    }

    pub(super) fn list(&mut self, is_feed: bool) -> &mut List {
        if is_feed {
            &mut self.feeds
        } else {
            &mut self.values
        }
    }

    /// Notes that the memory of a feed has changed. A feed without messages counts as 0 bytes.
    pub(super) fn resize_feed(&mut self, name: &TopicName, before: usize, after: usize) {
        let [before, after] = [before, after].map(|it| it - it % SIZE_STEP);
        if before != after {
            self.feeds_by_size.remove(&(before, name.clone()));
            if after > 0 {
                self.feeds_by_size.insert((after, name.clone()));
            }
        }
    }

    /// Long feeds go first, so that a busy one does not erase the quiet ones. Other feeds go by the
    /// time of their last message, so that finished logs make room for running ones.
    pub(super) fn victim(&self, limit: usize) -> Option<Victim> {
        let longest = self.feeds_by_size.last();
        let long = longest.filter(|(bytes, _)| *bytes > limit / LONG_FEED_SHARE);
        let quietest = |list: &List| list.oldest().map(|(_, name)| name);

        let feed = long.map(|(_, name)| name.clone());
        match feed.or_else(|| quietest(&self.feeds)) {
            Some(name) => Some(Victim::Feed(name)),
            None => quietest(&self.values).map(Victim::Value),
        }
    }
}
