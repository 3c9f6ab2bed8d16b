//! Measures how long tasks, values, messages and requests wait to cross an uplink, and decides when
//! these waiting times must be reported again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::stream::Stream;
use super::timers::{WAIT_REPORT_PAUSE, WAIT_REPORTED_AFTER};
use crate::mesh::Time;
use crate::wire::edges::waits::Wait;

/// A measured waiting time may be off by `1 / PRECISION` of its length. So a backlog of a week
/// needs only a few hundred samples.
const PRECISION: u32 = 32;

/// Merges the entries that have the same direction, kind of item and reason: it adds their counts,
/// and takes the greatest age. The result is sorted by age, oldest first.
pub(super) fn merged(waits: impl IntoIterator<Item = Wait>) -> Vec<Wait> {
    let mut all = BTreeMap::new();
    for wait in waits {
        all.entry((wait.is_to_edge, wait.item, wait.reason))
            .and_modify(|known: &mut Wait| {
                known.count = known.count.saturating_add(wait.count);
                known.age = known.age.max(wait.age);
            })
            .or_insert(wait);
    }
    let mut all: Vec<_> = all.into_values().collect();
    all.sort_by_key(|it| std::cmp::Reverse(it.age));
    all
}

pub(super) fn notable(waits: impl IntoIterator<Item = Wait>) -> Vec<Wait> {
    let mut all = merged(waits);
    all.retain(|it| it.age >= WAIT_REPORTED_AFTER);
    all
}

/// A snapshot of how many items wait to cross an uplink, and for how long. Reading it adds the time
/// since the snapshot to each age, so a wait that only gets longer needs no new report.
#[derive(Debug, Default)]
pub(super) struct Report {
    waits: Vec<Wait>,
    at: Time,
}

impl Report {
    pub(super) fn new(waits: impl IntoIterator<Item = Wait>, now: Time) -> Self {
        Self {
            waits: merged(waits),
            at: now,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    pub(super) fn read(&self, now: Time) -> impl Iterator<Item = Wait> {
        self.waits.iter().map(move |wait| Wait {
            age: wait.age.saturating_add(now.saturating_sub(self.at)),
            ..*wait
        })
    }

    /// Updates this report of the items that wait for an uplink, and returns the new entries to
    /// send. Returns `None` if `waits` has no notable change, or the last report is too recent.
    pub(super) fn update(&mut self, waits: Vec<Wait>, now: Time) -> Option<Vec<Wait>> {
        let waits = notable(waits);
        let is_known = |new: &Wait| {
            self.read(now).any(|wait| {
                let with_new_age = Wait {
                    age: new.age,
                    ..wait
                };
                let tolerance = WAIT_REPORTED_AFTER + new.age / PRECISION;
                with_new_age == *new && wait.age.abs_diff(new.age) < tolerance
            })
        };
        let is_same = waits.len() == self.waits.len() && waits.iter().all(is_known);
        if is_same || now < self.at + WAIT_REPORT_PAUSE {
            return None;
        }
        *self = Self::new(waits.clone(), now);
        Some(waits)
    }
}

/// Measures how long data waits to cross an uplink: first in a queue, and then unacked in the
/// uplink session. It samples the progress of both, so that messages need no timestamps.
#[derive(Debug, Default)]
pub(super) struct Lag {
    queue: Marks,
    stream: Marks,
}

impl Lag {
    /// Notes how far a queue and its uplink `stream` have advanced, and returns the age of the
    /// oldest item that is still queued or unacked. `queue` spans the positions of the queued
    /// items, counted over all that has ever entered the queue.
    pub(super) fn sample(&mut self, queue: Range<u64>, stream: &Stream, now: Time) -> Option<Time> {
        let unacked = stream.acked()..stream.acked() + stream.backlog() as u64;
        self.stream
            .note(unacked, self.queue.oldest().unwrap_or(now), now);
        self.queue.note(queue, now, now);
        let oldest = self.stream.oldest().or(self.queue.oldest())?;
        Some(now.saturating_sub(oldest))
    }
}

/// Samples that tell how long the items in a queue have waited. Each sample has the position of the
/// queue's end at one moment, and the time since which the items before it have waited.
///
/// Invariant: the samples are sorted by position.
#[derive(Debug, Default)]
struct Marks(VecDeque<Mark>);

#[derive(Debug)]
struct Mark {
    end: u64,
    since: Time,
}

impl Marks {
    fn oldest(&self) -> Option<Time> {
        self.0.front().map(|it| it.since)
    }

    /// Updates the samples of a queue whose items now occupy the positions `waiting`. The items
    /// that were added since the last call count as having waited from the time `since`.
    fn note(&mut self, waiting: Range<u64>, since: Time, now: Time) {
        if waiting.is_empty() {
            return *self = Self::default();
        }
        while self.0.front().is_some_and(|it| it.end <= waiting.start) {
            self.0.pop_front();
        }
        let step = now.saturating_sub(self.oldest().unwrap_or(now)) / PRECISION;
        match self.0.back_mut() {
            Some(last) if waiting.end <= last.end => {}
            Some(last) if since <= last.since + step => last.end = waiting.end,
            _ => self.0.push_back(Mark {
                end: waiting.end,
                since,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_marks_tell_the_age_in_a_queue_that_moves_at_half_the_rate() {
        let mut marks = Marks::default();
        for second in 1..=100_000 {
            let now = Time::from_secs(second);
            marks.note(second / 2..second, now, now);
        }
        let entered = marks.oldest().unwrap().as_secs();
        assert!((48_000..=50_001).contains(&entered), "{entered}");
        assert!(marks.0.len() < 500);
    }
}
