//! The round trip of a link's PINGs, and the lost packets between them.

use std::time::Duration;

use tokio::time::Instant;

use crate::zmtp::host::Packets;

/// TCP waits at least this long before it resends a single lost packet.
const LATE: Duration = Duration::from_millis(200);

/// From this many packets between two PINGs on, a link may lose one in `TOLERATED`. TCP causes some
/// losses itself, to find the bandwidth.
const BUSY_PACKETS: u32 = 100;
const TOLERATED: u32 = 50;

/// How many PINGs are remembered.
const REMEMBERED: u32 = 30;

/// The PINGs of one connection.
#[derive(Debug, Default)]
pub(super) struct Pings {
    /// When the unanswered one was sent.
    waiting: Option<Instant>,
    /// The counts of that time.
    packets: Packets,
    last: Option<Duration>,
    fastest: Option<Duration>,
    /// A bit for each of the last ones, set if the link has suffered losses until the next.
    lossy: u32,
}

impl Pings {
    pub(super) fn note_ping(&mut self, packets: Packets, now: Instant) {
        if self.waiting.is_some() {
            return;
        }
        let before = std::mem::replace(&mut self.packets, packets);
        let sent = packets.sent.wrapping_sub(before.sent);
        // It falls when a packet of an earlier second turns out to have been needless.
        let resent = u32::try_from(packets.resent.wrapping_sub(before.resent).cast_signed());
        let resent = resent.unwrap_or(0);
        // A busy host also answers late, but then no packet is resent.
        let is_lossy = match sent >= BUSY_PACKETS {
            true => resent > sent / TOLERATED,
            false => resent > 0 && self.last > self.fastest.map(|it| it + LATE),
        };
        self.lossy = (self.lossy << 1 | u32::from(is_lossy)) & ((1 << REMEMBERED) - 1);
        self.waiting = Some(now);
    }

    pub(super) fn note_pong(&mut self, now: Instant) {
        if let Some(sent) = self.waiting.take() {
            let took = now.saturating_duration_since(sent);
            self.last = Some(took);
            self.fastest = Some(self.fastest.map_or(took, |it| it.min(took)));
        }
    }

    pub(super) fn last(&self) -> Option<Duration> {
        self.last
    }

    /// After how many of the recent ones the link has suffered losses.
    pub(super) fn lossy(&self) -> u32 {
        self.lossy.count_ones()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_losses_count_that_delay_an_idle_link_or_are_frequent_on_a_busy_one() {
        let (mut pings, mut packets, start) =
            (Pings::default(), Packets::default(), Instant::now());
        pings.note_ping(packets, start);
        let mut lossy_after = |count, millis, sent, resent| {
            for _ in 0..count {
                pings.note_pong(start + Duration::from_millis(millis));
                (packets.sent, packets.resent) = (packets.sent + sent, packets.resent + resent);
                pings.note_ping(packets, start);
            }
            pings.lossy()
        };
        assert_eq!(lossy_after(5, 300, 3, 1), 0, "a long way");
        assert_eq!(lossy_after(5, 900, 3, 0), 0, "a busy host");
        assert_eq!(lossy_after(5, 900, 1000, 5), 0, "a full link");
        assert_eq!(lossy_after(5, 510, 3, 1), 5);
        assert_eq!(lossy_after(5, 300, 1000, 30), 10);
        assert_eq!(lossy_after(30, 300, 3, 0), 0);
    }
}
