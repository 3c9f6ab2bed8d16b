//! Remembers for some minutes when a node's drop counters have risen. Otherwise an operator who
//! looks just after a loss would not see it.

use std::time::Duration;

use zmesh_core::mesh::Time;
use zmesh_core::pubsub::DropReason;

/// For how long a drop is reported.
const REPORTED_FOR: Duration = Duration::from_secs(600);

/// Why data did not arrive. Work queues remember their own drops, with the queue's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Message(DropReason),
    /// The policy `disconnect` has discarded a subscriber's buffer.
    Disconnected,
    Evicted,
    /// Feeds have lost old messages, because memory was short.
    Trimmed,
    Refused,
    FollowerGap,
    Forbidden,
    /// Acked messages had no receiver, as after a typo in their topic.
    Unwanted,
}

/// A counter of drops, as of now.
#[derive(Clone, Debug)]
pub(crate) struct Counter {
    pub(crate) cause: Cause,
    pub(crate) total: u64,
    /// The last affected topic, if it is known.
    pub(crate) example: String,
}

/// A run of drops, with less than [`REPORTED_FOR`] between any two in a row.
#[derive(Clone, Debug)]
pub(crate) struct RecentDrop {
    pub(crate) counter: Counter,
    pub(crate) count: u64,
    /// The time since the last drop.
    pub(crate) ago: Duration,
}

/// When each counter has last risen.
#[derive(Debug, Default)]
pub(crate) struct DropHistory {
    rises: Vec<Rise>,
}

#[derive(Debug)]
struct Rise {
    counter: Counter,
    /// The counter's total before this run of drops.
    from: u64,
    at: Time,
}

impl Cause {
    /// The subject of the finding for this cause.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Message(reason) => reason.name(),
            Self::Disconnected => "slow_subscriber",
            Self::Evicted => "values_evicted",
            Self::Trimmed => "feed_trimmed",
            Self::Refused => "values_refused",
            Self::FollowerGap => "follower_gap",
            Self::Forbidden => "edge_forbidden",
            Self::Unwanted => "no_receiver",
        }
    }
}

impl DropHistory {
    /// Compares the counters with those of the previous calls.
    pub(crate) fn note(&mut self, counters: Vec<Counter>, now: Time) {
        for counter in counters.into_iter().filter(|it| it.total > 0) {
            let mut all = self.rises.iter_mut();
            match all.find(|it| it.counter.cause == counter.cause) {
                None => self.rises.push(Rise {
                    counter,
                    from: 0,
                    at: now,
                }),
                Some(rise) if counter.total > rise.counter.total => {
                    if now >= rise.at + REPORTED_FOR {
                        rise.from = rise.counter.total;
                    }
                    rise.counter = counter;
                    rise.at = now;
                }
                Some(_) => {}
            }
        }
    }

    pub(crate) fn recent(&self, now: Time) -> Vec<RecentDrop> {
        self.rises
            .iter()
            .filter(|it| now < it.at + REPORTED_FOR)
            .map(|rise| RecentDrop {
                counter: rise.counter.clone(),
                count: rise.counter.total - rise.from,
                ago: now.saturating_sub(rise.at),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_are_reported_for_ten_minutes_and_then_count_anew() {
        let mut history = DropHistory::default();
        let mut look = |(seconds, total)| {
            let (cause, example) = (Cause::Evicted, String::new());
            let now = Time::from_secs(seconds);
            history.note(
                vec![Counter {
                    cause,
                    total,
                    example,
                }],
                now,
            );
            history
                .recent(now)
                .pop()
                .map(|it| (it.count, it.ago.as_secs()))
        };
        assert_eq!(look((0, 0)), None);
        assert_eq!(look((10, 3)), Some((3, 0)));
        assert_eq!(look((500, 5)), Some((5, 0)));
        assert_eq!(look((1099, 5)), Some((5, 599)));
        assert_eq!(look((1100, 5)), None);
        assert_eq!(look((1200, 6)), Some((1, 0)));
    }
}
