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
    /// Whether the queue had a worker at the last call of [`Activity::observe`].
    is_attended: bool,
    workers: SeenWorkers,
    /// For a group's queue that has lost its clients: when the owner last looked for messages to
    /// move to other queues or to drop.
    reviewed_at: Awake,
}

/// The workers that have registered for the queue with this owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SeenWorkers {
    None,
    /// None of them acks its tasks.
    Silent,
    /// At least one of them acks its tasks.
    Acking,
}

impl Activity {
    pub(super) fn new(now: Awake) -> Self {
        Self {
            is_dormant: false,
            used_at: now,
            attended_at: now,
            is_attended: false,
            workers: SeenWorkers::None,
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
        if self.is_attended {
            Time::ZERO
        } else {
            now.since(self.attended_at)
        }
    }

    /// Whether any worker that has registered for the queue acks its tasks. A new owner that has
    /// seen no worker yet assumes so.
    pub(in crate::queues::owner) fn has_acks(&self) -> bool {
        self.workers != SeenWorkers::Silent
    }

    pub(super) fn note_worker(&mut self, acks: bool) {
        let seen = if acks {
            SeenWorkers::Acking
        } else {
            SeenWorkers::Silent
        };
        self.workers = self.workers.max(seen);
    }

    pub(in crate::queues::owner) fn reviewed_at(&self) -> Awake {
        self.reviewed_at
    }

    pub(in crate::queues::owner) fn note_review(&mut self, now: Awake) {
        self.reviewed_at = now;
    }

    /// Notes that the queue is used now. Returns whether it was dormant before: unused, and hidden
    /// from users.
    pub(in crate::queues::owner) fn wake(&mut self, now: Awake) -> bool {
        if self.is_dormant {
            self.attended_at = now;
        }
        self.used_at = now;
        std::mem::take(&mut self.is_dormant)
    }

    /// Marks the queue as dormant: unused, and hidden from users. Returns `false` if it was already
    /// dormant.
    pub(in crate::queues::owner) fn make_dormant(&mut self) -> bool {
        !std::mem::replace(&mut self.is_dormant, true)
    }

    /// Resets the queue's time without workers to zero, as if it had just had a worker.
    pub(super) fn attend(&mut self, now: Awake) {
        self.attended_at = now;
    }

    /// Notes whether the queue has a worker now. If it had one at the previous call, its time
    /// without workers starts no earlier than now. That is accurate even if calls are far apart,
    /// because a call follows soon after a worker is lost.
    pub(super) fn observe(&mut self, is_attended: bool, now: Awake) {
        if std::mem::replace(&mut self.is_attended, is_attended) {
            self.attend(now);
        }
    }
}
