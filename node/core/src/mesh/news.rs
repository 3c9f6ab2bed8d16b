//! Decides whether a node that was away has heard what its peers have finished meanwhile.
//!
//! Its queues may have tasks that were done, purged or cancelled since, and may lack a pause. A
//! redelivery mark makes none of that safe, so this wait has no time limit. A peer that agrees has
//! announced its copies, and each queue then waits for the finished ids of its own.

use zmesh_gossip::Standby;

use super::contact::Contact;
use super::timers::NEWS_OVERDUE_AFTER;
use super::{Instance, Mesh, Time};

/// Invariant: a node waits only while it is outdated and in the ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct News {
    /// This node has heard from its peers since it was last away, or outside the ring.
    is_current: bool,
    awaited_since: Option<Time>,
}

impl Mesh {
    /// Whether this node was away, and a member that it reaches has yet to tell it the news.
    pub(crate) fn awaits_news(&self) -> bool {
        self.news.awaited_since.is_some()
    }

    /// The members whose news this node has awaited for unusually long.
    pub fn overdue_news(&self, now: Time) -> Vec<Instance> {
        let since = self.news.awaited_since;
        if since.is_some_and(|at| now >= at + NEWS_OVERDUE_AFTER) {
            self.awaited_peers().collect()
        } else {
            Vec::new()
        }
    }

    /// Notes whether `peer` has yet to load its disk. It cannot tell what that disk knows until
    /// then, so its earlier agreement does not count.
    pub(crate) fn handle_restoring(&mut self, peer: Instance, is_restoring: bool, now: Time) {
        let Some(contact) = self.contacts.get_mut(&peer) else {
            return;
        };
        if contact.is_restoring == is_restoring {
            return;
        }
        contact.is_restoring = is_restoring;
        if !is_restoring && !self.news.is_current {
            contact.barrier.raise(None);
            self.is_changed = true;
        }
        self.review(now);
    }

    /// Whether `peer` has said that it has yet to load its disk.
    pub(super) fn is_restoring(&self, peer: Instance) -> bool {
        self.contacts.get(&peer).is_some_and(|it| it.is_restoring)
    }

    /// Updates whether this node is up to date after it was away, and since when it has waited for
    /// its peers' news.
    pub(super) fn review_news(&mut self, now: Time) {
        let was_awaiting = self.awaits_news();
        let is_in_ring = self.is_in_ring();
        let is_away = self.was_away() || !is_in_ring;
        if self.news.is_current && !is_away {
            return;
        }

        let awaits = is_in_ring && self.awaited_peers().next().is_some();
        // A member that is silent for a moment is not awaited, but is asked when it speaks again.
        let has_heard_all = !self.live.is_empty() && self.peers_with_news().next().is_none();
        self.news = News {
            is_current: !is_away && has_heard_all,
            awaited_since: awaits.then(|| self.news.awaited_since.unwrap_or(now)),
        };
        self.is_changed |= awaits != was_awaiting;
    }

    /// Whether it is worth waiting for `node`, which is this node or a peer. A node that hangs or
    /// keeps failing must not delay the others.
    pub(crate) fn answers(&self, node: Instance) -> bool {
        let is_lost = node != self.me && self.state_of(node).is_lost();
        self.is_reachable(node) && !is_lost && !self.is_flapping(node)
    }

    /// Whether a command waits for `node`. A node with a failing disk could never store it.
    pub fn is_fit_witness(&self, node: Instance) -> bool {
        let standby = if node == self.me {
            self.own_standby()
        } else {
            self.sites.standby(node)
        };
        self.answers(node) && standby != Some(Standby::DiskFailing)
    }

    fn awaited_peers(&self) -> impl Iterator<Item = Instance> {
        self.peers_with_news().filter(|it| self.answers(*it))
    }

    /// The live peers that may know more than they have told this node. A flapping peer owns
    /// nothing, and may never get that far.
    fn peers_with_news(&self) -> impl Iterator<Item = Instance> {
        let has_news = |peer: Instance, contact: &Contact| {
            let is_loading = contact.is_restoring && !self.is_peer_draining(peer);
            let is_member = self.live.contains(&peer) && !self.is_flapping(peer);
            is_member && (is_loading || !contact.barrier.is_agreed())
        };
        self.contacts
            .iter()
            .filter(move |(peer, contact)| has_news(**peer, contact))
            .map(|(peer, _)| *peer)
    }
}
