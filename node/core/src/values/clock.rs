//! The clock that stamps values, and how the nodes of a mesh share it.
//!
//! The clock advances with the monotonic clock, from the highest stamp that a node has seen. So
//! nodes that have met agree, whatever their wall clocks say. It orders values, but expires none.

use std::collections::BTreeSet;

use super::context::Context;
use super::timers::{ANNOUNCED_CLOCK_JUMP, FIRST_READING_AFTER, READING_EVERY, READING_TOLERANCE};
use crate::mesh::{Instance, Time};
use crate::wire::Stamp;
use crate::wire::values::Message;

/// The clock that stamps values jumps forward to any higher stamp that it sees, but at most to this
/// limit. So it always has room to advance.
const HIGHEST: Stamp = Stamp::new(u64::MAX / 4 * 3);

/// The clock with which a node stamps values. It shows the node's monotonic time plus an offset.
///
/// Invariant: the clock is never behind a stamp that it has seen. Once the node has exchanged the
/// time with a peer, the clock never goes back.
#[derive(Debug, Default)]
pub(super) struct StampClock {
    seen: Stamp,
    /// The clock's offset from the monotonic time, as estimated from the wall clock and from the
    /// stamps and ages of stored values.
    estimate: Stamp,
    /// Whether this node has exchanged the clock's time with a peer, in either direction. From then
    /// on, the wall clock and the ages of values no longer adjust the clock.
    is_set: bool,
}

impl StampClock {
    /// The offset of the clock: the stamp that it would show at the monotonic time zero.
    pub(super) fn start(&self) -> Stamp {
        self.seen.max(self.estimate)
    }

    pub(super) fn read(&self, now: Time) -> Stamp {
        self.start().after(now)
    }

    /// Advances the clock to `stamp`, which is derived from the wall clock or from a stored value's
    /// age. Does nothing once this node has exchanged the time with a peer.
    pub(super) fn estimate(&mut self, stamp: Stamp, now: Time) {
        if !self.is_set {
            self.estimate = self.estimate.max(start_of(stamp, now));
        }
    }

    /// Advances the clock to a stamp that this node has seen, if the clock is behind.
    pub(super) fn observe(&mut self, stamp: Stamp, now: Time) {
        self.seen = self.seen.max(start_of(stamp, now));
    }

    /// Advances the clock to the time that a peer has sent. In this node's first exchange of the
    /// time, also discards its own estimate if that is too far ahead of the peer's clock.
    pub(super) fn handle_reading(&mut self, stamp: Stamp, now: Time) {
        self.observe(stamp, now);
        if !self.is_set && self.estimate > self.seen.after(READING_TOLERANCE) {
            self.estimate = Stamp::ZERO;
        }
        self.is_set = true;
    }
}

/// Schedules the messages that tell peers the time of this node's stamp clock.
///
/// Invariant: none is sent before the clock has stopped following the local wall clock
/// (`StampClock::is_set`).
#[derive(Debug, Default)]
pub(super) struct Readings {
    due: BTreeSet<Instance>,
    /// When this node next sends the time of its stamp clock.
    next_at: Option<Time>,
    /// Whether it has sent the time before. The first reading goes to all peers, as does a jump.
    has_begun: bool,
    /// The stamp clock's offset from the monotonic time when its time was last sent. It serves to
    /// detect a jump of the clock.
    start: Stamp,
}

impl Readings {
    /// Sends the peers the time of the stamp clock, if that is due. Call it only once this node has
    /// joined, or has working links from all peers.
    pub(super) fn check(&mut self, context: &mut Context, clock: &mut StampClock) {
        let next_at = *self
            .next_at
            .get_or_insert(context.now + FIRST_READING_AFTER);
        let has_jumped = clock.is_set && clock.start() > self.start.after(ANNOUNCED_CLOCK_JUMP);
        if next_at <= context.now || has_jumped {
            clock.is_set = true;
            self.next_at = Some(context.now + READING_EVERY);
            self.start = clock.start();
            self.due.retain(|it| context.mesh.is_live(*it));
            let is_first = !self.has_begun;
            self.has_begun = true;
            let peers = if is_first || has_jumped {
                BTreeSet::from_iter(context.mesh.live().clone())
            } else {
                context.mesh.clock_followers()
            };
            for peer in peers {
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

    /// The message with the stamp clock's time for a peer, if one is due. The clock is read only
    /// when the link has room, so that the time is recent.
    pub(super) fn take(&mut self, clock: &StampClock, to: Instance, now: Time) -> Option<Message> {
        self.due
            .remove(&to)
            .then(|| Message::Clock(clock.read(now)))
    }
}

/// Whether this node has live peers and hears from all of them, so that their clock readings would
/// reach it.
pub(super) fn hears_all(context: &Context) -> bool {
    let mesh = &context.mesh;
    let is_heard = |it: &Instance| mesh.is_answering(*it);
    !context.mesh.live().is_empty() && context.mesh.live().iter().all(is_heard)
}

fn start_of(stamp: Stamp, now: Time) -> Stamp {
    stamp.min(HIGHEST).before(now)
}

pub(super) fn nanos(time: Time) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
