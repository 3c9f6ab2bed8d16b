//! Until when a process has exchanged copies with the others.

use super::REPAIR;
use crate::mesh::contact::SILENT_AFTER;
use crate::mesh::{DOUBT, Time};

/// Invariant: after a silence, a process counts as present only once it has had the time to merge.
/// So two absences with a short return between them are one.
#[derive(Debug, Default)]
pub(super) struct Presence {
    /// When this node first saw it as a member, or heard it.
    first: Option<Time>,
    last: Option<Time>,
    heard_at: Option<Time>,
    merges_until: Time,
}

impl Presence {
    /// Gossip reports it as a member. It can have copies even if this node never hears it.
    pub(super) fn note_member(&mut self, now: Time) {
        self.first.get_or_insert(now);
    }

    /// Returns whether this shows that it is still present, or again.
    pub(super) fn note_heard(&mut self, at: Time) -> bool {
        let first = *self.first.get_or_insert(at);
        if at >= self.heard_at.replace(at).unwrap_or(first) + SILENT_AFTER {
            self.merges_until = at + DOUBT;
        }
        at >= self.merges_until && self.last.replace(at) != Some(at)
    }

    /// Whether it was silent, and does not count as present again yet.
    pub(super) fn is_returning(&self) -> bool {
        self.heard_at.is_some_and(|at| at < self.merges_until)
    }

    /// When it was last present.
    pub(super) fn last(&self) -> Option<Time> {
        self.last.or(self.first)
    }

    /// The same, if this node has heard it then.
    pub(super) fn confirmed(&self) -> Option<Time> {
        self.last
    }

    /// Whether this node has known it for so long that it knows who went just before it.
    pub(super) fn is_long(&self) -> bool {
        self.first.is_some_and(|at| Some(at + REPAIR) <= self.last)
    }
}
