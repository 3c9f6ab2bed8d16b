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
    /// The key that the client has proved to own, if the connection is encrypted.
    pub key: Option<PublicKey>,
    /// The key that the client expects this node to have.
    pub server_key: Option<PublicKey>,
    /// Set if the client uses HTTP or WebSocket.
    pub web: Option<WebInfo>,
    /// The client's permissions, or `None` if everything is allowed.
    pub rule: Option<Arc<ClientRule>>,
    /// Requests that were refused for lack of a permission.
    pub denied: BTreeMap<Right, Denied>,
    /// A few of the client's subscriptions that look like wildcard patterns of NATS or MQTT.
    pub wildcards: Vec<Box<[u8]>>,
}

/// The requests of one client that were refused for lack of the same permission.
#[derive(Debug, Default)]
pub struct Denied {
    /// The number of refused requests.
    pub count: u64,
    /// The first distinct names that were refused, as text. There are at most `MAX_DENIED`.
    pub names: Vec<String>,
    /// When a refusal was last recorded for a finding. The next two fields hold the refused name
    /// and the client's rule at that time.
    pub(crate) noted_at: Option<Time>,
    pub(crate) noted_name: String,
    pub rule: Option<Arc<ClientRule>>,
}
