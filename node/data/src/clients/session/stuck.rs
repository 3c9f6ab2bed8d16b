//! Notices a subscriber that has stopped reading. At a low rate, its queue takes days to fill.
//!
//! The messages that fit into the program's own socket count as read: no node can see them.

use zmesh_core::core::ClientKind;
use zmesh_core::mesh::Time;

use super::Session;

/// libzmq reads again only when its program has taken 500 messages, which can take a while.
const STUCK_AFTER: Time = Time::from_secs(60);

/// How far a subscriber with unread messages has read, and since when.
#[derive(Debug, Default)]
pub(super) struct Standstill(Option<(u64, Time)>);

impl Standstill {
    /// Returns since when the subscriber is stuck, if it is.
    fn observe(&mut self, position: Option<u64>, now: Time) -> Option<Time> {
        if self.0.map(|it| it.0) != position {
            self.0 = position.map(|it| (it, now));
        }
        self.0.map(|it| it.1).filter(|it| now >= *it + STUCK_AFTER)
    }
}

impl Session<'_> {
    pub(super) fn check_standstill(&mut self) {
        if self.kind == ClientKind::Subscriber {
            // A host that is gone, such as a sleeping laptop, has no program to repair.
            let position = self
                .read_position()
                .filter(|_| self.pipe.silence().is_none());
            let since = self.standstill.observe(position, self.driver.now());
            self.handle.stuck_since.set(since);
        }
    }

    /// How far the subscriber has read, if messages are known to wait for it.
    fn read_position(&self) -> Option<u64> {
        let (arrivals, has_unwritten) = (&self.arrivals, self.pipe.unwritten() > 0);
        if !arrivals.is_waiting() && !has_unwritten {
            return None;
        }
        if self.gives_receipts && arrivals.awaits_pong() || self.receipts.is_waiting() {
            return Some(arrivals.arrived());
        }
        match self.pipe.acks() {
            Some(acks) => (!acks.is_all).then_some(acks.bytes),
            None => has_unwritten.then(|| self.pipe.sent()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_is_stuck_while_messages_wait_and_it_reads_none() {
        let (mut standstill, mut now) = (Standstill::default(), Time::ZERO);
        let is_stuck = [None, None, Some(1), Some(2), Some(2), Some(3)].map(|position| {
            now += STUCK_AFTER;
            standstill.observe(position, now).is_some()
        });
        assert_eq!(is_stuck, [false, false, false, false, true, false]);
    }
}
