//! Changes of subscriptions, and other messages that a peer still has to get.

use std::collections::VecDeque;

use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::names::MAX_PREFIX_BYTES;
use crate::pubsub::interest::prefixes::Prefix;
use crate::wire::PartitionSet;
use crate::wire::pubsub::{Change, RecordAck, Restored};

/// How many changes of subscriptions one message contains at most, so that the peer can process
/// them without a pause.
const CHANGES_AT_ONCE: usize = 4096;

/// How many finished records one message reports at most.
const MOST_DONE: usize = 4096;

/// How many reports that a merge has restored an overwritten value may wait for a peer. Without its
/// report, the peer's subscribers get such a value only with the next complete page.
const MOST_RESTORED: usize = 4096;

/// State that must be sent to a peer. The messages are built when its link is ready for them.
///
/// Invariant: the waiting changes bring the peer to the current version of this node's
/// subscriptions, unless a greeting with all subscriptions is due instead.
#[derive(Debug, Default)]
pub(crate) struct Due {
    /// Whether to send all subscriptions.
    greeting: bool,
    /// Changes of subscriptions, one for each version up to the current one.
    changes: VecDeque<(bool, Prefix)>,
    /// The version of the peer's greeting that needs an answer.
    answer: Option<u64>,
    /// The digest of the peer's members, from its last greeting.
    digest: Option<u64>,
    reached: Vec<RecordAck>,
    overfull: bool,
    done: Vec<RecordAck>,
    /// Whether to send the list of publishers that have to wait.
    pause: bool,
    /// Partitions of this node whose values have changed by a merge.
    merged: PartitionSet,
    restored: VecDeque<Restored>,
}

impl Due {
    /// The messages that are due in a new session. An unsent answer to the peer's greeting stays
    /// due, because the peer may have greeted before the session began.
    pub(super) fn for_new_session(&self) -> Self {
        Self {
            answer: self.answer,
            greeting: true,
            pause: true,
            ..Self::default()
        }
    }

    pub(super) fn queue_greeting(&mut self) {
        self.greeting = true;
    }

    pub(super) fn queue_answer(&mut self, version: u64) {
        self.answer = Some(version);
    }

    pub(crate) fn queue_done(&mut self, record: RecordAck) {
        self.done.push(record);
    }

    pub(crate) fn queue_reached(&mut self, record: RecordAck) {
        self.reached.push(record);
    }

    pub(crate) fn queue_overfull(&mut self) {
        self.overfull = true;
    }

    pub(crate) fn queue_pause(&mut self) {
        self.pause = true;
    }

    /// Adds merged partitions. Returns whether any wait.
    pub(crate) fn queue_merged(&mut self, partitions: &PartitionSet) -> bool {
        self.merged.extend(partitions.iter());
        !self.merged.is_empty()
    }

    pub(crate) fn queue_restored(&mut self, restored: &Restored) {
        if self.restored.len() < MOST_RESTORED && restored.name.len() <= MAX_PREFIX_BYTES {
            self.restored.push_back(restored.clone());
        }
    }

    pub(super) fn take_restored(&mut self) -> Option<Restored> {
        self.restored.pop_front()
    }

    /// Whether subscriptions wait to be sent.
    pub(crate) fn has_subscriptions(&self) -> bool {
        self.greeting || !self.changes.is_empty()
    }

    /// Schedules a changed subscription for the peer. If more changes wait than there are
    /// subscriptions, the peer gets all subscriptions instead. Returns whether this is the first
    /// waiting change.
    pub(crate) fn queue_change(&mut self, change: (bool, Prefix), subscriptions: usize) -> bool {
        if self.greeting {
            return false;
        }
        self.changes.push_back(change);
        let waiting = self.changes.len();
        if waiting > subscriptions.max(CHANGES_AT_ONCE) {
            self.changes.clear();
            self.greeting = true;
        }
        waiting == 1
    }

    /// Returns whether to send all subscriptions. This replaces all earlier changes.
    pub(crate) fn take_greeting(&mut self) -> bool {
        let is_due = std::mem::take(&mut self.greeting);
        if is_due {
            self.changes.clear();
        }
        is_due
    }

    /// Takes the next changes of subscriptions, and the version that they bring the peer to.
    pub(crate) fn take_changes(&mut self, version: u64) -> Option<(u64, Vec<Change>)> {
        invariant("each waiting change of subscriptions has a version", || {
            self.changes.len() as u64 <= version
        });
        let count = self.changes.len().min(CHANGES_AT_ONCE);
        let changes = self.changes.drain(..count);
        let changes = changes.map(|(add, it)| (add, it.into_vec())).collect();
        self.changes.shrink();
        (count > 0).then(|| (version - self.changes.len() as u64, changes))
    }

    pub(super) fn note_digest(&mut self, digest: Option<u64>) {
        self.digest = digest;
    }

    pub(super) fn take_answer(&mut self) -> Option<(u64, Option<u64>)> {
        self.answer.take().map(|version| (version, self.digest))
    }

    pub(super) fn take_reached(&mut self) -> Option<Vec<RecordAck>> {
        let count = self.reached.len().min(MOST_DONE);
        (count > 0).then(|| self.reached.drain(..count).collect())
    }

    pub(super) fn take_done(&mut self) -> Option<Vec<RecordAck>> {
        let count = self.done.len().min(MOST_DONE);
        (count > 0).then(|| self.done.drain(..count).collect())
    }

    pub(super) fn take_merged(&mut self) -> Option<PartitionSet> {
        (!self.merged.is_empty()).then(|| std::mem::take(&mut self.merged))
    }

    pub(super) fn take_overfull(&mut self) -> bool {
        std::mem::take(&mut self.overfull)
    }

    pub(super) fn take_pause(&mut self) -> bool {
        std::mem::take(&mut self.pause)
    }
}
