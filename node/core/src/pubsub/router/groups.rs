//! The groups of the mesh, for disks, backups, queues and operators.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Router;
use crate::mesh::{Mesh, Time};
use crate::names::groups::{GROUP, is_nameless, parts};
use crate::names::{MAX_PREFIX_BYTES, Prefixes};
use crate::pubsub::DropReason;
use crate::pubsub::interest::absent::{Departure, Orphan, has_credit, no_credit_mark};
use crate::pubsub::interest::expired::{EXPIRED, announcement, name_in};
use crate::pubsub::interest::groups::departure;
use crate::pubsub::publish::origin::Unheard;
use crate::pubsub::remote::members::Members;
use crate::settings::WorkQueueRule;
use crate::wire::edges::MAX_GROUPS;

impl Router {
    /// The groups that miss messages, because their members with a credit have not returned.
    pub fn expired_groups(&self) -> impl Iterator<Item = &[u8]> {
        self.subscriptions.expired_groups()
    }

    /// The groups as disks and backups store them. Each name is followed by entries that say if its
    /// members have no credit or have unsubscribed. The entries for expired groups come last.
    pub(crate) fn stored_groups(&self) -> Vec<Vec<u8>> {
        let nodes = &self.context.nodes;
        let groups = nodes.beginning_with(GROUP).into_iter().flat_map(|name| {
            let mark = self.mark_of_group(&name);
            let left = departure(nodes, &name).filter(|it| *it == Departure::Unsubscribed);
            let left = left.map(|it| it.mark(&name));
            [name].into_iter().chain(mark).chain(left)
        });
        groups.chain(nodes.beginning_with(EXPIRED)).collect()
    }

    /// Returns [`Router::stored_groups`] if the subscriptions have changed since `version`, which
    /// it updates.
    pub(crate) fn changed_groups(&self, version: &mut u64) -> Option<Vec<Vec<u8>>> {
        let has_changed = std::mem::replace(version, self.context.nodes.changes()) != *version;
        has_changed.then(|| self.stored_groups())
    }

    /// Whether the members of a group have a credit, and so ack their messages. Also true for a
    /// group that has expired while it waited for such members.
    pub(crate) fn is_durable(&self, name: &[u8]) -> bool {
        has_credit(&self.context.nodes, name) || self.has_expired(name)
    }

    fn has_expired(&self, name: &[u8]) -> bool {
        announcement(name).is_some_and(|it| !self.context.nodes.ids_of(&it).is_empty())
    }

    pub(crate) fn handle_group_rules(&mut self, rules: &[WorkQueueRule]) {
        self.subscriptions.set_group_rules(rules);
    }

    /// Announces stored groups for as long as their members may take to return.
    pub(crate) fn keep_groups(&mut self, stored: Vec<Vec<u8>>, now: Time) {
        let stored = BTreeSet::from_iter(stored);
        let valid = stored.iter().filter(|it| it.len() <= MAX_PREFIX_BYTES);
        let groups = valid.filter_map(|text| match name_in(text) {
            Some(name) => Some(Orphan::Expired(name.into())),
            None => parts(text).map(|_| Orphan::absent(text, |it| stored.contains(it))),
        });
        self.subscriptions
            .inherit_groups(self.context.at(now), groups.collect());
    }

    /// Announces the groups in a part of a backup. A backup of the previous release lists no
    /// groups, so they are derived from its `queues`.
    pub(crate) fn restore_groups<'a>(
        &mut self,
        mut stored: Vec<Vec<u8>>,
        queues: impl Iterator<Item = &'a Bytes>,
        now: Time,
    ) {
        stored.retain(|it| !is_nameless(it));
        self.keep_groups(stored, now);
        let unknown =
            queues.filter(|it| self.context.nodes.ids_of(it).is_empty() && !self.has_expired(it));
        self.keep_groups(unknown.map(|it| it.to_vec()).collect(), now);
    }

    /// The announcement that a group's members have no credit, or `None` if any member has a
    /// credit.
    pub(crate) fn mark_of_group(&self, name: &[u8]) -> Option<Vec<u8>> {
        (!has_credit(&self.context.nodes, name)).then(|| no_credit_mark(name))
    }

    /// Warns of each group with acking members that an edge remembers and the mesh lacks, if its
    /// prefix overlaps `topics`. `remembered` has the groups' names, and the announcements that
    /// tell which groups do not ack.
    pub(crate) fn note_lost_groups(&mut self, remembered: &[Bytes], topics: &Prefixes, now: Time) {
        let all = BTreeSet::from_iter(remembered.iter().map(|it| &it[..]));
        let lost = all.iter().filter(|name| {
            parts(name).is_some_and(|it| topics.overlaps(it.1))
                && name.len() <= MAX_PREFIX_BYTES
                && self.context.nodes.ids_of(name).is_empty()
                && !all.contains(&no_credit_mark(name)[..])
        });
        let lost = lost
            .take(MAX_GROUPS)
            .map(|it| Orphan::Expired(it.to_vec()))
            .collect();
        self.subscriptions
            .inherit_groups(self.context.at(now), lost);
    }

    /// Ends the groups whose members have been absent for too long. The wait restarts for the
    /// `busy` groups, in which a member still works on messages: the program that replaces this
    /// member may start only after the member has ended.
    pub(crate) fn review_groups(
        &mut self,
        busy: impl FnOnce() -> BTreeSet<Bytes>,
        is_cut_off: bool,
        now: Time,
    ) {
        self.subscriptions.prolong_absences(busy);
        self.subscriptions
            .release_absent(self.context.at(now), is_cut_off);
    }

    /// Counts the acked messages that new groups have missed while this node was cut off.
    pub(crate) fn count_unheard(&mut self, mesh: &Mesh, is_cut_off: bool, has_met_all: bool) {
        let context = &mut self.context;
        let missed = self
            .origin
            .unheard
            .review(&context.nodes, mesh, is_cut_off, has_met_all);
        context.stats.drop(
            DropReason::InterestUnknown,
            missed.messages,
            missed.bytes as usize,
        );
    }

    pub(crate) fn unheard(&mut self) -> &mut Unheard {
        &mut self.origin.unheard
    }

    /// Stops waiting for the members of a queue, if it is that of a group. Returns whether this
    /// node has known the group.
    pub(crate) fn delete_group(&mut self, queue: &[u8]) -> bool {
        let is_known = !self.context.nodes.ids_of(queue).is_empty()
            || self.expired_groups().any(|it| it == queue);
        if queue.starts_with(GROUP) {
            self.subscriptions.delete_group(&mut self.context, queue);
            Members::delete_group(&mut self.context, queue);
            if let Some(text) = announcement(queue) {
                Members::delete_group(&mut self.context, &text);
            }
        }
        is_known && queue.starts_with(GROUP)
    }
}
