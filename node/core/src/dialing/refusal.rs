//! Decides whether a refused connection can mean that a process has ended. Firewalls refuse, too.

use super::attempts::{Failure, Route};

/// The evidence that a peer's process has ended, collected since the last link was opened.
///
/// Invariant: only a refusal on the direct route ever counts.
#[derive(Debug, Default)]
pub(super) struct Refusal {
    had_link: bool,
    /// The last link was relayed. So the direct route has failed while the peer ran, and a refusal
    /// alone proves nothing.
    was_relayed: bool,
    /// The last link was closed or reset. A link to a paused process would fall silent instead.
    has_broken: bool,
    /// A relay has said that it has no link to the peer either.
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

    /// Whether an unreported refusal shows that the peer has ended, provided that no relay reaches
    /// the peer.
    pub(super) fn counts(&self) -> bool {
        self.is_unreported && (!self.was_relayed || self.has_broken && self.has_witness)
    }

    pub(super) fn note_reported(&mut self) {
        self.is_unreported = false;
    }
}
