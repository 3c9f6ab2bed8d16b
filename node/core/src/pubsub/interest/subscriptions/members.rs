//! Handles clients that join and leave groups. A group's subscription can stay for a while after
//! its clients have left, so that they miss nothing if they return.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{SubscribeError, Subscriptions};
use crate::mesh::{ClientId, Time};
use crate::names::MAX_PREFIX_BYTES;
use crate::names::groups::GROUP;
use crate::output::{Inner, Output};
use crate::pubsub::context::Context;
use crate::pubsub::interest::absent::{Departure, Orphan};
use crate::pubsub::interest::expired::announcement;
use crate::pubsub::interest::gaps::missed_mark;
use crate::settings::WorkQueueRule;

/// The most groups that may wait at this node for absent clients to return. A group counts once for
/// each of its prefixes. Beyond this limit, a group expires as soon as its clients leave.
const MOST_ABSENT: usize = 10_000;

impl Subscriptions {
    /// Adds a client to a group. `name` has the form `$group.<group> <prefix>`. `has_credit` says
    /// whether the client acks its messages.
    pub(crate) fn join_group(
        &mut self,
        context: &mut Context,
        client: ClientId,
        name: &[u8],
        has_credit: bool,
    ) -> Result<(), SubscribeError> {
        if name.len() > MAX_PREFIX_BYTES {
            return Err(SubscribeError::TooLong);
        }
        let Some(state) = context.clients.get(client) else {
            return Ok(());
        };

        let is_first = !state.subscribed().prefixes().contains(name);
        if is_first {
            if context.clients.is_withdrawn() {
                return Ok(());
            } else if !self.has_room_for(context, client, name) {
                return Err(SubscribeError::TooMany);
            }
            let has_gap = self.gaps.note_join(&context.nodes, client, name);
            if has_gap || context.nodes.ids_of(name).is_empty() {
                self.founders.insert((client, name.into()));
            }
            context.clients.subscribe(client, name);
            self.hold(context, client, name);
            self.forget_expired(context, name);
        }

        if self.absent.set_credit(client, name, has_credit) || is_first {
            self.update_marks(context, name);
            self.note_promise(context, has_credit);
        }
        Ok(())
    }

    /// Ends a client's subscription. If `prefix` names a group, this node may stay subscribed for a
    /// while, so that the group misses nothing if a client returns. `limit` limits how many groups
    /// may wait like that.
    pub(super) fn end(
        &mut self,
        context: &mut Context,
        client: ClientId,
        limit: usize,
        prefix: &[u8],
        how: Departure,
    ) {
        if !prefix.starts_with(GROUP) {
            return self.release(context, prefix);
        }
        self.gaps.note_gone(client, prefix);
        self.founders.remove(&(client, prefix.into()));
        let had_credit = self.absent.set_credit(client, prefix, false);
        let stays = self.absent.outlives(prefix, how, had_credit)
            && self.absent.has_room_for(prefix, limit);
        if had_credit && !stays {
            self.note_expired(context, prefix);
        }
        // A group that begins to wait takes over the client's subscription.
        let begins_waiting = stays && self.absent.begin(prefix, how, had_credit);
        if !begins_waiting {
            self.release(context, prefix);
        }
        self.update_marks(context, prefix);
    }

    /// Takes over groups from a node that has gone, from the disk or from a backup. Unless a group
    /// has expired, this node keeps it subscribed, because its clients may reconnect to any node.
    pub(crate) fn inherit_groups(&mut self, context: &mut Context, groups: Vec<Orphan>) {
        if context.clients.is_withdrawn() {
            return;
        }
        for group in groups {
            match group {
                Orphan::Absent {
                    name,
                    departure,
                    has_credit,
                } => {
                    self.inherit(context, &name, departure, has_credit);
                }
                Orphan::Expired(name) => self.note_expired(context, &name),
            }
        }
    }

    fn inherit(&mut self, context: &mut Context, name: &[u8], how: Departure, has_credit: bool) {
        let has_room = self.interest.bytes() + name.len() <= context.budgets.prefix_bytes();
        // Take the group over only while fewer than half of the allowed number of groups wait here
        // for absent clients. The other half is reserved for the groups of this node's own clients.
        if has_room && self.absent.has_room_for(name, MOST_ABSENT / 2) {
            // If a client has unsubscribed from the group at this node, keep that as the reason for
            // its absence, instead of `how`. The group's former node may have seen only a
            // disconnect, when the client moved here.
            let own = self
                .absent
                .departure(name)
                .filter(|it| *it == Departure::Unsubscribed);
            if self.absent.begin(name, own.unwrap_or(how), has_credit) {
                self.keep(context, name);
            }
            self.update_marks(context, name);
            self.note_promise(context, has_credit);
        } else if has_credit {
            self.note_expired(context, name);
        }
    }

    /// If a group's clients ack their messages (`has_credit`), notes that the group expects every
    /// message published from now on. A node that learns of the group late must then count the
    /// messages that the group has missed.
    fn note_promise(&self, context: &mut Context, has_credit: bool) {
        if has_credit {
            let version = self.interest.version();
            context
                .unknown_interest
                .note_subscriber(version, context.now);
        }
    }

    pub(crate) fn set_group_rules(&mut self, rules: &[WorkQueueRule]) {
        self.absent.set_rules(rules);
    }

    /// Tells the other nodes whether this node's clients in the group `name` are absent, and
    /// whether they ack their messages.
    fn update_marks(&mut self, context: &mut Context, name: &[u8]) {
        let [old, new] = self.absent.set_marks(name, self.interest.count_of(name));
        new.iter().for_each(|it| self.keep(context, it));
        old.iter().for_each(|it| self.release(context, it));
    }

    /// Restarts the time for which the groups returned by `names` wait for their absent clients.
    /// Calls `names` only if any group is waiting.
    pub(crate) fn prolong_absences(&mut self, names: impl FnOnce() -> BTreeSet<Bytes>) {
        if !self.absent.is_empty() {
            for name in names().iter() {
                self.absent.prolong(name);
            }
        }
    }

    /// Ends the subscriptions of the groups whose clients have not returned in time. Also reports
    /// the groups that now miss messages, to the operator, the peers and the groups' clients.
    pub(crate) fn release_absent(&mut self, context: &mut Context, is_cut_off: bool) {
        for (name, had_credit) in self.absent.expired(context.awake_time(), is_cut_off) {
            if had_credit {
                self.note_expired(context, &name);
            }
            self.end_absence(context, &name);
        }

        let changes = self.expired.review(&context.nodes);
        for name in changes.missing {
            if self.gaps.mark(&name) {
                self.keep(context, &missed_mark(&name));
            }
            context.outputs.push_back(Output::GroupExpired(name.into()));
        }

        for name in changes.over {
            self.forget_expired(context, &name);
        }
        self.review_gaps(context);
    }

    fn review_gaps(&mut self, context: &mut Context) {
        let warns = |name: &[u8]| self.expired.has_missed(name);
        for name in self.gaps.take_ended(warns, context.awake_time()) {
            self.release(context, &missed_mark(&name));
        }
        for (client, name) in self
            .gaps
            .take_unnotified(&context.nodes, self.absent.with_credit())
        {
            if self.interest.is_ready(&name) {
                let missed = Inner::Missed(client, name.into());
                context.outputs.push_back(Output::Inner(missed));
            } else {
                self.founders.insert((client, name));
            }
        }
    }

    pub(crate) fn absence_left(&self, context: &Context, name: &[u8]) -> Option<Time> {
        self.absent.time_left(name, context.awake_time())
    }

    pub(crate) fn expired_groups(&self) -> impl Iterator<Item = &[u8]> {
        self.expired.missing()
    }

    /// Forgets a group that an operator has deleted. Stops waiting for its absent clients, and ends
    /// any warning that it misses messages.
    pub(crate) fn delete_group(&mut self, context: &mut Context, name: &[u8]) {
        self.end_absence(context, name);
        self.forget_expired(context, name);
    }

    fn end_absence(&mut self, context: &mut Context, name: &[u8]) {
        if self.absent.end(name) {
            self.release(context, name);
            self.update_marks(context, name);
        }
    }

    fn note_expired(&mut self, context: &mut Context, name: &[u8]) {
        if self.expired.insert(name)
            && let Some(text) = announcement(name)
        {
            self.keep(context, &text);
        }
    }

    fn forget_expired(&mut self, context: &mut Context, name: &[u8]) {
        if self.expired.remove(name)
            && let Some(text) = announcement(name)
        {
            self.release(context, &text);
        }
    }
}

/// How many groups may wait at this node for absent clients, as the limit applies when `client`
/// leaves its group. A restricted client gets half of the normal limit, so that room is left for
/// the groups of other clients.
pub(super) fn absent_limit(context: &Context, client: ClientId) -> usize {
    match context.clients.get(client) {
        Some(state) if state.share().is_some() => MOST_ABSENT / 2,
        _ => MOST_ABSENT,
    }
}
