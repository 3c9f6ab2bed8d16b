//! A waiting line of work queues, which take turns at sending pieces of their copies or at doing
//! bulk work.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::invariants::invariant;

/// A first-in, first-out list of queue names.
///
/// **Invariant:** the list `order` and the set `names` contain the same names, each once.
#[derive(Debug, Default)]
pub(in crate::queues) struct Line {
    order: VecDeque<Bytes>,
    names: BTreeSet<Bytes>,
}

impl Line {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Adds a queue at the end of the line. A queue that waits already keeps its place.
    pub(in crate::queues) fn push(&mut self, queue: &Bytes) {
        if self.names.insert(queue.clone()) {
            self.order.push_back(queue.clone());
        }
        invariant("a queue waits in a line only once", || {
            self.order.len() == self.names.len()
        });
    }

    pub(in crate::queues) fn pop(&mut self) -> Option<Bytes> {
        let queue = self.order.pop_front()?;
        self.names.remove(&queue);
        Some(queue)
    }
}
