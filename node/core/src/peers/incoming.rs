//! The receiving side of a session. It detects the duplicates among the messages that a peer
//! resends over a new link.

use crate::wire::{BadMessage, SessionEpoch, SessionSeq};

/// Tracks the sequence numbers that arrive from a peer. The epoch numbers the peer's sessions.
///
/// Invariant: the epoch never decreases. Within an epoch, each sequence number counts as new
/// exactly once, in order.
#[derive(Debug, Default)]
pub(super) struct Incoming {
    /// The number of the peer's current session to this node. Each new session has a higher one.
    epoch: SessionEpoch,
    last: SessionSeq,
    /// The sequence number of the next message that will arrive from the peer. `None` until the
    /// peer has announced that number on its current link.
    next: Option<SessionSeq>,
}

impl Incoming {
    /// Forgets which sequence number comes next, because the peer has dialed a new link and must
    /// announce the number there.
    pub(super) fn link_up(&mut self) {
        self.next = None;
    }

    /// Notes the peer's announcement that its next message has the sequence number `next` in the
    /// session `epoch`. Returns whether that session is new. Fails if the session is outdated, or
    /// if messages would be skipped.
    pub(super) fn begin(
        &mut self,
        epoch: SessionEpoch,
        next: SessionSeq,
    ) -> Result<bool, BadMessage> {
        let begins = epoch > self.epoch;
        if begins {
            self.epoch = epoch;
            self.last = next.saturating_sub(1);
        }
        if epoch < self.epoch || next == SessionSeq::ZERO || next > self.last + 1 {
            return Err(BadMessage::Missing);
        }
        self.next = Some(next);
        Ok(begins)
    }

    /// Gives an arriving message the next sequence number. Returns `false` if that number was
    /// received before, so that the message is a duplicate.
    pub(super) fn is_new(&mut self) -> Result<bool, BadMessage> {
        let next = self.next.as_mut().ok_or(BadMessage::Unnumbered)?;
        let number = *next;
        *next += 1;
        let is_new = number > self.last;
        self.last = number.max(self.last);
        Ok(is_new)
    }

    /// The epoch (session number) of the peer's current session, and the highest sequence number
    /// received in it.
    pub(super) fn up_to(&self) -> (SessionEpoch, SessionSeq) {
        (self.epoch, self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_resent_over_a_new_link_is_a_duplicate() {
        let mut incoming = Incoming::default();
        assert_eq!(incoming.is_new(), Err(BadMessage::Unnumbered));
        incoming
            .begin(SessionEpoch::FIRST, SessionSeq::FIRST)
            .unwrap();
        let new = |incoming: &mut Incoming| incoming.is_new().unwrap();
        assert!(new(&mut incoming) && new(&mut incoming));
        incoming.link_up();
        assert_eq!(
            incoming.begin(SessionEpoch::FIRST, SessionSeq::new(4)),
            Err(BadMessage::Missing)
        );
        incoming
            .begin(SessionEpoch::FIRST, SessionSeq::new(2))
            .unwrap();
        assert!(!new(&mut incoming) && new(&mut incoming));
        assert_eq!(incoming.up_to(), (SessionEpoch::FIRST, SessionSeq::new(3)));
        // Begin a second session. Its sequence numbers start at 1 again, and the first session can
        // no longer be resumed.
        incoming
            .begin(SessionEpoch::new(2), SessionSeq::FIRST)
            .unwrap();
        assert!(new(&mut incoming));
        assert_eq!(
            incoming.begin(SessionEpoch::FIRST, SessionSeq::new(4)),
            Err(BadMessage::Missing)
        );
    }
}
