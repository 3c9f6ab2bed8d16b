//! Tracks the control messages that this node has yet to send to a peer, such as changes of its
//! subscriptions.

use std::collections::VecDeque;

use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::names::MAX_PREFIX_BYTES;
use crate::pubsub::interest::prefixes::PrefixChange;
use crate::wire::PartitionSet;
use crate::wire::pubsub::{Change, RecordAck, Restored};

/// The most changes of subscriptions in one message, so that processing it does not block the peer
/// for long.
const MAX_CHANGES: usize = 4096;

/// The most records that an owner reports to their origin as delivered in one message.
const MAX_ACKS: usize = 4096;

/// A merge can restore a last value that was overwritten, and peers get a notice of that. At most
/// this many notices wait for one peer. If one is dropped, the peer's subscribers get the value
/// only when the peer next reads a complete page of its partition.
const MAX_RESTORED: usize = 4096;

/// Tracks which control messages must be sent to a peer. They are built when its link is ready for
/// them.
///
/// Invariant: the entries of `changes` bring the peer to the current version of this node's
/// subscriptions, unless a greeting with all subscriptions is due instead.
#[derive(Debug, Default)]
pub(crate) struct Due {
    /// Whether the peer must get a greeting, which lists all subscriptions of this node.
    greeting: bool,
    /// The unsent changes of this node's subscriptions, oldest first. Each raises the version of
    /// the subscriptions by one.
    changes: VecDeque<PrefixChange>,
    /// If this node has yet to answer the peer's greeting: the version of the peer's subscriptions
    /// in that greeting.
    answer: Option<u64>,
    /// A hash of the mesh members that the peer knows, from its last greeting. If this node knows
    /// the same members, its answer does not list them.
    digest: Option<u64>,
    reached: Vec<RecordAck>,
    overfull: bool,
    done: Vec<RecordAck>,
    /// Whether the peer must be told which of its publishers have to wait for full subscriber
    /// queues at this node.
    pause: bool,
    /// The partitions of this node whose last values a merge has changed, and about which the peer
    /// has yet to be told.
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

    /// Schedules the ack of a record to its origin. Returns whether this is the first waiting ack.
    pub(crate) fn queue_done(&mut self, record: RecordAck) -> bool {
        self.done.push(record);
        self.done.len() == 1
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

    /// Schedules a notice to the peer that a merge has changed the last values of `partitions`.
    /// Returns whether such a notice is now due for any partition.
    pub(crate) fn queue_merged(&mut self, partitions: &PartitionSet) -> bool {
        self.merged.extend(partitions.iter());
        !self.merged.is_empty()
    }

    pub(crate) fn queue_restored(&mut self, restored: &Restored) {
        if self.restored.len() < MAX_RESTORED && restored.name.len() <= MAX_PREFIX_BYTES {
            self.restored.push_back(restored.clone());
        }
    }

    pub(super) fn take_restored(&mut self) -> Option<Restored> {
        self.restored.pop_front()
    }

    /// Whether this node's subscriptions, or changes of them, wait to be sent to the peer.
    pub(crate) fn has_subscriptions(&self) -> bool {
        self.greeting || !self.changes.is_empty()
    }

    /// Schedules a changed subscription for the peer. If more changes wait than there are
    /// subscriptions, the peer gets all subscriptions instead. Returns whether this is the first
    /// waiting change.
    pub(crate) fn queue_change(&mut self, change: PrefixChange, subscriptions: usize) -> bool {
        if self.greeting {
            return false;
        }
        self.changes.push_back(change);
        let waiting = self.changes.len();
        if waiting > subscriptions.max(MAX_CHANGES) {
            self.changes.clear();
            self.greeting = true;
        }
        waiting == 1
    }

    /// Returns whether the peer must get a greeting with all of this node's subscriptions, and
    /// resets that flag. If so, discards the unsent changes of subscriptions, which the greeting
    /// includes.
    pub(crate) fn take_greeting(&mut self) -> bool {
        let is_due = std::mem::take(&mut self.greeting);
        if is_due {
            self.changes.clear();
        }
        is_due
    }

    /// Takes as many unsent changes of this node's subscriptions as fit into one message. `version`
    /// is the current version of the subscriptions. Also returns the version that the peer has
    /// after these changes.
    pub(crate) fn take_changes(&mut self, version: u64) -> Option<(u64, Vec<Change>)> {
        invariant("each waiting change of subscriptions has a version", || {
            self.changes.len() as u64 <= version
        });
        let count = self.changes.len().min(MAX_CHANGES);
        let changes = self
            .changes
            .drain(..count)
            .map(|change| match change {
                PrefixChange::Added(prefix) => (true, prefix.into_vec()),
                PrefixChange::Removed(prefix) => (false, prefix.into_vec()),
            })
            .collect();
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
        let count = self.reached.len().min(MAX_ACKS);
        (count > 0).then(|| self.reached.drain(..count).collect())
    }

    pub(super) fn take_done(&mut self) -> Option<Vec<RecordAck>> {
        let count = self.done.len().min(MAX_ACKS);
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
