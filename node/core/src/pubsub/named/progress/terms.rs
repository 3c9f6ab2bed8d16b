//! Tells a named client when this node begins and stops delivering to it. Such a period is a term.
//! The client reads its connections in the order of their terms, so that messages stay in order.

use super::Progress;
use crate::mesh::Instance;
use crate::wire::pubsub::OriginStream;
use crate::wire::{Stamp, StreamId};

/// The id under which a named client's nodes share the number of the last term in which one of them
/// delivered. It lies above the ids of the counters for partitions.
const TERMS: OriginStream = (Instance(1 << 32), StreamId::MARKS);

#[derive(Debug, Default)]
pub(super) struct Terms {
    /// The number of this node's last term.
    number: u64,
    has_tenure: bool,
    /// The term of delivering whose start was announced to the client, and whose end was not yet.
    told: Option<u64>,
}

impl Progress {
    /// Begins a term in which this node delivers to the client. Its number comes from the nodes'
    /// shared clock. A counter would restart when no node knows the client, although the client may
    /// still have unread messages of earlier terms.
    pub(crate) fn begin_term(&mut self, clock: Stamp) {
        let number = clock.get().max(self.marked(TERMS).saturating_add(1));
        self.mark(TERMS, number);
        (self.terms.number, self.terms.has_tenure) = (number, true);
    }

    /// Whether this node has the right to deliver to the client, even if it is still checking that
    /// no other node has taken over.
    pub(crate) fn has_tenure(&self) -> bool {
        self.terms.has_tenure
    }

    /// Ends this node's term of delivering. Returns whether the client must be told.
    pub(crate) fn end_term(&mut self) -> bool {
        std::mem::take(&mut self.terms.has_tenure) && self.terms.told.is_some()
    }

    /// The change that the client must be told: `Some(Some(number))` if a term has begun, and
    /// `Some(None)` if it has ended. `first` is the position of the queue's first entry.
    pub(crate) fn take_term(&mut self, first: Option<u64>) -> Option<Option<u64>> {
        let is_open = self.terms.has_tenure || self.is_only_here(first);
        let open = is_open.then_some(self.terms.number);
        (std::mem::replace(&mut self.terms.told, open) != open).then_some(open)
    }
}
