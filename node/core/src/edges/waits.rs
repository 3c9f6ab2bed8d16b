//! Measures how long things wait for an uplink, and decides when others learn of it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::stream::Stream;
use super::timers::{WAIT_REPORT_PAUSE, WAIT_REPORTED_AFTER};
use crate::mesh::Time;
use crate::wire::edges::waits::Wait;

/// Ages are exact to one part in this many. So a week of waiting needs only a few hundred samples.
const PRECISION: u32 = 32;

/// Joins the waits that differ only in count and age. The oldest comes first.
pub(super) fn merged(waits: impl IntoIterator<Item = Wait>) -> Vec<Wait> {
    let mut all = BTreeMap::new();
    for wait in waits {
        all.entry((wait.is_to_edge, wait.item, wait.reason))
            .and_modify(|it: &mut Wait| {
                (it.count, it.age) = (it.count.saturating_add(wait.count), it.age.max(wait.age));
            })
            .or_insert(wait);
    }
    let mut all = Vec::from_iter(all.into_values());
    all.sort_by_key(|it| std::cmp::Reverse(it.age));
    all
}

pub(super) fn notable(waits: impl IntoIterator<Item = Wait>) -> Vec<Wait> {
    let mut all = merged(waits);
    all.retain(|it| it.age >= WAIT_REPORTED_AFTER);
    all
}

/// The waits at one moment. A reader adds the time since then to their ages, so a wait that only
/// gets longer needs no new report.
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
        self.waits.iter().map(move |it| Wait {
            age: it.age.saturating_add(now.saturating_sub(self.at)),
            ..*it
        })
    }

    /// Replaces the report if the waits have changed notably, and then returns the waits to send.
    pub(super) fn update(&mut self, waits: Vec<Wait>, now: Time) -> Option<Vec<Wait>> {
        let waits = notable(waits);
        let is_known = |new: &Wait| {
            self.read(now).any(|it| {
                Wait { age: new.age, ..it } == *new
                    && it.age.abs_diff(new.age) < WAIT_REPORTED_AFTER + new.age / PRECISION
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

/// Measures how long data waits in a queue and then in a stream. It takes samples, so that messages
/// need no stamps.
#[derive(Debug, Default)]
pub(super) struct Lag {
    queue: Marks,
    stream: Marks,
}

impl Lag {
    /// Takes a sample, and returns the age of the oldest item that waits in the queue or is unacked
    /// in `stream`. `queue` is the range of positions that the queue holds now.
    pub(super) fn sample(&mut self, queue: Range<u64>, stream: &Stream, now: Time) -> Option<Time> {
        let unacked = stream.acked()..stream.acked() + stream.backlog() as u64;
        self.stream
            .note(unacked, self.queue.oldest().unwrap_or(now), now);
        self.queue.note(queue, now, now);
        let oldest = self.stream.oldest().or(self.queue.oldest())?;
        Some(now.saturating_sub(oldest))
    }
}

/// Samples of a queue: an end position, and since when the items before that position have waited.
///
/// Invariant: the positions rise.
#[derive(Debug, Default)]
struct Marks(VecDeque<(u64, Time)>);

impl Marks {
    fn oldest(&self) -> Option<Time> {
        self.0.front().map(|it| it.1)
    }

    /// Records which positions are `waiting` now. The positions that are new have waited from
    /// `since` on.
    fn note(&mut self, waiting: Range<u64>, since: Time, now: Time) {
        if waiting.is_empty() {
            return *self = Self::default();
        }
        while self.0.front().is_some_and(|it| it.0 <= waiting.start) {
            self.0.pop_front();
        }
        let step = now.saturating_sub(self.oldest().unwrap_or(now)) / PRECISION;
        match self.0.back_mut() {
            Some(last) if waiting.end <= last.0 => {}
            Some(last) if since <= last.1 + step => last.0 = waiting.end,
            _ => self.0.push_back((waiting.end, since)),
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
