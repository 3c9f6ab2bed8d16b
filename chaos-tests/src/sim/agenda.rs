//! The queue of future events, by time. Events of the same time keep the order in which they were
//! added.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use super::Time;
use super::network::NetEvent;
use super::process::ProcessId;

/// Something that happens at a certain time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Event {
    /// A network event: a packet, a retry or an ack.
    Net(NetEvent),
    /// A process has to run.
    Wake(ProcessId),
    /// The next fault, or the end of one.
    Script,
}

/// The queue of future events.
#[derive(Debug, Default)]
pub struct Agenda {
    events: BinaryHeap<Entry>,
    entered: u64,
}

impl Agenda {
    /// Adds an event.
    pub fn add(&mut self, at: Time, event: Event) {
        self.entered += 1;
        let nanos = u64::try_from(at.as_nanos()).unwrap_or(u64::MAX);
        let rank = u128::from(nanos) << 64 | u128::from(self.entered);
        self.events.push(Entry { rank, event });
    }

    /// The next event, unless it is later than `end`.
    pub fn next(&mut self, end: Time) -> Option<(Time, Event)> {
        let at = Time::from_nanos((self.events.peek()?.rank >> 64) as u64);
        if at > end {
            return None;
        }
        self.events.pop().map(|entry| (at, entry.event))
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Entry {
    /// Its time and its number in one integer, which is much quicker to compare than a tuple.
    rank: u128,
    event: Event,
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        other.rank.cmp(&self.rank)
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
