//! Counts the acked tasks that owners drop, and remembers in which queues.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::mesh::Time;
use crate::queues::timers::DROP_REPORTED_FOR;
use crate::queues::{Counts, DropReason};

/// For each reason, at most this many queues with drops are reported by name. The counters cover
/// all queues.
const MAX_QUEUES: usize = 100;

/// The acked tasks that this node has dropped. The record stays even if their queue is removed.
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

    /// The queues that have dropped tasks lately, and how many.
    pub(in crate::queues) fn recent(&self, why: DropReason, now: Time) -> Vec<(Bytes, u64)> {
        let queues = self.recent.get(&why).into_iter().flatten();
        let recent = queues.filter(|(_, it)| now < it.last_at + DROP_REPORTED_FOR);
        recent
            .map(|(queue, it)| (queue.clone(), it.tasks))
            .collect()
    }

    /// Stops reporting a queue's drops with these causes, because an operator has dealt with them.
    pub(in crate::queues) fn acknowledge(&mut self, queue: &[u8], causes: &[DropReason]) {
        let recent = self.recent.iter_mut().filter(|it| causes.contains(it.0));
        recent.for_each(|it| _ = it.1.remove(queue));
    }

    /// Counts dropped tasks. Returns whether the queue is newly listed for this reason.
    pub(super) fn add(&mut self, queue: &Bytes, why: DropReason, tasks: u64, now: Time) -> bool {
        match why {
            DropReason::NoRoom => self.counts.dead_dropped += tasks,
            DropReason::TooOld => self.counts.too_old += tasks,
        }
        let recent = self.recent.entry(why).or_default();
        recent.retain(|_, it| now < it.last_at + DROP_REPORTED_FOR);
        let known = recent.remove(queue);
        let has_room = recent.len() < MAX_QUEUES;
        if has_room {
            let (last_at, tasks) = (now, tasks + known.as_ref().map_or(0, |it| it.tasks));
            recent.insert(queue.clone(), RecentDrops { last_at, tasks });
        }
        has_room && known.is_none()
    }
}
