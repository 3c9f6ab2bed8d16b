//! Lists, restores and ends the subscriber groups that exist in the mesh. The disk, backups, work
//! queues and operators' commands use these functions.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Router;
use crate::mesh::{ClientId, Instance, Mesh, Time};
use crate::names::groups::{GROUP, is_nameless, parts};
use crate::names::{MAX_PREFIX_BYTES, Prefixes};
use crate::pubsub::DropReason;
use crate::pubsub::interest::absent::{Orphan, no_credit_mark};
use crate::pubsub::interest::expired::{announcement, name_in};
use crate::pubsub::interest::known::{GroupState, KnownGroups};
use crate::pubsub::publish::origin::{Replay, Unheard};
use crate::pubsub::remote::members::Members;
use crate::settings::WorkQueueRule;
use crate::wire::edges::MAX_GROUPS;

impl Router {
    pub(crate) fn groups(&self) -> KnownGroups<'_> {
        KnownGroups {
            nodes: &self.context.nodes,
        }
    }

    /// The names of the groups that have stopped collecting messages, because their clients were
    /// absent for too long. Only groups whose clients ack their messages are listed.
    pub fn expired_groups(&self) -> impl Iterator<Item = &[u8]> {
        self.subscriptions.expired_groups()
    }

    /// Whether any node collects messages for the group's queue `name`, and why.
    pub fn group_state(&self, name: &[u8]) -> GroupState {
        self.groups().state(name)
    }

    /// How much longer this node collects messages for the absent clients of the group's queue
    /// `name`. Each node has its own absence, and the group collects until the last one ends.
    pub fn absence_left(&self, name: &[u8]) -> Option<Time> {
        self.subscriptions.absence_left(&self.context, name)
    }

    /// The queues of the groups with several prefixes, and whether each has members.
    pub(crate) fn presence(&mut self) -> impl Iterator<Item = (&Bytes, bool)> + Clone {
        self.origin.groups.presence(&self.context.nodes)
    }

    /// Counts a publisher as throttled, because it waits for a group.
    pub(crate) fn note_slowed(&mut self, client: ClientId) {
        self.context.publishers.pause(client);
    }

    pub(crate) fn handle_group_rules(&mut self, rules: &[WorkQueueRule]) {
        self.subscriptions.set_group_rules(rules);
    }

    /// Restores the groups that a disk or a backup lists. This node subscribes on behalf of each
    /// group for a limited time, so that the group collects messages until its clients reconnect.
    /// Expired groups stay expired.
    pub(crate) fn keep_groups(&mut self, stored: Vec<Vec<u8>>, now: Time) {
        let stored = BTreeSet::from_iter(stored);
        let groups = stored
            .iter()
            .filter(|it| it.len() <= MAX_PREFIX_BYTES)
            .filter_map(|text| match name_in(text) {
                Some(name) => Some(Orphan::Expired(name.into())),
                None => parts(text).map(|_| Orphan::absent(text, |it| stored.contains(it))),
            });
        self.subscriptions
            .inherit_groups(self.context.at(now), groups.collect());
    }

    /// After a restart of the whole mesh, notes whether no running node knows one of the `stored`
    /// groups whose clients ack.
    pub(crate) fn note_rebooted_groups(&mut self, stored: &[Vec<u8>]) {
        let all = BTreeSet::from_iter(stored);
        let is_hidden = |name: &Vec<u8>| {
            parts(name).is_some()
                && !is_nameless(name)
                && !all.contains(&no_credit_mark(name))
                && self.context.nodes.ids_of(name).is_empty()
        };
        if stored.iter().any(is_hidden) {
            self.origin.unheard.note_rebooted_group();
        }
    }

    /// Restores the groups that one part of a backup lists in `stored`, so that they collect
    /// messages again. A backup of 0.2.1 or earlier has no such list, so groups are also
    /// derived from the names of the backup's `queues`.
    pub(crate) fn restore_groups<'a>(
        &mut self,
        mut stored: Vec<Vec<u8>>,
        queues: impl Iterator<Item = &'a Bytes>,
        now: Time,
    ) {
        stored.retain(|it| !is_nameless(it));
        self.keep_groups(stored, now);
        let unknown = queues.filter(|queue| {
            self.context.nodes.ids_of(queue).is_empty() && !self.groups().has_expired(queue)
        });
        self.keep_groups(unknown.map(|it| it.to_vec()).collect(), now);
    }

    /// At a hub: finds the groups that an edge remembers but the hub no longer has. Notes them as
    /// expired, so that the operator is warned. Only groups whose clients ack and whose prefix
    /// overlaps `topics` count.
    ///
    /// `remembered` is the edge's list of group names, with an extra entry for each group that does
    /// not ack.
    pub(crate) fn note_lost_groups(&mut self, remembered: &[Bytes], topics: &Prefixes, now: Time) {
        let all: BTreeSet<_> = remembered.iter().map(|it| &it[..]).collect();
        let lost = all.iter().filter(|name| {
            parts(name).is_some_and(|(_, prefix)| topics.overlaps(prefix))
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

    /// Ends the groups whose clients have been absent for too long.
    ///
    /// `busy` returns the groups in which a client still works on a message. Their time of absence
    /// restarts, because the client's replacement may start only after that client has exited.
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

    /// Counts as dropped the acked messages that this node published while it was cut off, and that
    /// a group has missed because this node did not know of the group yet.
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

    /// Whether `peer` has told this node all its groups, including those on its disk.
    pub(crate) fn knows_groups_of(&self, peer: Instance) -> bool {
        let traffic = self.context.peers.by_instance(peer).map(|it| &it.traffic);
        traffic.is_some_and(|it| it.answers.has_joined() && it.interest.is_known())
    }

    pub(crate) fn replay(&mut self) -> &mut Replay {
        &mut self.origin.replay
    }

    pub(crate) fn unheard(&mut self) -> &mut Unheard {
        &mut self.origin.unheard
    }

    /// If `queue` belongs to a group, stops collecting messages for the group's absent clients.
    /// Returns whether `queue` named a group that this node knew.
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
