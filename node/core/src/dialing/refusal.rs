//! Decides whether a refused connection can mean that a process has ended. Firewalls refuse, too.

use super::attempts::{Failure, Route};

/// What is known since the last link was opened.
///
/// Invariant: only a refusal on the direct route ever counts.
#[derive(Debug, Default)]
pub(super) struct Refusal {
    had_link: bool,
    /// The direct route has failed while the process ran, so it proves nothing by itself.
    was_relayed: bool,
    /// The last link was closed. That to a paused process falls silent instead.
    has_broken: bool,
    /// A relay has said that it has no link, either.
    has_witness: bool,
    is_unreported: bool,
}

impl Refusal {
    pub(super) fn after_link(route: Route) -> Self {
        Self {
            had_link: true,
            was_relayed: route != Route::Direct,
            ..Self::default()
        }
    }

    pub(super) fn had_link(&self) -> bool {
        self.had_link
    }

    pub(super) fn was_relayed(&self) -> bool {
        self.was_relayed
    }

    pub(super) fn note_end_of_link(&mut self, failure: Failure) {
        self.has_broken = failure == Failure::Broken;
    }

    /// An attempt has failed while there is no link.
    pub(super) fn note_failure(&mut self, route: Route, failure: Failure) {
        match route {
            Route::Direct => self.is_unreported = failure == Failure::Refused,
            Route::Through(_) => self.has_witness |= failure == Failure::Declined,
        }
    }

    /// Whether there is a new refusal that counts, unless a relay gets through.
    pub(super) fn counts(&self) -> bool {
        self.is_unreported && (!self.was_relayed || self.has_broken && self.has_witness)
    }

    pub(super) fn note_reported(&mut self) {
        self.is_unreported = false;
    }
}
