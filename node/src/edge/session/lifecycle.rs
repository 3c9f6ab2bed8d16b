//! What the node does when a client connects or disconnects.

use std::net::SocketAddr;

use bytes::Bytes;

use crate::close::CloseReason;
use crate::core::ClientKind;
use crate::edge::listener::Port;
use crate::events::Kind;
use crate::hub::Hub;
use crate::zmtp::frames::put_command;

/// The kind of a client, by its socket type and port. The port of a REP or PULL socket names its
/// service or queue, also if it has connected to the port of all clients.
pub(super) fn kind(socket_type: &str, port: Port) -> ClientKind {
    match (port, socket_type) {
        (Port::Service(service), _) => ClientKind::Rep(service),
        (Port::Queue(queue), _) => ClientKind::Puller(queue),
        (Port::Clients, "PUB" | "XPUB") => ClientKind::Publisher,
        (Port::Clients, "PUSH") => ClientKind::Pusher,
        (Port::Clients, "REQ") => ClientKind::Req,
        (Port::Clients, "DEALER") => ClientKind::Dealer,
        (Port::Clients, _) => ClientKind::Subscriber,
    }
}

/// Reports a subscriber that was disconnected because it did not keep up.
pub(super) fn report_disconnected(hub: &Hub, peer: SocketAddr, reason: CloseReason) {
    if reason == CloseReason::SlowSubscriber {
        let peer = peer.to_string();
        let text = format!("subscriber {peer} was disconnected: its queue was full");
        hub.events.emit(Kind::SlowDisconnected, &peer, &text, &[]);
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
