//! The members of the mesh, and what they report to each other about themselves and their
//! subscriptions.
//!
//! A starting node greets every member that it learns about. Each answers with its subscriptions
//! and the members that it knows. When all have answered, every member knows the new node's
//! subscriptions, and it knows theirs.

mod messages;

use std::collections::BTreeSet;

use super::joining::Joining;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Topology};
use crate::output::{Inner, Output};
use crate::peers::{STALLED_AFTER, Sessions, Slot};
use crate::pubsub::context::Context;
use crate::pubsub::interest::absent::Orphan;
use crate::pubsub::publish::in_flight::InFlight;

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
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        topology: Topology,
    ) {
        for alive in &topology.peers {
            let is_new = context.peers.find(alive.instance).is_none();
            let slot = self.meet(sessions, context, in_flight, alive.instance);
            let known = sessions.get_mut(slot);
            known.handle_record(alive.record.clone());
            if is_new && self.dead.contains(&alive.instance) {
                known.note_revived();
            }
        }
        let dead = BTreeSet::from_iter(topology.dead.iter().copied());
        // Inherit the groups of dead peers at once: a node that joins now cannot learn the groups
        // from those peers.
        for peer in dead
            .difference(&self.dead)
            .filter_map(|it| context.peers.by_instance(*it))
        {
            self.orphaned_groups.extend(peer.traffic.interest.groups());
        }
        self.dead = dead;
        let before = std::mem::replace(&mut context.ring, topology.ring);
        in_flight.handle_ring(context, &before);
        sessions.set_own_record(topology.record);
        context
            .unknown_interest
            .handle_topology(&context.mesh, &context.peers);
        for slot in context.peers.slots() {
            Self::continue_without_dead(context, in_flight, slot);
            self.review(sessions, context, in_flight, slot);
        }
        in_flight.revise_all(context);
        self.joining.check_answers(context);
    }

    /// The slot of a process. A new process becomes a member and is greeted.
    pub(crate) fn meet(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        instance: Instance,
    ) -> Slot {
        context.peers.find(instance).unwrap_or_else(|| {
            let slot = sessions.add(instance, &context.mesh, context.now);
            context.peers.add(sessions, slot);
            self.begin_session(sessions, context, in_flight, slot);
            slot
        })
    }

    /// A peer is alive. If it has no session, a new one begins.
    pub(crate) fn revive(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
    ) {
        if sessions.get_mut(slot).may_return() {
            self.begin_session(sessions, context, in_flight, slot);
        }
    }

    fn begin_session(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
    ) {
        sessions.begin_session(slot, context.awake_time());
        context.peers.update(sessions, slot);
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
    pub(crate) fn review(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
    ) {
        let peer = sessions.get_mut(slot);
        if peer.has_certainly_ended() && peer.is_member() {
            self.end_session(sessions, context, in_flight, slot);
        }
        self.forget_if_unused(sessions, context, slot);
    }

    /// Forgets a process without a session and a link, unless gossip considers it alive.
    pub(crate) fn forget_if_unused(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        slot: Slot,
    ) {
        if sessions.get(slot).is_some_and(|it| !it.is_needed()) {
            self.unindex(context, slot);
            sessions.forget(slot);
            context.peers.forget(sessions, slot);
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
    fn end_session(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
    ) {
        let peer = sessions.get_mut(slot);
        let (has_ended, unacked) = (peer.has_certainly_ended(), peer.end_session());
        context.peers.update(sessions, slot);
        let peer = context.peers.get_mut(slot);
        let (instance, reason, lost) = (peer.instance(), peer.loss(), peer.end(unacked));
        if has_ended {
            self.unindex(context, slot);
        } else {
            // Report that this node gives up on the peer, whose clients may be alive and miss
            // messages.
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
        invariant(
            "the unacked messages are those that wait for members",
            || {
                let amounts = context
                    .peers
                    .members()
                    .map(|it| it.unacked_amount().messages);
                amounts.sum::<u64>() == context.stats.unacked_messages
            },
        );
        self.ended.push(instance);
    }

    /// Processes whose session has ended since the last call.
    pub(crate) fn take_ended(&mut self) -> Vec<Instance> {
        std::mem::take(&mut self.ended)
    }

    /// Ends sessions to peers that are gone or silent. Before that, lets publishers continue
    /// without stalled peers.
    pub(crate) fn check_sessions(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
    ) {
        let is_overfull = in_flight.take_overfull();
        for slot in context.peers.slots() {
            self.check_session(sessions, context, in_flight, slot, is_overfull);
            self.review(sessions, context, in_flight, slot);
        }
        if context.peers.members().any(|it| it.status().is_stalled) {
            in_flight.exempt(
                context,
                context.now.saturating_sub(STALLED_AFTER),
                |_, _| true,
            );
        }
    }

    fn check_session(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
        is_overfull: bool,
    ) {
        let now = context.awake_time();
        let is_idle = context.peers.get_mut(slot).traffic.outgoing.is_empty();
        let session = sessions.get_mut(slot);
        session.check(is_idle, now);
        let is_silent = session.liveness().is_silent(now) || session.is_dead_again();
        context.peers.update(sessions, slot);
        let peer = context.peers.get_mut(slot);
        if !peer.is_member() {
            return;
        }
        let (is_dead, is_stalled) = (!peer.state().is_awaited(), peer.status().is_stalled);
        let has_messages = || peer.unacked_amount().messages > 0;
        let delays_drain = context.clients.is_withdrawn() && has_messages();
        let is_in_the_way = is_dead && is_overfull && has_messages()
            || is_stalled && (!context.exempt(slot) || delays_drain);
        // End the session if it has timed out. End it earlier if the peer is reported dead and its
        // unacked messages hold up publishers or a drain.
        if is_silent || is_dead && is_in_the_way {
            self.end_session(sessions, context, in_flight, slot);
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
}
