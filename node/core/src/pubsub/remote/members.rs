//! The members of the mesh, and what they report to each other about themselves and their
//! subscriptions.
//!
//! A starting node greets every member that it learns about. Each answers with its subscriptions
//! and the members that it knows. When all have answered, every member knows the new node's
//! subscriptions, and it knows theirs.

use std::collections::BTreeSet;

use bytes::Bytes;
use zmesh_gossip::Member;

use super::Traffic;
use super::joining::Joining;
use super::outgoing::OnAck;
use super::unknown_interest::published;
use crate::mesh::{ClientId, Instance, Standing, Time, Topology};
use crate::output::{Inner, Output};
use crate::peers::{STALL, Slot};
use crate::pubsub::context::Context;
use crate::pubsub::interest::absent::Orphan;
use crate::pubsub::interest::subscriptions::Subscriptions;
use crate::pubsub::publish::in_flight::InFlight;
use crate::pubsub::subscribers::blocked::Blocked;
use crate::wire::pubsub::{KnownMember, Message};
use crate::wire::{BadMessage, OLDEST, PROTOCOL, Trailing};

/// The time that a [`Message::Missed`] is assumed to take, so that the count is not too low.
const TRANSIT: Time = Time::from_millis(500);

/// Starts and ends the sessions to other nodes, and exchanges subscriptions with them.
///
/// Invariant: the subscriptions of every member are in the index of nodes. When a session ends, its
/// published messages are counted as dropped, and no publisher waits for it any longer.
#[derive(Debug, Default)]
pub(crate) struct Members {
    pub(crate) joining: Joining,
    /// Processes whose session has ended since [`Members::take_ended`].
    ended: Vec<Instance>,
    /// The processes that gossip has last reported as dead.
    dead: BTreeSet<Instance>,
    /// The groups of processes that have gone, until this node has inherited them.
    orphaned_groups: Vec<Orphan>,
}

impl Members {
    /// Membership has changed.
    pub(crate) fn handle_topology(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        topology: Topology,
    ) {
        for alive in &topology.peers {
            let is_new = context.peers.find(alive.instance).is_none();
            let slot = self.meet(context, in_flight, alive.instance);
            let known = context.peers.get_mut(slot);
            known.handle_record(alive.record.clone());
            if is_new && self.dead.contains(&alive.instance) {
                known.note_revived();
            }
        }
        let dead = BTreeSet::from_iter(topology.dead.iter().copied());
        // A node that joins before their sessions end cannot learn the groups from them.
        for peer in dead
            .difference(&self.dead)
            .filter_map(|it| context.peers.by_instance(*it))
        {
            self.orphaned_groups.extend(peer.traffic.interest.groups());
        }
        self.dead = dead;
        let before = std::mem::replace(&mut context.ring, topology.ring);
        in_flight.handle_ring(context, &before);
        context.peers.set_own_record(topology.record);
        context
            .unknown_interest
            .handle_topology(&context.mesh, &context.peers);
        for slot in context.peers.slots() {
            Self::continue_without_dead(context, in_flight, slot);
            self.review(context, in_flight, slot);
        }
        in_flight.revise_all(context);
        self.joining.check_answers(context);
    }

    /// The slot of a process. A new process becomes a member and is greeted.
    pub(crate) fn meet(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        instance: Instance,
    ) -> Slot {
        context.peers.find(instance).unwrap_or_else(|| {
            let slot = context
                .peers
                .add(instance, Traffic::renew, &context.mesh, context.now);
            self.begin_session(context, in_flight, slot);
            slot
        })
    }

    /// A peer is alive. If it has no session, a new one begins.
    pub(crate) fn revive(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        if context.peers.get_mut(slot).may_return() {
            self.begin_session(context, in_flight, slot);
        }
    }

    fn begin_session(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        context.peers.begin_session(slot, context.awake_time());
        let peer = context.peers.get_mut(slot);
        if peer.state().is_awaited() {
            self.joining.handle_member();
        }
        peer.traffic.begin();
        let instance = peer.instance();
        peer.traffic.interest.index(slot, &mut context.nodes);
        context.unknown_interest.note_known(instance);
        context
            .unknown_interest
            .note_matched(instance, &mut context.stats);
        context
            .outputs
            .push_back(Output::Inner(Inner::Began(instance)));
        context.outputs.push_back(Output::Link(instance));
        in_flight.handle_session(instance);
        context.refresh.handle_session(instance, &context.ring);
        context.catching_up.handle_session(instance);
    }

    /// Ends the session to a process that is gone. A reported death may be wrong, so it only counts
    /// if the process's address refuses connections.
    pub(crate) fn review(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        if peer.has_certainly_ended() && peer.is_member() {
            self.end_session(context, in_flight, slot);
        }
        self.forget_if_unused(context, slot);
    }

    /// Forgets a process without a session and a link, unless gossip considers it alive.
    pub(crate) fn forget_if_unused(&mut self, context: &mut Context, slot: Slot) {
        if context.peers.get(slot).is_some_and(|it| !it.is_needed()) {
            self.unindex(context, slot);
            context.peers.forget(slot);
        }
    }

    fn unindex(&mut self, context: &mut Context, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        if peer.traffic.interest.is_matched() {
            context
                .unknown_interest
                .note_unmatched(peer.instance(), &context.stats);
        }
        let groups = peer.traffic.interest.unindex(slot, &mut context.nodes);
        self.orphaned_groups.extend(groups);
    }

    /// An operator has deleted a group. Dead nodes cannot retract it themselves.
    pub(crate) fn delete_group(context: &mut Context, name: &[u8]) {
        for slot in context.peers.slots() {
            let peer = context.peers.get_mut(slot);
            if !peer.state().is_awaited() {
                peer.traffic
                    .interest
                    .delete_group(slot, name, &mut context.nodes);
            }
        }
    }

    /// The groups of the processes that have gone since the last call.
    pub(crate) fn take_orphaned_groups(&mut self) -> Vec<Orphan> {
        std::mem::take(&mut self.orphaned_groups)
    }

    /// Ends a session. Messages that the process has not acked are dropped and counted.
    fn end_session(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        let (instance, has_ended, reason) =
            (peer.instance(), peer.has_certainly_ended(), peer.loss());
        let lost = peer.end();
        if has_ended {
            self.unindex(context, slot);
        } else {
            // Its clients may be alive and miss messages, so this is reported.
            context.outputs.push_back(Output::PassedOver(instance));
        }
        for (body, tally) in lost {
            context.count_lost(&body, &tally, reason);
            tally.flights.iter().for_each(|it| it.lose(reason));
            in_flight.release_batch(context, tally);
        }
        context.hold_publishers(slot, BTreeSet::new(), false);
        in_flight.revise_all(context);
        self.joining.check_answers(context);
        self.ended.push(instance);
    }

    /// Processes whose session has ended since the last call.
    pub(crate) fn take_ended(&mut self) -> Vec<Instance> {
        std::mem::take(&mut self.ended)
    }

    /// Ends sessions to peers that are gone or silent. Before that, lets publishers continue
    /// without stalled peers.
    pub(crate) fn check_sessions(&mut self, context: &mut Context, in_flight: &mut InFlight) {
        let is_overfull = in_flight.take_overfull();
        for slot in context.peers.slots() {
            self.check_session(context, in_flight, slot, is_overfull);
            self.review(context, in_flight, slot);
        }
        if context.peers.members().any(|it| it.liveness().is_stalled()) {
            in_flight.park(context, context.now.saturating_sub(STALL), |_, _| true);
        }
    }

    fn check_session(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
        is_overfull: bool,
    ) {
        let now = context.awake_time();
        let peer = context.peers.get_mut(slot);
        peer.check(peer.traffic.outgoing.is_empty(), now);
        if !peer.is_member() {
            return;
        }
        let is_silent = peer.liveness().is_silent(now) || peer.is_dead_again();
        let (is_dead, is_stalled) = (!peer.state().is_awaited(), peer.liveness().is_stalled());
        let has_messages = || peer.unacked_amount().messages > 0;
        let delays_drain = context.clients.is_withdrawn() && has_messages();
        let is_in_the_way = is_dead && is_overfull && has_messages()
            || is_stalled && (!context.park(slot) || delays_drain);
        // A node that is probably dead must delay neither publishers nor a drain.
        if is_silent || is_dead && is_in_the_way {
            self.end_session(context, in_flight, slot);
        } else {
            Self::apply_pause(context, slot);
        }
    }

    /// If a peer counts as dead, neither acks nor publishers wait for it.
    fn continue_without_dead(context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        if !peer.state().is_awaited() {
            let flights = peer.excuse_batches();
            in_flight.excuse(context, flights);
        } else {
            peer.traffic
                .interest
                .restore_groups(slot, &mut context.nodes);
        }
        Self::apply_pause(context, slot);
    }

    /// A peer says which publishers have to wait for its subscribers.
    pub(crate) fn handle_pause(context: &mut Context, slot: Slot, ids: Vec<u32>, is_full: bool) {
        let peer = context.peers.get_mut(slot);
        // No publisher waits for a process that has left.
        if peer.is_member() {
            peer.traffic.pause = (ids.into_iter().map(ClientId).collect(), is_full);
            Self::apply_pause(context, slot);
        }
    }

    fn apply_pause(context: &mut Context, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        let pause = (!peer.state().is_absent()).then(|| peer.traffic.pause.clone());
        let (publishers, is_full) = pause.unwrap_or_default();
        context.hold_publishers(slot, publishers, is_full);
    }

    /// The next message about members and subscriptions for a peer. These go before published
    /// messages.
    pub(crate) fn next_due(
        context: &mut Context,
        own: &mut Subscriptions,
        blocked: &Blocked,
        slot: Slot,
    ) -> Option<(Message, OnAck)> {
        let peer = context.peers.get_mut(slot);
        let (instance, due) = (peer.instance(), &mut peer.traffic.due);
        let version = own.interest().version();
        if due.take_greeting() {
            let message = Message::Greeting {
                knows: peer.traffic.interest.is_known(),
                record: context.peers.own_record().to_vec(),
                version,
                prefixes: own.snapshot(),
                digest: Trailing(vec![context.peers.digest(context.me)]),
            };
            return Some((message, OnAck::Interest(version)));
        }
        if let Some((version, changes)) = due.take_changes(version) {
            let message = Message::Interest { version, changes };
            return Some((message, OnAck::Interest(version)));
        }
        let acked = peer.traffic.answers.acked();
        let message = if let Some((version, digest)) = due.take_answer() {
            Message::Answer {
                version,
                joined: context.has_joined,
                members: match digest == Some(context.peers.digest(context.me)) {
                    true => Vec::new(),
                    false => context.peers.list_for(instance, context.awake_time()),
                },
            }
        } else if let Some(since) = context.unknown_interest.aware_again(instance, acked) {
            context.unknown_interest.note_reported(instance);
            let ago_ms = context.now.saturating_sub(since).as_millis() as u64;
            Message::Missed { ago_ms }
        } else if let Some(records) = due.take_reached() {
            Message::Reached { records }
        } else if let Some(records) = due.take_done() {
            Message::Done { records }
        } else if let Some(partitions) = due.take_merged() {
            Message::Merged(partitions)
        } else if let Some(restored) = due.take_restored() {
            Message::Restored(restored)
        } else if due.take_overfull() {
            Message::Overfull
        } else if due.take_pause() {
            blocked.pause_for(instance)
        } else if let Some(it) = peer
            .traffic
            .barrier
            .take_confirmation(&peer.traffic.outgoing)
        {
            it
        } else {
            let rules = context.clients.matcher.rules();
            peer.traffic.told.take_due(rules)?
        };
        Some((message, OnAck::Other))
    }

    /// A message about a peer itself, its subscriptions or the members that it knows.
    pub(crate) fn handle_message(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
        message: Message,
    ) -> Result<(), BadMessage> {
        let peer = context.peers.get_mut(slot);
        let (instance, traffic) = (peer.instance(), &mut peer.traffic);
        match message {
            Message::Greeting {
                record,
                version,
                knows,
                prefixes,
                digest,
            } => {
                traffic.due.note_digest(digest.first().copied());
                Self::take_greeting(context, slot, record, version, knows, &prefixes);
            }
            Message::Interest { changes, .. } => {
                if changes.iter().any(|(is_added, _)| *is_added) {
                    traffic.published_before = published(&context.stats);
                }
                traffic.interest.change(slot, changes, &mut context.nodes);
            }
            Message::Missed { ago_ms } => {
                let since = context
                    .now
                    .saturating_sub(Time::from_millis(ago_ms) + TRANSIT);
                let until = traffic.published_before;
                context
                    .unknown_interest
                    .count_missed(since, until, &mut context.stats);
            }
            Message::Barrier { version } => {
                traffic.barrier.handle_request(version, &traffic.outgoing);
                context.outputs.push_back(Output::Link(instance));
            }
            Message::Flushed { version } => traffic.barrier.handle_confirmation(version),
            Message::AskSwitched { number, ring } => {
                traffic.questions.handle_question(number, ring);
                context.outputs.push_back(Output::Link(instance));
            }
            Message::Switched { number } => {
                traffic.questions.handle_answer(number);
                in_flight.handle_switched(context);
            }
            Message::Answer {
                version,
                joined,
                members,
            } => self.take_answer(context, in_flight, slot, version, joined, members),
            _ => return Err(BadMessage::Direction),
        }
        Ok(())
    }

    fn take_answer(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
        version: u64,
        joined: bool,
        members: Vec<KnownMember>,
    ) {
        let now = context.awake_time();
        let peer = context.peers.get_mut(slot);
        peer.traffic.answers.handle_answer(version, joined);
        for member in members {
            let instance = member.instance;
            let has_left = context.mesh.state_of(instance).standing() == Standing::Left;
            let is_known = instance == context.me || context.peers.find(instance).is_some();
            // The previous release can have members that this one cannot link to.
            let is_refused = |it: Member| !it.supports_any((OLDEST, PROTOCOL));
            if has_left || is_known || Member::decode(&member.record).is_ok_and(is_refused) {
                continue;
            }
            let slot = self.meet(context, in_flight, instance);
            let (peer, record) = (context.peers.get_mut(slot), Bytes::from(member.record));
            peer.handle_record(record.clone());
            let silent = Time::from_millis(member.silent_ms.into());
            peer.note_progress(now.before(silent).unwrap_or_default());
            context.outputs.push_back(Output::Learned(record));
        }
        self.joining.check_answers(context);
    }

    /// A peer sends all its subscriptions, and says whether it `knows` those of this node.
    fn take_greeting(
        context: &mut Context,
        slot: Slot,
        record: Vec<u8>,
        version: u64,
        knows: bool,
        prefixes: &[Vec<u8>],
    ) {
        let peer = context.peers.get_mut(slot);
        let (instance, standing) = (peer.instance(), peer.state().standing());
        if standing == Standing::Unknown && peer.is_listed() && !record.is_empty() {
            let record = Bytes::from(record);
            peer.handle_record(record.clone());
            context.outputs.push_back(Output::Learned(record));
        }
        let traffic = &mut peer.traffic;
        let known = traffic.interest.prefixes();
        if prefixes.iter().any(|it| !known.contains(&it[..])) {
            traffic.published_before = published(&context.stats);
        }
        traffic.interest.replace(slot, prefixes, &mut context.nodes);
        traffic.answers.handle_greeting();
        traffic.due.queue_answer(version);
        if !knows {
            traffic.due.queue_greeting();
        }
        context.lacks_rules = false;
        context.refresh.handle_session(instance, &context.ring);
        context.catching_up.handle_session(instance);
        context.outputs.push_back(Output::Link(instance));
    }
}
