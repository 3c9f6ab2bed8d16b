//! Passes the steps of a drain to the parts of the core, and tells what the drain must still wait
//! for.

use super::Core;
use crate::mesh::{ClientId, Time};
use crate::services::Pause;
use crate::wire::Carried;

impl Core {
    /// Whether a drain has nothing left to wait for in the patterns, the disk, the tunnels and the
    /// uplinks.
    pub fn is_drained(&self) -> bool {
        self.base.patterns.is_drained()
            && self.is_disk_drained()
            && self.tunnels.is_drained(self.mesh())
            && self.edges.is_drained(&self.base)
    }

    /// Whether a drain need not wait for the disk. Either the disk has synced all changes, or it is
    /// stuck and other nodes take over the data.
    pub fn is_disk_drained(&self) -> bool {
        self.base
            .disk
            .is_drained(&self.base.context, &self.base.patterns)
    }

    /// Whether this draining node has tasks or values that stay on its disk, because no other node
    /// can take them. A disk that is not restored yet may have some.
    pub(crate) fn leaves_data_on_disk(&self) -> bool {
        let has_data = self.queues().held_bytes() > 0 || self.values().stats().topics > 0;
        self.mesh().stops_on_disk() && (has_data || self.is_restoring())
    }

    /// Whether this node is still removing the data that it has handed off.
    pub(crate) fn is_erasing(&self) -> bool {
        self.mesh().has_successor() && (self.queues().has_bulk_work() || !self.is_disk_drained())
    }

    pub(super) fn handle_leaving(&mut self) {
        self.base.context.decisions.note(|| "drain: begins".into());
        self.base.clients.announce_leaving();
        self.base.disk.handle_leaving();
        self.base.context.mesh.handle_leaving();
        self.base.patterns.share_links(&mut self.base.context);
        self.base.patterns.share_mesh(&mut self.base.context);
        self.base.patterns.handle_leaving(self.base.context.now);
    }

    pub(super) fn handle_withdrawal(&mut self) {
        self.base.clients.notices_mut().handle_withdrawal();
        self.base.patterns.handle_withdrawal();
        self.tunnels.handle_withdrawal();
        self.base.absences.note_withdrawal(&self.base.context.mesh);
        self.review_absences();
    }

    /// Whether other nodes have taken over this draining node's tasks, values, ordered topics and
    /// uplinks. Its clients may still be sending new messages.
    pub(crate) fn has_moved(&self) -> bool {
        self.queues().has_moved_copies()
            && self.values().is_drained()
            && !self.router().in_flight().is_handing_off()
            && self.edges.is_drained(&self.base)
    }

    /// Whether a peer has yet to ack a message about requests. The news that this node has left
    /// could overtake it, and the peer would take a reply or a returned request for lost.
    pub fn has_requests_in_transit(&self) -> bool {
        let mut unacked = self.sessions().in_transit();
        !self.services().is_drained() || unacked.any(|it| matches!(it, Carried::Request(_)))
    }

    /// How many workers at this edge still run tasks of the hub, which alone knows their number.
    pub(crate) fn jobs_of_hub(&self) -> usize {
        self.edges.jobs_of_hub()
    }

    /// Sets the time after which the coming drain waits for no edge to move.
    pub(crate) fn limit_edge_moves(&mut self, until: Time, now: Time) {
        self.enter(now);
        self.edges.limit_moves(&mut self.base, until);
    }

    /// How many edges are connected, and have not moved to another node.
    pub(crate) fn unmoved_edges(&self) -> usize {
        self.edges.unmoved()
    }

    /// Whether a task that is pushed now would be lost when this draining node stops, because no
    /// other node, disk, hub or worker could take it in time.
    pub(crate) fn would_lose_tasks(&self) -> bool {
        let is_stored = self.mesh().has_successor() || self.mesh().has_intact_disk();
        !is_stored && !self.edges.reaches_hub() && !self.queues().workers().is_any_silent()
    }

    pub(crate) fn pause_workers(&mut self, pause: Pause, now: Time) {
        self.enter(now);
        self.base.patterns.services.pause_workers(pause, now);
    }

    /// Notes which messages and tasks this node's clients have sent so far, so that a drain can
    /// wait until these have reached other nodes.
    pub(crate) fn mark_sent(&mut self, now: Time) {
        self.base.patterns.router.in_flight_mut().mark(now);
        self.base.patterns.queues.pushes_mut().mark();
    }

    /// Whether all messages and tasks that clients sent before the call of [`Core::mark_sent`] have
    /// reached the other nodes.
    pub(crate) fn has_forwarded_marked(&self) -> bool {
        !self.router().in_flight().has_marked() && !self.queues().has_marked()
    }

    /// The position that the next entry in a subscriber's queue will get. Positions only rise, so
    /// the driver can later check whether everything queued until now has left the queue.
    pub fn backlog_end(&self, client: ClientId) -> u64 {
        self.router().client_positions(client).end
    }
}
