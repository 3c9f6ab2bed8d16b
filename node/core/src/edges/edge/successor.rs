//! Prepares a new uplink session for topics at another node of the hub, and lets it replace the
//! session at a draining node.

use std::rc::Rc;

use super::sessions::{Sessions, Slot};
use crate::edges::Broken;
use crate::edges::interest::Interest;
use crate::edges::topics::{Topics, send_passed};
use crate::mesh::Time;
use crate::names::Prefixes;
use crate::wire::edges::{Epoch, Frame, Kind};

/// The uplink session for topics that will replace the session at a draining node of the hub.
///
/// Invariant: both sessions subscribe to the same prefixes. They also have the same epoch
/// (generation number), because nodes would drop the messages of a session with a lower one.
#[derive(Debug)]
pub(super) struct Successor {
    slot: Slot,
    wanted: Rc<Prefixes>,
    interest: Interest,
    is_ready: bool,
    has_gap: bool,
}

impl Successor {
    /// Opens an uplink session for topics at the hub's node that takes over from a draining one.
    /// Fails if the new node speaks only version 1 of the uplink protocol.
    pub(super) fn open(
        sessions: &mut Sessions,
        topics: &Topics,
        epoch: Epoch,
        now: Time,
    ) -> Result<Self, Broken> {
        let mut slot = Slot::default();
        let mut interest = Interest::default();
        let wanted = Rc::new(topics.interest().asked().clone());
        if sessions.terms().is_some_and(|it| it.protocol >= 2) {
            sessions.open(&mut slot, &Kind::NextTopics(epoch), now);
        }
        interest.request_subscriptions(&wanted, sessions.stream(slot).ok_or(Broken)?);
        Ok(Self {
            slot,
            wanted,
            interest,
            is_ready: false,
            has_gap: false,
        })
    }

    pub(super) fn wanted(&self) -> &Rc<Prefixes> {
        &self.wanted
    }

    /// Reads the answers of the hub's next node. Once it has confirmed the edge's subscriptions,
    /// stops sending published messages in the `former` uplink session, which leads to the draining
    /// node.
    pub(super) fn advance(
        &mut self,
        sessions: &mut Sessions,
        topics: &mut Topics,
        former: Slot,
    ) -> Result<(), Broken> {
        let stream = sessions.stream(self.slot).ok_or(Broken)?;
        while let Some(frame) = stream.take()? {
            match frame {
                Frame::Subscribed(_) => {
                    self.interest.handle_answer(true);
                    self.is_ready = true;
                }
                Frame::Gap => self.has_gap = true,
                _ => return Err(Broken),
            }
        }

        let stream = sessions.stream(former).ok_or(Broken)?;
        if self.is_ready {
            topics.pause(stream);
        }
        Ok(())
    }

    /// Closes the `former` uplink session and puts this one in its place, once the hub's draining
    /// node has sent its last messages. Returns whether that has happened.
    pub(super) fn try_take_over(
        &mut self,
        sessions: &mut Sessions,
        topics: &mut Topics,
        former: &mut Slot,
    ) -> bool {
        let (Some(stream), Some(passed)) = (sessions.stream(self.slot), topics.take_passed())
        else {
            return false;
        };
        send_passed(stream, passed);
        topics.resume_after_move(std::mem::take(&mut self.interest), self.has_gap);
        sessions.close(std::mem::replace(former, self.slot));
        true
    }

    pub(super) fn close(self, sessions: &mut Sessions) {
        sessions.close(self.slot);
    }
}
