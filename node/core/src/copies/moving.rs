//! Counts the tasks and last values that a node has yet to replicate or to hand off.

use std::iter::Sum;
use std::ops::Add;

/// A number of tasks or topics, and their accounted size in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// The number of tasks or topics.
    pub items: usize,
    /// The accounted size of the tasks or topics in memory.
    pub bytes: usize,
}

/// How much of a node's tasks, or of its values, must still reach other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moving {
    /// The data that this node owns, and whose receipt the replica's node has not confirmed yet.
    pub unreplicated: Amount,
    /// The data that this node is handing off to another owner, until that owner confirms that both
    /// it and its replica have the data.
    pub handing_off: Amount,
    /// The data that this node stores as a replica for other owners. A draining node keeps this
    /// data until the node that replaces it as the replica has a copy.
    pub replicas: Amount,
}

impl Amount {
    /// Subtracts another amount, but not below zero.
    pub(crate) fn less(self, other: Self) -> Self {
        Self {
            items: self.items.saturating_sub(other.items),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            items: self.items + other.items,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}
