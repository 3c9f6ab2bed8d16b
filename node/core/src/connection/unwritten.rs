//! The published messages that have left the core, and wait in the driver's buffer.

use std::collections::VecDeque;

use crate::stats::Amount;

/// Invariant: `total` is the sum of `segments`.
#[derive(Debug, Default)]
pub(super) struct Unwritten {
    /// Each segment, with the position by which it has ended.
    segments: VecDeque<(u64, Amount)>,
    total: Amount,
}

impl Unwritten {
    pub(super) fn push(&mut self, end: u64, size: Amount) {
        self.segments.push_back((end, size));
        self.total.messages += size.messages;
        self.total.bytes += size.bytes;
    }

    /// The last segment ends here at the latest.
    pub(super) fn limit_position(&mut self, end: u64) {
        if let Some((last_end, _)) = self.segments.back_mut() {
            *last_end = end.min(*last_end);
        }
    }

    /// Removes the oldest segment if it is written. Returns the number of its messages.
    pub(super) fn pop_written(&mut self, written: u64) -> Option<u64> {
        let (_, size) = self.segments.pop_front_if(|(end, _)| *end <= written)?;
        self.total.messages -= size.messages;
        self.total.bytes -= size.bytes;
        Some(size.messages)
    }

    pub(super) fn total(&self) -> Amount {
        self.total
    }
}
