//! The JSON types of endpoints.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/endpoints`: the endpoints of the answering node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Endpoints {
    /// In the order of the settings.
    pub endpoints: Vec<Endpoint>,
}

/// An address that a node binds or connects to for a program.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Endpoint {
    /// `bind` or `connect`.
    pub role: String,
    /// As in the settings. A bound one has its real port.
    pub address: String,
    /// The socket type of the program, or [`Endpoint::TUNNEL`]; none if it is like the client port.
    pub socket: Option<String>,
    /// Its topic, service, queue or tunnel.
    pub name: Option<String>,
    /// The prefixes that cross it; empty for all.
    pub prefixes: Vec<String>,
    /// Whether only one of the nodes with this address connects.
    pub failover: bool,
    /// One of [`Endpoint::STATES`].
    pub state: String,
    /// For how long it has been in this state.
    pub state_seconds: f64,
    /// Its open connections.
    pub connections: u32,
    /// Why it last failed to bind or connect, refused a program, or lost its connection.
    pub last_error: Option<String>,
    /// How long ago that was.
    pub last_error_seconds: Option<f64>,
}

impl Endpoint {
    /// It is bound; it has a connection; another node has the connection; it tries again.
    pub const STATES: [&'static str; 4] = ["listening", "connected", "standby", "down"];

    /// The `socket` of a tunnel, which carries any socket type.
    pub const TUNNEL: &'static str = "TUNNEL";

    /// The name of its tunnel, if it is the end of one.
    pub fn tunnel(&self) -> Option<&str> {
        let is_tunnel = self.socket.as_deref() == Some(Self::TUNNEL);
        self.name.as_deref().filter(|_| is_tunnel)
    }

    /// Whether it should be bound or connected, but is not.
    pub fn is_down(&self) -> bool {
        self.state == "down"
    }
}
