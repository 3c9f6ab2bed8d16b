//! The subscriptions of group members, which stay for a while after a member has gone.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{NODE_PREFIX_BYTES, SubscribeError, Subscriptions};
use crate::mesh::ClientId;
use crate::names::MAX_PREFIX_BYTES;
use crate::names::groups::GROUP;
use crate::output::{Inner, Output};
use crate::pubsub::context::Context;
use crate::pubsub::interest::absent::{Departure, Orphan};
use crate::pubsub::interest::expired::announcement;
use crate::pubsub::interest::gaps::missed_mark;
use crate::settings::WorkQueueRule;

/// For how many prefixes of groups absent members are awaited. Further ones expire at once.
const MOST_ABSENT: usize = 10_000;

impl Subscriptions {
    /// A client joins a group, whose `name` includes its prefix.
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

    /// Ends a client's subscription. That of a group member can stay for a while, so that the group
    /// misses nothing if a member returns.
    pub(super) fn end(
        &mut self,
        context: &mut Context,
        (client, most): (ClientId, usize),
        prefix: &[u8],
        how: Departure,
    ) {
        if !prefix.starts_with(GROUP) {
            return self.release(context, prefix);
        }
        self.gaps.note_gone(client, prefix);
        self.founders.remove(&(client, prefix.into()));
        let had_credit = self.absent.set_credit(client, prefix, false);
        let stays =
            self.absent.outlives(prefix, how, had_credit) && self.absent.has_room_for(prefix, most);
        if had_credit && !stays {
            self.note_expired(context, prefix);
        }
        if !(stays && self.absent.begin(prefix, how, had_credit)) {
            self.release(context, prefix);
        }
        self.update_marks(context, prefix);
    }

    /// Takes over groups, because their members may reconnect to any node.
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
        let has_room = self.interest.bytes() + name.len() <= NODE_PREFIX_BYTES;
        // Inherit a group only while less than half of the limit on groups with absent members is
        // used. The other half is reserved for this node's own clients.
        if has_room && self.absent.has_room_for(name, MOST_ABSENT / 2) {
            // If the group's member has unsubscribed here, keep that as the reason for its absence.
            // The other node may only have seen a disconnect, when the member moved here.
            let own = self.absent.departure(name);
            let own = own.filter(|it| *it == Departure::Unsubscribed);
            if self.absent.begin(name, own.unwrap_or(how), has_credit) {
                self.keep(context, name);
            }
            self.update_marks(context, name);
            self.note_promise(context, has_credit);
        } else if has_credit {
            self.note_expired(context, name);
        }
    }

    /// Notes that a group with a credit expects all messages from now on. A node that learns of the
    /// group late must count the messages that the group has missed.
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

    /// Tells the other nodes whether the members here are absent, and whether they have a credit.
    fn update_marks(&mut self, context: &mut Context, name: &[u8]) {
        let [old, new] = self.absent.set_marks(name, self.interest.count_of(name));
        new.iter().for_each(|it| self.keep(context, it));
        old.iter().for_each(|it| self.release(context, it));
    }

    /// Restarts the wait of these groups for their members. Calls `names` only if any group is
    /// waiting.
    pub(crate) fn prolong_absences(&mut self, names: impl FnOnce() -> BTreeSet<Bytes>) {
        if !self.absent.is_empty() {
            names().iter().for_each(|it| self.absent.prolong(it));
        }
    }

    /// Removes the subscriptions of group members that have not returned in time.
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
            .take_untold(&context.nodes, self.absent.with_credit())
        {
            if self.interest.is_ready(&name) {
                let missed = Inner::Missed(client, name.into());
                context.outputs.push_back(Output::Inner(missed));
            } else {
                self.founders.insert((client, name));
            }
        }
    }

    pub(crate) fn expired_groups(&self) -> impl Iterator<Item = &[u8]> {
        self.expired.missing()
    }

    /// An operator has deleted a group, so nobody misses its messages.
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

/// The limit on groups that wait for absent members, as it applies to this client. A client with
/// restricted rights gets half of the limit, so that room is left for others.
pub(super) fn most_absent(context: &Context, client: ClientId) -> usize {
    match context.clients.get(client) {
        Some(state) if state.share().is_some() => MOST_ABSENT / 2,
        _ => MOST_ABSENT,
    }
}
