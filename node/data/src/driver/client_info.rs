//! What the data thread knows about each client.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use zmesh_core::connection::Connection;
use zmesh_core::core::ClientKind;
use zmesh_core::mesh::Time;
use zmesh_core::settings::Right;
use zmesh_handshake::program::Program;

use super::web::WebInfo;
use super::{EndpointState, Handle};
use crate::keys::PublicKey;
use crate::settings::ClientRule;
use crate::zmtp::stream::Peer;

/// A client connection, for the HTTP API.
#[derive(Debug)]
pub struct ClientInfo {
    pub handle: Rc<Handle>,
    pub connection: Rc<RefCell<Connection>>,
    pub peer: Peer,
    /// `None` on the client port.
    pub endpoint: Option<Rc<EndpointState>>,
    pub socket_type: String,
    pub program: Option<Box<Program>>,
    pub kind: ClientKind,
    pub zmtp_minor: u8,
    pub since: Time,
    /// The key that it has proved to own, if the connection is encrypted.
    pub key: Option<PublicKey>,
    /// The key that it expects from this node.
    pub server_key: Option<PublicKey>,
    /// Set if it uses HTTP or WebSocket.
    pub web: Option<WebInfo>,
    /// Its permissions; `None` if everything is allowed.
    pub rule: Option<Arc<ClientRule>>,
    /// Requests that were refused for lack of a permission.
    pub denied: BTreeMap<Right, Denied>,
    /// A few of its subscriptions that look like patterns of NATS or MQTT.
    pub wildcards: Vec<Box<[u8]>>,
}

/// Refused requests of a client that lack the same permission.
#[derive(Debug, Default)]
pub struct Denied {
    /// How often.
    pub count: u64,
    /// The first distinct names, as text: at most `MOST_DENIED`.
    pub names: Vec<String>,
    /// When it was last noted for a finding, and the name and the rule of that time.
    pub(crate) noted_at: Option<Time>,
    pub(crate) noted_name: String,
    pub rule: Option<Arc<ClientRule>>,
}
