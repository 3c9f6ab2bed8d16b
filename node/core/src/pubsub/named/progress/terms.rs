//! Tells a named client when this node begins and stops delivering to it. Such a period is a term.
//! The client reads its connections in the order of their terms, so that messages stay in order.

use super::Progress;
use crate::mesh::Instance;
use crate::wire::pubsub::OriginStream;
use crate::wire::{Stamp, StreamId};

/// The id under which a named client's nodes share the number of the latest term, a period in which
/// one of them delivers. `1 << 32` avoids the ids of their other shared counters, which include one
/// for each partition.
const TERMS: OriginStream = (Instance(1 << 32), StreamId::MARKS);

#[derive(Debug, Default)]
pub(super) struct Terms {
    /// The number of the latest term (period of delivery to the client) that this node has begun.
    number: u64,
    has_tenure: bool,
    /// The number of the term (period of delivery by this node) that the client was told has begun.
    /// `None` once the client was told that it has ended.
    announced: Option<u64>,
}

impl Progress {
    /// Begins a term: a period in which this node delivers to the client. The client orders
    /// messages by the term's number, so that number comes from the nodes' shared `clock`. A
    /// counter would restart once no node knows the client, which may still have unread messages of
    /// earlier terms.
    pub(crate) fn begin_term(&mut self, clock: Stamp) {
        let number = clock.get().max(self.marked(TERMS).saturating_add(1));
        self.mark(TERMS, number);
        self.terms.number = number;
        self.terms.has_tenure = true;
    }

    /// Whether this node has the right to deliver to the client, even if it is still checking that
    /// no other node has taken over.
    pub(crate) fn has_tenure(&self) -> bool {
        self.terms.has_tenure
    }

    /// Ends the period in which this node delivers to the client. Returns whether the client must
    /// be told of the end, because it was told of the start.
    pub(crate) fn end_term(&mut self) -> bool {
        let had_tenure = std::mem::take(&mut self.terms.has_tenure);
        had_tenure && self.terms.announced.is_some()
    }

    /// Takes the notice that is due to the client, if any: `Some(Some(number))` if this node has
    /// begun a period of delivery with that number, and `Some(None)` if the period has ended.
    /// `first` is the position of the first entry in the client's queue.
    pub(crate) fn take_term(&mut self, first: Option<u64>) -> Option<Option<u64>> {
        let is_open = self.terms.has_tenure || self.is_only_here(first);
        let open = is_open.then_some(self.terms.number);
        if self.terms.announced == open {
            return None;
        }
        self.terms.announced = open;
        Some(open)
    }
}
