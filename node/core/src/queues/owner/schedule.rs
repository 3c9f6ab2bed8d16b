//! Which queues a check visits. A queue in which nothing happens rests, and costs almost no time.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::mesh::Time;

/// Tracks which queues are awake, which means that the next check visits them.
///
/// **Invariant:** each queue that has changed since its last visit is awake. `usage` is the sum
/// over all queues.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    awake: BTreeSet<Bytes>,
    /// For each idle queue that checks skip: when its next delayed task is due.
    alarms: BTreeSet<(Time, Bytes)>,
    usage: Usage,
}

/// The entry of one queue in the schedule of checks.
#[derive(Debug, Default)]
pub(super) struct Watch {
    is_awake: bool,
    alarm: Option<Time>,
    usage: Usage,
}

/// The bytes that count against the budgets of a node.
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

    /// An idle queue that checks must visit again, because one of its delayed tasks is due.
    pub(super) fn next_alarm(&self, now: Time) -> Option<Bytes> {
        self.alarms
            .first()
            .filter(|it| it.0 <= now)
            .map(|it| it.1.clone())
    }

    pub(super) fn wake(&mut self, (queue, watch): (&Bytes, &mut Watch)) {
        if !std::mem::replace(&mut watch.is_awake, true) {
            self.awake.insert(queue.clone());
            if let Some(at) = watch.alarm.take() {
                self.alarms.remove(&(at, queue.clone()));
            }
        }
    }

    /// Lets checks skip a queue until this time, or until the queue changes.
    pub(super) fn rest(&mut self, (queue, watch): (&Bytes, &mut Watch), until: Option<Time>) {
        if std::mem::take(&mut watch.is_awake) {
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

    pub(super) fn remove(&mut self, (queue, watch): (&Bytes, &mut Watch)) {
        self.count(watch, Usage::default());
        self.wake((queue, watch));
        self.awake.remove(queue);
    }
}
