//! The round trip of a link's PINGs, and the lost packets between them.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::zmtp::host::Packets;

/// A link may lose one in so many packets. TCP causes some losses itself, to find the bandwidth.
const TOLERATED: u64 = 100;

/// How many PINGs are remembered.
const REMEMBERED: usize = 30;

/// The PINGs of one connection.
#[derive(Debug, Default)]
pub(super) struct Pings {
    /// When the unanswered one was sent.
    waiting: Option<Instant>,
    /// The counts of that time.
    packets: Packets,
    last: Option<Duration>,
    /// The packets between each of the last ones and the next. So a short break is one entry.
    recent: VecDeque<Packets>,
    lossy: u32,
}

impl Pings {
    pub(super) fn note_ping(&mut self, packets: Packets, now: Instant) {
        if self.waiting.is_some() {
            return;
        }
        self.waiting = Some(now);
        let before = std::mem::replace(&mut self.packets, packets);
        // It falls when a packet of an earlier second turns out to have been needless.
        let resent = packets.resent.wrapping_sub(before.resent).cast_signed();
        self.recent.truncate(REMEMBERED - 1);
        self.recent.push_front(Packets {
            sent: packets.sent.wrapping_sub(before.sent),
            resent: u32::try_from(resent).unwrap_or(0),
        });
        let sum = |of: fn(&Packets) -> u32| self.recent.iter().map(of).map(u64::from).sum::<u64>();
        self.lossy = match sum(|it| it.resent) * TOLERATED > sum(|it| it.sent) {
            true => self.recent.iter().filter(|it| it.resent > 0).count() as u32,
            false => 0,
        };
    }

    pub(super) fn note_pong(&mut self, now: Instant) {
        let took = self
            .waiting
            .take()
            .map(|it| now.saturating_duration_since(it));
        self.last = took.or(self.last);
    }

    pub(super) fn last(&self) -> Option<Duration> {
        self.last
    }

    /// After how many of the recent ones the link has lost packets; 0 if it has lost few in all.
    pub(super) fn lossy(&self) -> u32 {
        self.lossy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_and_frequent_losses_count() {
        let (mut pings, mut packets, now) = (Pings::default(), Packets::default(), Instant::now());
        let mut lossy_after = |count, sent, resent| {
            for _ in 0..count {
                (packets.sent, packets.resent) = (packets.sent + sent, packets.resent + resent);
                pings.note_ping(packets, now);
                pings.note_pong(now);
            }
            pings.lossy()
        };
        assert_eq!(lossy_after(30, 1000, 5), 0, "a full link");
        assert_eq!(lossy_after(30, 1000, 30), 30);
        assert_eq!(lossy_after(30, 3, 0), 0);
        assert_eq!(lossy_after(1, 20, 10), 1, "a short break");
        assert_eq!(lossy_after(5, 3, 1), 6);
    }
}
