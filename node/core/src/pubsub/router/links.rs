//! The router's inputs from links: a link comes up or goes down, or carries a message of
//! publish/subscribe.

use std::rc::Rc;

use super::Router;
use crate::mesh::{Instance, Standing, Time};
use crate::output::Output;
use crate::peers::{Ack, Arrival, Sessions, Slot};
use crate::pubsub::publish::origin::Waiting;
use crate::pubsub::remote::members::Members;
use crate::pubsub::remote::outgoing::OnAck;
use crate::pubsub::subscribers::receiver::Receiver;
use crate::wire::pubsub::Message;
use crate::wire::{BadMessage, Batch, Carried, Stamp};

impl Router {
    /// The link that this node dialed is up.
    pub fn handle_link_up(&mut self, sessions: &mut Sessions, peer: Instance, now: Time) {
        let context = self.context.at(now);
        let in_flight = &mut self.origin.in_flight;
        let slot = self.members.get_or_add(sessions, context, in_flight, peer);
        let awake = context.awake_time();
        sessions.get_mut(slot).handle_link_up(awake);
        context.peers.update(sessions, slot);
        self.members.revive(sessions, context, in_flight, slot);
        context.outputs.push_back(Output::Link(peer));
        in_flight.revise_all(context);
        self.propagate();
    }

    /// The link that this node dialed is down.
    pub fn handle_link_down(&mut self, sessions: &mut Sessions, peer: Instance, now: Time) {
        let context = self.context.at(now);
        if let Some(slot) = context.peers.find(peer) {
            self.members.forget_if_unused(sessions, context, slot);
        }
    }

    /// The address of a peer refuses connections: its process has probably ended.
    pub fn handle_refused(&mut self, sessions: &mut Sessions, peer: Instance, now: Time) {
        let context = self.context.at(now);
        let in_flight = &mut self.origin.in_flight;
        if let Some(slot) = context.peers.find(peer) {
            self.named.touch();
            self.members.review(sessions, context, in_flight, slot);
            self.propagate();
        }
    }

    /// A peer's link to this node is up.
    pub fn handle_accepted(&mut self, sessions: &mut Sessions, peer: Instance, now: Time) {
        let context = self.context.at(now);
        let in_flight = &mut self.origin.in_flight;
        let slot = self.members.get_or_add(sessions, context, in_flight, peer);
        if context.peers.get_mut(slot).state().standing() != Standing::Unreachable {
            self.members.revive(sessions, context, in_flight, slot);
        }
        sessions.handle_accepted(slot);
        self.receiver.remember(peer);
        self.propagate();
    }

    /// A peer's link to this node is down.
    pub fn handle_accepted_closed(&mut self, sessions: &mut Sessions, peer: Instance) {
        let context = &mut self.context;
        if let Some(slot) = context.peers.find(peer) {
            self.members.forget_if_unused(sessions, context, slot);
        }
    }

    /// Handles a peer's answer to a ping, which proves that the peer reads its link. The answer
    /// counts as progress of the session to that peer, or begins a new session if the last one has
    /// ended.
    pub fn handle_link_alive(&mut self, sessions: &mut Sessions, peer: Instance, now: Time) {
        let context = self.context.at(now);
        let in_flight = &mut self.origin.in_flight;
        if let Some(slot) = context.peers.find(peer) {
            let awake = context.awake_time();
            sessions.get_mut(slot).note_progress(awake);
            self.members.revive(sessions, context, in_flight, slot);
            self.propagate();
        }
    }

    /// The next message of publish/subscribe for the link to a peer.
    pub fn take_message(&mut self, sessions: &mut Sessions, peer: Instance) -> Option<Rc<Carried>> {
        let slot = self.context.peers.find(peer)?;
        let state = self.context.peers.get_mut(slot);
        if !state.is_linked() {
            return None;
        }

        let own = &mut self.subscriptions;
        let blocked = &self.receiver.blocked;
        let context = &mut self.context;
        let next = Members::next_due(sessions, context, own, blocked, slot);
        let hand_off = self.origin.in_flight.hand_off();
        let next = next.or_else(|| Some((hand_off.next_due(context, slot)?, OnAck::Other)));
        let mut clients = || self.named.next_due(context, peer);
        let next = next.or_else(|| Some((clients()?, OnAck::Other)));
        let state = self.context.peers.get_mut(slot);
        let now = self.context.now;
        let next = next.or_else(|| state.traffic.outgoing.take(now));
        let (message, on_ack) = next.or_else(|| {
            let version = if self.context.clients.is_withdrawn() {
                self.subscriptions.interest().version()
            } else {
                self.context.flush?
            };
            Some((state.traffic.flush.take_request(version)?, OnAck::Other))
        })?;

        let is_awaited = on_ack.is_awaited() || self.context.mesh.is_draining();
        let session = sessions.get_mut(slot);
        state.traffic.await_ack(session.next_number(), on_ack);
        session.number(Carried::PubSub(message), is_awaited, now)
    }

    /// Notes which published messages are queued for a peer now. The peer has sent a barrier, and
    /// this node may answer it only after these messages.
    pub(crate) fn note_barrier(&mut self, peer: Instance) {
        if let Some(peer) = self.context.peers.by_instance_mut(peer) {
            peer.traffic.outgoing.note_barrier();
        }
    }

    /// Whether the link to a peer has taken all messages that were queued at the last call of
    /// `note_barrier`.
    pub(crate) fn may_answer_barrier(&self, peer: Instance) -> bool {
        let peer = self.context.peers.by_instance(peer);
        peer.is_none_or(|remote| {
            remote.traffic.outgoing.may_answer_barrier() && !remote.traffic.due.has_subscriptions()
        })
    }

    /// Handles a peer's ack of session messages. The published messages among them no longer wait
    /// for that peer, which can resume their publishers. The subscriptions among them now count as
    /// known to the peer.
    pub fn handle_ack(&mut self, sessions: &Sessions, ack: &Ack, now: Time) {
        let context = self.context.at(now);
        let slot = ack.slot;
        context.peers.update(sessions, slot);
        if ack.has_returned {
            self.named.touch();
        }

        while let Some((on_ack, put_off)) = context.peers.get_mut(slot).traffic.take_acked(ack) {
            let peer = context.peers.get_mut(slot);
            let from = peer.instance();
            match on_ack {
                OnAck::Other => {}
                OnAck::Interest(version) => {
                    peer.traffic.answers.handle_acked(version);
                    let missed_since = context.unknown_interest.aware_again(from, Some(version));
                    if missed_since.is_some() {
                        context.outputs.push_back(Output::Link(from));
                    }
                    self.subscriptions.check_ready(context);
                }
                OnAck::Published(mut tally) => {
                    tally.put_off = put_off;
                    context.stats.acked_messages += tally.messages;
                    context.stats.unacked_messages -= tally.messages;
                    context.stats.unacked_bytes -= tally.bytes;
                    if peer.traffic.handle_acked(&tally, now) {
                        context.outputs.push_back(Output::Link(from));
                    }
                    self.origin.in_flight.release_batch(context, tally);
                }
            }
        }

        self.propagate();
    }

    /// Notes that a peer is alive, because a message of any pattern is arriving from it. Returns
    /// the peer's index in the table of peers, or `None` if the peer is unknown.
    pub fn handle_sign_of_life(
        &mut self,
        sessions: &mut Sessions,
        from: Instance,
        now: Time,
    ) -> Option<Slot> {
        let context = self.context.at(now);
        let in_flight = &mut self.origin.in_flight;
        let slot = context.peers.find(from)?;
        // If the session to the peer has ended, begin a new one, but only while this node's
        // outgoing link to the peer is up. A peer that can dial but cannot be dialed would
        // otherwise get one session after another, and each would time out.
        if context.peers.get_mut(slot).state().is_up() {
            self.members.revive(sessions, context, in_flight, slot);
        }
        let awake = context.awake_time();
        if sessions.get_mut(slot).note_received(awake) {
            self.named.touch();
        }
        context.peers.update(sessions, slot);
        Some(slot)
    }

    /// Handles an event in the session from a peer: the session has begun or resumed, or a message
    /// has arrived. Messages of other patterns than publish/subscribe are ignored.
    pub fn handle_arrival(
        &mut self,
        sessions: &mut Sessions,
        from: Instance,
        slot: Slot,
        arrival: Arrival,
    ) -> Result<(), BadMessage> {
        let mut handled = Ok(());
        match arrival {
            Arrival::Resumed => return handled,
            Arrival::Duplicate => {
                self.context.stats.duplicate_records += 1;
                return handled;
            }
            Arrival::Began => self.handle_new_session(from, slot),
            Arrival::Whole(Carried::PubSub(message)) => {
                handled = self.dispatch(sessions, from, slot, message)
            }
            Arrival::Part | Arrival::Whole(_) => {}
        }
        self.propagate();
        handled
    }

    /// Passes a peer's pub/sub message to the part of the router that handles its kind.
    fn dispatch(
        &mut self,
        sessions: &mut Sessions,
        from: Instance,
        slot: Slot,
        message: Message,
    ) -> Result<(), BadMessage> {
        let context = &mut self.context;
        let in_flight = &mut self.origin.in_flight;
        match message {
            Message::Publish(batch, stamps) => {
                let now = context.now;
                return self.handle_forwarded_batch(
                    sessions,
                    batch.with_origin(from),
                    stamps.0,
                    now,
                );
            }
            Message::Deliver(batch, stamps) => {
                return self.receiver.handle_batch(context, &batch, &stamps);
            }
            Message::Page(page) => return self.receiver.handle_page(context, from, &page),
            Message::Gap(gap) => Receiver::handle_gap(context, &gap),
            Message::Merged(partitions) => context.refresh.schedule_reread(partitions.iter()),
            Message::Restored(restored) => context.refresh.handle_restored(&restored),
            Message::Done { records } => {
                for record in records.iter() {
                    in_flight.prefetch(record.stream);
                }
                for record in records {
                    in_flight.finish(context, record);
                }
            }
            Message::Reached { records } => {
                for record in records {
                    in_flight.handle_reached(context, from, record);
                }
            }
            Message::Overfull => in_flight.handle_overfull(),
            Message::Pause {
                publishers,
                is_full,
            } => Members::handle_pause(context, slot, publishers, is_full),
            Message::Pace { pace, policies } => {
                let peer = context.peers.get_mut(slot);
                peer.traffic.reports.handle(pace, policies);
            }
            Message::Clients(states) => self.named.handle_message(context, from, states),
            other => {
                self.named.handle_interest(&other);
                return self
                    .members
                    .handle_message(sessions, context, in_flight, slot, other);
            }
        }

        Ok(())
    }

    /// Handles the start of a new session from a peer. Sends the peer again the notices, questions
    /// and unfinished messages that it may have forgotten when its previous session ended.
    fn handle_new_session(&mut self, from: Instance, slot: Slot) {
        let peer = self.context.peers.get_mut(slot);
        // Tell the peer again which of its publishers must wait for full subscriber queues here.
        // The peer has resumed those publishers when its previous session ended.
        peer.traffic.due.queue_pause();
        peer.traffic.reports.repeat();
        peer.traffic.flush.repeat();
        peer.traffic.questions.repeat();
        self.context.outputs.push_back(Output::Link(from));
        self.origin.in_flight.resend_to(from);
    }

    /// Handles a batch that an origin has sent here because this node owns its topics. After a
    /// pause, the batch is held back until this node has learned the current subscriptions.
    fn handle_forwarded_batch(
        &mut self,
        sessions: &mut Sessions,
        batch: Batch,
        stamps: Vec<Stamp>,
        now: Time,
    ) -> Result<(), BadMessage> {
        if self.context.has_stood_still() {
            self.handle_timeout(sessions, now);
        }
        if self.members.joining.is_paused() {
            self.origin.hold(Waiting::Forwarded(batch, stamps));
            return Ok(());
        }
        let context = &mut self.context;
        let in_flight = &mut self.origin.in_flight;
        let receiver = &mut self.receiver;
        self.owner
            .handle_batch(context, receiver, in_flight, &batch, &stamps)
    }
}
