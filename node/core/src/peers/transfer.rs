//! Sends, receives and acks the messages of all patterns.

use std::collections::VecDeque;
use std::rc::Rc;

use super::{Arrival, Peer, Sessions, Slot, Urgency};
use crate::mesh::{Awake, Instance, Mesh, Time};
use crate::output::Output;
use crate::stats::Amount;
use crate::wire::pubsub::Message;
use crate::wire::{BadMessage, Carried, SessionSeq, StreamId, sessions};

/// Describes which messages a peer's ack has removed from this node's session to that peer.
#[derive(Debug)]
pub struct Ack {
    pub(crate) slot: Slot,
    /// Whether this ack ends a silence of the peer of at least `RETURN_AFTER_SILENCE`.
    pub(crate) has_returned: bool,
    /// The sequence number, in the session, of the first message that this ack newly covers.
    first: SessionSeq,
    /// For each message that this ack covers, the time between sending it and asking the peer for
    /// an ack.
    put_off: Vec<Time>,
}

impl Ack {
    /// The time between sending the message with this sequence number and asking the peer for an
    /// ack. Returns `None` if this ack does not cover the message.
    pub(crate) fn put_off(&self, number: SessionSeq) -> Option<Time> {
        self.put_off
            .get(number.since(self.first)? as usize)
            .copied()
    }
}

impl Sessions {
    /// Takes the next message that must go to a peer before any new one. That is the opening
    /// message of a new link, a resend of an unacked message, or a request for an ack.
    pub fn take_resend(&mut self, peer: Instance, now: Time) -> Option<Rc<Carried>> {
        self.by_instance_mut(peer)?.take_resend(now)
    }

    /// Adds a message to the session to a peer, and returns it for the link to send now. Returns
    /// `None` if the peer has no session or no link.
    pub(crate) fn number(
        &mut self,
        peer: Instance,
        message: Carried,
        mesh: &Mesh,
        now: Time,
    ) -> Option<Rc<Carried>> {
        let peer = self.by_instance_mut(peer)?;
        peer.number(message, mesh.is_draining(), now)
    }

    /// Schedules a request that a peer ack all messages sent so far. This does not wake the link,
    /// so call it right after the link has taken a message.
    pub(crate) fn ask_for_ack(&mut self, peer: Instance) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.request_ack();
        }
    }

    /// Asks all members to ack the messages that they have received.
    pub fn ask_for_acks(&mut self, outputs: &mut VecDeque<Output>) {
        for peer in self.iter_mut() {
            if peer.request_ack() {
                outputs.push_back(Output::Link(peer.instance()));
            }
        }
    }

    /// Asks peers for overdue acks. Also frees memory: copies unacked messages out of large read
    /// buffers, and drops unused buffers for reassembling messages.
    pub(crate) fn handle_tick(&mut self, outputs: &mut VecDeque<Output>, now: Time) {
        for peer in self.iter_mut() {
            peer.compact();
            if peer.request_ack_if_late(now) {
                outputs.push_back(Output::Link(peer.instance()));
            }
        }
        self.pool.expire(now);
    }

    /// Handles a peer's ack, and removes the messages that it covers from the session. Any other
    /// `message` is an error, because only acks may arrive on the link that this node dialed.
    /// Returns `None` if the peer is unknown.
    pub fn handle_ack(
        &mut self,
        from: Instance,
        message: &Carried,
        mesh: &Mesh,
        now: Time,
    ) -> Result<Option<Ack>, BadMessage> {
        let &Carried::Session(sessions::Message::Ack { epoch, number }) = message else {
            return Err(BadMessage::Direction);
        };
        let Some(slot) = self.find(from) else {
            return Ok(None);
        };

        let peer = self.get_mut(slot);
        let now = mesh.awake_time(now);
        let has_returned = peer.note_received(now);
        let (first, put_off) = peer.take_acked(epoch, number, now);

        Ok(Some(Ack {
            slot,
            has_returned,
            first,
            put_off,
        }))
    }

    /// How soon the driver must send an ack to a peer. [`Output::Accepted`] tells the driver
    /// whenever the ack becomes more urgent.
    pub fn reply_urgency(&self, peer: Instance) -> Urgency {
        self.by_instance(peer)
            .and_then(Peer::pending_ack_urgency)
            .unwrap_or_default()
    }

    /// Discards the unacked messages of services, queues and last values for a peer, because other
    /// nodes take over that peer's work. Published messages stay in the session.
    pub(crate) fn discard_requests_and_copies(&mut self, peer: Instance) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.discard_requests_and_copies();
        }
    }

    /// Restarts the timeout of the session to a peer, because bytes could be written to its link.
    /// So the session does not end while one large message takes long to send.
    pub(crate) fn note_progress(&mut self, peer: Instance, now: Awake) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.note_progress(now);
        }
    }

    /// Adds requests, replies or tasks to the statistics of what this node has sent to a peer.
    pub(crate) fn count_given(&mut self, peer: Instance, given: Amount) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.count_given(given.messages, given.bytes);
        }
    }

    /// Processes a message from the peer at index `slot`, and schedules its ack. The result says
    /// whether the message is new and complete.
    pub fn receive(
        &mut self,
        slot: Slot,
        message: Carried,
        mesh: &Mesh,
        outputs: &mut VecDeque<Output>,
        now: Time,
    ) -> Result<Arrival, BadMessage> {
        let arrival = self.accept(slot, message)?;
        let peer = self.get_mut(slot);
        if peer.schedule_ack(urgency_of(&arrival, mesh), now) {
            outputs.push_back(Output::Accepted(peer.instance()));
        }
        Ok(arrival)
    }

    /// Takes the ack for the messages received from a peer, or `None` if all are acked. The caller
    /// must send it over the link that the peer dialed.
    pub fn take_ack(&mut self, peer: Instance, now: Time) -> Option<sessions::Message> {
        let was_pending = self.by_instance_mut(peer)?.take_pending_ack(now);
        if !was_pending {
            return None;
        }

        let (epoch, number) = self.accepted_from(peer);
        Some(sessions::Message::Ack { epoch, number })
    }
}

/// How soon this node must ack a message that has just arrived from a peer.
fn urgency_of(arrival: &Arrival, mesh: &Mesh) -> Urgency {
    match arrival {
        Arrival::Began | Arrival::Resumed => Urgency::Now,
        // Ack messages from a topic's owner soon, even if the owner has not asked. Their publisher
        // may be waiting for an ack at another node, and the owner cannot know that.
        Arrival::Whole(Carried::PubSub(Message::Deliver(batch, _)))
            if batch.headers.iter().any(|it| it.stream != StreamId::DIRECT) =>
        {
            Urgency::Soon
        }
        _ if mesh.is_draining() => Urgency::Soon,
        _ => Urgency::Never,
    }
}
