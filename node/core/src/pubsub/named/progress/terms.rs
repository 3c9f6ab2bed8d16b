//! The terms in which this node delivers, as a client learns them. It reads its connections in the
//! order of their terms, so that no message overtakes those of the node before.

use super::Progress;
use crate::mesh::Instance;
use crate::wire::pubsub::OriginStream;
use crate::wire::{Stamp, StreamId};

/// A pseudo-stream whose position is the number of the client's last term. Its origin is above
/// those of the pseudo-streams for partitions.
const TERMS: OriginStream = (Instance(1 << 32), StreamId::MARKS);

#[derive(Debug, Default)]
pub(super) struct Terms {
    /// The number of this node's last term.
    number: u64,
    has_tenure: bool,
    /// The term whose start the client has been told, until it is told the end.
    told: Option<u64>,
}

impl Progress {
    /// Begins a term in which this node delivers. Its number comes from the nodes' shared clock,
    /// because tenures restart at 0 when no node knows the client, which may still have unread
    /// messages.
    pub(crate) fn begin_term(&mut self, clock: Stamp) {
        let number = clock.get().max(self.marked(TERMS).saturating_add(1));
        self.mark(TERMS, number);
        (self.terms.number, self.terms.has_tenure) = (number, true);
    }

    /// Whether this node delivers, or will continue when it has confirmed its tenure.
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
