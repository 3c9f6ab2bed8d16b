//! A flush asks a peer to confirm that all messages which it has matched for this node have been
//! sent. Drains, moving subscriptions and flapping nodes use it.
//!
//! A peer acks the removal of subscriptions on one link, while its last messages are still on the
//! other. So the draining node asks for a confirmation that follows those messages.

use super::outgoing::{Outgoing, Tail};
use crate::wire::pubsub::Message;

/// The flushes between this node and a peer, by the version of the subscriptions.
///
/// Invariant: a confirmation leaves after all batches that were queued when it was asked for.
#[derive(Debug, Default)]
pub(crate) struct Flush {
    asked: Option<u64>,
    confirmed: Option<u64>,
    /// The version of the peer's open request, and the last batches that must leave before the
    /// confirmation.
    theirs: Option<(u64, Tail)>,
}

impl Flush {
    /// The request for a flush, unless it was already sent for this version.
    pub(crate) fn take_request(&mut self, version: u64) -> Option<Message> {
        (self.asked.replace(version) != Some(version)).then_some(Message::Flush { version })
    }

    /// Requests the flush again, because the confirmation may be lost with the peer's last session.
    pub(crate) fn repeat(&mut self) {
        self.asked = None;
    }

    pub(super) fn handle_request(&mut self, version: u64, outgoing: &Outgoing) {
        self.theirs = Some((version, outgoing.tail()));
    }

    pub(super) fn take_confirmation(&mut self, outgoing: &Outgoing) -> Option<Message> {
        let (version, _) = self.theirs.take_if(|(_, tail)| outgoing.has_sent(*tail))?;
        Some(Message::Flushed { version })
    }

    pub(super) fn handle_confirmation(&mut self, version: u64) {
        self.confirmed = Some(version);
    }

    /// Whether the peer has confirmed this flush, or a later one.
    pub(crate) fn has_passed(&self, version: u64) -> bool {
        self.confirmed >= Some(version)
    }

    pub(super) fn is_confirmed(&self, version: u64) -> bool {
        self.confirmed == Some(version)
    }
}
