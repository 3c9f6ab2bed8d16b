//! Decides which queues the owner checks on each tick. Idle queues are skipped, so that they cost
//! almost no CPU time.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::mesh::Time;

/// Tracks which queues are awake, which means that the next tick checks their timers.
///
/// **Invariant:** each queue that has changed since it was last checked is awake. `usage` is the
/// sum of the task bytes that were last measured for each queue.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    awake: BTreeSet<Bytes>,
    /// The wake-up times of the idle queues that the tick skips: when a queue's next delayed task
    /// is due, and the queue's name.
    alarms: BTreeSet<(Time, Bytes)>,
    usage: Usage,
}

/// One queue's state in the [`Schedule`]: whether the next tick checks the queue, when an idle
/// queue must wake up, and the last measured bytes of its tasks.
#[derive(Debug, Default)]
pub(super) struct Watch {
    is_awake: bool,
    alarm: Option<Time>,
    usage: Usage,
}

/// A queue's name together with its state in the [`Schedule`].
pub(super) struct Watched<'a> {
    pub(super) queue: &'a Bytes,
    pub(super) watch: &'a mut Watch,
}

/// The bytes of unfinished tasks and of dead letters, in one queue or in all. They count against
/// the node's memory budgets.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) open_bytes: usize,
    pub(super) dead_bytes: usize,
}

impl Schedule {
    pub(super) fn usage(&self) -> Usage {
        self.usage
    }

    pub(super) fn awake(&self) -> &BTreeSet<Bytes> {
        &self.awake
    }

    /// The name of an idle queue that the tick must check again, because one of its delayed tasks
    /// is due at `now`.
    pub(super) fn next_alarm(&self, now: Time) -> Option<Bytes> {
        let (at, queue) = self.alarms.first()?;
        (*at <= now).then(|| queue.clone())
    }

    pub(super) fn wake(&mut self, watched: Watched<'_>) {
        let Watched { queue, watch } = watched;
        if !watch.is_awake {
            watch.is_awake = true;
            self.awake.insert(queue.clone());
            if let Some(at) = watch.alarm.take() {
                self.alarms.remove(&(at, queue.clone()));
            }
        }
    }

    /// Lets the tick skip an idle queue until the queue changes, or at most until the time `until`.
    pub(super) fn skip_until(&mut self, watched: Watched<'_>, until: Option<Time>) {
        let Watched { queue, watch } = watched;
        if watch.is_awake {
            watch.is_awake = false;
            self.awake.remove(queue);
            self.alarms.extend(until.map(|at| (at, queue.clone())));
            watch.alarm = until;
        }
    }

    pub(super) fn count(&mut self, watch: &mut Watch, new: Usage) {
        let old = std::mem::replace(&mut watch.usage, new);
        self.usage.open_bytes = self.usage.open_bytes + new.open_bytes - old.open_bytes;
        self.usage.dead_bytes = self.usage.dead_bytes + new.dead_bytes - old.dead_bytes;
    }

    pub(super) fn remove(&mut self, watched: Watched<'_>) {
        let queue = watched.queue;
        self.count(watched.watch, Usage::default());
        self.wake(watched);
        self.awake.remove(queue);
    }
}
