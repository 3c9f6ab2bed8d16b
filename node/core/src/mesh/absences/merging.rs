//! For how long readers wait after the awaited members have returned.

use std::collections::BTreeMap;

use super::{Absences, LOST_AFTER, REVIEW_EVERY, wait_for};
use crate::mesh::{Coverage, DOUBT, Instance, Mesh, Time};

/// The next piece of a copy arrives within this time, and repeated offers are further apart.
const NEXT_PIECE: Time = Time::from_secs(1);

/// A link may never come up, and an owner without memory gets offers again and again.
const MAX_WAIT: Time = Time::from_secs(30);

/// Invariant: only a return begins a merge. Readers wait for at most [`MAX_WAIT`] after its last
/// progress. If it is not complete then, they fail. It ends within [`LOST_AFTER`].
#[derive(Debug, Default)]
pub(super) struct Merging {
    lost_at: Time,
    progress_at: Time,
    /// Until when readers wait.
    until: Time,
    /// The nodes that have yet to confirm their offers.
    unconfirmed: Vec<Instance>,
}

impl Absences {
    /// The live members whose copies a merge still waits for.
    pub fn unmerged(&self, mesh: &Mesh) -> Vec<String> {
        let live = self
            .processes
            .iter()
            .filter(|it| mesh.is_merging && it.1.gone_at.is_none());
        // A member that is returning may have fallen silent again before it has sent its copies.
        let unmerged = live.filter(|(node, it)| {
            self.merging.unconfirmed.contains(node)
                || it.presence.is_returning()
                || !mesh.is_answering(**node)
        });
        unmerged.map(|it| it.1.name.clone()).collect()
    }

    /// A piece of a copy of values has arrived. Last copies may wait behind it. `is_awaited`
    /// says that its sender has yet to confirm its offers.
    pub(crate) fn note_piece(&mut self, is_awaited: bool, now: Time) {
        if is_awaited {
            self.merging.progress_at = now;
        }
        if now < self.merging.until {
            self.merging.extend(NEXT_PIECE, now);
        }
    }

    /// These nodes have yet to confirm that they have offered their copies of values.
    pub(crate) fn note_unconfirmed(&mut self, nodes: impl Iterator<Item = Instance>) {
        self.merging.unconfirmed = nodes.collect();
    }

    /// Sets the awaited members and the coverage. If none is `absent`, a merge may be under way.
    pub(super) fn set_coverage(
        &mut self,
        mesh: &mut Mesh,
        absent: BTreeMap<String, Time>,
        now: Time,
    ) {
        let were_absent = !mesh.is_merging && self.absent.values().any(|until| now < *until);
        let are_present = absent.is_empty();
        if are_present && were_absent {
            self.merging = Merging::begin(mesh, now);
        }
        let (unmerged, merging) = (self.unmerged(mesh), &mut self.merging);
        if !unmerged.is_empty() {
            merging.extend(REVIEW_EVERY, now);
        }
        // Gossip can report a return long before the link for the copies is up.
        if now < merging.until && mesh.live.iter().any(|it| !mesh.is_answering(*it)) {
            merging.extend(DOUBT, now);
        }
        self.absent = absent;
        if are_present && (merging.until..merging.lost_at).contains(&now) {
            self.absent
                .extend(unmerged.into_iter().map(|it| (it, merging.lost_at)));
        }
        let mut coverage = match self.absent.is_empty() {
            false => Coverage::Partial,
            true if now < merging.until => Coverage::Merging,
            true => Coverage::Complete,
        };
        let is_merging = are_present && coverage != Coverage::Complete;
        self.awaited = self.all_overdue(mesh, now);
        if coverage == Coverage::Complete && !self.awaited.is_empty() {
            coverage = Coverage::Partial;
        }
        for (name, until) in &self.absent {
            wait_for(&mut self.awaited, name, *until);
        }
        mesh.is_changed |= (mesh.coverage, mesh.is_merging) != (coverage, is_merging);
        (mesh.coverage, mesh.is_merging) = (coverage, is_merging);
        let since = mesh.incomplete_since.unwrap_or(now);
        mesh.incomplete_since = (coverage != Coverage::Complete).then_some(since);
    }
}

impl Merging {
    fn begin(mesh: &Mesh, now: Time) -> Self {
        Self {
            lost_at: now + LOST_AFTER,
            progress_at: now,
            until: now + DOUBT,
            unconfirmed: mesh.live.iter().copied().collect(),
        }
    }

    /// Ends a merge that has stalled.
    pub(super) fn give_up(&mut self, now: Time) {
        if self.progress_at + MAX_WAIT <= now {
            *self = Self::default();
        }
    }

    fn extend(&mut self, time: Time, now: Time) {
        let limit = (self.progress_at + MAX_WAIT).min(self.lost_at);
        self.until = self.until.max(now + time).min(limit);
    }
}
