//! What the driver knows about a connection, its socket and the client's host.

use crate::core::{ClientKind, Core};
use crate::mesh::Time;

/// What the handshake has shown.
#[derive(Clone, Debug)]
pub struct Profile {
    /// What the client does.
    pub kind: ClientKind,
    /// Where it came in.
    pub entrance: Entrance,
    /// What carries its bytes.
    pub route: Route,
    /// Who has opened the connection.
    pub opening: Opening,
    /// Whether the client is known to answer PINGs.
    pub answers_pings: bool,
    /// Whether the connection has CURVE, which writes only whole messages.
    pub is_encrypted: bool,
    /// Whether the system can let the client's writes fail, and still deliver those of the node.
    pub can_refuse_writes: bool,
}

/// Where a socket comes in. Nothing else identifies one that reconnects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entrance {
    /// The type of the client's socket, such as `REQ`.
    pub socket_type: String,
    /// The address of the endpoint, or `None` on the client port.
    pub endpoint: Option<String>,
}

/// What carries a client's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// A Unix socket.
    Ipc,
    /// TCP within this host.
    Loopback,
    /// TCP over a network.
    Network,
    /// HTTP or WebSocket, which the node translates.
    Web,
}

/// Who has opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// The client.
    Accepted,
    /// An endpoint of this node.
    Dialed,
    /// An endpoint with `failover`, which another node can take over.
    Contested,
}

/// The state of a connection's surroundings at one input.
pub struct Facts<'a> {
    /// The node's core.
    pub core: &'a Core,
    /// The driver's buffers.
    pub socket: Socket,
    /// Asks the operating system about the client's host. That is costly, so few inputs do it.
    pub host: &'a dyn Fn() -> Host,
    /// The time of the core.
    pub now: Time,
}

/// What the client's endpoint would do with a message.
pub type Filter<'a> = &'a dyn Fn(&[u8]) -> Interest;

/// Whether a program has subscribed to a message. Its endpoint discards the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    /// The program has subscribed.
    Wanted,
    /// The program has not subscribed, but may be about to renew that subscription.
    Expected,
    /// The program has not subscribed.
    Unwanted,
}

/// The driver's buffers and counters for one connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct Socket {
    /// The queued bytes that were written so far.
    pub written: u64,
    /// The bytes that the system has taken for them: more if the connection is encrypted.
    pub sent: u64,
    /// The queued bytes that are not written yet.
    pub unwritten: usize,
    /// Whether more may be queued.
    pub has_room: bool,
    /// How many messages the client has sent.
    pub received: u64,
    /// The least size of the message that is arriving.
    pub incomplete: usize,
    /// Whether the last read has left nothing.
    pub is_drained: bool,
    /// Whether the client exceeds a budget of the core.
    pub is_throttled: bool,
    /// Whether the driver reads the client.
    pub is_read: bool,
    /// Whether the client's endpoint was removed.
    pub is_removed: bool,
    /// Whether the core has given up the client, which may not have read its request yet.
    pub is_finishing: bool,
}

/// What the system knows about the client's host.
#[derive(Clone, Copy, Debug)]
pub struct Host {
    /// What the host has acked, if the system reports that.
    pub acks: Option<Acks>,
    /// Whether the host has acked everything. Also true if the system reports no acks.
    pub is_acked: bool,
    /// How long the host has not answered, if the system has tried several times in vain.
    pub silence: Option<Time>,
    /// Whether the client has closed its side. There may still be unread data.
    pub has_ended: bool,
}

/// What a remote host has acked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acks {
    /// Whether this is everything that was written.
    pub is_all: bool,
    /// Bytes since the connection was opened, including those of the handshake.
    pub bytes: u64,
}

impl Profile {
    /// Whether the client's PONG shows that its program has the messages before the PING.
    pub(super) fn gives_receipts(&self) -> bool {
        self.answers_pings && self.route != Route::Web
    }

    /// Whether the client would wait for ever for a request that crosses the end of its connection.
    pub(super) fn is_caller(&self) -> bool {
        self.route != Route::Web
            && matches!(self.kind, ClientKind::Req | ClientKind::Requester { .. })
    }

    pub(super) fn is_local(&self) -> bool {
        matches!(self.route, Route::Ipc | Route::Loopback)
    }
}

impl Socket {
    /// The position of the next queued byte.
    pub fn end(&self) -> u64 {
        self.written + self.unwritten as u64
    }
}
