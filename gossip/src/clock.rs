//! The time of the state machine: the driver's time without the pauses of the process.

use core::time::Duration;

/// Subtracting pauses from the time extends every deadline at once, wherever it is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    real: Duration,
    paused: Duration,
}

impl Clock {
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            real: now,
            paused: Duration::ZERO,
        }
    }

    /// Updates the time. `due` is the latest machine time for the driver's next call. Returns how
    /// late the call is. If it is later than `stall`, the process was paused.
    pub(crate) fn advance(&mut self, now: Duration, due: Duration, stall: Duration) -> Duration {
        let expected = self.to_real(due).max(self.real);
        self.real = self.real.max(now);
        let late = self.real.saturating_sub(expected);
        if late > stall {
            self.paused += late;
        }
        late
    }

    /// The machine time of the last call.
    pub(crate) fn now(&self) -> Duration {
        self.real.saturating_sub(self.paused)
    }

    /// Converts a machine time to the driver's time.
    pub(crate) fn to_real(self, machine: Duration) -> Duration {
        machine.saturating_add(self.paused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_call_moves_deadlines_and_a_punctual_one_does_not() {
        let seconds = Duration::from_secs;
        let mut clock = Clock::new(seconds(10));
        assert_eq!(
            clock.advance(seconds(11), seconds(11), seconds(1)),
            seconds(0)
        );
        assert_eq!(
            clock.advance(seconds(20), seconds(12), seconds(1)),
            seconds(8)
        );
        assert_eq!(clock.now(), seconds(12));
        assert_eq!(clock.to_real(seconds(13)), seconds(21));
    }

    #[test]
    fn time_never_runs_backwards() {
        let mut clock = Clock::new(Duration::from_secs(10));
        clock.advance(
            Duration::from_secs(3),
            Duration::MAX,
            Duration::from_secs(1),
        );
        assert_eq!(clock.now(), Duration::from_secs(10));
    }
}
