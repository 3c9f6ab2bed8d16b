//! What every pattern needs of the sessions: to send a message, to receive one, and to ack it.

use std::collections::VecDeque;
use std::rc::Rc;

use super::{Arrival, Peers, Slot, Urgency};
use crate::mesh::{Instance, Mesh, Time};
use crate::output::Output;
use crate::stats::Amount;
use crate::wire::pubsub::Message;
use crate::wire::{BadMessage, Carried, DIRECT};

/// The sessions during one input.
pub(crate) struct Sessions<'a, T, A> {
    pub(crate) peers: &'a mut Peers<T, A>,
    pub(crate) mesh: &'a Mesh,
    pub(crate) outputs: &'a mut VecDeque<Output>,
    pub(crate) now: Time,
}

impl<T: Default, A: Default> Sessions<'_, T, A> {
    /// The next message that a link has to carry before new ones: what a new link repeats, and
    /// requests for acks.
    pub(crate) fn take_resend(self, peer: Instance) -> Option<Rc<Carried>> {
        self.peers.by_instance_mut(peer)?.take_resend(self.now)
    }

    /// Adds a message to the session to a peer, to be sent now.
    pub(crate) fn number(self, peer: Instance, message: Carried) -> Option<Rc<Carried>> {
        let peer = self.peers.by_instance_mut(peer)?;
        peer.number(message, A::default(), self.mesh.is_draining(), self.now)
    }

    /// Asks for the ack of the message that the link has just taken.
    pub(crate) fn ask_for_ack(self, peer: Instance) {
        if let Some(peer) = self.peers.by_instance_mut(peer) {
            peer.hurry();
        }
    }

    /// Removes unacked requests and tasks from the session to a peer, because other nodes get them.
    pub(crate) fn forget_others(self, peer: Instance) {
        if let Some(peer) = self.peers.by_instance_mut(peer) {
            peer.forget_others();
        }
    }

    /// The link to a peer accepts bytes. So the peer is alive, even if one message takes long.
    pub(crate) fn note_progress(self, peer: Instance, now: Time) {
        if let Some(peer) = self.peers.by_instance_mut(peer) {
            peer.note_progress(self.mesh.awake_time(now));
        }
    }

    /// Requests, replies or tasks were given to the link to a peer.
    pub(crate) fn count_given(self, peer: Instance, given: Amount) {
        if let Some(peer) = self.peers.by_instance_mut(peer) {
            peer.count_given(given.messages, given.bytes);
        }
    }

    /// A message has arrived over the link that a peer dialed. Schedules its ack.
    pub(crate) fn receive(self, slot: Slot, message: Carried) -> Result<Arrival, BadMessage> {
        let arrival = self.peers.receive(slot, message)?;
        let peer = self.peers.get_mut(slot);
        if peer.schedule_ack(urgency_of(&arrival, self.mesh), self.now) {
            self.outputs.push_back(Output::Accepted(peer.instance()));
        }
        Ok(arrival)
    }

    /// The ack for a peer's session, if there is anything to ack. It is sent over the link that the
    /// peer dialed.
    pub(crate) fn take_ack(self, peer: Instance) -> Option<Message> {
        let is_owed = self.peers.by_instance_mut(peer)?.take_owed_ack(self.now);
        let (epoch, number) = is_owed.then(|| self.peers.accepted_from(peer))?;
        Some(Message::Ack { epoch, number })
    }
}

/// How soon a message must be acked.
fn urgency_of(arrival: &Arrival, mesh: &Mesh) -> Urgency {
    match arrival {
        Arrival::Began | Arrival::Resumed => Urgency::Now,
        // An owner does not know the budgets that wait for these at their origin.
        Arrival::Whole(Carried::Core(Message::Deliver(batch, _)))
            if batch.headers.iter().any(|it| it.partition != DIRECT) =>
        {
            Urgency::Soon
        }
        _ if mesh.is_draining() => Urgency::Soon,
        _ => Urgency::Never,
    }
}
