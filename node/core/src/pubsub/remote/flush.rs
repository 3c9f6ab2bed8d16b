//! A flush asks a peer to confirm that it has sent all messages that it has queued for this node so
//! far. It is used in a drain, when a subscription moves between nodes, and by a node that keeps
//! failing and returning.
//!
//! For a draining node, the peer's ack of the removed subscriptions is not enough. Each direction
//! has its own link, so that ack can overtake the peer's last messages. The confirmation travels
//! behind them.

use super::outgoing::{Outgoing, Tail};
use crate::wire::pubsub::Message;

/// The flushes between this node and a peer. In a flush, one node asks the other to confirm that it
/// has sent all messages queued so far. A number, called its version, identifies each flush.
///
/// Invariant: a confirmation leaves after all batches that were queued when it was asked for.
#[derive(Debug, Default)]
pub(crate) struct Flush {
    asked: Option<u64>,
    confirmed: Option<u64>,
    /// The peer's flush that this node has yet to confirm: its number, and the last batches that
    /// must be sent before the confirmation.
    incoming: Option<(u64, Tail)>,
}

impl Flush {
    /// The message that asks the peer to confirm that it has sent all queued messages. Returns
    /// `None` if the request with the number `version` was already sent.
    pub(crate) fn take_request(&mut self, version: u64) -> Option<Message> {
        if self.asked == Some(version) {
            return None;
        }
        self.asked = Some(version);
        Some(Message::Flush { version })
    }

    /// Requests the flush again, because the confirmation may be lost with the peer's last session.
    pub(crate) fn repeat(&mut self) {
        self.asked = None;
    }

    pub(super) fn handle_request(&mut self, version: u64, outgoing: &Outgoing) {
        self.incoming = Some((version, outgoing.tail()));
    }

    pub(super) fn take_confirmation(&mut self, outgoing: &Outgoing) -> Option<Message> {
        let (version, _) = self
            .incoming
            .take_if(|(_, tail)| outgoing.has_sent(*tail))?;
        Some(Message::Flushed { version })
    }

    pub(super) fn handle_confirmation(&mut self, version: u64) {
        self.confirmed = Some(version);
    }

    /// Whether the peer has confirmed the flush with the number `version`, or a later one.
    pub(crate) fn has_passed(&self, version: u64) -> bool {
        self.confirmed >= Some(version)
    }

    pub(super) fn is_confirmed(&self, version: u64) -> bool {
        self.confirmed == Some(version)
    }
}
