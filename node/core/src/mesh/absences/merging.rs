//! For how long readers wait after the awaited members have returned.

use super::{LOST_AFTER, REVIEW_EVERY};
use crate::mesh::{Coverage, DOUBT, Mesh, Time};

/// Older nodes do not confirm their offers. The next piece of a copy arrives within this time, and
/// repeated offers are further apart.
const NEXT_PIECE: Time = Time::from_secs(1);

/// A link may never come up, and an owner without memory gets offers again and again.
const MAX_WAIT: Time = Time::from_secs(30);

/// Invariant: only a return begins a wait. It ends within [`MAX_WAIT`] after the last progress,
/// and within [`LOST_AFTER`] in any case.
#[derive(Debug, Default)]
pub(super) struct Merging {
    began_at: Time,
    progress_at: Time,
    until: Time,
    awaits_offers: bool,
}

impl Merging {
    pub(super) fn begin(&mut self, now: Time) {
        (self.began_at, self.progress_at, self.until) = (now, now, now + DOUBT);
        self.awaits_offers = true;
    }

    pub(super) fn note_offers(&mut self, are_awaited: bool) {
        self.awaits_offers = are_awaited;
    }

    /// Gossip can report a return long before the link for the copies is up. And a member that
    /// `is_returning` may have fallen silent again before it has sent them.
    pub(super) fn check_members(&mut self, mesh: &Mesh, is_returning: bool, now: Time) {
        if (is_returning || self.awaits_offers) && mesh.coverage == Coverage::Merging {
            self.extend(REVIEW_EVERY, now);
        }
        if self.is_open(now) && mesh.live.iter().any(|it| !mesh.is_answering(*it)) {
            self.extend(DOUBT, now);
        }
    }

    pub(super) fn note_piece(&mut self, is_awaited: bool, now: Time) {
        if is_awaited {
            self.progress_at = now;
        }
        if self.is_open(now) {
            self.extend(NEXT_PIECE, now);
        }
    }

    pub(super) fn is_open(&self, now: Time) -> bool {
        now < self.until
    }

    fn extend(&mut self, time: Time, now: Time) {
        let limit = (self.progress_at + MAX_WAIT).min(self.began_at + LOST_AFTER);
        self.until = self.until.max(now + time).min(limit);
    }
}
