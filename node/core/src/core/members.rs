//! Joins and leaves groups on behalf of SUB sockets at an endpoint with `group`. Also checks
//! regularly for groups whose subscribers are away.

use super::{Core, Segment};
use crate::clients::answers::{Continuity, notify_joined};
use crate::mesh::ClientId;
use crate::patterns::Patterns;
use crate::pubsub::SubscribeError;
use crate::wire::queues::Affinity;

impl Core {
    /// Sets whether a node with `min-copies = 2` that starts alone holds its acks back even if its
    /// disk knows the mesh. That disk lacks the groups that have begun while the node was down.
    pub fn set_doubts_disk(&mut self, doubts_disk: bool) {
        self.doubts_disk = doubts_disk;
    }

    /// Tells the router whether this node may be unaware of some groups, and tells the queues which
    /// groups are durable and which have clients.
    pub(super) fn review_groups(&mut self) {
        let is_cut_off = self.base.absences.is_outnumbered(self.mesh());
        let now = self.base.context.now;
        let has_met_all = self.base.absences.has_met_all(self.mesh());
        let Patterns { router, queues, .. } = &mut self.base.patterns;
        let meets_new_mesh = || self.base.absences.meets_new_mesh(&self.base.context.mesh);
        router.unheard().review_reboot(meets_new_mesh);
        // An absent disk may also be the only one that knows a group.
        let may_lack_groups = is_cut_off || !self.base.absences.disks().is_empty();
        router.count_unheard(&self.base.context.mesh, may_lack_groups, has_met_all);
        router.review_groups(|| queues.groups_with_jobs(now), is_cut_off, now);
        queues
            .owner_mut()
            .note_durable_groups(|name| router.groups().is_durable(name));
        queues.note_presence(router.presence(), now);

        if has_met_all && !may_lack_groups && !self.base.absences.may_miss_mesh() {
            router.replay().end();
        } else if !router.replay().is_over() {
            let has_sent_groups = |peer| has_met_all || router.knows_groups_of(peer);
            self.base.absences.note_met(has_sent_groups);
        }
        self.review_acquaintances();
    }

    /// Tells a starting node's replay which peers can still bring groups that it has missed.
    pub(super) fn review_acquaintances(&mut self) {
        let replay = self.base.patterns.router.replay();
        if !replay.is_over() {
            replay.set_peers(self.base.absences.acquaintances());
        }
    }

    pub(super) fn confirm_join(&mut self, client: ClientId, name: &[u8], is_new: bool) {
        let continuity = if !self.base.clients.wants_continuity(client) {
            Continuity::Unasked
        } else if is_new {
            Continuity::New
        } else {
            Continuity::Continued
        };
        notify_joined(self.base.clients.replies_mut(), client, name, continuity);
    }

    pub(super) fn report_gap(&mut self, client: ClientId, name: &[u8]) {
        if self.base.clients.wants_continuity(client) {
            self.confirm_join(client, name, true);
        }
    }

    /// Subscribes a group's client to those parts of `prefix` that its rights allow.
    pub(super) fn subscribe_member(
        &mut self,
        client: ClientId,
        prefix: &[u8],
    ) -> Result<(), SubscribeError> {
        let rights = self.base.clients.rights_mut();
        let now = self.base.context.now;
        let parts = rights.permitted_prefixes(&mut self.base.context, client, prefix);
        let Some(member) = self.base.clients.members_mut().get_mut(client) else {
            return Ok(());
        };

        for name in member.subscribe(prefix, &parts)? {
            if !self
                .edges
                .set_member_at_hub(&mut self.base, client, &name, true)
            {
                let patterns = &mut self.base.patterns;
                patterns
                    .router
                    .handle_group_joined(client, &name, true, now)?;
                patterns
                    .queues
                    .handle_member(client, name, None, Affinity::None, now);
            }
        }

        Ok(())
    }

    /// Ends a client's subscription to `prefix`. A group's client also stops getting the tasks of
    /// that subscription.
    pub(super) fn unsubscribe(&mut self, client: ClientId, prefix: &[u8]) {
        let Some(member) = self.base.clients.members_mut().get_mut(client) else {
            return self.base.unsubscribe(client, prefix);
        };
        for name in member.unsubscribe(prefix) {
            if !self
                .edges
                .set_member_at_hub(&mut self.base, client, &name, false)
            {
                let patterns = &mut self.base.patterns;
                patterns.router.handle_unsubscribe(client, &name);
                patterns
                    .queues
                    .handle_retired(client, &name, self.base.context.now);
            }
        }
    }

    /// Takes the next messages to write to a client, including those from across an uplink.
    ///
    /// An edge joins the hub's groups on behalf of SUB sockets. The hub's answers to these commands
    /// are dropped here, because a SUB socket would mistake them for published messages.
    pub(super) fn take_wanted_segment(&mut self, client: ClientId) -> Option<Segment> {
        let is_member = self.base.clients.members_mut().contains(client);
        std::iter::from_fn(|| self.edges.take_segment(&mut self.base, client))
            .find(|it| !(is_member && matches!(it, Segment::Replies(_))))
    }
}
