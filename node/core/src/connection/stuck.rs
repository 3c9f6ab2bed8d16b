//! Notices a subscriber that has stopped reading. At a low rate, its queue takes days to fill.
//!
//! The messages that fit into the program's own socket count as read: no node can see them.

use super::arrivals::Arrivals;
use super::context::Context;
use super::receipts::Receipts;
use super::timers::STUCK_AFTER;
use crate::mesh::Time;

#[derive(Debug, Default)]
pub(super) struct Standstill {
    /// How far a subscriber with unread messages has read.
    position: Option<u64>,
    since: Time,
    is_stuck: bool,
}

impl Standstill {
    pub(super) fn check(&mut self, context: &Context, arrivals: &Arrivals, receipts: &Receipts) {
        if context.client.is_subscriber() {
            // A host that is gone, such as a sleeping laptop, has no program to repair.
            let position = read_position(context, arrivals, receipts);
            let position = position.filter(|_| context.host().silence.is_none());
            self.observe(position, context.now);
        }
    }

    pub(super) fn stuck_since(&self) -> Option<Time> {
        self.is_stuck.then_some(self.since)
    }

    fn observe(&mut self, position: Option<u64>, now: Time) {
        if self.position != position {
            self.position = position;
            self.since = now;
        }
        self.is_stuck = position.is_some() && now >= self.since + STUCK_AFTER;
    }
}

/// How far the subscriber has read, if messages are known to wait for it.
fn read_position(context: &Context, arrivals: &Arrivals, receipts: &Receipts) -> Option<u64> {
    let has_unwritten = context.socket.unwritten > 0;
    if !arrivals.is_waiting() && !has_unwritten {
        return None;
    }
    let awaits_pong = context.client.profile.gives_receipts() && arrivals.awaits_pong();
    if awaits_pong || receipts.is_waiting() {
        return Some(arrivals.arrived());
    }
    match context.host().acks {
        Some(acks) => (!acks.is_all).then_some(acks.bytes),
        None => has_unwritten.then_some(context.socket.sent),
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
            standstill.observe(position, now);
            standstill.stuck_since().is_some()
        });
        assert_eq!(is_stuck, [false, false, false, false, true, false]);
    }
}
