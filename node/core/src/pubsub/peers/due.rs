//! Changes of subscriptions, and other messages that a peer still has to get.

use std::collections::VecDeque;

use crate::memory::Shrink;
use crate::pubsub::interest::prefixes::Prefix;
use crate::wire::PartitionSet;
use crate::wire::pubsub::Change;

/// How many changes of subscriptions one message contains at most, so that the peer can process
/// them without a pause.
const CHANGES_AT_ONCE: usize = 4096;

/// State that must be sent to a peer. The messages are built when its link is ready for them.
#[derive(Debug, Default)]
pub(crate) struct Due {
    /// Whether to send all subscriptions.
    pub(crate) greeting: bool,
    /// Changes of subscriptions, one for each version up to the current one.
    pub(crate) changes: VecDeque<(bool, Prefix)>,
    /// The version of its greeting that needs an answer.
    pub(crate) answer: Option<u64>,
    pub(crate) done: Vec<(u16, u64, u32)>,
    /// Whether to send the list of publishers that have to wait.
    pub(crate) pause: bool,
    /// Partitions of this node whose values have changed by a merge.
    pub(crate) merged: PartitionSet,
}

impl Due {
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

    /// The next changes, and the version after them.
    pub(crate) fn take_changes(&mut self, version: u64) -> Option<(u64, Vec<Change>)> {
        let count = self.changes.len().min(CHANGES_AT_ONCE);
        let changes = self.changes.drain(..count);
        let changes = changes.map(|(add, it)| (add, it.into_vec())).collect();
        self.changes.shrink();
        (count > 0).then(|| (version - self.changes.len() as u64, changes))
    }
}
