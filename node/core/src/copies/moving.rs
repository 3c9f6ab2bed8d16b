//! How much data of a node is not yet where it belongs.

use std::iter::Sum;
use std::ops::Add;

/// A number of tasks or topics, and the bytes that they count as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// The number of tasks or topics.
    pub items: usize,
    /// The bytes that the tasks or topics count as.
    pub bytes: usize,
}

/// How much of a node's tasks, or of its values, must still reach other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moving {
    /// This node owns the data, and the node where the replica belongs has not confirmed it yet.
    pub unreplicated: Amount,
    /// This data belongs to another owner, which has not confirmed two copies of it yet.
    pub handing_off: Amount,
    /// The data that this node has as a replica. A draining node keeps it until the next replica
    /// has it.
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
