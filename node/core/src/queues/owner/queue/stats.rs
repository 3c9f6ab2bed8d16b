//! The statistics of one queue.

use super::OwnedQueue;
use crate::mesh::Time;
use crate::names::groups::GROUP;
use crate::queues::context::Context;
use crate::queues::{QueueStats, Stats};

/// Sorts queues for operators. A queue with a greater urgency needs attention sooner.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues::owner) struct Urgency {
    is_stopped: bool,
    unattended: usize,
    is_unreplicated: bool,
    tasks: usize,
}

impl OwnedQueue {
    /// The number of ready tasks that wait because the queue has no worker. It is 0 while the queue
    /// is paused or being handed off.
    fn unattended(&self) -> usize {
        if self.workers().is_empty() && !self.is_paused() && self.handoff.is_staying() {
            self.store().ready()
        } else {
            0
        }
    }

    /// Since when the queue's workers have been failing all tasks, if they are. `None` for a paused
    /// queue, because without deliveries the owner cannot tell whether they still do.
    fn outage_since(&self) -> Option<Time> {
        let outage = self.redelivery.outage();
        let is_shown = !self.is_paused() && !outage.is_postponing();
        outage.since().filter(|_| is_shown)
    }

    /// How soon the queue needs an operator's attention.
    pub(in crate::queues::owner) fn urgency(&self) -> Urgency {
        let is_stopped = self.is_paused() || self.outage_since().is_some();
        let is_unreplicated = self.feeds().missing_since().is_some();
        Urgency {
            is_stopped,
            unattended: self.unattended(),
            is_unreplicated,
            tasks: self.store().len(),
        }
    }

    /// Adds this queue's task counts, bytes and outcome counters to the node's totals in `stats`.
    pub(in crate::queues::owner) fn add_to(&self, stats: &mut Stats) {
        if self.copy.name().starts_with(GROUP) {
            stats.of_groups += self.store().ready() + self.store().given();
        }

        // During a hand-off, leave out the tasks that the next owner has acked. That node counts
        // them in its own statistics, so they would appear twice.
        let acked = self.handoff.acked();
        let ready = self.store().ready();
        stats.ready += ready.saturating_sub(acked.items);
        stats.delayed += self
            .store()
            .delayed()
            .saturating_sub(acked.items.saturating_sub(ready));
        stats.unattended += self.unattended();
        stats.given += self.store().given();
        stats.dead += self.store().dead();
        stats.bytes += self.store().bytes();
        stats.paused += usize::from(self.is_paused());
        stats.outages += usize::from(self.outage_since().is_some());
        stats.unreplicated += usize::from(!self.feeds().is_complete());
        stats.counts.add(self.redelivery.add_to(self.counts));
    }

    /// The statistics of the queue. The caller must fill in `is_full` and `is_stray`, which depend
    /// on the whole node.
    pub(in crate::queues::owner) fn stats(&self, context: &Context) -> QueueStats {
        let holders = self.feeds().replica().into_iter().chain([context.me]);
        let workers = self
            .workers()
            .iter()
            .map(|((node, client), it)| (*node, *client, it.credit, it.busy()));
        let broken = self
            .workers()
            .iter()
            .filter(|(_, it)| it.record.is_reported(context.now));
        let rule = context.rule(self.name());
        let failing = self.redelivery.failing();
        QueueStats {
            name: self.copy.name().clone(),
            ready: self.store().ready(),
            delayed: self.store().delayed(),
            given: self.store().given(),
            dead: self.store().dead(),
            uncommitted: self.store().uncommitted(),
            bytes: self.store().bytes(),
            replica: self
                .feeds()
                .replica()
                .map(|to| (to, self.feeds().is_complete())),
            unreplicated_since: self.feeds().missing_since(),
            is_paused: self.is_paused(),
            is_full: false,
            is_stray: false,
            oldest: self.store().longest_wait(context.now),
            warn_after: rule.jobs.warn_after,
            failing: failing.beyond(rule.warn_after(), self.store(), context.now),
            outage_since: self.outage_since(),
            longest_job: self.longest_job(context),
            blocked: self.blocked_topic(context),
            failing_task: self.failing_task(context),
            is_moving_away: !context.owns(self.name()),
            disks: holders.filter(|it| context.mesh.has_disk(*it)).count() as u8,
            workers: workers.collect(),
            broken: broken.map(|(id, _)| *id).collect(),
            counts: self.redelivery.add_to(self.counts),
        }
    }
}
