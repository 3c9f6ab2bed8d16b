//! The place of a task in its queue.

/// A sequence number that orders the tasks in a copy of a queue. A task gets the next number when
/// it is added, and again when it is reordered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) struct Position(u64);

impl Position {
    pub(super) const ZERO: Self = Self(0);

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The two parts of a queue. Tasks that were merged from another copy are delivered before those
/// that were pushed to this owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// Tasks from another copy, such as the copy of a former owner.
    Merged,
    /// Tasks that pushers' nodes have sent to this owner.
    Pushed,
}

/// The sort key of a task in its queue. Tasks merged from another copy come before pushed tasks,
/// and each [`Part`] is sorted by [`Position`]. Part and position share one integer, to save memory
/// in a backlog of small tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) struct Order(u64);

impl Order {
    /// Sorts before every task of a queue.
    pub(in crate::queues) const START: Self = Self(0);
    /// Sorts after all tasks that were merged from another copy, and before all that were pushed to
    /// this owner.
    pub(super) const PUSHED_START: Self = Self(1 << 63);
    /// Sorts after every task of a queue.
    pub(super) const MAX: Self = Self(u64::MAX);

    pub(super) fn new(part: Part, position: Position) -> Self {
        match part {
            Part::Merged => Self(position.0),
            Part::Pushed => Self(Self::PUSHED_START.0 | position.0),
        }
    }

    pub(super) fn part(self) -> Part {
        if self < Self::PUSHED_START {
            Part::Merged
        } else {
            Part::Pushed
        }
    }

    pub(super) fn position(self) -> Position {
        Position(self.0 & !Self::PUSHED_START.0)
    }

    pub(super) fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// This place in the queue as a plain integer that sorts the same way, for use as a map key, in
    /// a stored row or as a cursor.
    pub(in crate::queues) fn key(self) -> u64 {
        self.0
    }

    pub(in crate::queues) fn from_key(key: u64) -> Self {
        Self(key)
    }
}
