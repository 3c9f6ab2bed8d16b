//! Runs the exchange of last values while this node owns their outbox, and stores the profile.

use std::rc::Rc;

use bytes::Bytes;
use zmesh_partition::Partition;
use zmesh_zmtp::frames::last_frame;

use super::facts::Facts;
use super::rules::EdgeRules;
use super::sessions::{Sessions, Slot};
use super::uplink::HubClock;
use super::values::Values;
use super::writes::{OUTBOX, first_frame};
use crate::core::Core;
use crate::core::edges::context::Context;
use crate::core::edges::terms::HubRules;
use crate::mesh::{Instance, Time};
use crate::names::{Prefixes, VALUES_OUTBOX, stem};
use crate::wire::edges::{Fact, Kind, Profile, Terms, encode};

/// The profile is the only task of this queue, which has the same owner as the outbox. It is
/// delayed, so that nobody misses a worker.
const PROFILE: Bytes = Bytes::from_static(b"$zmesh.uplink rules");
const NEVER: Time = Time::from_secs(100 * 365 * 24 * 3600);

/// The topics that an edge has written are followed by at most so many prefixes.
const MAX_WRITTEN: usize = 256;

/// Invariant: only the owner of the outbox has `values`, and changes the profile. Each session has
/// new `values`, so it begins with a full comparison.
#[derive(Debug, Default)]
pub(super) struct Keeper {
    profile: Option<Profile>,
    slot: Slot,
    values: Option<Values>,
    wanted: Rc<Prefixes>,
    /// What the current session has confirmed.
    confirmed: Prefixes,
    /// The edge may have values from before its first contact.
    is_first_contact: bool,
}

impl Keeper {
    pub(super) fn is_due(&self, core: &Core) -> bool {
        self.values.as_ref().is_some_and(|it| it.has_stored(core))
    }

    pub(super) fn has_writes(&self) -> bool {
        self.values.as_ref().is_some_and(Values::has_writes)
    }

    /// Whether the edge has all values with this prefix.
    pub(super) fn keeps(&self, prefix: &[u8]) -> bool {
        self.profile
            .as_ref()
            .is_some_and(|it| it.kept.covers(prefix) || it.written.covers(prefix))
    }

    pub(super) fn set_wanted(&mut self, subscribed: &Prefixes, terms: &Terms, rules: &HubRules) {
        let written = self
            .profile
            .iter()
            .flat_map(|it| it.written.iter().cloned());
        // A prefix that reaches into the value would miss the message that replaces it.
        let all = Prefixes::from_iter(
            subscribed
                .iter()
                .map(|it| it.slice(..stem(it).len()))
                .chain(written),
        );
        self.wanted = super::permitted(&all.and(rules.keeping()), terms);
        self.confirmed = self.confirmed.and(&self.wanted);
    }

    pub(super) fn handle_profile(
        &mut self,
        context: &mut Context<'_>,
        from: Instance,
        profile: Option<Profile>,
        rules: &mut EdgeRules,
    ) {
        let is_keeper = context
            .core
            .mesh()
            .owner_of(Partition::of_topic(VALUES_OUTBOX))
            == Some(from);
        if let Some(profile) = profile.filter(|_| is_keeper || self.profile.is_none()) {
            if !rules.knows_hub() {
                rules.follow(context, &profile.topics);
            }
            self.profile = Some(profile);
        }
    }

    pub(super) fn share(&self, context: &mut Context<'_>, facts: &mut Facts) {
        facts.share(context, Fact::Profile(self.profile.clone()));
        facts.share(context, Fact::Values(self.confirmed.clone()));
        let is_stored =
            self.values.is_some() && !self.is_first_contact && context.core.mesh().knows_disks();
        let Some(profile) = self.profile.as_ref().filter(|_| is_stored) else {
            return;
        };
        let (queues, body) = (
            &mut context.core.patterns.queues,
            last_frame(&encode(profile)),
        );
        let stored = Vec::from_iter(queues.outbox(&PROFILE, 0).map(|it| it.2));
        if queues.may_deliver(&PROFILE) && stored.iter().map(|it| &it.body).ne([&body]) {
            queues.append_to_outbox(&PROFILE, body, NEVER, context.now);
            queues.end_in_outbox(
                &PROFILE,
                &Vec::from_iter(stored.iter().map(|it| it.id)),
                None,
                context.now,
            );
        }
    }

    /// Returns whether the profile has changed.
    pub(super) fn handle_tick(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &mut EdgeRules,
    ) -> bool {
        let has_changed =
            self.follow_role(context, sessions, rules) | self.watch(context, sessions, rules);
        if self
            .values
            .as_ref()
            .is_some_and(|it| it.is_outdated(context.core))
        {
            return self.stop(context, sessions);
        }
        if let (Some(values), true, Some(stream)) = (
            &mut self.values,
            sessions.is_flowing(self.slot),
            sessions.stream(self.slot),
        ) {
            values.handle_tick(context, stream, &self.wanted);
        }
        has_changed
    }

    /// Returns whether the profile or the confirmed prefixes may have changed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &mut EdgeRules,
        clock: &mut HubClock,
    ) -> bool {
        let mut has_changed =
            self.follow_role(context, sessions, rules) | self.watch(context, sessions, rules);
        let (Some(values), Some(profile)) = (&mut self.values, &mut self.profile) else {
            return has_changed;
        };
        if let Some(confirmed) = values.take_confirmed(context.core) {
            (profile.kept, self.confirmed, has_changed) =
                (confirmed.clone(), confirmed.clone(), true);
        }
        if let (Some(terms), Some(offset), Some(stream)) = (
            sessions.terms().cloned(),
            clock.offset(),
            sessions.stream(self.slot),
        ) {
            if values.receive(context, stream, rules, clock).is_err() {
                return self.stop(context, sessions);
            }
            values.send(context, stream, &self.wanted, &terms, offset);
        }
        has_changed
    }

    fn watch(&mut self, context: &mut Context<'_>, sessions: &Sessions, rules: &EdgeRules) -> bool {
        let (Some(values), Some(profile)) = (&mut self.values, &mut self.profile) else {
            return false;
        };
        let mut names = values.watch(context, rules, sessions.is_open(self.slot));
        let has_contributed = self.is_first_contact && values.contribute(context);
        if has_contributed {
            self.is_first_contact = false;
            names.extend(values.watch(context, rules, true));
        }
        names.retain(|it| !profile.written.covers(it));
        if !names.is_empty() {
            profile.written = profile
                .written
                .or(&names.iter().cloned().collect())
                .limited(MAX_WRITTEN);
        }
        has_contributed || !names.is_empty()
    }

    fn follow_role(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &mut EdgeRules,
    ) -> bool {
        let mut has_changed = false;
        if self.profile.is_none() {
            let stored = context.core.queues().outbox(&PROFILE, 0).last();
            let stored = stored.and_then(|it| postcard::from_bytes(first_frame(&it.2.body)).ok());
            has_changed = stored.is_some();
            self.handle_profile(context, context.core.mesh().me(), stored, rules);
        }
        let queues = context.core.queues();
        if !rules.knows_hub()
            || context.core.is_restoring()
            || !queues.may_deliver(&OUTBOX)
            || self.profile.is_none() && !queues.may_deliver(&PROFILE)
        {
            return self.stop(context, sessions) || has_changed;
        }
        self.is_first_contact |= self.profile.is_none();
        let profile = self.profile.get_or_insert_default();
        if profile.topics != rules.hub().all() {
            profile.topics = rules.hub().all().to_vec();
            self.stop(context, sessions);
        }
        if sessions.open(&mut self.slot, &Kind::Values, context.now) || self.values.is_none() {
            self.values
                .replace(Values::open(context, rules))
                .into_iter()
                .for_each(|it| it.close(context));
            (self.confirmed, has_changed) = (Prefixes::default(), true);
        }
        has_changed
    }

    /// Returns whether it was running.
    fn stop(&mut self, context: &mut Context<'_>, sessions: &mut Sessions) -> bool {
        sessions.close(self.slot);
        self.confirmed = Prefixes::default();
        self.values.take().map(|it| it.close(context)).is_some()
    }
}
