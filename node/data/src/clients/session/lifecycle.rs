//! What the node does when a client connects or disconnects.

use bytes::Bytes;
use zmesh_core::core::ClientKind;

use super::Session;
use crate::driver::Driver;
use crate::report::EventKind;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::{message, put_command};
use crate::zmtp::stream::Peer;

impl Session<'_> {
    /// Reports requests that cannot be answered on a closing connection. A requester at an endpoint
    /// gets no error, so only the log shows them.
    pub(super) fn report_unanswered(&self) {
        if matches!(self.kind, ClientKind::Requester { .. }) && self.driver.should_log("unanswered")
        {
            tracing::warn!(peer = %self.peer, "a request gets no reply, because its endpoint \
                closes: the program must send it again");
        }
    }

    /// Whether its messages are this node's to publish. Closes the connection, with all that waits
    /// in it, if another node has taken the endpoint over.
    pub(super) fn has_turn(&self) -> bool {
        let Some(address) = &self.contested else {
            return true;
        };
        let may_publish = self
            .driver
            .input(|core, now| core.endpoints(now).may_publish(address));
        if may_publish == Some(false) {
            self.handle.refused.set(Some(CloseReason::Leaving));
            self.handle.closing.set(true);
            self.handle.wake.notify_one();
        }
        may_publish == Some(true)
    }

    /// Whether the core has given up a connection whose request the program may not have read. It
    /// ends after its last byte. A paused program accepts no new ones, which limits their number.
    pub(super) fn is_finishing(&self) -> bool {
        self.handle.closing.get()
            && self.handle.refused.get().is_none()
            && self.replies_before == Some(self.handle.received_messages.get())
    }

    /// Whether it is a worker that looks for another node only once this one has disconnected it.
    /// A program that this node has dialed looks for none, and one that returns has found none.
    pub(super) fn must_reconnect(&self) -> bool {
        let is_dialed = self.endpoint.as_ref().is_some_and(|it| it.connects());
        !is_dialed
            && self.arrivals.is_marked()
            && self.driver.read(|core| core.must_reconnect(self.id))
    }

    /// Lets the endpoint open its next connection while this one stays.
    pub(super) fn ask_for_successor(&mut self) {
        if let Some(successor) = self.successor.take() {
            // An error means that the node ends.
            let _ = successor.send(());
        }
    }
}

/// Reports a subscriber that was disconnected because it did not keep up.
pub(super) fn report_disconnected(driver: &Driver, peer: Peer, reason: CloseReason) {
    if reason == CloseReason::SlowSubscriber {
        let peer = peer.to_string();
        let text = format!("subscriber {peer} was disconnected: its queue was full");
        driver
            .events
            .emit(EventKind::SlowDisconnected, &peer, &text, &[]);
    }
}

/// A subscription of the node. A publisher sends nothing before it gets one.
pub(super) fn subscription(minor: u8, prefix: &str) -> Bytes {
    if minor == 0 {
        return message(&[[b"\x01", prefix.as_bytes()].concat()]).into();
    }
    let mut bytes = Vec::new();
    put_command(&mut bytes, "SUBSCRIBE", prefix.as_bytes());
    Bytes::from(bytes)
}
