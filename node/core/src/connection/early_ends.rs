//! Notices programs that keep taking from a backlog and ending, as after crashes at their start.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::timers::EARLY_END_REMEMBERED_FOR;
use crate::mesh::Time;

/// So many early ends in a row are reported.
const REPEATED: u64 = 3;

/// How many queues and groups are remembered.
const MAX_NAMES: usize = 100;

/// The [early ends](super::Output::EndedEarly) at a node, by queue or group.
#[derive(Debug, Default)]
pub struct EarlyEnds(BTreeMap<Bytes, Series>);

#[derive(Debug, Default)]
struct Series {
    count: u64,
    until: Time,
}

impl EarlyEnds {
    /// Counts an early end. Returns whether it makes the series long enough to be reported.
    pub fn note(&mut self, name: &Bytes, now: Time) -> bool {
        self.0.retain(|_, it| now < it.until);
        if self.0.len() >= MAX_NAMES && !self.0.contains_key(name) {
            return false;
        }
        let series = self.0.entry(name.clone()).or_default();
        series.count += 1;
        series.until = now + EARLY_END_REMEMBERED_FOR;
        series.count == REPEATED
    }

    /// The queues and groups to report, each with its number of early ends.
    pub fn repeated(&self, now: Time) -> impl Iterator<Item = (&Bytes, u64)> {
        self.0
            .iter()
            .filter(move |(_, series)| now < series.until && series.count >= REPEATED)
            .map(|(name, series)| (name, series.count))
    }
}
