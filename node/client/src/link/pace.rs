//! Decides whether a caller writes its message at once, or leaves the write to the link's task, so
//! that other messages can join it. Each write wakes all nodes on the way.

use std::time::{Duration, Instant};

/// A message that follows a write sooner than this is left to the driver. A write itself takes
/// about this long.
const AFTER_WRITE: Duration = Duration::from_micros(20);

/// If this many messages arrive together, the program will probably send as many in response.
const BURST_MESSAGES: usize = 8;

/// For this long after a burst, responses are left to the driver.
const AFTER_BURST: Duration = Duration::from_micros(200);

/// The recent traffic of a connection.
pub(super) struct Pace {
    written_at: Instant,
    burst_at: Option<Instant>,
}

impl Pace {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            written_at: now,
            burst_at: None,
        }
    }

    pub(super) fn note_write(&mut self, now: Instant) {
        self.written_at = now;
    }

    pub(super) fn note_arrival(&mut self, messages: usize, now: impl Fn() -> Instant) {
        if messages >= BURST_MESSAGES {
            self.burst_at = Some(now());
        }
    }

    /// Whether to write after a new message. `is_first` means that no other message is queued. For
    /// most messages of a stream, this does not read the clock.
    #[inline]
    pub(super) fn is_due(&mut self, is_first: bool, now: impl Fn() -> Instant) -> bool {
        let Some(burst_at) = self.burst_at else {
            return is_first && now() - self.written_at >= AFTER_WRITE;
        };
        // The driver cannot run while a worker goes from job to job, so a late response also writes
        // the earlier responses.
        let is_late = now() - burst_at >= AFTER_BURST;
        if is_late {
            self.burst_at = None;
        }

        is_late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends messages at these times, in microseconds after an arrival. Returns the times that
    /// cause a write.
    fn writes(arrived: usize, times: &[u64]) -> Vec<u64> {
        let start = Instant::now();
        let at = |micros| start + AFTER_WRITE + Duration::from_micros(micros);
        let (mut pace, mut is_written) = (Pace::new(start), true);
        pace.note_arrival(arrived, || at(0));
        times
            .iter()
            .copied()
            .filter(|time| {
                is_written = pace.is_due(is_written, || at(*time));
                if is_written {
                    pace.note_write(at(*time));
                }
                is_written
            })
            .collect()
    }

    #[test]
    fn only_quick_responses_to_a_burst_wait_for_each_other() {
        assert_eq!(writes(1, &[1, 50, 51, 52]), [1, 50]);
        assert!(writes(100, &[1, 50, 51, 52]).is_empty());
        assert_eq!(writes(100, &[150, 300, 450]), [300, 450]);
    }
}
