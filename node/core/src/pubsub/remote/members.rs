//! The members of the mesh, and what they report to each other about themselves and their
//! subscriptions.
//!
//! A starting node greets every member that it learns about. Each answers with its subscriptions
//! and the members that it knows. When all have answered, every member knows the new node's
//! subscriptions, and it knows theirs.

mod messages;

use std::collections::BTreeSet;

use super::Pause;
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
/// Invariant: published messages are matched against the subscriptions of every member. When a
/// session ends, its unacked published messages are counted as dropped, and no publisher waits for
/// that peer any longer.
#[derive(Debug, Default)]
pub(crate) struct Members {
    pub(crate) joining: Joining,
    /// Processes whose session has ended since [`Members::take_ended`].
    ended: Vec<Instance>,
    /// The processes that gossip has last reported as dead.
    dead: BTreeSet<Instance>,
    /// The groups that dead or departed peers had subscribed for, and that this node has yet to add
    /// to its own subscriptions.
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
            let slot = self.get_or_add(sessions, context, in_flight, alive.instance);
            let known = sessions.get_mut(slot);
            known.handle_record(alive.record.clone());
            if is_new && self.dead.contains(&alive.instance) {
                known.note_revived();
            }
        }

        let dead: BTreeSet<_> = topology.dead.iter().copied().collect();
        // Take over the groups of newly dead peers now, before their sessions end. A node that
        // joins cannot learn the groups from dead peers, so this node must announce them.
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

    /// Returns the index of a process in the peer table. If the process is new, adds it, begins a
    /// session to it, and greets it.
    pub(crate) fn get_or_add(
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

    /// Handles a sign of life from a peer: begins a new session to it, unless it has one or has
    /// left the mesh.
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

    /// Ends the session to a peer whose process has certainly ended, and forgets the peer if it is
    /// no longer needed. A death reported by gossip may be wrong, so it only counts if the peer's
    /// address refuses connections.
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

    /// Forgets a peer that has neither a session nor a link, unless gossip considers it alive.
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

    /// Removes a group that an operator has deleted from the subscriptions of all dead peers, which
    /// cannot unsubscribe themselves.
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

    /// Takes the groups of the peers that have died or left since the last call, so that this node
    /// can add them to its own subscriptions.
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
        let has_ended = peer.has_certainly_ended();
        let unacked = peer.end_session();
        context.peers.update(sessions, slot);

        let peer = context.peers.get_mut(slot);
        let instance = peer.instance();
        let reason = peer.loss();
        let lost = peer.end(unacked);
        if has_ended {
            self.unindex(context, slot);
        } else {
            // Tell the driver that this node has given up on a peer that may still be running,
            // because that peer's subscribers now miss messages.
            context.outputs.push_back(Output::PassedOver(instance));
        }

        for (body, tally) in lost {
            context.count_lost(&body, &tally, reason);
            for flight in &tally.flights {
                flight.lose(reason);
            }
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

    /// Ends the sessions to peers that are gone or have accepted nothing for too long. For peers
    /// that are only stalled, exempts their unacked messages from the publishers' budgets.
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

    /// Ends a member's session if it has timed out, or if the member is dead and holds up
    /// publishers or a drain. Exempts the messages for a stalled member from their publishers'
    /// budgets.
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

        let is_dead = !peer.state().is_awaited();
        let is_stalled = peer.status().is_stalled;
        let has_messages = || peer.unacked_amount().messages > 0;
        let delays_drain = context.clients.is_withdrawn() && has_messages();
        let mut is_blocking = is_dead && is_overfull && has_messages();
        if !is_blocking && is_stalled {
            let is_all_exempt = context.exempt(slot);
            is_blocking = !is_all_exempt || delays_drain;
        }
        // End the session if it has timed out. End it earlier if the peer is reported dead and its
        // unacked messages hold up publishers or a drain.
        if is_silent || (is_dead && is_blocking) {
            self.end_session(sessions, context, in_flight, slot);
        } else {
            Self::apply_pause(context, slot);
        }
    }

    /// If the peer counts as dead, lets publishers continue and get their acks without it. If it is
    /// alive, restores those of its groups that were deleted while it counted as dead.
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

    /// Handles a peer's request to pause this node's publishers `ids`, because its subscribers'
    /// queues are full. `is_full` says that those queues are far over their limits.
    pub(crate) fn handle_pause(context: &mut Context, slot: Slot, ids: Vec<u32>, is_full: bool) {
        let peer = context.peers.get_mut(slot);
        // Pause the publishers only if the peer still has a session, so that none waits for a
        // process that has left.
        if peer.is_member() {
            let publishers = ids.into_iter().map(ClientId).collect();
            peer.traffic.pause = Pause {
                publishers,
                is_full,
            };
            Self::apply_pause(context, slot);
        }
    }

    fn apply_pause(context: &mut Context, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        let pause = if peer.state().is_absent() {
            Pause::default()
        } else {
            peer.traffic.pause.clone()
        };
        context.hold_publishers(slot, pause.publishers, pause.is_full);
    }
}
