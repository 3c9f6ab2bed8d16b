//! Endpoints: addresses that a node binds or connects to, for programs that know nothing of zmesh.

mod address;
mod checks;

use std::fmt;

pub use self::address::EndpointAddress;
pub(super) use self::checks::check_endpoints;
use super::NodeConfig;
use crate::keys::{KeyPair, PublicKey};

/// The maximum number of endpoints of a node.
pub const MAX_ENDPOINTS: usize = 1000;

/// The default of `mode`: the node's user and group may connect.
pub const IPC_MODE: u32 = 0o660;

/// The default of `credit`.
pub const ENDPOINT_CREDIT: u32 = 1;

/// The highest `credit`. An endpoint that connects needs a connection for each request.
pub const MAX_ENDPOINT_CREDIT: u32 = 1000;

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
    /// The group that the node joins for a SUB or XSUB socket.
    pub group: Option<String>,
    /// The service of a REQ, DEALER, REP or ROUTER socket.
    pub service: Option<String>,
    /// The queue of a PUSH or PULL socket.
    pub queue: Option<String>,
    /// The name of the tunnel, if this is an end of one. Such an endpoint has only a role, an
    /// address and a mode.
    pub tunnel: Option<String>,
    /// Only messages whose first frame, as the program sees it, begins with one of these prefixes
    /// cross the endpoint. If the list is empty, all messages do.
    pub prefixes: Vec<String>,
    /// How many requests a ROUTER socket may have in flight; 1 if unset.
    pub credit: Option<u32>,
    /// Whether requests have the deadline of their service, and requesters get errors.
    pub errors: bool,
    /// Whether only one of the nodes with this `connect` address connects at a time.
    pub failover: bool,
    /// The permissions of a bound `ipc://` file; `0o660` if unset.
    pub mode: Option<u32>,
    /// The public key of the program. If it is set, the node connects with CURVE.
    pub server_key: Option<PublicKey>,
    /// The node's key pair for CURVE; a random one if unset. A bound endpoint uses this key instead
    /// of the mesh's.
    pub key: Option<KeyPair>,
    /// The user name for PLAIN. If it is set, the node connects with that mechanism.
    pub username: Option<String>,
    /// The password for PLAIN; empty if unset.
    pub password: Option<Password>,
    /// The name of the client rule that applies. A client with a key of its own keeps its rule.
    pub client: Option<String>,
}

/// A password, which no log shows.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Password {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

/// Which side of a connection the node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node listens, and programs connect.
    Bind,
    /// The node connects to a program that listens.
    Connect,
}

/// The socket type of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "these are the names of ZeroMQ")]
pub enum SocketType {
    Pub,
    XPub,
    Sub,
    XSub,
    Req,
    Dealer,
    Rep,
    Router,
    Push,
    Pull,
}

impl Endpoint {
    /// An endpoint without any further setting.
    pub fn new(role: Role, address: EndpointAddress) -> Self {
        Self {
            role,
            address,
            socket: None,
            topic: None,
            group: None,
            service: None,
            queue: None,
            tunnel: None,
            prefixes: Vec::new(),
            credit: None,
            errors: false,
            failover: false,
            mode: None,
            server_key: None,
            key: None,
            username: None,
            password: None,
            client: None,
        }
    }

    /// The topic, service or queue that the endpoint supplies for the program, or the tunnel's
    /// name.
    pub fn name(&self) -> Option<&str> {
        let names = [&self.topic, &self.service, &self.queue, &self.tunnel];
        names.into_iter().find_map(Option::as_deref)
    }

    /// The endpoint's socket type in its basic form: PUB for XPUB, and so on.
    pub(crate) fn pattern(&self) -> Option<SocketType> {
        self.socket.map(SocketType::basic)
    }

    /// The user name and password for PLAIN.
    pub(crate) fn login(&self) -> Option<[&str; 2]> {
        let password = self.password.as_ref().map_or("", |it| &it.0);
        Some([self.username.as_ref()?, password])
    }

    /// The key that nodes compete for, if the endpoint has `failover`. Endpoints have different
    /// keys, and so do not replace each other, if they carry different messages, or if each
    /// connects to a program on its own host.
    pub(crate) fn failover_key(&self, host: &str) -> Option<String> {
        self.failover.then(|| {
            let host = if self.address.is_local() { host } else { "" };
            let socket = self.pattern().map_or("", SocketType::name);
            let mut prefixes = self.program_prefixes();
            prefixes.sort_unstable();
            let mut fields = vec![host, socket, self.name().unwrap_or_default()];
            fields.extend(self.group.as_deref());
            let hash = blake3::hash([&fields[..], &prefixes].concat().join("\0").as_bytes());
            format!("{} {}", self.address, &hash.to_hex()[..16])
        })
    }
}

/// As in the settings: `connect tcp://host:5000`.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.role.name(), self.address)
    }
}

impl Role {
    /// Its key in the settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bind => "bind",
            Self::Connect => "connect",
        }
    }
}

impl SocketType {
    /// Every type with its name.
    pub const ALL: [(&'static str, Self); 10] = [
        ("PUB", Self::Pub),
        ("XPUB", Self::XPub),
        ("SUB", Self::Sub),
        ("XSUB", Self::XSub),
        ("REQ", Self::Req),
        ("DEALER", Self::Dealer),
        ("REP", Self::Rep),
        ("ROUTER", Self::Router),
        ("PUSH", Self::Push),
        ("PULL", Self::Pull),
    ];

    /// Its name in ZeroMQ.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }

    /// The type with this name.
    pub fn named(name: &str) -> Option<Self> {
        let found = Self::ALL.iter().find(|(it, _)| *it == name);
        found.map(|(_, socket)| *socket)
    }

    /// The basic type with the same meaning: PUB for XPUB, REQ for DEALER, and so on.
    pub(crate) fn basic(self) -> Self {
        match self {
            Self::XPub => Self::Pub,
            Self::XSub => Self::Sub,
            Self::Dealer => Self::Req,
            Self::Router => Self::Rep,
            basic => basic,
        }
    }
}

impl NodeConfig {
    /// The endpoints that `rep-port` and `pull-port` are short for.
    pub(crate) fn worker_ports(&self) -> impl Iterator<Item = Endpoint> {
        let bound = |port: Option<u16>, socket| {
            let host = self.bind.to_string();
            let port = port?;
            let endpoint = Endpoint::new(Role::Bind, EndpointAddress::Tcp { host, port });
            let socket = Some(socket);
            Some(Endpoint { socket, ..endpoint })
        };

        let services = self.service_rules.iter().filter_map(move |rule| {
            let endpoint = bound(rule.rep_port, SocketType::Rep)?;
            let service = rule.name.clone();
            let service = Some(service);
            Some(Endpoint {
                service,
                ..endpoint
            })
        });

        let queues = self.work_queue_rules.iter().filter_map(move |rule| {
            let endpoint = bound(rule.pull_port, SocketType::Pull)?;
            let queue = rule.name.clone();
            let queue = Some(queue);
            Some(Endpoint { queue, ..endpoint })
        });
        services.chain(queues)
    }
}
