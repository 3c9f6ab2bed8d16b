//! Opens connections of ZeroMQ over WebSocket (ZeroMQ RFC 45): the upgrade, and the handshake.

use std::sync::Arc;

use axum::extract::{FromRequestParts, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::upgrade::OnUpgrade;
use tungstenite::handshake::derive_accept_key;
use zmesh_core::text;

use super::zws::{HandshakeFrame, Mechanism, Zws};
use super::{Caller, Failure, Session, parameters};
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::driver::HEADER_TIMEOUT;
use crate::driver::web::{Refusal, WebProtocol, WebSocketType};
use crate::zmtp::CloseReason;
use crate::zmtp::frames::{command_parts, frames};
use crate::zmtp::greeting::{self, property_of};

/// The subprotocols, in order of preference.
const PROTOCOLS: [(&str, Mechanism); 3] = [
    ("ZWS2.0/NULL", Mechanism::Null),
    ("ZWS2.0/PLAIN", Mechanism::Plain),
    ("ZWS2.0", Mechanism::None),
];

const WRONG_PATH: &str = "the path names the socket type: /sub, /pub, /xsub, /xpub, /req, /dealer, \
                          /push, /rep?service=NAME or /pull?queue=NAME";

/// Whether a request opens a WebSocket.
pub(in crate::control) fn is_upgrade(request: &Request) -> bool {
    let wanted = request.headers().get(header::UPGRADE);
    let is_websocket = wanted.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"websocket"));
    is_websocket && request.method() == Method::GET
}

/// Serves WebSockets at all paths, and passes other requests on.
pub(in crate::control) async fn upgrade(
    State(shared): SharedState,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    if !is_upgrade(&request) {
        return Ok(next.run(request).await);
    }

    let (mut parts, _) = request.into_parts();
    let caller = Caller::from_request_parts(&mut parts, &()).await?;
    let headers = &parts.headers;
    let key = accept_key(headers);
    let (Some(key), Some(upgrade)) = (key, parts.extensions.remove::<OnUpgrade>()) else {
        return Err(Failure::bad_request("this is no WebSocket of version 13"));
    };
    let offered = PROTOCOLS
        .into_iter()
        .find(|(protocol, _)| offers(headers, protocol));
    let Some((protocol, mechanism)) = offered else {
        let text = "ask for the subprotocol ZWS2.0, ZWS2.0/NULL or ZWS2.0/PLAIN";
        return Err(Failure::bad_request(text));
    };
    let named = socket_of(&parts.uri);
    if mechanism == Mechanism::None && named.name.is_empty() {
        return Err(Failure::bad_request(WRONG_PATH));
    }

    caller.enter(&shared)?;
    tokio::spawn(serve(shared, caller, upgrade, mechanism, named));
    Ok(switching_protocols(key, protocol))
}

/// The `Sec-WebSocket-Accept` value for a request, or `None` unless it asks for a WebSocket of
/// version 13.
pub(super) fn accept_key(headers: &HeaderMap) -> Option<String> {
    let version = headers.get(header::SEC_WEBSOCKET_VERSION)?;
    let key = headers.get(header::SEC_WEBSOCKET_KEY)?;
    (version == "13").then(|| derive_accept_key(key.as_bytes()))
}

/// Whether a request offers this subprotocol.
pub(super) fn offers(headers: &HeaderMap, protocol: &str) -> bool {
    headers
        .get_all(header::SEC_WEBSOCKET_PROTOCOL)
        .iter()
        .flat_map(|it| it.to_str().unwrap_or_default().split(','))
        .any(|it| it.trim() == protocol)
}

/// The response that opens a WebSocket.
pub(super) fn switching_protocols(accept_key: String, protocol: &str) -> Response {
    let headers = [
        (header::CONNECTION, "upgrade".into()),
        (header::UPGRADE, "websocket".into()),
        (header::SEC_WEBSOCKET_ACCEPT, accept_key),
        (header::SEC_WEBSOCKET_PROTOCOL, protocol.into()),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

/// The socket that a path names. The socket's type is empty if the path names no type.
fn socket_of(uri: &Uri) -> WebSocketType {
    let types = [
        "SUB", "PUB", "XSUB", "XPUB", "REQ", "DEALER", "PUSH", "REP", "PULL",
    ];
    let path = uri.path().trim_matches('/');
    let named = |parameter, role: &[u8]| {
        let name = parameters(uri, parameter).next()?;
        Some([role, &name[..]].concat())
    };
    let username = named("service", b"serve:").or_else(|| named("queue", b"work:"));
    let name = types
        .into_iter()
        .find(|it| it.eq_ignore_ascii_case(path))
        .filter(|it| username.is_some() || !matches!(*it, "REP" | "PULL"));
    WebSocketType {
        name: name.unwrap_or_default().into(),
        username,
        identity: Vec::new(),
    }
}

async fn serve(
    shared: Arc<Shared>,
    caller: Caller,
    upgrade: OnUpgrade,
    mechanism: Mechanism,
    named: WebSocketType,
) {
    let Ok(upgraded) = upgrade.await else {
        return;
    };
    let mut zws = Zws::new(upgraded, mechanism, &shared.web);
    match open(&shared, &caller, &mut zws, named).await {
        Ok(session) => zws.carry(session).await,
        Err(refusal) => zws.refuse(refusal).await,
    }
}

/// Does the handshake, and gets a session.
async fn open(
    shared: &Shared,
    caller: &Caller,
    zws: &mut Zws,
    named: WebSocketType,
) -> Result<Session, Refusal> {
    let socket = tokio::time::timeout(HEADER_TIMEOUT, receive_socket(zws, named)).await;
    let socket = socket
        .unwrap_or(Err(CloseReason::HandshakeTimeout))
        .map_err(|reason| {
            shared.metrics.connection_closed(reason);
            let text =
                "begin with the routing id (one byte 0 for none), or with READY or HELLO".into();
            Refusal { reason, text }
        })?;
    let session = caller.open(shared, WebProtocol::WebSocket, socket).await?;
    if zws.mechanism != Mechanism::None {
        let ready = greeting::ready(session.admitted.counterpart, Some(shared.web.limits));
        let bodies = frames(&ready, 0..ready.len()).map(|(_, body)| &ready[body]);
        for body in bodies {
            zws.send(HandshakeFrame::Command, body).await?;
        }
    }
    Ok(session)
}

/// Receives the client's part of the handshake.
async fn receive_socket(
    zws: &mut Zws,
    mut socket: WebSocketType,
) -> Result<WebSocketType, CloseReason> {
    let metadata = match zws.mechanism {
        Mechanism::None => {
            zws.send(HandshakeFrame::RoutingId, b"").await?;
            socket.identity = zws.receive(HandshakeFrame::RoutingId).await?.into();
            return Ok(socket);
        }
        Mechanism::Null => receive_command(zws, b"READY").await?,
        // As in ZMTP, the password is not checked.
        Mechanism::Plain => {
            let hello = receive_command(zws, b"HELLO").await?;
            let (username, _) = command_parts(&hello).ok_or(CloseReason::BadHandshake)?;
            socket.username = socket.username.or(Some(username.into()));
            zws.send(HandshakeFrame::Command, b"\x07WELCOME").await?;
            receive_command(zws, b"INITIATE").await?
        }
    };

    let name = property_of(&metadata, "Socket-Type").ok_or(CloseReason::BadHandshake)?;
    socket.name = text::of(&name);
    socket.identity = property_of(&metadata, "Identity").unwrap_or_default();
    Ok(socket)
}

/// The data of the next command, which must have this name.
async fn receive_command(zws: &mut Zws, name: &[u8]) -> Result<Bytes, CloseReason> {
    let body = zws.receive(HandshakeFrame::Command).await?;
    match command_parts(&body) {
        Some((command, data)) if command == name => Ok(body.slice_ref(data)),
        _ => Err(CloseReason::BadHandshake),
    }
}
