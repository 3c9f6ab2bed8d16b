//! Exchanges last values with the hub while this node owns the outbox of values. It also stores the
//! *profile*: what the edge must remember of its hub to work offline.

use std::rc::Rc;

use bytes::Bytes;
use zmesh_partition::Partition;

use super::clock::HubClock;
use super::facts::Facts;
use super::following::Wanted;
use super::profile;
use super::rules::EdgeRules;
use super::sessions::{Sessions, Slot};
use super::values::EdgeValues;
use super::write::OUTBOX;
use super::writes::Writes;
use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::terms::HubRules;
use crate::edges::timers::WRITTEN_REVIEW_EVERY;
use crate::mesh::{Instance, Time};
use crate::names::{Prefixes, VALUES_OUTBOX, stem};
use crate::settings::Right;
use crate::wire::edges::{Fact, Kind, Profile, Terms};

/// Runs the exchange of last values with the hub. It also has the *profile*, which the edge needs
/// to work offline: the hub's rules and clock, and the prefixes whose values the edge has.
///
/// Invariant: only the node that owns the outbox of values runs the exchange (`values`) and stores
/// the profile. Each uplink session starts a new exchange, which first compares the edge's values
/// with the hub's.
#[derive(Debug, Default)]
pub(super) struct Keeper {
    profile: Option<Profile>,
    slot: Slot,
    values: Option<EdgeValues>,
    wanted: Rc<Wanted>,
    /// The prefixes whose values the hub has sent completely in the current uplink session.
    confirmed: Prefixes,
    /// Whether the hub has confirmed anything to this process.
    has_confirmed: bool,
    /// Whether this node has adopted a newer `profile` (what the edge remembers of its hub) since
    /// it began to exchange last values with the hub. That exchange must then restart.
    has_new_profile: bool,
    /// The version of the estimate of the hub's clock that was last copied into `profile` to be
    /// stored.
    noted_clock: Option<u64>,
    /// When the written topics in `profile` are next reviewed.
    next_review: Time,
}

impl Keeper {
    pub(super) fn slot(&self) -> Slot {
        self.slot
    }

    pub(super) fn is_due(&self, base: &Base) -> bool {
        self.values.as_ref().is_some_and(|it| it.has_stored(base))
    }

    pub(super) fn writes(&self) -> Option<&Writes> {
        self.values.as_ref().map(EdgeValues::writes)
    }

    /// The topics whose writes are held back in the outbox, because the hub does not let this edge
    /// publish them, or has no `keep` rule for them.
    pub(super) fn held(&self) -> impl Iterator<Item = &Bytes> {
        self.writes().into_iter().flat_map(Writes::held)
    }

    pub(super) fn has_confirmed(&self) -> bool {
        self.has_confirmed
    }

    pub(super) fn stored_offset(&self) -> i64 {
        self.profile.as_ref().and_then(|it| it.offset).unwrap_or(0)
    }

    /// The prefixes whose values the edge has because of a subscriber, and not of its own writes.
    pub(super) fn mirrored(&self) -> Prefixes {
        self.profile
            .iter()
            .flat_map(|it| it.mirrored.without(&it.written))
            .collect()
    }

    /// Whether the edge can answer a get for `prefix` without the hub. It can if it has read all
    /// these values from the hub, or if it has written the topic itself and cannot ask the hub.
    pub(super) fn keeps(&self, prefix: &[u8], sessions: &Sessions) -> bool {
        self.profile.as_ref().is_some_and(|profile| {
            profile.mirrored.covers(prefix)
                || (!may_ask(prefix, sessions) && profile.unconfirmed.contains(prefix))
        })
    }

    /// Whether the edge cannot ask the hub for this topic, but may have written it itself.
    pub(super) fn may_have_written(&self, name: &[u8], sessions: &Sessions) -> bool {
        let covers = |it: &Profile| it.written.covers(name) || it.unconfirmed.covers(name);
        !may_ask(name, sessions) && self.profile.as_ref().is_some_and(covers)
    }

    /// Whether the edge also has a value of that topic. Only the node that runs the exchange knows.
    pub(super) fn has_written(&self, name: &[u8], sessions: &Sessions) -> bool {
        let values = self.values.as_ref();
        self.may_have_written(name, sessions) && values.is_some_and(|it| it.has(name))
    }

    /// Recomputes which last values the edge asks the hub for: those that programs have
    /// `subscribed` to or have written, within the hub's rules and the edge's rights.
    pub(super) fn set_wanted(&mut self, subscribed: &Prefixes, terms: &Terms, rules: &HubRules) {
        // Cut each subscribed prefix at its first space. A message of one frame has the form `topic
        // value`, so a prefix that reaches into the value would miss the topic's next value.
        let stems = Prefixes::from_iter(subscribed.iter().map(|it| it.slice(..stem(it).len())));
        let profiles = self.profile.iter();
        let written = Prefixes::from_iter(profiles.flat_map(|it| it.written.iter().cloned()));

        let permitted = |prefixes: &Prefixes| {
            Rc::unwrap_or_clone(super::permitted_prefixes(
                &prefixes.and(rules.keeping()),
                terms,
            ))
        };
        let wanted = Wanted {
            subscribed: permitted(&stems),
            written: permitted(&written),
            all: permitted(&stems.or(&written)),
        };
        self.confirmed = self.confirmed.and(&wanted.all);
        if wanted != *self.wanted {
            self.wanted = Rc::new(wanted);
        }
    }

    /// Adopts a `profile` (what the edge remembers of its hub) if it is newer than this node's, or
    /// equally new and from the owner of the outbox of values. Returns whether it is newer.
    pub(super) fn handle_profile(
        &mut self,
        context: &mut Context<'_>,
        from: Instance,
        profile: Option<Profile>,
        rules: &mut EdgeRules,
    ) -> bool {
        let new_version = profile.as_ref().map(Profile::version);
        let old_version = self.profile.as_ref().map(Profile::version);
        let is_newer = new_version > old_version;
        let is_better = is_newer || (new_version == old_version && is_keeper(context.base, from));
        if is_better && let Some(mut profile) = profile {
            if !rules.knows_hub() {
                rules.apply_hub_rules(context, &profile.topics);
            }
            if is_newer && let Some(older) = &self.profile {
                profile.inherit(older);
                self.has_new_profile = true;
            }
            self.profile = Some(profile);
            self.noted_clock = None;
        }
        is_newer
    }

    pub(super) fn share(&self, context: &mut Context<'_>, facts: &mut Facts) {
        facts.share(context, Fact::Profile(self.profile.clone()));
        facts.share(context, Fact::Values(self.confirmed.clone()));
        self.store_profile(context);
    }

    /// Stores the profile: what the edge remembers of its hub. The first profile is stored at once,
    /// so that the disk has it before any value is acked.
    fn store_profile(&self, context: &mut Context<'_>) {
        let mesh = context.base.mesh();
        let queues = context.base.queues();
        let may_store = match queues.owner().waiting_in(&profile::QUEUE) {
            0 => is_keeper(context.base, mesh.me()) && !context.base.disk.is_restoring(),
            _ => self.values.is_some() && queues.may_deliver(&profile::QUEUE),
        };
        if let Some(profile) = &self.profile
            && may_store
            && mesh.knows_disks()
        {
            profile.store(context);
        }
    }

    /// Retries writes that the hub could not take, and restarts the exchange of last values if its
    /// state is outdated. Returns whether there may be news for the edge's other nodes: in what the
    /// edge remembers of its hub, or in the prefixes that the hub has confirmed.
    pub(super) fn handle_tick(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &mut EdgeRules,
        clock: &HubClock,
    ) -> bool {
        let mut has_changed = self.follow_role(context, sessions, rules);
        has_changed |= self.read_local_writes(context, sessions, rules, clock);
        if context.base.queues().owner().waiting_in(&profile::QUEUE) != 1 {
            self.store_profile(context);
        }
        if self
            .values
            .as_ref()
            .is_some_and(|it| self.has_new_profile || it.is_outdated(context.base))
        {
            return self.stop(context, sessions);
        }

        let is_flowing = sessions.is_flowing(self.slot);
        if let Some(stream) = sessions.stream(self.slot)
            && is_flowing
            && let Some(values) = &mut self.values
            && let Some(profile) = &self.profile
        {
            values.handle_tick(context, stream, &self.wanted, &profile.written, clock);
        }

        has_changed
    }

    /// Exchanges last values with the hub, if this node owns the outbox of values. Returns whether
    /// there may be news for the edge's other nodes: in what the edge remembers of its hub, or in
    /// the prefixes that the hub has confirmed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &mut EdgeRules,
        clock: &mut HubClock,
    ) -> bool {
        let mut has_changed = self.follow_role(context, sessions, rules);
        has_changed |= self.read_local_writes(context, sessions, rules, clock);
        has_changed |= self.note_clock(context, clock);
        let (Some(values), Some(profile)) = (&mut self.values, &mut self.profile) else {
            return has_changed;
        };

        if let Some(confirmed) = values.take_confirmed(context.base) {
            profile.note_mirrored(&confirmed.mirrored, context.clock());
            self.confirmed = confirmed.subscribed;
            self.has_confirmed = true;
            has_changed = true;
        }

        if let (Some(terms), Some(_), Some(stream)) = (
            sessions.terms().cloned(),
            clock.offset(context),
            sessions.stream(self.slot),
        ) {
            if values
                .receive(context, stream, rules, clock, &profile.written)
                .is_err()
            {
                return self.stop(context, sessions);
            }
            values.send(context, stream, &self.wanted, &terms, clock, &profile.eras);
        }

        has_changed
    }

    /// Copies the estimate of the hub's clock into the profile (what the edge remembers of its hub
    /// across restarts). If that changes the profile, stores it and returns `true`.
    fn note_clock(&mut self, context: &mut Context<'_>, clock: &HubClock) -> bool {
        let (Some(profile), Some(offset)) = (&mut self.profile, clock.offset(context)) else {
            return false;
        };
        let mut has_changed = profile.note_offset(offset);
        let version = clock.version();
        if self.values.is_some() && self.noted_clock != Some(version) {
            self.noted_clock = Some(version);
            has_changed |= profile.note_eras(clock.eras(context));
        }
        if has_changed {
            self.store_profile(context);
        }
        has_changed
    }

    fn read_local_writes(
        &mut self,
        context: &mut Context<'_>,
        sessions: &Sessions,
        rules: &EdgeRules,
        clock: &HubClock,
    ) -> bool {
        let (Some(values), Some(profile)) = (&mut self.values, &mut self.profile) else {
            return false;
        };
        let mut names =
            values.read_local_writes(context, rules, clock, sessions.is_open(self.slot));
        let has_contributed = !profile.has_contributed && values.offer_initial_values(context);
        if has_contributed {
            profile.has_contributed = true;
            names.extend(values.read_local_writes(context, rules, clock, true));
        }
        let mut has_changed = has_contributed;
        if values.knows_all() && self.next_review <= context.now {
            self.next_review = context.now + WRITTEN_REVIEW_EVERY;
            has_changed |= profile.review_written(values, context.now);
        }
        profile.note_written(names, sessions.is_flowing(self.slot)) || has_changed
    }

    /// Starts or stops the exchange of values with the hub, depending on whether this node may
    /// deliver from the outbox of values. Returns whether the profile or the exchange has changed.
    fn follow_role(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &mut EdgeRules,
    ) -> bool {
        let me = context.base.mesh().me();
        let mut has_changed = false;
        let is_new = self.profile.as_ref().is_none_or(|it| !it.has_contributed);
        if is_new
            && let Some(stored) = Profile::load(context.base)
            && (stored.has_contributed || self.profile.is_none())
        {
            self.handle_profile(context, me, Some(stored), rules);
            has_changed = true;
        }

        // Stop exchanging values with the hub if this node was paused. Another node may have taken
        // over meanwhile, and published newer values of the hub than those still buffered here.
        let may_be_behind = context.base.mesh().was_paused();
        if !rules.knows_hub() || context.base.disk.is_restoring() || may_be_behind {
            return self.stop(context, sessions) || has_changed;
        }

        let profile = self.profile.get_or_insert_with(|| Profile {
            topics: rules.hub().all().to_vec(),
            ..Profile::default()
        });
        let queues = context.base.queues();
        let owns_queues =
            queues.may_deliver(&OUTBOX) && (!is_new || queues.may_deliver(&profile::QUEUE));
        if !owns_queues {
            return self.stop(context, sessions) || has_changed;
        }

        if profile.topics != rules.hub().all() {
            profile.topics = rules.hub().all().to_vec();
            self.stop(context, sessions);
        }

        let is_new_session = sessions.open(&mut self.slot, &Kind::Values, context.now);
        if is_new_session || self.values.is_none() {
            if let Some(previous) = self.values.replace(EdgeValues::open(context, rules)) {
                previous.close(context);
            }
            self.confirmed = Prefixes::default();
            has_changed = true;
            self.has_new_profile = false;
        }

        has_changed
    }

    /// Ends the exchange of values with the hub. Returns whether the exchange was running.
    fn stop(&mut self, context: &mut Context<'_>, sessions: &mut Sessions) -> bool {
        sessions.close(self.slot);
        self.confirmed = Prefixes::default();
        let Some(values) = self.values.take() else {
            return false;
        };
        values.close(context);
        true
    }
}

fn is_keeper(base: &Base, node: Instance) -> bool {
    base.mesh().owner_of(Partition::of_topic(VALUES_OUTBOX)) == Some(node)
}

fn may_ask(prefix: &[u8], sessions: &Sessions) -> bool {
    let terms = sessions.terms();
    terms.is_some_and(|it| it.allowed(Right::Subscribe).covers(prefix))
}
