//! Decides whether a refused connection can mean that the peer's process has ended. A refusal alone
//! is no proof, because it may come from a firewall.

use std::collections::BTreeSet;

use super::attempts::{Failure, Route};
use crate::mesh::Instance;

/// The evidence that a peer's process has ended, collected since the last link to that peer was
/// opened.
///
/// Invariant: a refused connection counts only if it was dialed directly, not through a relay.
#[derive(Debug, Default)]
pub(super) struct Refusal {
    had_link: bool,
    /// Whether the last link to the peer was relayed. If so, the direct route already failed while
    /// the peer was running, so a refused connection alone does not show that the peer has ended.
    was_relayed: bool,
    /// Whether the last link to the peer was closed or reset, which suggests that the peer has
    /// ended. A link to a paused process would fall silent instead.
    has_broken: bool,
    /// Whether a member has declined to relay to the peer, which suggests that this member cannot
    /// reach the peer either.
    has_witness: bool,
    /// The relays that were full at the last attempt. Each may be the only member that reaches the
    /// peer, so a witness proves nothing meanwhile.
    full_relays: BTreeSet<Instance>,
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

    /// Records what a failed connection attempt says about the peer: that its address refuses
    /// connections, or that a relay has declined or is full. Call it only while there is no link to
    /// the peer.
    pub(super) fn note_failure(&mut self, route: Route, failure: Failure) {
        match route {
            Route::Direct => self.is_unreported = failure == Failure::Refused,
            Route::Through(relay) if failure == Failure::RelayFull => {
                self.full_relays.insert(relay);
            }
            Route::Through(relay) => {
                self.full_relays.remove(&relay);
                self.has_witness |= failure == Failure::Declined;
            }
        }
    }

    /// Whether the peer's address has refused a connection in a way that suggests that its process
    /// has ended, and the core has not been told yet. The caller must still check that no relay
    /// reaches the peer.
    pub(super) fn counts(&self) -> bool {
        let is_corroborated = self.has_broken && self.has_witness && self.full_relays.is_empty();
        self.is_unreported && (!self.was_relayed || is_corroborated)
    }

    pub(super) fn note_reported(&mut self) {
        self.is_unreported = false;
    }
}
