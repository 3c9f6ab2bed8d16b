//! A session: everything that one process sends another. The sender numbers its messages, and keeps
//! them until the peer has acked them. So a broken link loses nothing.
//!
//! A session ends when its peer is gone, or has accepted nothing for too long. The next session has
//! a higher number, called its epoch, and numbers its messages from 1 again.

use std::collections::VecDeque;
use std::rc::Rc;

use super::acks::AckRequests;
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::wire::pubsub::Message;
use crate::wire::{Carried, SessionEpoch, SessionSeq, sessions};

/// A message that the peer has not acked.
#[derive(Debug)]
struct Unacked {
    message: Rc<Carried>,
    /// Whether [`Session::compact`] has already visited this message, to copy it out of the large
    /// read buffer in which it arrived.
    compacted: bool,
    sent_at: Time,
    /// When this node asked for an ack directly after this message, if it did.
    asked_at: Option<Time>,
}

/// The sending side of a session.
#[derive(Debug)]
pub(super) struct Session {
    epoch: SessionEpoch,
    /// Sequence number of the first message in `unacked`.
    first: SessionSeq,
    unacked: VecDeque<Unacked>,
    /// How many of the unacked messages were sent over the current link. `None` if this node must
    /// first tell the peer which sequence number comes next on that link.
    sent: Option<usize>,
    ack_requests: AckRequests,
}

impl Session {
    pub(super) fn new(epoch: SessionEpoch) -> Self {
        Self {
            epoch,
            first: SessionSeq::FIRST,
            unacked: VecDeque::new(),
            sent: None,
            ack_requests: AckRequests::default(),
        }
    }

    pub(super) fn epoch(&self) -> SessionEpoch {
        self.epoch
    }

    /// The messages that the peer has not acked.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Carried> {
        self.unacked.iter().map(|it| &*it.message)
    }

    /// Prepares to resend all unacked messages over a new link, and to ask for their ack again.
    pub(super) fn link_up(&mut self) {
        self.sent = None;
        if !self.unacked.is_empty() {
            self.ack_requests.repeat();
        }
    }

    /// Takes the next message that must go to the peer before any new one. On a new link, these are
    /// [`sessions::Message::Begin`] and then all unacked messages. Later, `Begin` is sent again
    /// whenever this node asks for an ack.
    pub(super) fn take_resend(&mut self, now: Time) -> Option<Rc<Carried>> {
        let Some(sent) = self.sent else {
            self.sent = Some(0);
            return Some(self.begin_at(0));
        };
        if let Some(unacked) = self.unacked.get(sent) {
            self.sent = Some(sent + 1);
            return Some(Rc::clone(&unacked.message));
        }
        if !self.ack_requests.take(now) {
            return None;
        }
        self.unacked.back_mut()?.asked_at.get_or_insert(now);
        Some(self.begin_at(sent))
    }

    fn begin_at(&self, sent: usize) -> Rc<Carried> {
        let epoch = self.epoch;
        let next = self.first + sent as u64;
        Rc::new(Carried::Session(sessions::Message::Begin { epoch, next }))
    }

    /// Stores a message until it is acked, and returns it for the link to send now. With
    /// `is_awaited`, the peer is asked to ack it at once.
    pub(super) fn push(&mut self, message: Carried, is_awaited: bool, now: Time) -> Rc<Carried> {
        invariant(
            "a link resends all unacked messages before it sends a new message",
            || self.sent == Some(self.unacked.len()),
        );
        let message = Rc::new(message);
        self.unacked.push_back(Unacked {
            message: Rc::clone(&message),
            compacted: false,
            sent_at: now,
            asked_at: None,
        });
        self.sent = Some(self.unacked.len());
        self.ack_requests.note_sent(is_awaited, now);
        message
    }

    /// Schedules a request that the peer ack all sent messages. Returns whether the caller must
    /// wake the link to send that request.
    pub(super) fn request_ack(&mut self) -> bool {
        !self.unacked.is_empty() && self.ack_requests.schedule()
    }

    /// Schedules a request for an ack, unless this node has asked recently. So sent messages are
    /// acked even if no more follow. Returns whether the caller must wake the link to send the
    /// request.
    pub(super) fn request_ack_if_late(&mut self, now: Time) -> bool {
        self.ack_requests.is_late(now) && self.request_ack()
    }

    /// Removes the messages that the peer has acked, up to the sequence number `number`. Returns
    /// the sequence number of the first removed message. Also returns, for each one, the time
    /// between sending it and asking for its ack.
    pub(super) fn take_acked(
        &mut self,
        epoch: SessionEpoch,
        number: SessionSeq,
    ) -> (SessionSeq, Vec<Time>) {
        let first = self.first;
        if epoch != self.epoch {
            return (first, Vec::new());
        }

        let count = (number + 1).since(self.first).unwrap_or(0) as usize;
        let count = count.min(self.unacked.len());
        self.first += count as u64;
        // Subtract the acked messages from those sent over this link. The ack can cover more, if
        // the peer got them over the previous link. Their resend is then skipped, and `None` makes
        // this node tell the peer which sequence number comes next.
        self.sent = self.sent.and_then(|sent| sent.checked_sub(count));

        let mut asked_at = None;
        let newest_first = self.unacked.drain(..count).rev().map(|unacked| {
            // Compute how long this node waited after sending this message before it asked for an
            // ack. If the peer has acked without being asked, count until the last of the acked
            // messages was sent.
            let until = unacked.asked_at.or(asked_at).unwrap_or(unacked.sent_at);
            asked_at = Some(until);
            until.saturating_sub(unacked.sent_at)
        });

        let mut acked = Vec::from_iter(newest_first);
        acked.reverse();
        (first, acked)
    }

    /// Replaces the unacked messages of services, queues and last values by empty messages. So
    /// their content is not resent, and all other messages keep their sequence numbers.
    pub(super) fn discard_requests_and_copies(&mut self) {
        let nothing = Rc::new(Carried::PubSub(Message::Done {
            records: Vec::new(),
        }));
        for unacked in &mut self.unacked {
            if matches!(
                *unacked.message,
                Carried::Request(_) | Carried::Queue(_) | Carried::Values(_)
            ) {
                unacked.message = Rc::clone(&nothing);
            }
        }
    }

    /// Whether the peer has acked everything.
    pub(super) fn is_empty(&self) -> bool {
        self.unacked.is_empty()
    }

    pub(super) fn next_number(&self) -> SessionSeq {
        self.first + self.unacked.len() as u64
    }

    /// Copies unacked published messages out of the large read buffers in which they arrived, so
    /// that the buffers can be freed. Visits only the messages added since the last call.
    pub(super) fn compact(&mut self) {
        for unacked in self.unacked.iter_mut().rev() {
            if unacked.compacted {
                return;
            }
            unacked.compacted = true;
            if let Some(Carried::PubSub(Message::Publish(batch, _) | Message::Deliver(batch, _))) =
                Rc::get_mut(&mut unacked.message)
            {
                batch.compact();
            }
        }
    }

    /// Ends the session. Returns the unacked messages, which count as lost, with their sequence
    /// numbers.
    pub(super) fn end(&mut self) -> Vec<(SessionSeq, Rc<Carried>)> {
        self.sent = None;
        let lost = std::mem::take(&mut self.unacked).into_iter();
        (0..)
            .zip(lost)
            .map(|(at, it)| (self.first + at, it.message))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(session: &mut Session, version: u64) {
        let changes = Vec::new();
        let message = Carried::PubSub(Message::Interest { version, changes });
        session.push(message, false, Time::from_millis(version));
    }

    /// Takes all messages that the session resends, and returns a number for each. That is the
    /// `version` of a test message, or 100 plus the sequence number that a `Begin` announces.
    fn again(session: &mut Session) -> Vec<u64> {
        let all = std::iter::from_fn(|| session.take_resend(Time::from_millis(9)));
        let number = |message: Rc<Carried>| match &*message {
            Carried::Session(sessions::Message::Begin { next, .. }) => 100 + next.get(),
            Carried::PubSub(Message::Interest { version, .. }) => *version,
            other => panic!("{other:?}"),
        };
        all.map(number).collect()
    }

    #[test]
    fn a_new_link_resends_all_unacked_messages() {
        let mut session = Session::new(SessionEpoch::FIRST);
        assert_eq!(again(&mut session), [101]);
        for version in 1..=4 {
            push(&mut session, version);
        }
        assert_eq!(again(&mut session), [0; 0]);
        assert_eq!(
            session
                .take_acked(SessionEpoch::FIRST, SessionSeq::new(2))
                .1
                .len(),
            2
        );
        session.link_up();
        assert_eq!(again(&mut session), [103, 3, 4, 105]);
        assert_eq!(
            session
                .take_acked(SessionEpoch::FIRST, SessionSeq::new(4))
                .1
                .len(),
            2
        );
        assert!(session.is_empty());
    }

    #[test]
    fn messages_acked_over_the_last_link_are_not_resent() {
        let mut session = Session::new(SessionEpoch::FIRST);
        again(&mut session);
        for version in 1..=4 {
            push(&mut session, version);
        }
        session.link_up();
        let mut resend = || session.take_resend(Time::ZERO).is_some();
        assert!(resend() && resend());
        assert_eq!(
            session
                .take_acked(SessionEpoch::FIRST, SessionSeq::new(3))
                .1
                .len(),
            3
        );
        assert_eq!(again(&mut session), [104, 4, 105]);
    }

    #[test]
    fn an_ack_tells_how_long_each_message_has_waited_for_its_request() {
        let mut session = Session::new(SessionEpoch::FIRST);
        again(&mut session);
        for version in 1..=2 {
            push(&mut session, version);
        }
        assert!(session.request_ack() && !session.request_ack());
        assert_eq!(again(&mut session), [103]);
        for version in 11..=13 {
            push(&mut session, version);
        }
        let waits = session
            .take_acked(SessionEpoch::FIRST, SessionSeq::new(4))
            .1
            .into_iter();
        assert_eq!(Vec::from_iter(waits.map(|it| it.as_millis())), [8, 7, 1, 0]);
    }

    #[test]
    fn acks_of_an_earlier_session_are_ignored() {
        let mut session = Session::new(SessionEpoch::new(2));
        again(&mut session);
        push(&mut session, 1);
        assert!(
            session
                .take_acked(SessionEpoch::FIRST, SessionSeq::new(9))
                .1
                .is_empty()
        );
        assert_eq!(
            session
                .take_acked(SessionEpoch::new(2), SessionSeq::new(9))
                .1
                .len(),
            1
        );
    }
}
