//! Describes what a queue waits for, for the debug log.

use super::OwnedQueue;
use crate::decisions::Wait;
use crate::names::groups::GROUP;
use crate::queues::context::Context;
use crate::queues::sequences::ChangeSeq;

impl OwnedQueue {
    /// Adds all that this queue waits for: to move, to commit tasks, and to deliver them.
    pub(in crate::queues::owner) fn list_waits(&self, context: &Context, waits: &mut Vec<Wait>) {
        let all = [
            self.handoff_wait(context),
            self.arrival_wait(context),
            self.replica_wait(context),
            self.commit_wait(context),
            self.delivery_wait(context),
            self.outage_wait(context),
            self.topic_wait(context),
        ];
        waits.extend(all.into_iter().flatten().map(|it| it.of_queue(self.name())));
    }

    fn handoff_wait(&self, context: &Context) -> Option<Wait> {
        if context.owns(self.name()) {
            return None;
        }

        let owner = context.mesh.describe(context.owner_of(self.name()));
        let what = if self.handoff.is_complete(&self.copy) {
            if self.workers().is_empty() {
                return None;
            }
            "the workers to register there"
        } else if self.handoff.is_staying() {
            "that node to confirm that it has the same ring"
        } else if !self.may_send(context) {
            "the end of a merge at this node"
        } else {
            return self.handoff.wait(context, &self.copy);
        };
        let text = format!("the hand-off to {owner} waits for {what}");
        Some(Wait::new(text))
    }

    fn arrival_wait(&self, context: &Context) -> Option<Wait> {
        let (from, change) = self.arrival.first_unacked()?;
        let what = if context.owns(self.name()) {
            self.missing_copies(context, change)
        } else {
            Some("a ring in which this node owns the queue".into())
        };
        let what = what.unwrap_or_else(|| "a node that can take a replica".into());

        let name = context.mesh.name_of(from);
        let text = format!("the ack of the hand-off from {name} waits for {what}");
        Some(Wait::at(change.0, text))
    }

    fn replica_wait(&self, context: &Context) -> Option<Wait> {
        let feeds = self.feeds();
        let replica = feeds.replica().filter(|_| context.owns(self.name()))?;
        let left = feeds.backfill()?.left();
        let name = context.mesh.describe(replica);
        let text = format!("waits for its new replica at {name} to take the older tasks");
        Some(Wait::at(left.items as u64, text))
    }

    fn commit_wait(&self, context: &Context) -> Option<Wait> {
        let change = self.commits.first_unacked();
        if let Some(change) = change
            && let Some(copy) = self.missing_copies(context, change)
        {
            return Some(Wait::at(change.0, format!("commits wait for {copy}")));
        }

        let what = if change.is_none() && !self.has_deferred() {
            return None;
        } else if context.mesh.needs_replica() && self.feeds().replica().is_none() {
            "a node that can take a replica, because min-copies is 2"
        } else if !context.owns(self.name()) {
            "the hand-off"
        } else if context.awaits_tasks(self.name()) {
            "the older tasks of the queue, which may need the room"
        } else {
            "room, because the queue or this node's memory for tasks is full"
        };
        let done = self.counts.done;
        Some(Wait::at(done, format!("commits wait for {what}")))
    }

    /// What keeps the queue's ready tasks from being delivered. `None` if there are none, another
    /// node owns the queue, or no cause is known.
    fn delivery_wait(&self, context: &Context) -> Option<Wait> {
        let name = self.name();
        if !self.store().has_ready() || !context.owns(name) {
            return None;
        }

        let what = if self.is_paused() {
            "an operator to resume the queue"
        } else if context.is_merging(name) || self.has_chores(context) {
            "the end of a merge at this node"
        } else if context.is_arriving(name) {
            "the peers to agree to this node's barriers"
        } else if context.incoming.awaits_ids(name) {
            "the ids of the tasks that the former owner has finished"
        } else if context.is_for_hub(name) && !name.starts_with(GROUP) {
            "the hub to ack them over the uplink"
        } else if self.workers().is_empty() {
            "a worker"
        } else if !self.has_free_worker() {
            "a worker with free credit"
        } else if context.incoming.precedes(name) {
            "older tasks from the former owner"
        } else if self.workers().is_any_sticky() {
            "the earlier messages of their topics, or for the consumer of these topics"
        } else if !self.redelivery.outage().is_calm() {
            "a worker that may retry them after their failures"
        } else {
            return None;
        };

        // An uplink finishes tasks that were never given to a worker.
        let progress = self.counts.given + self.counts.done;
        Some(Wait::at(progress, format!("ready tasks wait for {what}")))
    }

    /// In an outage, failed tasks are not ready, and the few retries are no progress.
    fn outage_wait(&self, context: &Context) -> Option<Wait> {
        let has_outage = self.redelivery.outage().since().is_some();
        let text =
            "tasks are retried slowly until a job succeeds, because the last ones all failed";
        (has_outage && context.owns(self.name())).then(|| Wait::new(text.into()))
    }

    /// The progress of a sticky group's other topics must not hide one that is blocked.
    fn topic_wait(&self, context: &Context) -> Option<Wait> {
        let is_blocked = context.owns(self.name()) && self.blocked_topic(context).is_some();
        let text = "a topic waits for a message that has failed, see `zmesh queue tasks`";
        is_blocked.then(|| Wait::new(text.into()))
    }

    /// Names the copies that lack a change of the queue: this node's disk, the replica, or both.
    fn missing_copies(&self, context: &Context, change: ChangeSeq) -> Option<String> {
        let mut missing = Vec::new();
        if change > context.synced() {
            missing.push("this node's disk".into());
        }
        if let Some(replica) = self.feeds().replica()
            && change > self.feeds().replicated_change()
        {
            missing.push(format!("the replica at {}", context.mesh.describe(replica)));
        }
        (!missing.is_empty()).then(|| missing.join(" and "))
    }
}
