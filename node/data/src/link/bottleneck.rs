//! Finds out whether the network limits a link, from the time that PINGs wait behind its data.

use std::time::Duration;

use zmesh_core::mesh::Time;

/// The minimum time and the minimum bytes between two probes.
const PROBE_EVERY: Duration = Duration::from_millis(100);
const PROBE_BYTES: u64 = 4 << 10;

/// An unanswered probe counts as lost after this time. A peer sends no PONG while its own queue is
/// full.
const LOST_AFTER: Duration = Duration::from_secs(60);

/// A probe is late if it takes this much longer than the fastest one.
const LATE: Duration = Duration::from_millis(20);

/// How long probes must be late without a break to show a limit. Bursts are shorter than this.
const LASTING: Duration = Duration::from_millis(500);

/// A busy node also makes probes late, even if the network is fast. Below this many bytes a second,
/// that does not matter, because compression takes only about one percent of a processor.
const CHEAP_RATE: f64 = 4e6;

/// How long a link counts as limited after its probes were late. Compression can hide the limit, so
/// this time doubles, up to `LAST_HOLD`, whenever the limit reappears soon afterwards.
const FIRST_HOLD: Duration = Duration::from_secs(5);
const LAST_HOLD: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
struct Probe {
    at: Time,
    /// The bytes that the link had written before the probe. This is also the probe's number.
    written: u64,
}

#[derive(Debug, Default)]
pub(super) struct Bottleneck {
    last: Option<Probe>,
    /// When the last probe was answered.
    answered_at: Option<Time>,
    fastest: Option<Duration>,
    /// The first probe of the current run of late probes.
    first_late: Option<Probe>,
    limited_until: Time,
    hold: Duration,
}

impl Bottleneck {
    /// The number for a PING, if one is due.
    pub(super) fn next_probe(&mut self, written: u64, now: Time) -> Option<u64> {
        if self
            .unanswered_probe()
            .is_some_and(|it| now >= it.at + LOST_AFTER)
        {
            self.last = None;
        }
        if let Some(last) = self.last {
            let answered_at = self.answered_at?;
            if now < last.at + PROBE_EVERY || written < last.written + PROBE_BYTES {
                return None;
            }
            if now > answered_at + LASTING {
                self.first_late = None;
            }
        }
        self.last = Some(Probe { at: now, written });
        self.answered_at = None;
        Some(written)
    }

    /// Measures the round trip if the PONG answers the pending probe. Remembers the first of
    /// consecutive probes that took over [`LATE`] longer than the fastest one.
    pub(super) fn handle_pong(&mut self, number: u64, now: Time) {
        let Some(probe) = self.unanswered_probe().filter(|it| it.written == number) else {
            return;
        };
        let took = now.saturating_sub(probe.at);
        let fastest = self.fastest.map_or(took, |it| it.min(took));
        self.fastest = Some(fastest);
        self.answered_at = Some(now);
        if took > fastest + LATE {
            self.first_late.get_or_insert(probe);
        } else {
            self.first_late = None;
        }
    }

    /// Whether the network limits the link. `is_busy` tells whether either of the link's nodes is
    /// busy.
    pub(super) fn is_network(
        &mut self,
        written: u64,
        now: Time,
        is_busy: impl FnOnce() -> bool,
    ) -> bool {
        if let Some(rate) = self.rate_while_late(written, now)
            && (rate < CHEAP_RATE || !is_busy())
        {
            if now >= self.limited_until + self.hold {
                self.hold = FIRST_HOLD;
            } else if now >= self.limited_until {
                self.hold = LAST_HOLD.min(2 * self.hold);
            }
            self.limited_until = now + self.hold;
        }
        now < self.limited_until
    }

    fn unanswered_probe(&self) -> Option<Probe> {
        match self.answered_at {
            Some(_) => None,
            None => self.last,
        }
    }

    /// The link's bytes per second since its probes became late, if they have been late for
    /// [`LASTING`].
    fn rate_while_late(&self, written: u64, now: Time) -> Option<f64> {
        let probe = self.unanswered_probe()?;
        let fastest = self.fastest?;
        let first = self.first_late.unwrap_or(probe);
        let is_late = now > probe.at + fastest + LATE;
        let has_lasted = now >= first.at + fastest + LASTING;
        if is_late && has_lasted {
            Some((written - first.written) as f64 / (now - first.at).as_secs_f64())
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link that writes all the time, in steps of a millisecond.
    #[derive(Default)]
    struct Link {
        bottleneck: Bottleneck,
        now: Time,
        written: u64,
        pong: Option<(u64, Time)>,
    }

    impl Link {
        /// Returns for how many milliseconds the network counted as the limit.
        fn run(&mut self, millis: u64, rtt: u64, bytes_per_milli: u64, is_busy: bool) -> u64 {
            let step = |_: &u64| {
                self.now += Time::from_millis(1);
                self.written += bytes_per_milli;
                if let Some((number, _)) = self.pong.take_if(|it| it.1 <= self.now) {
                    self.bottleneck.handle_pong(number, self.now);
                }
                if let Some(number) = self.bottleneck.next_probe(self.written, self.now) {
                    self.pong = Some((number, self.now + Time::from_millis(rtt)));
                }
                self.bottleneck
                    .is_network(self.written, self.now, || is_busy)
            };
            (0..millis).filter(step).count() as u64
        }

        fn idle(rtt: u64) -> Self {
            let mut link = Self::default();
            link.run(2000, rtt, 0, false);
            link
        }
    }

    #[test]
    fn a_long_way_or_a_burst_is_no_limit() {
        assert_eq!(Link::idle(800).run(10_000, 810, 1000, false), 0);
        let mut link = Link::idle(1);
        for _ in 0..10 {
            assert_eq!(link.run(300, 100, 1000, false), 0);
            assert_eq!(link.run(2000, 1, 0, false), 0);
        }
    }

    #[test]
    fn a_lasting_queue_is_a_limit_unless_a_busy_node_explains_it() {
        assert!(Link::idle(1).run(2000, 50, 100_000, false) > 1400);
        assert_eq!(Link::idle(1).run(2000, 50, 100_000, true), 0);
        assert!(Link::idle(1).run(2000, 4000, 1000, true) > 1400);
    }

    #[test]
    fn a_lost_probe_does_not_count_for_ever() {
        let mut link = Link::idle(1);
        link.run(10, 1_000_000, 1000, false);
        link.run(70_000, 1, 1000, false);
        assert_eq!(link.run(1000, 1, 1000, false), 0);
    }

    #[test]
    fn a_limit_that_returns_at_once_is_remembered_longer() {
        let mut link = Link::idle(1);
        let mut held = |quiet| {
            link.run(1000, 50, 1000, false);
            (link.run(quiet, 1, 1000, false) + 500) / 1000
        };
        assert_eq!([6000, 11_000, 60_000, 6000].map(&mut held), [5, 10, 20, 5]);
    }
}
