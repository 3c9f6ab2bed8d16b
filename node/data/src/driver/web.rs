//! Clients that use HTTP or WebSocket. The control thread translates their protocol, and the data
//! thread serves them like all others.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::sync::oneshot;

use super::HttpPermit;
use crate::auth::{Credential, Grant, Guard};
use crate::settings::ClientRule;
use crate::zmtp::CloseReason;
use crate::zmtp::local::Local;
use crate::zmtp::websocket::bridge::Bridge;

/// The system topics that each event stream gets, whatever its rule.
pub const STREAM_TOPICS: [&str; 2] = ["$zmesh.ready", "$zmesh.dropped"];

/// How a web client is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WebProtocol {
    /// One POST request.
    Post,
    EventStream,
    WebSocket,
}

/// How a web client connects and authenticates. This takes the place of a ZeroMQ client's key.
#[derive(Clone, Debug)]
pub struct WebInfo {
    pub protocol: WebProtocol,
    pub is_tls: bool,
    pub credential: Credential,
    /// The origin of the client's web page, if the page belongs to another site.
    pub origin: Option<String>,
}

/// The ZeroMQ socket that a web client stands for.
#[derive(Debug, Default)]
pub struct WebSocketType {
    pub name: String,
    /// Names the service of a REP socket, or the queue of a PULL socket.
    pub username: Option<Vec<u8>>,
    /// The socket's routing id. Empty if it has none.
    pub identity: Vec<u8>,
}

/// A connection that the control thread passes to the data thread.
#[derive(Debug)]
pub enum WebArrival {
    Client(Box<WebClient>),
    Uplink(WebUplink),
}

/// The WebSocket of an edge, before its ZMTP handshake.
#[derive(Debug)]
pub struct WebUplink {
    pub bridge: Bridge,
    pub peer: SocketAddr,
    pub permit: Arc<HttpPermit>,
}

/// A web client that asks for a session.
#[derive(Debug)]
pub struct WebClient {
    pub local: Local,
    pub peer: SocketAddr,
    /// The session holds the permit too, because the session of a throttled client can outlast its
    /// connection.
    pub permit: Arc<HttpPermit>,
    pub info: WebInfo,
    pub socket: WebSocketType,
    pub answer: oneshot::Sender<Result<Admitted, Refusal>>,
}

/// The answer to a web client that has got a session.
#[derive(Debug)]
pub struct Admitted {
    /// The socket type that the node presents to the client.
    pub counterpart: &'static str,
    pub rule: Option<Arc<ClientRule>>,
}

/// Why a web client was refused a session, or has lost its session.
#[derive(Debug)]
pub struct Refusal {
    pub reason: CloseReason,
    /// The explanation for the client, including the remedy.
    pub text: String,
}

impl WebProtocol {
    /// The name of the protocol in the HTTP API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Post | Self::EventStream => "http",
            Self::WebSocket => "websocket",
        }
    }
}

impl WebInfo {
    /// The client's rights under the current settings.
    pub fn grant(&self, guard: &Guard, peer: IpAddr) -> Result<Grant, String> {
        if self
            .origin
            .as_ref()
            .is_some_and(|it| !guard.lists_origin(it))
        {
            return Err("the page's origin is not in --http-origin".into());
        }
        let mut grant = guard.grant(&self.credential, peer)?;
        if self.protocol == WebProtocol::EventStream
            && let Some(rule) = &mut grant.rule
            && let Some(prefixes) = &mut Arc::make_mut(rule).subscribe
        {
            prefixes.extend(STREAM_TOPICS.map(String::from));
        }
        Ok(grant)
    }
}

impl From<CloseReason> for Refusal {
    fn from(reason: CloseReason) -> Self {
        let text = match reason {
            CloseReason::Leaving => "the node stops: try again, or use another node",
            CloseReason::Denied => "the token has expired, or the node's settings have changed",
            _ if reason.remedy().is_empty() => "the node has closed the connection",
            _ => reason.remedy(),
        };
        let text = text.into();
        Self { reason, text }
    }
}
