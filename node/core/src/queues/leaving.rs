//! The work queues of a node that drains.

use std::collections::BTreeSet;

use super::worker::Stage;
use super::{LastTasks, Queues};
use crate::mesh::{ClientId, Time};

impl Queues {
    /// Handles the start of this node's drain. Those of its workers that ack their tasks get no
    /// more tasks.
    pub fn handle_leaving(&mut self, now: Time) {
        self.enter_stage(Stage::Leaving, now);
    }

    /// Handles the last stage of this node's drain. None of its workers gets more tasks, and the
    /// node no longer waits for the tasks that they are running.
    pub fn handle_retiring(&mut self, now: Time) {
        self.enter_stage(Stage::Retiring, now);
    }

    /// A worker of an edge moves to another node of the hub, so it gets no more tasks here.
    pub(crate) fn handle_moving(&mut self, client: ClientId, now: Time) {
        self.enter(now);
        self.workers.set_moving(&mut self.context, client);
        self.dispatch_local();
    }

    fn enter_stage(&mut self, stage: Stage, now: Time) {
        self.enter(now);
        self.workers.enter_stage(&mut self.context, stage);
        self.dispatch_local();
    }

    /// Whether all jobs at this node's workers can go on after its restart, because the workers
    /// report their progress.
    pub fn do_jobs_continue(&self) -> bool {
        self.workers.report_all_jobs()
    }

    /// Notes that this draining node has begun to disconnect its clients.
    pub fn handle_withdrawal(&mut self) {
        self.pushes.withdraw();
    }

    /// Estimates how many tasks this draining node must still get to safety: its clients'
    /// uncommitted pushes, and the tasks in its queues and replicas that must move to other nodes.
    pub fn tasks_left(&self) -> usize {
        if self.context.mesh.stops_on_disk() {
            return self.pushes.len();
        }
        self.pushes.len()
            + self.owner.tasks_left(self.context.me)
            + self.replicas.tasks_at_risk(&self.context)
    }

    /// Whether the work queues let this draining node stop. They do when its tasks are handed off
    /// or no node is left to take them, and it waits for none of its workers.
    pub fn is_drained(&self) -> bool {
        let context = &self.context;
        if context.mesh.stops_on_disk() {
            return self.pushes.is_idle();
        }
        let has_sent = self.pushes.is_idle() && !context.outbox.has_messages();
        let has_handed_off = has_sent && self.has_moved_copies() && self.workers.have_reported();
        // Wait for the workers' running jobs even if no other node is left, because the jobs may
        // still send requests and push tasks through this node.
        (has_handed_off || context.mesh.live().is_empty()) && !self.workers.is_any_awaited()
    }

    /// Whether no other node needs this one as an owner or a replica.
    pub(crate) fn has_moved_copies(&self) -> bool {
        let mesh = &self.context.mesh;
        mesh.stops_on_disk()
            || mesh.live().is_empty()
            || self.owner.is_drained(&self.context) && self.replicas.are_released()
    }

    pub(crate) fn has_bulk_work(&self) -> bool {
        self.context.steps.due().is_some()
    }

    /// Lets tasks that this draining node's clients have pushed be committed even to full queues,
    /// so that the node can stop. `last` selects the tasks. This takes effect at the next tick.
    pub(crate) fn hurry(&mut self, last: LastTasks, now: Time) {
        self.enter(now);
        self.pushes.set_last(last);
        self.context.start_ticking();
    }

    /// Whether any task that clients had pushed before the call of `Pushes::mark` is still
    /// uncommitted, so that the drain must wait for it. False if neither another node nor the disk
    /// could take it.
    pub(crate) fn has_marked(&self) -> bool {
        let mesh = &self.context.mesh;
        let can_commit = !mesh.live().is_empty() || mesh.stops_on_disk();
        can_commit && self.pushes.awaited_by_drain().next().is_some()
    }

    /// The PUSH sockets whose uncommitted tasks hold up the drain of this node.
    pub fn stuck_pushers(&self) -> BTreeSet<ClientId> {
        self.pushes.awaited_by_drain().flatten().collect()
    }
}
