//! What this node remembers of the commands for all queues: the ids of the tasks that were purged
//! or cancelled, and the pauses.
//!
//! A *witness* passes this on to each new owner of the queue. So a command holds even if the owner
//! and its replica are both down, and a node returns with an old disk.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::mesh::Time;
use crate::queues::copy::QueueCopy;
use crate::queues::timers::{FIRST_PAUSE_CHECK_AFTER, PAUSE_CHECK_EVERY};
use crate::wire::queues::FinishedIds;

/// For how many queues a node is a witness at most. The oldest commands are forgotten first.
const MAX_QUEUES: usize = 1000;

/// **Invariant:** each copy has no tasks, and has a command to pause or resume. That marks its
/// rows on the disk, and its expiry ends the copy.
#[derive(Debug, Default)]
pub(in crate::queues) struct Witnessed {
    queues: BTreeMap<Bytes, QueueCopy>,
    next_check: Option<Time>,
}

impl Witnessed {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(in crate::queues) fn copy_of(&self, queue: &Bytes) -> Option<&QueueCopy> {
        self.queues.get(queue)
    }

    pub(in crate::queues) fn copies(&self) -> impl Iterator<Item = (&Bytes, &QueueCopy)> {
        self.queues.iter()
    }

    /// The number of ranges of ids in all queues.
    pub(in crate::queues) fn ranges(&self) -> usize {
        self.queues.values().map(|it| it.finished.len()).sum()
    }

    /// Remembers a new command. Returns the ids that the disk must store for it.
    pub(in crate::queues) fn record_command(
        &mut self,
        queue: &Bytes,
        ids: &[FinishedIds],
        now: Time,
    ) -> Vec<FinishedIds> {
        let finished = &mut self.queues.entry(queue.clone()).or_default().finished;
        for id in ids.iter() {
            finished.merge(id, now);
        }
        let mark = finished.renew_switch(now);
        ids.iter().cloned().chain([mark]).collect()
    }

    /// Remembers the finished ids from this node's disk, if the queue has had a command.
    pub(in crate::queues) fn restore(&mut self, queue: &Bytes, ids: &[FinishedIds], now: Time) {
        if ids.iter().any(FinishedIds::is_switch) {
            let finished = &mut self.queues.entry(queue.clone()).or_default().finished;
            for id in ids.iter() {
                finished.merge(id, now);
            }
        }
    }

    /// Takes the last pause or resume from the owner's `ids`. Returns whether it has ended a pause.
    pub(in crate::queues) fn update_pause(
        &mut self,
        queue: &Bytes,
        ids: &[FinishedIds],
        now: Time,
    ) -> bool {
        let Some(copy) = self.queues.get_mut(queue) else {
            return false;
        };
        let was_paused = copy.finished.is_paused();
        for switch in ids.iter().filter(|it| it.is_switch()) {
            copy.finished.merge(switch, now);
        }
        was_paused && !copy.finished.is_paused()
    }

    /// The queues whose owners must now be asked whether they are still paused. This node may have
    /// missed the resume, which the mesh forgets after a week.
    pub(in crate::queues) fn take_checks(&mut self, now: Time) -> Vec<Bytes> {
        let next_check = *self.next_check.get_or_insert(now + FIRST_PAUSE_CHECK_AFTER);
        if now < next_check {
            return Vec::new();
        }
        self.next_check = Some(now + PAUSE_CHECK_EVERY);
        self.queues
            .iter()
            .filter(|(_, copy)| copy.finished.is_paused())
            .map(|(queue, _)| queue.clone())
            .collect()
    }

    /// Forgets what has expired, or exceeds the limits. Returns the queues that it has dropped.
    pub(in crate::queues) fn forget_old(&mut self, max_ranges: usize, now: Time) -> Vec<Bytes> {
        let mut by_age: Vec<_> = self
            .queues
            .iter()
            .map(|(queue, it)| (it.finished.age(now), queue))
            .collect();
        let excess = by_age.len().saturating_sub(MAX_QUEUES);
        if excess > 0 {
            by_age.sort_unstable();
        }
        let oldest = by_age.iter().rev().take(excess);
        let mut dropped: Vec<_> = oldest.map(|&(_, queue)| queue.clone()).collect();

        let copies = self.queues.iter_mut();
        dropped.extend(QueueCopy::limit_commands(copies, max_ranges, now));
        for queue in &dropped {
            self.queues.remove(queue);
        }
        dropped
    }
}
