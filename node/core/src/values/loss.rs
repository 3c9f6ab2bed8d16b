//! Dates the latest loss of data by the clock that stamps values. Earlier epochs are void.

use super::clock::StampClock;
use super::timers::DRIFT_CORRECTION;
use crate::mesh::NotedLoss;
use crate::wire::Stamp;

/// A loss with its stamp.
///
/// The stamp stays while the clock creeps forward, because the epochs that began right after the
/// loss would otherwise become void. It follows a jump, which shows that the clock was wrong.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    noted: NotedLoss,
    /// The clock's offset at the last check.
    offset: Stamp,
    pub(super) stamp: Stamp,
}

impl Loss {
    /// Gives a noted loss its stamp. The `known` stamp of the same loss is reused, unless the clock
    /// has changed by more than a correction of drift.
    pub(super) fn date(known: Option<Self>, noted: NotedLoss, clock: &StampClock) -> Self {
        let offset = clock.start();
        let is_steady =
            |loss: &Self| (loss.offset..loss.offset.after(DRIFT_CORRECTION)).contains(&offset);
        let stamp = match known {
            Some(known) if known.noted == noted && is_steady(&known) => known.stamp,
            _ => clock.read(noted.at).before(noted.age),
        };
        Self {
            noted,
            offset,
            stamp,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::Time;

    #[test]
    fn only_a_jump_of_the_clock_or_a_new_loss_moves_the_stamp() {
        let at = |ms| Stamp::ZERO.after(Time::from_millis(ms));
        let noted = NotedLoss {
            at: Time::from_secs(10),
            age: Time::from_secs(3),
        };
        let mut clock = StampClock::default();
        let mut loss = None;
        for offset in (0..5000).step_by(100) {
            clock.observe(at(offset), Time::ZERO);
            loss = Some(Loss::date(loss, noted, &clock));
            assert_eq!(loss.map(|it| it.stamp), Some(at(7000)));
        }

        let later = NotedLoss {
            at: Time::from_secs(20),
            age: Time::ZERO,
        };
        assert_eq!(Loss::date(loss, later, &clock).stamp, at(24_900));
        clock.observe(at(60_000), Time::ZERO);
        assert_eq!(Loss::date(loss, noted, &clock).stamp, at(67_000));
    }
}
