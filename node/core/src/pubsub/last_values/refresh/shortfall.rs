//! Limits the wait for an owner that lacks messages to the topics that these have changed.
//!
//! The first such page shows which topics differ. As long as later pages lack nothing else, they
//! are current for all other topics, and for those that have got a new value since.

use std::collections::BTreeMap;

use super::compare::{PageTopics, Topic};
use crate::pubsub::last_values::digest::Digest;
use crate::pubsub::last_values::latest::Latest;
use crate::pubsub::subscribers::received::Lack;

/// What the owner of one partition lacks.
///
/// Invariant: only the values in `suspects` can stem from the messages in `lacks`.
#[derive(Debug)]
pub(super) struct Shortfall {
    lacks: Vec<Lack>,
    /// The values of the subscribers, by the names of their topics.
    suspects: BTreeMap<Digest, Option<Digest>>,
}

impl Shortfall {
    /// Compares a page with the values of the subscribers.
    pub(super) fn new(lacks: Vec<Lack>, topics: &[PageTopics], latest: &Latest) -> Self {
        let topics = topics.iter().flat_map(PageTopics::iter);
        let suspects = topics.filter(|it| value_of(it, latest) != it.value());
        let suspects = suspects
            .map(|it| (it.key().1, value_of(&it, latest)))
            .collect();
        Self { lacks, suspects }
    }

    /// Whether a page lacks nothing else.
    pub(super) fn covers(&self, lacks: &[Lack]) -> bool {
        lacks.iter().all(|it| self.lacks.contains(it))
    }

    /// Whether a page lacks some of the same messages.
    pub(super) fn overlaps(&self, lacks: &[Lack]) -> bool {
        lacks.iter().any(|it| self.lacks.contains(it))
    }

    /// Whether a covered page is current for a topic.
    pub(super) fn spares(&self, topic: &Topic<'_>, latest: &Latest) -> bool {
        self.suspects.get(&topic.key().1) != Some(&value_of(topic, latest))
    }
}

fn value_of(topic: &Topic<'_>, latest: &Latest) -> Option<Digest> {
    latest.get(topic.name().bytes()).map(|it| it.digest)
}
