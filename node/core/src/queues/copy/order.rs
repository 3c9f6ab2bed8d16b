//! The place of a task in its queue.

/// Counts the tasks that have entered a store or moved in it. Each such task gets the next number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) struct Position(u64);

impl Position {
    pub(super) const ZERO: Self = Self(0);

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The two parts of a queue, in the order of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// Tasks from another copy, such as the copy of a former owner.
    Merged,
    /// Tasks that pushers' nodes have sent to this owner.
    Pushed,
}

/// Sorts the tasks of a queue by their [`Part`], and then by their [`Position`]. Both share one
/// integer, because each byte counts in a backlog of small tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) struct Order(u64);

impl Order {
    /// Precedes every task.
    pub(in crate::queues) const START: Self = Self(0);
    /// Follows every merged task, and precedes every pushed task.
    pub(super) const PUSHED_START: Self = Self(1 << 63);
    /// Follows every task.
    pub(super) const MAX: Self = Self(u64::MAX);

    pub(super) fn new(part: Part, position: Position) -> Self {
        match part {
            Part::Merged => Self(position.0),
            Part::Pushed => Self(Self::PUSHED_START.0 | position.0),
        }
    }

    pub(super) fn part(self) -> Part {
        match self < Self::PUSHED_START {
            true => Part::Merged,
            false => Part::Pushed,
        }
    }

    pub(super) fn position(self) -> Position {
        Position(self.0 & !Self::PUSHED_START.0)
    }

    pub(super) fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// An integer that sorts like this order, for tables, rows and the cursors of other modules.
    pub(in crate::queues) fn key(self) -> u64 {
        self.0
    }

    pub(in crate::queues) fn from_key(key: u64) -> Self {
        Self(key)
    }
}
