//! Measures how late answers are. On a network where they can take seconds, a second of silence
//! means nothing.
//!
//! Over TCP, a lost packet delays everything behind it by 200 ms, and twice as long each time it is
//! lost again. If a quarter of all packets is lost, a connection hangs for 1.4 s once in 64
//! packets.

use core::time::Duration;

use crate::id::NodeId;
use crate::timers::LATENESS_FADES_AFTER;

/// The longest delay decreases by this fraction with each answer.
const SLOW_DECAY: u32 = 128;
/// The longest delay decreases by this fraction if no answer was late for [`LATENESS_FADES_AFTER`].
/// An interruption makes answers late once, but a network that loses packets does so repeatedly.
const FAST_DECAY: u32 = 8;
/// An answer is late if it took at least this fraction of the longest delay.
const LATE_FRACTION: u32 = 16;

/// The longest recent delay of an answer, and the longest one of all other members. So one slow
/// member does not make this node more patient with the others.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lateness {
    worst: Option<(NodeId, Duration)>,
    others: Duration,
    /// When an answer was late last.
    late_at: Duration,
}

impl Lateness {
    /// Adds the delay of an answer that has just arrived.
    pub(crate) fn sample(&mut self, id: NodeId, delay: Duration, now: Duration) {
        let was_recently_late = now <= self.late_at + LATENESS_FADES_AFTER;
        let decay = if was_recently_late {
            SLOW_DECAY
        } else {
            FAST_DECAY
        };
        self.others -= self.others / decay;
        let Some((worst, longest)) = &mut self.worst else {
            self.worst = Some((id, delay));
            return;
        };

        *longest -= *longest / decay;
        if delay * LATE_FRACTION >= *longest {
            self.late_at = now;
        }

        if *worst == id {
            *longest = delay.max(*longest);
        } else {
            self.others = self.others.max(delay.min(*longest));
            if delay > *longest {
                *worst = id;
                *longest = delay;
            }
        }
    }

    /// The expected longest delay of this member's answers.
    pub(crate) fn of(&self, id: NodeId) -> Duration {
        match self.worst {
            Some((worst, longest)) if worst == id => longest,
            _ => self.others,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn only_a_slow_member_gets_more_time() {
        let [a, b, c] = [1, 2, 3].map(|byte| NodeId([byte; 16]));
        let mut lateness = Lateness::default();
        lateness.sample(a, ms(1), SECOND);
        lateness.sample(b, ms(2000), SECOND);
        lateness.sample(c, ms(2), SECOND);
        assert!(lateness.of(b) > ms(1900));
        assert!(lateness.of(a) < ms(3) && lateness.of(c) < ms(3));
        lateness.sample(a, ms(1000), SECOND);
        assert!(lateness.of(a) > ms(900) && lateness.of(c) > ms(900));
    }

    /// Answers of two members for so many seconds, four a second. Two in 16 take long.
    fn answers(lateness: &mut Lateness, from: u64, seconds: u64, long: Duration) -> Duration {
        let members = [1, 2].map(|byte| NodeId([byte; 16]));
        for nth in 0..4 * seconds {
            let delay = if nth % 16 < 2 { long } else { ms(1) };
            let now = ms(1000 * from + 250 * nth);
            lateness.sample(members[nth as usize % 2], delay, now);
        }
        members.map(|id| lateness.of(id)).into_iter().max().unwrap()
    }

    #[test]
    fn a_single_delay_is_forgotten_and_repeated_delays_are_not() {
        let mut lateness = Lateness::default();
        assert!(answers(&mut lateness, 0, 4, ms(3000)) > ms(2500));
        assert!(answers(&mut lateness, 4, 2, ms(1)) > ms(2500), "too soon");
        assert!(answers(&mut lateness, 6, 8, ms(1)) < ms(500));
        assert!(answers(&mut lateness, 14, 60, ms(1400)) > ms(1200));
    }
}
