//! The barrier to one peer: a question whose answer tells this node that it has caught up with that
//! peer.
//!
//! The peer queues its answer behind all its waiting messages. So messages before the answer may be
//! old. The peer also says when it *agrees*: it has the same ring, and has sent the copies of data
//! and the registrations of workers that belong at this node.

use crate::invariants::invariant;

/// The kind of interruption that may have delayed a peer's messages, so that they count as old.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap {
    /// The link from the peer has carried nothing for a while.
    Stall,
    /// The peer was silent, or counted as dead.
    Cut,
    /// This node's process was paused.
    Pause,
}

impl Gap {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Stall => "its link has carried nothing for a while",
            Self::Cut => "it was silent, or counted as dead",
            Self::Pause => "this node was paused",
        }
    }
}

/// The state of the barrier to one peer.
///
/// Invariant: the peer's messages stop counting as old only when it answers the latest barrier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Barrier {
    phase: Phase,
    gap: Option<Gap>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Agreed,
    /// The barrier must be sent as soon as the link has room.
    Due,
    Sent(u64),
}

impl Barrier {
    /// Schedules a new barrier to the peer, so that answers to earlier barriers no longer count.
    /// With a `gap`, the peer's messages count as old until it answers.
    pub(super) fn raise(&mut self, gap: Option<Gap>) {
        self.phase = Phase::Due;
        self.gap = self.gap.max(gap);
    }

    pub(super) fn gap(self) -> Option<Gap> {
        self.gap
    }

    pub(super) fn is_agreed(self) -> bool {
        self.phase == Phase::Agreed
    }

    pub(super) fn is_due(self) -> bool {
        self.phase == Phase::Due
    }

    pub(super) fn note_sent(&mut self, number: u64) {
        self.phase = Phase::Sent(number);
    }

    pub(super) fn handle_answer(&mut self, number: u64, agrees: bool) {
        if self.phase == Phase::Sent(number) {
            self.gap = None;
            if agrees {
                self.phase = Phase::Agreed;
            }
        }
        invariant("a peer that has agreed has no gap", || {
            !self.is_agreed() || self.gap.is_none()
        });
    }
}
