//! The sessions of a router that is driven without a core. Earlier releases offer these methods.

use std::rc::Rc;

use super::Router;
use crate::mesh::{Instance, Time};
use crate::peers::Arrival;
use crate::stats::Amount;
use crate::wire::pubsub::Message;
use crate::wire::{BadMessage, Carried};

impl Router {
    /// The link to a peer accepts bytes.
    pub fn handle_progress(&mut self, peer: Instance, now: Time) {
        self.sessions().note_progress(peer, now);
    }

    /// Messages of other patterns were given to the link to a peer.
    pub fn handle_given(&mut self, peer: Instance, given: Amount) {
        self.sessions().count_given(peer, given);
    }

    /// The next message that a link has to carry before new ones.
    pub fn take_resend(&mut self, peer: Instance) -> Option<Rc<Carried>> {
        self.sessions().take_resend(peer)
    }

    /// Adds a message of another pattern to the session to a peer, to be sent now.
    pub fn number(&mut self, peer: Instance, message: Carried) -> Option<Rc<Carried>> {
        self.sessions().number(peer, message)
    }

    /// Removes unacked requests and tasks from the session to a peer.
    pub fn forget_others(&mut self, peer: Instance) {
        self.sessions().forget_others(peer);
    }

    /// The ack for a peer's session, if there is anything to ack.
    pub fn take_reply(&mut self, peer: Instance) -> Option<Message> {
        self.sessions().take_ack(peer)
    }

    /// A message arrived over the link that a peer dialed. Returns it if it is for another pattern.
    pub fn handle_message(
        &mut self,
        from: Instance,
        message: Carried,
        now: Time,
    ) -> Result<Option<Carried>, BadMessage> {
        let Some(slot) = self.handle_sign_of_life(from, now) else {
            return Ok(None);
        };
        match self.sessions().receive(slot, message)? {
            Arrival::Whole(other) if !other.is_pubsub() => Ok(Some(other)),
            own => self.handle_arrival(from, slot, own).map(|()| None),
        }
    }
}
