//! Endpoints: addresses that a node binds or connects to, for programs that know nothing of zmesh.

use std::fmt;

use super::{EndpointAddress, Role, SocketType};
use crate::keys::{KeyPair, PublicKey};
use crate::settings;

/// An address that a node binds or connects to, and the program behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Whether the node binds or connects.
    pub role: Role,
    /// The address.
    pub address: EndpointAddress,
    /// The socket type of the program. Without one, a bound endpoint is like the client port.
    pub socket: Option<SocketType>,
    /// The topic of a publisher or subscriber. The node adds or removes it as the first frame.
    pub topic: Option<String>,
    /// The service of a REQ, DEALER, REP or ROUTER socket.
    pub service: Option<String>,
    /// The queue of a PUSH or PULL socket.
    pub queue: Option<String>,
    /// A message crosses the endpoint only if its first frame, as the program sees it, starts with
    /// one of these prefixes. An empty list allows all messages.
    pub prefixes: Vec<String>,
    /// How many requests a ROUTER socket handles at a time; 1 if unset.
    pub credit: Option<u32>,
    /// Whether requests have the deadline of their service, and requesters get errors.
    pub errors: bool,
    /// Whether only one of the nodes with this `connect` address connects at a time.
    pub failover: bool,
    /// The permissions of a bound `ipc://` file; `0o660` if unset.
    pub mode: Option<u32>,
    /// The public key of the program. With it, the node connects with CURVE.
    pub server_key: Option<PublicKey>,
    /// The node's own key for that CURVE connection; random if unset.
    pub key: Option<KeyPair>,
    /// The name of the client rule that applies. A client that has its own key keeps its own rule.
    pub client: Option<String>,
}

impl Endpoint {
    /// An endpoint without any further setting.
    pub fn new(role: Role, address: EndpointAddress) -> Self {
        Self {
            role,
            address,
            socket: None,
            topic: None,
            service: None,
            queue: None,
            prefixes: Vec::new(),
            credit: None,
            errors: false,
            failover: false,
            mode: None,
            server_key: None,
            key: None,
            client: None,
        }
    }

    /// The endpoint's topic, service or queue, which the program itself does not send.
    pub fn name(&self) -> Option<&str> {
        let names = [&self.topic, &self.service, &self.queue];
        names.into_iter().find_map(Option::as_deref)
    }

    /// Why the endpoint is invalid, or `None` if it is valid.
    pub fn problem(&self) -> Option<String> {
        settings::Endpoint::from(self.clone()).problem()
    }
}

/// As in the settings: `connect tcp://host:5000`.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        settings::Endpoint::from(self.clone()).fmt(f)
    }
}

impl From<Endpoint> for settings::Endpoint {
    fn from(endpoint: Endpoint) -> Self {
        Self {
            role: endpoint.role,
            address: endpoint.address,
            socket: endpoint.socket,
            topic: endpoint.topic,
            service: endpoint.service,
            queue: endpoint.queue,
            tunnel: None,
            group: None,
            prefixes: endpoint.prefixes,
            credit: endpoint.credit,
            errors: endpoint.errors,
            failover: endpoint.failover,
            mode: endpoint.mode,
            server_key: endpoint.server_key,
            key: endpoint.key,
            username: None,
            password: None,
            client: endpoint.client,
        }
    }
}
