//! A session: everything that one process sends another. Messages are numbered, and stay until the
//! peer has acked them. So a broken link loses nothing.
//!
//! A session ends when its peer is gone, or has accepted nothing for too long. The next one has a
//! higher epoch and starts at sequence number 1 again.

use std::collections::VecDeque;
use std::rc::Rc;

use crate::wire::Carried;
use crate::wire::pubsub::Message;

/// A message that the peer has not acked.
#[derive(Debug)]
pub(crate) struct Unacked<OnAck> {
    pub(crate) message: Rc<Carried>,
    pub(crate) on_ack: OnAck,
    /// Whether it was copied out of its buffer.
    compacted: bool,
}

/// The sending side of a session. `OnAck` says what to update when a message is acked or lost.
#[derive(Debug)]
pub(super) struct Session<OnAck> {
    epoch: u64,
    /// Sequence number of the first message in `unacked`.
    first: u64,
    unacked: VecDeque<Unacked<OnAck>>,
    /// How many of them were sent over the current link; `None` until the link has announced its
    /// first sequence number.
    sent: Option<usize>,
}

impl<OnAck> Session<OnAck> {
    pub(super) fn new(epoch: u64) -> Self {
        Self {
            epoch,
            first: 1,
            unacked: VecDeque::new(),
            sent: None,
        }
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The messages that the peer has not acked.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Carried> {
        self.unacked.iter().map(|it| &*it.message)
    }

    /// The session continues over a new link.
    pub(super) fn link_up(&mut self) {
        self.sent = None;
    }

    /// The next message that a new link has to carry before new ones: first [`Message::Begin`],
    /// then all unacked messages.
    pub(super) fn take_resend(&mut self) -> Option<Rc<Carried>> {
        let Some(sent) = self.sent else {
            self.sent = Some(0);
            let (epoch, next) = (self.epoch, self.first);
            return Some(Rc::new(Carried::Core(Message::Begin { epoch, next })));
        };
        let again = Rc::clone(&self.unacked.get(sent)?.message);
        self.sent = Some(sent + 1);
        Some(again)
    }

    /// Adds a message that is sent now.
    pub(super) fn push(&mut self, message: Carried, on_ack: OnAck) -> Rc<Carried> {
        let message = Rc::new(message);
        self.unacked.push_back(Unacked {
            message: Rc::clone(&message),
            on_ack,
            compacted: false,
        });
        self.sent = Some(self.unacked.len());
        message
    }

    /// The peer has acked everything up to this sequence number. Returns what to update.
    pub(super) fn take_acked(&mut self, epoch: u64, number: u64) -> Vec<OnAck> {
        if epoch != self.epoch {
            return Vec::new();
        }
        let count = (number + 1).saturating_sub(self.first) as usize;
        let count = count.min(self.unacked.len());
        self.first += count as u64;
        // The peer may have received more over the last link than this one has repeated. Then the
        // link announces its next sequence number again.
        self.sent = self.sent.and_then(|sent| sent.checked_sub(count));
        let acked = self.unacked.drain(..count);
        acked.map(|it| it.on_ack).collect()
    }

    /// Replaces unacked requests and tasks by empty messages, so that the peer does not get them.
    pub(super) fn forget_others(&mut self) {
        let nothing = Rc::new(Carried::Core(Message::Done {
            records: Vec::new(),
        }));
        for unacked in &mut self.unacked {
            if !matches!(
                *unacked.message,
                Carried::Core(_) | Carried::Tunnel(_) | Carried::Edge(_)
            ) {
                unacked.message = Rc::clone(&nothing);
            }
        }
    }

    /// Whether the peer has acked everything.
    pub(super) fn is_empty(&self) -> bool {
        self.unacked.is_empty()
    }

    /// What waits for the acks.
    pub(super) fn on_acks(&self) -> impl Iterator<Item = &OnAck> {
        self.unacked.iter().map(|it| &it.on_ack)
    }

    pub(super) fn on_acks_mut(&mut self) -> impl Iterator<Item = &mut OnAck> {
        self.unacked.iter_mut().map(|it| &mut it.on_ack)
    }

    /// Copies messages that have waited since the last call out of their buffers.
    pub(super) fn compact(&mut self) {
        for unacked in self.unacked.iter_mut().rev() {
            if std::mem::replace(&mut unacked.compacted, true) {
                return;
            }
            if let Some(Carried::Core(Message::Publish(batch, _) | Message::Deliver(batch, _))) =
                Rc::get_mut(&mut unacked.message)
            {
                batch.compact();
            }
        }
    }

    /// Ends the session. Returns the lost messages.
    pub(super) fn end(&mut self) -> VecDeque<Unacked<OnAck>> {
        self.sent = None;
        std::mem::take(&mut self.unacked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(session: &mut Session<u64>, version: u64) {
        let changes = Vec::new();
        let message = Carried::Core(Message::Interest { version, changes });
        session.push(message, version);
    }

    /// Numbers of what goes over the link now.
    fn again(session: &mut Session<u64>) -> Vec<u64> {
        let all = std::iter::from_fn(|| session.take_resend());
        let number = |message: Rc<Carried>| match &*message {
            Carried::Core(Message::Begin { next, .. }) => 100 + next,
            Carried::Core(Message::Interest { version, .. }) => *version,
            other => panic!("{other:?}"),
        };
        all.map(number).collect()
    }

    #[test]
    fn a_new_link_resends_all_unacked_messages() {
        let mut session = Session::new(1);
        assert_eq!(again(&mut session), [101]);
        (1..=4).for_each(|version| push(&mut session, version));
        assert_eq!(again(&mut session), [0; 0]);
        assert_eq!(session.take_acked(1, 2).len(), 2);
        session.link_up();
        assert_eq!(again(&mut session), [103, 3, 4]);
        assert_eq!(session.take_acked(1, 4).len(), 2);
        assert!(session.is_empty());
    }

    #[test]
    fn messages_acked_over_the_last_link_are_not_resent() {
        let mut session = Session::new(1);
        again(&mut session);
        (1..=4).for_each(|version| push(&mut session, version));
        session.link_up();
        assert!(session.take_resend().is_some() && session.take_resend().is_some());
        assert_eq!(session.take_acked(1, 3).len(), 3);
        assert_eq!(again(&mut session), [104, 4]);
    }

    #[test]
    fn acks_of_an_earlier_session_are_ignored() {
        let mut session = Session::new(2);
        again(&mut session);
        push(&mut session, 1);
        assert!(session.take_acked(1, 9).is_empty());
        assert_eq!(session.take_acked(2, 9).len(), 1);
    }
}
