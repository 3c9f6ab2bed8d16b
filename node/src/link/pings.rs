//! The round trips of a link's PINGs, which show lost packets.

use std::time::Duration;

use tokio::time::Instant;

/// TCP waits at least this long before it resends a single lost packet.
const LATE: Duration = Duration::from_millis(200);

/// How many PINGs are remembered.
const REMEMBERED: u32 = 30;

/// Behind more bytes than this, a PING is late because of them.
const BUSY_BYTES: u64 = 256 << 10;

/// The PINGs of one connection.
#[derive(Debug, Default)]
pub(super) struct Pings {
    /// When the unanswered one was sent, and whether the link was busy then.
    waiting: Option<(Instant, bool)>,
    /// The bytes that the link had carried at the last one.
    carried: u64,
    last: Option<Duration>,
    fastest: Option<Duration>,
    /// The packets that the system had resent at the last one.
    resent: Option<u32>,
    /// Whether the last answer was late.
    was_late: bool,
    /// A bit for each of the last ones, set if a lost packet has delayed it.
    late: u32,
}

impl Pings {
    /// A busy host also answers late, but then no packet is resent. Only Linux tells that.
    pub(super) fn note_ping(&mut self, carried: u64, resent: Option<u32>, now: Instant) {
        if self.waiting.is_none() {
            let has_resent = std::mem::replace(&mut self.resent, resent) != resent;
            let is_lost = self.was_late && (has_resent || resent.is_none());
            self.late = (self.late << 1 | u32::from(is_lost)) & ((1 << REMEMBERED) - 1);
        }
        let is_busy = carried - std::mem::replace(&mut self.carried, carried) > BUSY_BYTES;
        self.waiting.get_or_insert((now, is_busy));
    }

    pub(super) fn note_pong(&mut self, now: Instant) {
        let Some((sent, was_busy)) = self.waiting.take() else {
            return;
        };
        let took = now.saturating_duration_since(sent);
        let fastest = self.fastest.map_or(took, |it| it.min(took));
        (self.last, self.fastest) = (Some(took), Some(fastest));
        self.was_late = !was_busy && took >= fastest + LATE;
    }

    pub(super) fn last(&self) -> Option<Duration> {
        self.last
    }

    pub(super) fn late(&self) -> u32 {
        self.late.count_ones()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_delays_count_that_no_distance_traffic_or_busy_host_explains() {
        let (mut pings, start) = (Pings::default(), Instant::now());
        let (mut carried, mut resent) = (0, 0);
        pings.note_ping(0, Some(0), start);
        let mut late_after = |count, millis, bytes, lost| {
            for _ in 0..count {
                pings.note_pong(start + Duration::from_millis(millis));
                (carried, resent) = (carried + bytes, resent + lost);
                pings.note_ping(carried, Some(resent), start);
            }
            pings.late()
        };
        assert_eq!(late_after(5, 300, 1 << 20, 1), 0);
        assert_eq!(late_after(5, 900, 1 << 20, 1), 0);
        assert_eq!(late_after(5, 900, 0, 0), 0);
        assert_eq!(late_after(5, 510, 0, 1), 5);
        assert_eq!(late_after(30, 300, 0, 0), 0);
    }
}
