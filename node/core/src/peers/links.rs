//! The state of the two links between this node and a peer.

use crate::stats::Amount;

/// The link that this node dials, and the one that it accepts.
///
/// Invariant: an ack is only due while the accepted link is up.
#[derive(Debug, Default)]
pub(crate) struct Links {
    is_up: bool,
    is_refused: bool,
    is_accepted: bool,
    is_ack_due: bool,
    times_up: u64,
    given: Amount,
}

impl Links {
    /// Whether the dialed link is up.
    pub(crate) fn is_up(&self) -> bool {
        self.is_up
    }

    pub(crate) fn is_any_up(&self) -> bool {
        self.is_up || self.is_accepted
    }

    /// Whether the peer's address refused the last connection.
    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// How often the dialed link came up.
    pub(crate) fn times_up(&self) -> u64 {
        self.times_up
    }

    /// The clients' messages that were given to the dialed link.
    pub(crate) fn given(&self) -> Amount {
        self.given
    }

    pub(super) fn handle_up(&mut self) {
        (self.is_up, self.is_refused) = (true, false);
        self.times_up += 1;
    }

    pub(super) fn handle_down(&mut self) {
        self.is_up = false;
    }

    pub(super) fn handle_refused(&mut self) {
        self.is_refused = true;
    }

    pub(super) fn set_accepted(&mut self, is_accepted: bool) {
        (self.is_accepted, self.is_ack_due) = (is_accepted, false);
    }

    pub(super) fn schedule_ack(&mut self) -> bool {
        self.is_accepted && !std::mem::replace(&mut self.is_ack_due, true)
    }

    pub(super) fn take_ack_due(&mut self) -> bool {
        std::mem::take(&mut self.is_ack_due)
    }

    pub(super) fn count_given(&mut self, messages: u64, bytes: u64) {
        self.given.messages += messages;
        self.given.bytes += bytes;
    }
}
