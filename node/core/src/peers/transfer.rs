//! Sends, receives and acks the messages of all patterns.

use std::collections::VecDeque;
use std::rc::Rc;

use super::{Arrival, Peer, Sessions, Slot, Urgency};
use crate::mesh::{Awake, Instance, Mesh, Time};
use crate::output::Output;
use crate::stats::Amount;
use crate::wire::pubsub::Message;
use crate::wire::{BadMessage, Carried, SessionSeq, StreamId, sessions};

/// The messages that an ack has removed from the session to a peer.
#[derive(Debug)]
pub struct Ack {
    pub(crate) slot: Slot,
    /// Whether the peer had been silent before this ack.
    pub(crate) has_returned: bool,
    /// The sequence number of the first acked message.
    first: SessionSeq,
    /// For each acked message, how long this node waited before it asked for the ack.
    put_off: Vec<Time>,
}

impl Ack {
    /// How long this node waited before it asked for the ack of the message with this sequence
    /// number. Returns `None` if this ack does not cover the message.
    pub(crate) fn put_off(&self, number: SessionSeq) -> Option<Time> {
        self.put_off
            .get(number.since(self.first)? as usize)
            .copied()
    }
}

impl Sessions {
    /// The next message that a link has to carry before new ones: what a new link repeats, and
    /// requests for acks.
    pub fn take_resend(&mut self, peer: Instance, now: Time) -> Option<Rc<Carried>> {
        self.by_instance_mut(peer)?.take_resend(now)
    }

    /// Adds a message to the session to a peer, to be sent now.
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

    /// Asks for the ack of the message that the link has just taken.
    pub(crate) fn ask_for_ack(&mut self, peer: Instance) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.hurry();
        }
    }

    /// Asks all members to ack the messages that they have received.
    pub fn ask_for_acks(&mut self, outputs: &mut VecDeque<Output>) {
        for peer in self.iter_mut() {
            if peer.hurry() {
                outputs.push_back(Output::Link(peer.instance()));
            }
        }
    }

    /// Asks for overdue acks, copies unacked messages out of read buffers, and frees spare buffers.
    pub(crate) fn handle_tick(&mut self, outputs: &mut VecDeque<Output>, now: Time) {
        for peer in self.iter_mut() {
            peer.compact();
            if peer.hurry_if_late(now) {
                outputs.push_back(Output::Link(peer.instance()));
            }
        }
        self.pool.expire(now);
    }

    /// Handles a message on the link that this node dialed, which must be an ack. Returns `None` if
    /// the peer is unknown.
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
        Ok(self.find(from).map(|slot| {
            let (peer, now) = (self.get_mut(slot), mesh.awake_time(now));
            let has_returned = peer.note_received(now);
            let (first, put_off) = peer.take_acked(epoch, number, now);
            Ack {
                slot,
                has_returned,
                first,
                put_off,
            }
        }))
    }

    /// How soon the driver must send an ack to a peer. [`Output::Accepted`] tells the driver
    /// whenever the ack becomes more urgent.
    pub fn reply_urgency(&self, peer: Instance) -> Urgency {
        self.by_instance(peer)
            .and_then(Peer::owed_ack)
            .unwrap_or_default()
    }

    /// Removes unacked messages about requests, tasks and copies of last values from the session to
    /// a peer, because other nodes take over that work.
    pub(crate) fn forget_others(&mut self, peer: Instance) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.forget_others();
        }
    }

    /// The link to a peer accepts bytes. So the peer is alive, even if one message takes long.
    pub(crate) fn note_progress(&mut self, peer: Instance, now: Awake) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.note_progress(now);
        }
    }

    /// Requests, replies or tasks were given to the link to a peer.
    pub(crate) fn count_given(&mut self, peer: Instance, given: Amount) {
        if let Some(peer) = self.by_instance_mut(peer) {
            peer.count_given(given.messages, given.bytes);
        }
    }

    /// A message has arrived over the link that a peer dialed. Schedules its ack.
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

    /// The ack for a peer's session, if there is anything to ack. It is sent over the link that the
    /// peer dialed.
    pub fn take_ack(&mut self, peer: Instance, now: Time) -> Option<sessions::Message> {
        let is_owed = self.by_instance_mut(peer)?.take_owed_ack(now);
        let (epoch, number) = is_owed.then(|| self.accepted_from(peer))?;
        Some(sessions::Message::Ack { epoch, number })
    }
}

/// How soon a message must be acked.
fn urgency_of(arrival: &Arrival, mesh: &Mesh) -> Urgency {
    match arrival {
        Arrival::Began | Arrival::Resumed => Urgency::Now,
        // Ack a batch from a topic's owner soon, even without a request. A publisher at the origin
        // may wait for the ack, and the owner cannot know that.
        Arrival::Whole(Carried::PubSub(Message::Deliver(batch, _)))
            if batch.headers.iter().any(|it| it.stream != StreamId::DIRECT) =>
        {
            Urgency::Soon
        }
        _ if mesh.is_draining() => Urgency::Soon,
        _ => Urgency::Never,
    }
}
