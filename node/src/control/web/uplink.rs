//! Accepts the WebSockets of edges. They need no password, because the data thread accepts only
//! CURVE uplinks over them.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use socket2::SockRef;
use tungstenite::protocol::Role;

use super::websocket::{accept_key, is_upgrade, offers, switching_protocols};
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::control::server::connection::Connection;
use crate::driver::Phase;
use crate::driver::web::{WebArrival, WebUplink};
use crate::zmtp::CloseReason;
use crate::zmtp::websocket::bridge::{Bridge, REFUSAL_HEADER, SUBPROTOCOL};

/// A path that contains this word serves only uplinks, so an ingress that forwards it exposes
/// nothing else. The word counts anywhere in the path, because an ingress matches the normalized
/// path but forwards the original, such as `/sub/../zmesh-uplink`.
const RESERVED: &str = "zmesh-uplink";

const NO_UPGRADE: &str = "the ingress does not upgrade to an uplink: let it use HTTP/1.1, and pass \
                          the headers Upgrade, Connection and Sec-WebSocket-*";
const NO_KEY: &str = "only a mesh with a key accepts uplinks over WSS: give the hub a key";
const NOT_READY: &str = "the node is joining or leaving: wait, or list more nodes in uplink";
const FULL: &str = "the node has too many connections: raise its max-connections";

/// Serves the subprotocol of uplinks at all paths, and passes other requests on.
pub(in crate::control) async fn upgrade_uplink(
    State(shared): SharedState,
    mut request: Request,
    next: Next,
) -> Response {
    let is_offered = offers(request.headers(), SUBPROTOCOL);
    if !is_offered && !is_reserved(request.uri().path()) {
        return next.run(request).await;
    }

    let key = accept_key(request.headers()).filter(|_| is_offered && is_upgrade(&request));
    let upgrade = request.extensions_mut().remove::<OnUpgrade>();
    let connection = request.extensions_mut().remove::<Arc<Connection>>();
    let (Some(key), Some(upgrade), Some(connection)) = (key, upgrade, connection) else {
        return refuse(StatusCode::UPGRADE_REQUIRED, NO_UPGRADE);
    };
    if !shared.guard.borrow().is_closed() {
        return refuse(StatusCode::FORBIDDEN, NO_KEY);
    }
    if *shared.phase.borrow() != Phase::Ready {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, NOT_READY);
    }
    if !connection.become_client() {
        let reason = CloseReason::TooManyConnections;
        shared.metrics.connection_closed(reason);
        return refuse(StatusCode::SERVICE_UNAVAILABLE, FULL);
    }
    tokio::spawn(hand_over(shared, connection, upgrade));
    switching_protocols(key, SUBPROTOCOL)
}

fn is_reserved(path: &str) -> bool {
    let path = percent_decode_str(path).decode_utf8_lossy();
    path.to_ascii_lowercase().contains(RESERVED)
}

fn refuse(status: StatusCode, why: &'static str) -> Response {
    (status, [(REFUSAL_HEADER, why)], format!("{why}\n")).into_response()
}

async fn hand_over(shared: Arc<Shared>, connection: Arc<Connection>, upgrade: OnUpgrade) {
    let Ok(upgraded) = upgrade.await else {
        return;
    };
    if let Some(socket) = connection.socket.upgrade() {
        // An uplink has pings of its own, whose rate the edge chooses.
        let _ = SockRef::from(&*socket).set_keepalive(false);
    }
    let uplink = WebUplink {
        bridge: Bridge::spawn(Box::new(TokioIo::new(upgraded)), Role::Server),
        peer: connection.peer,
        permit: Arc::clone(&connection.permit),
    };
    // If the data thread has ended, the connection closes.
    drop(shared.web.sessions.send(WebArrival::Uplink(uplink)).await);
}
