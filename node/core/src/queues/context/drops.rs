//! Counts the tasks that this node drops for lack of room or because of their age, and remembers
//! for which queues.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::mesh::Time;
use crate::queues::timers::DROP_REPORTED_FOR;
use crate::queues::{Counts, DropReason};

/// For each reason to drop tasks, operators see the names of at most this many affected queues. The
/// node's counters of dropped tasks still cover all queues.
const MAX_QUEUES: usize = 100;

/// Statistics on the tasks that this node has dropped. They remain even if a queue is removed.
#[derive(Debug, Default)]
pub(in crate::queues) struct Drops {
    counts: Counts,
    /// The queues that have dropped tasks within [`DROP_REPORTED_FOR`], by reason.
    recent: BTreeMap<DropReason, BTreeMap<Bytes, RecentDrops>>,
}

#[derive(Debug)]
struct RecentDrops {
    last_at: Time,
    tasks: u64,
}

impl Drops {
    pub(in crate::queues) fn counts(&self) -> Counts {
        self.counts
    }

    /// The queues that have lately dropped tasks for the reason `why`, each with its number of
    /// dropped tasks.
    pub(in crate::queues) fn recent(&self, why: DropReason, now: Time) -> Vec<(Bytes, u64)> {
        self.recent
            .get(&why)
            .into_iter()
            .flatten()
            .filter(|(_, it)| now < it.last_at + DROP_REPORTED_FOR)
            .map(|(queue, it)| (queue.clone(), it.tasks))
            .collect()
    }

    /// Stops reporting that a queue has dropped tasks for these `causes`, because an operator has
    /// dealt with the queue.
    pub(in crate::queues) fn acknowledge(&mut self, queue: &[u8], causes: &[DropReason]) {
        for (cause, queues) in &mut self.recent {
            if causes.contains(cause) {
                queues.remove(queue);
            }
        }
    }

    /// Counts tasks that a queue has dropped. Returns whether this adds the queue to the list of
    /// queues that have lately dropped tasks for the reason `why`.
    pub(super) fn add(&mut self, queue: &Bytes, why: DropReason, tasks: u64, now: Time) -> bool {
        match why {
            DropReason::NoRoom => self.counts.dead_dropped += tasks,
            DropReason::TooOld => self.counts.too_old += tasks,
            DropReason::GroupBehind => self.counts.unclaimed += tasks,
        }
        let recent = self.recent.entry(why).or_default();
        recent.retain(|_, it| now < it.last_at + DROP_REPORTED_FOR);
        let known = recent.remove(queue);
        let has_room = recent.len() < MAX_QUEUES;
        if has_room {
            let last_at = now;
            let tasks = tasks + known.as_ref().map_or(0, |it| it.tasks);
            recent.insert(queue.clone(), RecentDrops { last_at, tasks });
        }
        has_room && known.is_none()
    }
}
