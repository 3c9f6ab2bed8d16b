//! Decides when the messages of a session are acked.
//!
//! An ack needs a packet of its own, and wakes two nodes. So the receiver usually acks only when
//! the sender asks for it. The sender asks at once if something, such as a publisher, waits for the
//! ack. Otherwise, it asks rarely.

use super::timers::{ASK_FOR_ACK_EVERY, UNASKED_ACK_EVERY};
use crate::mesh::Time;

/// A node asks a peer for an ack at the latest when this many inputs of the core have produced
/// messages for that peer. The messages of each input can keep a read buffer allocated until they
/// are acked.
const MAX_INPUTS: u32 = 32;

/// How soon this node must ack the messages that it has received from a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Nothing waits for the ack, so none has to be sent yet.
    #[default]
    Never,
    /// The peer has not asked for an ack, but may need one. The driver may wait a millisecond, so
    /// that one ack covers more messages.
    Soon,
    /// The peer has asked for an ack.
    Now,
}

/// Decides when the sender of a session asks for an ack.
#[derive(Debug, Default)]
pub(super) struct AckRequests {
    is_due: bool,
    asked_at: Time,
    /// How many inputs of the core have produced messages for the peer since this node last asked
    /// it for an ack.
    inputs: u32,
    sent_at: Time,
}

impl AckRequests {
    /// Notes that a message is sent to the peer, and schedules a request for an ack if one is due.
    /// With `is_awaited`, the request is due at once.
    pub(super) fn note_sent(&mut self, is_awaited: bool, now: Time) {
        let is_next_input = self.sent_at != now;
        self.sent_at = now;
        if is_next_input || self.inputs == 0 {
            self.inputs += 1;
        }
        self.is_due |= is_awaited || self.inputs >= MAX_INPUTS || self.is_late(now);
    }

    /// Whether the last request for an ack is at least [`ASK_FOR_ACK_EVERY`] ago.
    pub(super) fn is_late(&self, now: Time) -> bool {
        now >= self.asked_at + ASK_FOR_ACK_EVERY
    }

    /// Schedules a request for an ack, if messages were sent since the last request. Returns `true`
    /// if it was not scheduled before, so that the caller must wake the link to send it.
    pub(super) fn schedule(&mut self) -> bool {
        if self.inputs == 0 || self.is_due {
            return false;
        }

        self.is_due = true;
        true
    }

    /// Schedules another request for an ack, because the last request or its ack may be lost.
    pub(super) fn repeat(&mut self) {
        self.is_due = true;
    }

    /// Returns whether to send a request for an ack now, and notes it as sent.
    pub(super) fn take(&mut self, now: Time) -> bool {
        let is_due = std::mem::take(&mut self.is_due);
        if is_due {
            self.asked_at = now;
            self.inputs = 0;
        }
        is_due
    }
}

/// The ack that the receiver of a session has yet to send.
#[derive(Debug, Default)]
pub(super) struct PendingAck {
    /// How soon the ack must be sent. `None` if all received messages are acked.
    urgency: Option<Urgency>,
    acked_at: Time,
}

impl PendingAck {
    /// Notes that a received message needs an ack with at least this `urgency`. Returns whether the
    /// pending ack has become more urgent.
    pub(super) fn add(&mut self, urgency: Urgency, now: Time) -> bool {
        let least = if now >= self.acked_at + UNASKED_ACK_EVERY {
            Urgency::Soon
        } else {
            Urgency::Never
        };
        let before = self.urgency.unwrap_or_default();
        let after = before.max(urgency).max(least);
        self.urgency = Some(after);
        after > before
    }

    pub(super) fn urgency(&self) -> Option<Urgency> {
        self.urgency
    }

    /// Returns whether any received messages are unacked, and notes them as acked. If it returns
    /// `true`, the caller must send the ack now.
    pub(super) fn take(&mut self, now: Time) -> bool {
        let is_pending = self.urgency.take().is_some();
        if is_pending {
            self.acked_at = now;
        }

        is_pending
    }

    /// Forgets the pending ack when the peer replaces its link. The peer asks for an ack again on
    /// the new link.
    pub(super) fn clear(&mut self) {
        self.urgency = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Time = Time::from_millis(1);

    /// How often a sender asks for an ack while it sends a thousand messages, `gap` apart.
    fn questions(gap: Time, is_awaited: bool) -> usize {
        let mut requests = AckRequests::default();
        let asks = |number: &u32| {
            requests.note_sent(is_awaited, gap * *number);
            requests.take(gap * *number)
        };
        (1..=1000).filter(asks).count()
    }

    #[test]
    fn a_sender_asks_rarely_unless_the_ack_is_awaited() {
        assert_eq!(questions(MILLISECOND, true), 1000);
        assert_eq!(questions(10 * MILLISECOND, false), 100);
        assert_eq!(questions(MILLISECOND, false), 1000 / 32);
        assert_eq!(questions(Time::ZERO, false), 0);
    }

    #[test]
    fn a_receiver_acks_unasked_if_its_last_ack_is_old() {
        let mut pending = PendingAck::default();
        assert!(!pending.add(Urgency::Never, UNASKED_ACK_EVERY / 2));
        assert!(pending.add(Urgency::Never, UNASKED_ACK_EVERY));
        assert!(pending.take(UNASKED_ACK_EVERY) && !pending.take(UNASKED_ACK_EVERY));
        assert!(!pending.add(Urgency::Never, UNASKED_ACK_EVERY));
    }
}
