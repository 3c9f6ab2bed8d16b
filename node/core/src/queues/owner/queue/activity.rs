//! When a queue was last used, and when it last had a worker.

use crate::mesh::{Awake, Time};

/// Tracks when a queue was last used, and when it last had a worker.
///
/// **Invariant:** the time in which a queue is dormant (unused and hidden) does not count as time
/// without workers.
#[derive(Debug)]
pub(in crate::queues::owner) struct Activity {
    /// The queue is no longer used, and stays only for its finished ids. Users do not see it.
    is_dormant: bool,
    used_at: Awake,
    /// When the queue last had a worker, or when it came to this node.
    attended_at: Awake,
    /// The queue had a worker when it was last observed.
    is_attended: bool,
    /// Whether any worker of the queue acks. `None` until a worker has registered with this owner.
    has_acks: Option<bool>,
    /// When the messages of a group without members were last examined.
    reviewed_at: Awake,
}

impl Activity {
    pub(super) fn new(now: Awake) -> Self {
        Self {
            is_dormant: false,
            used_at: now,
            attended_at: now,
            is_attended: false,
            has_acks: None,
            reviewed_at: now,
        }
    }

    pub(in crate::queues::owner) fn is_dormant(&self) -> bool {
        self.is_dormant
    }

    pub(in crate::queues::owner) fn used_at(&self) -> Awake {
        self.used_at
    }

    /// For how long the queue has had no worker.
    pub(in crate::queues::owner) fn unattended_for(&self, now: Awake) -> Time {
        match self.is_attended {
            true => Time::ZERO,
            false => now.since(self.attended_at),
        }
    }

    /// Whether the queue's workers ack. A new owner that has seen no worker yet assumes that they
    /// do.
    pub(in crate::queues::owner) fn has_acks(&self) -> bool {
        self.has_acks != Some(false)
    }

    pub(super) fn note_worker(&mut self, acks: bool) {
        self.has_acks = self.has_acks.max(Some(acks));
    }

    pub(in crate::queues::owner) fn reviewed_at(&self) -> Awake {
        self.reviewed_at
    }

    pub(in crate::queues::owner) fn note_review(&mut self, now: Awake) {
        self.reviewed_at = now;
    }

    /// Notes that the queue is used now. Returns whether it was dormant.
    pub(in crate::queues::owner) fn wake(&mut self, now: Awake) -> bool {
        if self.is_dormant {
            self.attended_at = now;
        }
        self.used_at = now;
        std::mem::take(&mut self.is_dormant)
    }

    /// Notes that the queue is no longer used. Returns whether it was active.
    pub(in crate::queues::owner) fn make_dormant(&mut self) -> bool {
        !std::mem::replace(&mut self.is_dormant, true)
    }

    /// Restarts the time for which the queue counts as having no workers.
    pub(super) fn attend(&mut self, now: Awake) {
        self.attended_at = now;
    }

    /// Notes whether the queue has a worker. If it had one at the last call, it counts as having
    /// had one until now: calls can be far apart for an idle queue, but the loss of a worker causes
    /// one soon.
    pub(super) fn observe(&mut self, is_attended: bool, now: Awake) {
        if std::mem::replace(&mut self.is_attended, is_attended) {
            self.attend(now);
        }
    }
}
