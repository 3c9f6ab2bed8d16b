//! The round trip of a link's PINGs, and the lost packets between them.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::driver::Losses;
use crate::zmtp::host::Packets;

/// A link may lose one in this many packets. TCP causes some losses itself, to find the bandwidth.
const TOLERATED: u64 = 100;

/// A link saturates its line if it has a backlog and still sends this many packets between two
/// PINGs. With BBR, the link itself then causes far more losses. A broken line lets fewer packets
/// through.
const BULK_PACKETS: u32 = 50;

/// How many PINGs are remembered.
const REMEMBERED: usize = 30;

/// The PINGs of one connection.
#[derive(Debug, Default)]
pub(super) struct Pings {
    /// When the unanswered PING was sent.
    waiting: Option<Instant>,
    /// The connection's packet counts at the last PING.
    packets: Packets,
    last: Option<Duration>,
    /// The packets in each recent interval between PINGs. No further PING counts while one is
    /// unanswered, so a short outage is a single entry.
    recent: VecDeque<Packets>,
    losses: Losses,
}

impl Pings {
    /// Notes that a PING was sent, and updates the losses from the socket's packet counters. Does
    /// nothing while an earlier PING is unanswered.
    pub(super) fn note_ping(&mut self, packets: Packets, now: Instant) {
        if self.waiting.is_some() {
            return;
        }

        self.waiting = Some(now);
        let before = std::mem::replace(&mut self.packets, packets);
        // The count of resent packets can fall, if an earlier retransmission turns out to be
        // needless.
        let resent = packets.resent.wrapping_sub(before.resent).cast_signed();
        self.recent.truncate(REMEMBERED - 1);
        self.recent.push_front(Packets {
            sent: packets.sent.wrapping_sub(before.sent),
            resent: u32::try_from(resent).unwrap_or(0),
            has_backlog: packets.has_backlog || before.has_backlog,
        });

        let sum = |of: fn(&Packets) -> u32| self.recent.iter().map(of).map(u64::from).sum::<u64>();
        let resent = sum(|it| it.resent);
        let in_bulk = sum(|packets| {
            let is_saturated = packets.has_backlog && packets.sent >= BULK_PACKETS;
            if is_saturated { packets.resent } else { 0 }
        });
        self.losses = if resent * TOLERATED > sum(|it| it.sent) {
            Losses {
                seconds: self.recent.iter().filter(|it| it.resent > 0).count() as u32,
                is_congested: 2 * in_bulk > resent,
            }
        } else {
            Losses::default()
        };
    }

    pub(super) fn note_pong(&mut self, now: Instant) {
        if let Some(sent_at) = self.waiting.take() {
            self.last = Some(now.saturating_duration_since(sent_at));
        }
    }

    /// Forgets the losses, which a resting link no longer measures. Returns whether there has been
    /// a PING since the last call.
    pub(super) fn forget(&mut self) -> bool {
        self.losses = Losses::default();
        !std::mem::take(&mut self.recent).is_empty()
    }

    pub(super) fn last(&self) -> Option<Duration> {
        self.last
    }

    /// The recent losses, or none if the link's overall loss rate is tolerable.
    pub(super) fn losses(&self) -> Losses {
        self.losses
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
                packets.sent += sent;
                packets.resent += resent;
                pings.note_ping(packets, now);
                pings.note_pong(now);
            }
            pings.losses().seconds
        };
        assert_eq!(lossy_after(30, 1000, 5), 0, "a full link");
        assert_eq!(lossy_after(30, 1000, 30), 30);
        assert_eq!(lossy_after(30, 3, 0), 0);
        assert_eq!(lossy_after(1, 20, 10), 1, "a short break");
        assert_eq!(lossy_after(5, 3, 1), 6);
    }

    #[test]
    fn only_a_link_that_sends_much_and_has_a_backlog_is_congested() {
        let is_congested = |(sent, has_backlog)| {
            let (mut pings, resent) = (Pings::default(), sent / 10);
            pings.note_ping(
                Packets {
                    sent,
                    resent,
                    has_backlog,
                },
                Instant::now(),
            );
            pings.losses().is_congested
        };
        let links = [(1000, true), (1000, false), (20, true)];
        assert_eq!(links.map(is_congested), [true, false, false]);
    }
}
