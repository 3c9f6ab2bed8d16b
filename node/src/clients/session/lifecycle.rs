//! What the node does when a client connects or disconnects.

use std::net::SocketAddr;

use bytes::Bytes;

use crate::driver::Hub;
use crate::report::EventKind;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::put_command;

/// Reports a subscriber that was disconnected because it did not keep up.
pub(super) fn report_disconnected(hub: &Hub, peer: SocketAddr, reason: CloseReason) {
    if reason == CloseReason::SlowSubscriber {
        let peer = peer.to_string();
        let text = format!("subscriber {peer} was disconnected: its queue was full");
        hub.events
            .emit(EventKind::SlowDisconnected, &peer, &text, &[]);
    }
}

/// The subscription to all topics. A publisher sends nothing before it gets one.
pub(super) fn subscribe_all(minor: u8) -> Bytes {
    let mut bytes = Vec::new();
    if minor > 0 {
        put_command(&mut bytes, "SUBSCRIBE", b"");
    } else {
        bytes.extend_from_slice(&[0, 1, 1]);
    }
    Bytes::from(bytes)
}
