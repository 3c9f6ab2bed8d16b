//! The inputs of a drain, and its questions about what is left.

use super::Core;
use crate::mesh::{ClientId, Time};
use crate::services::Pause;

impl Core {
    /// Whether this node has finished everything for clients and other nodes.
    pub fn is_drained(&self) -> bool {
        self.base.patterns.is_drained()
            && self.is_disk_drained()
            && self.tunnels.is_drained(self.mesh())
            && self.edges.is_drained(&self.base)
    }

    /// Whether a drain need not wait for the disk: it has everything, or it is stuck while other
    /// nodes take over.
    pub fn is_disk_drained(&self) -> bool {
        self.base
            .disk
            .is_drained(&self.base.context, &self.base.patterns)
    }

    pub(super) fn take_leaving(&mut self) {
        self.base.clients.announce_leaving();
        self.base.disk.handle_leaving();
        self.base.context.mesh.handle_leaving();
        self.base.patterns.share_links(&mut self.base.context);
        self.base.patterns.share_mesh(&mut self.base.context);
        self.base.patterns.handle_leaving(self.base.context.now);
    }

    pub(super) fn take_withdrawal(&mut self) {
        self.base.clients.notices_mut().handle_withdrawal();
        self.base.patterns.handle_withdrawal();
        self.tunnels.handle_withdrawal();
        self.base.absences.note_withdrawal(&self.base.context.mesh);
        self.review_absences();
    }

    /// Whether other nodes have taken over this node's tasks, values, ordered topics and edges,
    /// although clients may still be sending.
    pub(crate) fn has_moved(&self) -> bool {
        self.queues().has_moved_copies()
            && self.values().is_drained()
            && !self.router().is_handing_off()
            && self.edges.is_drained(&self.base)
    }

    /// Whether a worker that gets no new tasks still has some.
    pub(crate) fn has_jobs(&self) -> bool {
        self.queues().has_jobs() || self.edges.has_jobs_of_hub()
    }

    /// Whether new tasks could neither be stored nor done before this node ends.
    pub(crate) fn would_lose_tasks(&self) -> bool {
        let is_stored = self.mesh().has_successor() || self.mesh().has_intact_disk();
        !is_stored && !self.edges.reaches_hub() && !self.queues().has_silent_workers()
    }

    pub(crate) fn pause_workers(&mut self, pause: Pause, now: Time) {
        self.enter(now);
        self.base.patterns.services.pause_workers(pause, now);
    }

    /// Remembers how far clients have sent messages and tasks, so that a drain can wait until all
    /// these are forwarded.
    pub(crate) fn mark_sent(&mut self, now: Time) {
        self.base.patterns.router.mark_published(now);
        self.base.patterns.queues.mark_pushed();
    }

    /// Whether other nodes have all messages and tasks that [`Core::mark_sent`] has marked.
    pub(crate) fn has_forwarded_marked(&self) -> bool {
        !self.router().has_marked() && !self.queues().has_marked()
    }

    /// The position behind the last message that now waits in a subscriber's queue.
    pub fn backlog_end(&self, client: ClientId) -> u64 {
        self.router().client_positions(client).end
    }
}
