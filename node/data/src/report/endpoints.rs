//! The JSON types of endpoints.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/endpoints`: the endpoints of the answering node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Endpoints {
    /// The endpoints, in the order of the settings.
    pub endpoints: Vec<Endpoint>,
}

/// An address that a node binds or connects to for a program.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Endpoint {
    /// `bind` or `connect`.
    pub role: String,
    /// The address as in the settings, but with the actual port if the endpoint is bound.
    pub address: String,
    /// The socket type of the program, or [`Endpoint::TUNNEL`]. `None` if the endpoint behaves like
    /// the client port.
    pub socket: Option<String>,
    /// Its topic, service, queue or tunnel.
    pub name: Option<String>,
    /// The prefixes of the messages that cross the endpoint. If the list is empty, all messages do.
    pub prefixes: Vec<String>,
    /// Whether only one of the nodes with this address connects.
    pub failover: bool,
    /// One of [`Endpoint::STATES`].
    pub state: String,
    /// How long the endpoint has been in this state.
    pub state_seconds: f64,
    /// Its open connections.
    pub connections: u32,
    /// Why the endpoint last failed to bind or connect, refused a program, or lost its connection.
    pub last_error: Option<String>,
    /// The time since `last_error`.
    pub last_error_seconds: Option<f64>,
}

impl Endpoint {
    /// The states of an endpoint: it is bound (`listening`), has a connection (`connected`), leaves
    /// the connection to another node (`standby`), or keeps trying to bind or connect (`down`).
    pub const STATES: [&'static str; 4] = ["listening", "connected", "standby", "down"];

    /// The `socket` of a tunnel, which carries any socket type.
    pub const TUNNEL: &'static str = "TUNNEL";

    /// The name of the tunnel, if this endpoint is an end of one.
    pub fn tunnel(&self) -> Option<&str> {
        let is_tunnel = self.socket.as_deref() == Some(Self::TUNNEL);
        self.name.as_deref().filter(|_| is_tunnel)
    }

    /// Whether it should be bound or connected, but is not.
    pub fn is_down(&self) -> bool {
        self.state == "down"
    }
}
