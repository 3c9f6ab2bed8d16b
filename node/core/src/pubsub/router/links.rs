//! How the core handles links: their beginning and end, and the messages that they carry.

use std::rc::Rc;

use super::Router;
use crate::mesh::{Instance, Mesh, Standing, Time};
use crate::output::Output;
use crate::peers::{ASKING_PROTOCOL, Arrival, Slot, Urgency};
use crate::pubsub::publish::origin::Waiting;
use crate::pubsub::remote::members::Members;
use crate::pubsub::remote::outgoing::OnAck;
use crate::pubsub::subscribers::receiver::Receiver;
use crate::stats::Amount;
use crate::wire::pubsub::Message;
use crate::wire::{BadMessage, Batch, Carried, DIRECT};

impl Router {
    /// The link that this node dialed is up.
    pub fn handle_link_up(&mut self, peer: Instance, now: Time) {
        let (context, in_flight) = (self.context.at(now), &mut self.origin.in_flight);
        let slot = self.members.meet(context, in_flight, peer);
        let awake = context.awake_time();
        context.peers.get_mut(slot).handle_link_up(awake);
        self.members.revive(context, in_flight, slot);
        context.outputs.push_back(Output::Link(peer));
        in_flight.revise_all(context);
        self.propagate();
    }

    /// The link that this node dialed is down.
    pub fn handle_link_down(&mut self, peer: Instance, now: Time) {
        let context = self.context.at(now);
        if let Some(slot) = context.peers.find(peer) {
            self.members.forget_if_unused(context, slot);
        }
    }

    /// The address of a peer refuses connections: its process has probably ended.
    pub fn handle_refused(&mut self, peer: Instance, now: Time) {
        let (context, in_flight) = (self.context.at(now), &mut self.origin.in_flight);
        if let Some(slot) = context.peers.find(peer) {
            self.named.touch();
            self.members.review(context, in_flight, slot);
            self.propagate();
        }
    }

    /// A peer's link to this node is up.
    pub fn handle_accepted(&mut self, peer: Instance, now: Time) {
        let (context, in_flight) = (self.context.at(now), &mut self.origin.in_flight);
        let slot = self.members.meet(context, in_flight, peer);
        if context.peers.get_mut(slot).state().standing() != Standing::Unreachable {
            self.members.revive(context, in_flight, slot);
        }
        context.peers.handle_accepted(slot);
        self.receiver.remember(peer);
        self.propagate();
    }

    /// A peer's link to this node is down.
    pub fn handle_accepted_closed(&mut self, peer: Instance) {
        let context = &mut self.context;
        if let Some(slot) = context.peers.find(peer) {
            self.members.forget_if_unused(context, slot);
        }
    }

    /// The link to a peer accepts bytes. So the peer is alive, even if one message takes long.
    pub fn handle_progress(&mut self, peer: Instance, now: Time) {
        if let Some(peer) = self.context.peers.by_instance_mut(peer) {
            peer.note_progress(self.context.mesh.awake_time(now));
        }
    }

    /// A peer has answered a ping: it reads the link.
    pub fn handle_link_alive(&mut self, peer: Instance, now: Time) {
        let (context, in_flight) = (self.context.at(now), &mut self.origin.in_flight);
        if let Some(slot) = context.peers.find(peer) {
            let awake = context.awake_time();
            context.peers.get_mut(slot).note_progress(awake);
            self.members.revive(context, in_flight, slot);
            self.propagate();
        }
    }

    /// Requests, replies or tasks were given to the link to a peer.
    pub fn handle_given(&mut self, peer: Instance, given: Amount) {
        if let Some(peer) = self.context.peers.by_instance_mut(peer) {
            peer.count_given(given.messages, given.bytes);
        }
    }

    /// The next message that a link has to carry before new ones: what a new link repeats, and
    /// requests for acks.
    pub fn take_resend(&mut self, peer: Instance) -> Option<Rc<Carried>> {
        let peer = self.context.peers.by_instance_mut(peer)?;
        peer.take_resend(self.context.now)
    }

    /// Adds a message of the request or queue core to the session to a peer, to be sent now.
    pub fn number(&mut self, peer: Instance, message: Carried) -> Option<Rc<Carried>> {
        let is_awaited = self.context.mesh.is_draining();
        let peer = self.context.peers.by_instance_mut(peer)?;
        peer.number(message, OnAck::Other, is_awaited, self.context.now)
    }

    /// Asks for the ack of the message that the link has just taken.
    pub(crate) fn ask_for_ack(&mut self, peer: Instance) {
        if let Some(peer) = self.context.peers.by_instance_mut(peer) {
            peer.hurry();
        }
    }

    /// Removes unacked requests and tasks from the session to a peer, because other nodes get them.
    pub fn forget_others(&mut self, peer: Instance) {
        if let Some(peer) = self.context.peers.by_instance_mut(peer) {
            peer.forget_others();
        }
    }

    /// The next message of this core for the link to a peer.
    pub fn take_message(&mut self, peer: Instance) -> Option<Rc<Carried>> {
        let slot = self.context.peers.find(peer)?;
        let state = self.context.peers.get_mut(slot);
        if !state.is_linked() {
            return None;
        }
        let (own, blocked) = (&mut self.subscriptions, &self.receiver.blocked);
        let context = &mut self.context;
        let next = Members::next_due(context, own, blocked, slot);
        let mut clients = || self.named.next_due(context, peer);
        let next = next.or_else(|| Some((clients()?, OnAck::Other)));
        let (state, now) = (self.context.peers.get_mut(slot), self.context.now);
        let next = next.or_else(|| state.traffic.outgoing.take(now));
        let (message, on_ack) = next.or_else(|| {
            let asks = self.context.clients.is_withdrawn();
            let version = asks.then(|| self.subscriptions.interest().version());
            let version = version.or(self.context.barrier)?;
            Some((state.traffic.barrier.take_request(version)?, OnAck::Other))
        })?;
        let is_awaited = on_ack.is_awaited() || self.context.mesh.is_draining();
        state.number(Carried::Core(message), on_ack, is_awaited, now)
    }

    /// Notes which messages wait for the link to a peer now.
    pub(crate) fn begin_flush(&mut self, peer: Instance) {
        if let Some(peer) = self.context.peers.by_instance_mut(peer) {
            peer.traffic.outgoing.begin_flush();
        }
    }

    /// Whether the link has taken them.
    pub(crate) fn is_flushed(&self, peer: Instance) -> bool {
        let peer = self.context.peers.by_instance(peer);
        peer.is_none_or(|it| {
            it.traffic.outgoing.is_flushed() && !it.traffic.due.has_subscriptions()
        })
    }

    /// How soon to call [`Router::take_reply`]. [`Output::Accepted`] follows when this rises.
    pub fn reply_urgency(&self, peer: Instance) -> Urgency {
        let peer = self.context.peers.by_instance(peer);
        peer.and_then(|it| it.owed_ack()).unwrap_or_default()
    }

    /// The ack for a peer's session, if there is anything to ack. It is sent over the link that the
    /// peer dialed.
    pub fn take_reply(&mut self, peer: Instance) -> Option<Message> {
        self.context.peers.take_ack(peer, self.context.now)
    }

    /// A peer has acked a part of this node's session.
    pub fn handle_reply(
        &mut self,
        from: Instance,
        reply: Message,
        now: Time,
    ) -> Result<(), BadMessage> {
        let Message::Ack { epoch, number } = reply else {
            return Err(BadMessage::Direction);
        };
        let context = self.context.at(now);
        let awake = context.awake_time();
        let Some(peer) = context.peers.by_instance_mut(from) else {
            return Ok(());
        };
        if peer.note_received(awake) {
            self.named.touch();
        }
        for (on_ack, put_off) in peer.take_acked(epoch, number, awake) {
            match on_ack {
                OnAck::Other => {}
                OnAck::Interest(version) => {
                    if let Some(peer) = context.peers.by_instance_mut(from) {
                        peer.traffic.answers.handle_acked(version);
                    }
                    if context
                        .unknown_interest
                        .aware_again(from, Some(version))
                        .is_some()
                    {
                        context.outputs.push_back(Output::Link(from));
                    }
                    self.subscriptions.check_ready(context);
                }
                OnAck::Published(mut tally) => {
                    tally.put_off = put_off;
                    context.stats.acked_messages += tally.messages;
                    context.stats.unacked_messages -= tally.messages;
                    context.stats.unacked_bytes -= tally.bytes;
                    if let Some(peer) = context.peers.by_instance_mut(from)
                        && peer.traffic.handle_acked(&tally, now)
                    {
                        context.outputs.push_back(Output::Link(from));
                    }
                    self.origin.in_flight.release_batch(context, tally);
                }
            }
        }
        self.propagate();
        Ok(())
    }

    /// A message arrived over the link that a peer dialed. Returns it if it is for another core.
    pub fn handle_message(
        &mut self,
        from: Instance,
        message: Carried,
        now: Time,
    ) -> Result<Option<Carried>, BadMessage> {
        let (context, in_flight) = (self.context.at(now), &mut self.origin.in_flight);
        let Some(slot) = context.peers.find(from) else {
            return Ok(None);
        };
        // A peer that can only dial out would get one session after the other, and ack none.
        if context.peers.get_mut(slot).state().is_up() {
            self.members.revive(context, in_flight, slot);
        }
        let awake = context.awake_time();
        if context.peers.get_mut(slot).note_received(awake) {
            self.named.touch();
        }
        let arrival = context.peers.receive(slot, message)?;
        let urgency = urgency_of(&arrival, from, &context.mesh);
        if context.peers.get_mut(slot).schedule_ack(urgency, now) {
            context.outputs.push_back(Output::Accepted(from));
        }
        let handled = match arrival {
            Arrival::Began => {
                self.handle_new_session(from, slot);
                Ok(())
            }
            Arrival::Resumed => return Ok(None),
            Arrival::Duplicate => {
                context.stats.duplicate_records += 1;
                return Ok(None);
            }
            Arrival::Part => Ok(()),
            Arrival::Whole(
                it @ Carried::Core(
                    Message::Rules(..)
                    | Message::Absent(_)
                    | Message::Partners(_)
                    | Message::CatchUp { .. }
                    | Message::CaughtUp { .. }
                    | Message::Disk(_)
                    | Message::DiskWithPauses { .. }
                    | Message::DiskNews(_),
                ),
            ) => {
                return Ok(Some(it));
            }
            Arrival::Whole(Carried::Core(message)) => self.dispatch(from, slot, message),
            Arrival::Whole(other) => return Ok(Some(other)),
        };
        self.propagate();
        handled.map(|()| None)
    }

    fn dispatch(&mut self, from: Instance, slot: Slot, message: Message) -> Result<(), BadMessage> {
        let (context, in_flight) = (&mut self.context, &mut self.origin.in_flight);
        match message {
            Message::Publish(batch, stamps) => {
                let now = context.now;
                return self.handle_given_batch(batch.with_origin(from), stamps.0, now);
            }
            Message::Deliver(batch, stamps) => {
                return self.receiver.handle_batch(context, &batch, &stamps);
            }
            Message::Page(page) => return self.receiver.handle_page(context, from, &page),
            Message::Gap(gap) => Receiver::handle_gap(context, &gap),
            Message::Merged(partitions) => context.refresh.doubt(partitions.iter()),
            Message::Done { records } => {
                for (partition, last, receivers) in records {
                    in_flight.finish(context, partition, last, receivers);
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
                peer.traffic.told.handle(pace, policies);
            }
            Message::Clients(states) => self.named.handle_message(context, from, states),
            other => {
                self.named.handle_interest(&other);
                return self.members.handle_message(context, in_flight, slot, other);
            }
        }
        Ok(())
    }

    /// A peer has begun a new session to this node.
    fn handle_new_session(&mut self, from: Instance, slot: Slot) {
        let peer = self.context.peers.get_mut(slot);
        // It has resumed its publishers when it ended the last session.
        peer.traffic.due.queue_pause();
        peer.traffic.told.repeat();
        peer.traffic.barrier.repeat();
        self.context.outputs.push_back(Output::Link(from));
        self.origin.in_flight.give_again(from);
    }

    /// An origin has sent messages to this node, as the owner of their topics.
    fn handle_given_batch(
        &mut self,
        batch: Batch,
        stamps: Vec<u64>,
        now: Time,
    ) -> Result<(), BadMessage> {
        if self.context.has_stood_still() {
            self.handle_timeout(now);
        }
        if self.members.joining.is_paused() {
            self.origin.hold(Waiting::Given(batch, stamps));
            return Ok(());
        }
        let (context, in_flight) = (&mut self.context, &mut self.origin.in_flight);
        let receiver = &mut self.receiver;
        self.owner
            .handle_batch(context, receiver, in_flight, &batch, &stamps)
    }
}

/// How soon a message must be acked.
fn urgency_of(arrival: &Arrival, from: Instance, mesh: &Mesh) -> Urgency {
    match arrival {
        Arrival::Began | Arrival::Resumed => Urgency::Now,
        // An owner does not know the budgets that wait for these at their origin.
        Arrival::Whole(Carried::Core(Message::Deliver(batch, _)))
            if batch.headers.iter().any(|it| it.partition != DIRECT) =>
        {
            Urgency::Soon
        }
        _ if mesh.is_draining() || !mesh.supports(from, ASKING_PROTOCOL) => Urgency::Soon,
        _ => Urgency::Never,
    }
}
