//! The clock that stamps values, and how the nodes of a mesh share it.
//!
//! It advances with the monotonic clock, from the highest stamp that a node has seen. So nodes that
//! have met agree on it, whatever their wall clocks say. It orders values, and measures no expiry.

use std::collections::BTreeSet;

use super::context::Context;
use super::timers::{ANNOUNCED_CLOCK_JUMP, FIRST_READING_AFTER, READING_EVERY, READING_TOLERANCE};
use crate::mesh::{Instance, Time};
use crate::wire::values::Message;

/// No stamp moves the clock beyond this, so it always has room to advance.
const HIGHEST: u64 = u64::MAX / 4 * 3;

/// The clock of one node. Its fields are stamps at the monotonic time zero.
///
/// Invariant: it is never behind a stamp that it has seen. Once it is set, it never goes back.
#[derive(Debug, Default)]
pub(super) struct StampClock {
    seen: u64,
    /// What the wall clock and the disk suggest.
    estimate: u64,
    /// Whether it was compared with another node's, or may have been. Estimates end then.
    is_set: bool,
}

impl StampClock {
    /// The stamp at the monotonic time zero.
    pub(super) fn start(&self) -> u64 {
        self.seen.max(self.estimate)
    }

    pub(super) fn read(&self, now: Time) -> u64 {
        self.start().saturating_add(nanos(now))
    }

    /// The wall clock, or the age of a stored value, suggests that this stamp has passed.
    pub(super) fn estimate(&mut self, stamp: u64, now: Time) {
        if !self.is_set {
            self.estimate = self.estimate.max(start_of(stamp, now));
        }
    }

    /// A value has this stamp.
    pub(super) fn observe(&mut self, stamp: u64, now: Time) {
        self.seen = self.seen.max(start_of(stamp, now));
    }

    /// Another node has read its clock. A new node believes that rather than its own wall clock.
    pub(super) fn handle_reading(&mut self, stamp: u64, now: Time) {
        self.observe(stamp, now);
        if !self.is_set && self.estimate > self.seen + nanos(READING_TOLERANCE) {
            self.estimate = 0;
        }
        self.is_set = true;
    }
}

/// Which nodes are to get a reading of this node's clock.
///
/// Invariant: only a clock that is set is read.
#[derive(Debug, Default)]
pub(super) struct Readings {
    due: BTreeSet<Instance>,
    /// When all nodes get the next one, and the start of the clock at the last one.
    next_at: Option<Time>,
    start: u64,
}

impl Readings {
    /// Sends all nodes a reading, if that is due. Call it once the node has joined, or hears all.
    pub(super) fn check(&mut self, context: &mut Context, clock: &mut StampClock) {
        let next_at = *self
            .next_at
            .get_or_insert(context.now + FIRST_READING_AFTER);
        let has_stepped = clock.is_set && clock.start() > self.start + nanos(ANNOUNCED_CLOCK_JUMP);
        if next_at <= context.now || has_stepped {
            clock.is_set = true;
            (self.next_at, self.start) = (Some(context.now + READING_EVERY), clock.start());
            self.due.clear();
            for peer in BTreeSet::from_iter(context.mesh.live().clone()) {
                self.send(context, clock, peer);
            }
        }
    }

    pub(super) fn send(&mut self, context: &mut Context, clock: &StampClock, to: Instance) {
        if clock.is_set {
            self.due.insert(to);
            context.wake(to);
        }
    }

    /// The clock is read only when the link has room, so that the reading is recent.
    pub(super) fn take(&mut self, clock: &StampClock, to: Instance, now: Time) -> Option<Message> {
        self.due
            .remove(&to)
            .then(|| Message::Clock(clock.read(now)))
    }
}

/// Whether there are other members, and a reading of any of them would arrive.
pub(super) fn hears_all(context: &Context) -> bool {
    let mesh = &context.mesh;
    let is_heard = |it: &Instance| mesh.is_answering(*it);
    !context.mesh.live().is_empty() && context.mesh.live().iter().all(is_heard)
}

fn start_of(stamp: u64, now: Time) -> u64 {
    stamp.min(HIGHEST).saturating_sub(nanos(now))
}

pub(super) fn nanos(time: Time) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
