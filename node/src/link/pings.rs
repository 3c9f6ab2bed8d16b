//! The round trips of a link's PINGs, which show lost packets.

use std::time::Duration;

use tokio::time::Instant;

use crate::findings::Signal;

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
    /// A bit for each of the last ones, set if it was late.
    late: u32,
}

impl Pings {
    pub(super) fn note_ping(&mut self, carried: u64, now: Instant) {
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
        let is_late = !was_busy && took >= fastest + Signal::LATE;
        self.late = (self.late << 1 | u32::from(is_late)) & ((1 << REMEMBERED) - 1);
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
    fn only_recent_delays_count_that_neither_distance_nor_traffic_explains() {
        let (mut pings, start, mut carried) = (Pings::default(), Instant::now(), 0);
        let mut late_after = |count, millis, bytes| {
            for _ in 0..count {
                carried += bytes;
                pings.note_ping(carried, start);
                pings.note_pong(start + Duration::from_millis(millis));
            }
            pings.late()
        };
        assert_eq!(late_after(5, 300, 0), 0);
        assert_eq!(late_after(5, 900, 1 << 20), 0);
        assert_eq!(late_after(5, 510, 0), 5);
        assert_eq!(late_after(30, 300, 0), 0);
    }
}
