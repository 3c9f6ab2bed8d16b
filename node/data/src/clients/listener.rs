//! Accepts connections on the client port and on bound endpoints, and detects their protocol.

mod handshake;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::spawn_local;
use zmesh_core::core::ClientKind;

pub(crate) use self::handshake::denied_work;
pub(super) use self::handshake::{note_denied_work, work_of};
use self::handshake::{note_refusal, shake_hands};
use super::http::Purpose;
use super::sniff::{Protocol, SNIFF_BYTES, is_tls, sniff};
use super::{http, session};
use crate::driver::web::WebInfo;
use crate::driver::{Crossing, Driver, EndpointState, Phase};
use crate::listen::Listener;
use crate::settings::ClientRule;
use crate::zmtp::CloseReason;
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::handshake::Remote;
use crate::zmtp::stream::{Peer, Stream};
use crate::zmtp::transport::Transport;

/// How often TCP checks whether the host of a silent client is still there.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// How long a client with a refused key or permission stays connected, to slow its next attempt
/// down.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// The property of a READY command that marks the connection as an uplink.
pub(crate) const UPLINK: &str = "X-Uplink";

/// A client after its handshake.
pub(crate) struct Established {
    pub(crate) stream: Transport,
    pub(crate) peer: Peer,
    /// `None` on the client port.
    pub(crate) endpoint: Option<Rc<EndpointState>>,
    pub(crate) cipher: Option<Cipher>,
    pub(crate) remote: Remote,
    pub(crate) kind: ClientKind,
    /// Whether the client's socket drops messages while the node does not read from it.
    pub(crate) is_lossy: bool,
    /// The handshake property with which an endpoint of another mesh describes itself.
    pub(crate) description: Option<Vec<u8>>,
    /// Set if the client uses HTTP or WebSocket. Includes the client's permissions.
    pub(crate) web: Option<(WebInfo, Option<Arc<ClientRule>>)>,
    /// Asks the endpoint that has dialed this connection to open another connection.
    pub(crate) successor: Option<oneshot::Sender<()>>,
}

/// Accepts clients for ever, on the client port or at an endpoint.
pub(crate) async fn listen(
    driver: Rc<Driver>,
    listener: Listener,
    endpoint: Option<Rc<EndpointState>>,
) {
    let is_for_workers = endpoint.as_ref().is_some_and(|it| it.is_short_form);
    let port = if is_for_workers { "workers" } else { "clients" };
    loop {
        let (stream, peer) = listener.accept(port, &driver.metrics).await;
        let permit = driver.permit();
        let driver = Rc::clone(&driver);
        let endpoint = endpoint.clone();
        drop(spawn_local(async move {
            if let Err(reason) = serve(&driver, stream, peer, permit, endpoint.as_ref()).await {
                report_closed(&driver, peer, reason);
            }
        }));
    }
}

/// Serves a program that an endpoint has connected to. Returns why the connection has ended.
pub(crate) async fn serve_dialed(driver: &Driver, established: Established) -> CloseReason {
    let reason = session::run(driver, established).await;
    driver.metrics.connection_closed(reason);
    reason
}

/// Serves a new connection. If the connection has no permit, only HTTP is served.
async fn serve(
    driver: &Driver,
    stream: Stream,
    peer: Peer,
    permit: Option<OwnedSemaphorePermit>,
    endpoint: Option<&Rc<EndpointState>>,
) -> Result<(), CloseReason> {
    let pending = match permit {
        Some(_) => &driver.pending,
        None => &driver.excess,
    };
    // Neither a client rule nor the endpoint's key applies to HTTP.
    let serves_http = match endpoint {
        Some(endpoint) => {
            let config = &endpoint.config;
            config.socket.is_none() && config.client.is_none() && config.key.is_none()
        }
        None => true,
    };
    let stream = match stream {
        Stream::Tcp(stream) => match pending
            .run_limited(detect_protocol(driver, &stream, serves_http))
            .await?
        {
            Some(purpose) => return http::hand_over(driver, stream, purpose, permit),
            None => Stream::Tcp(stream),
        },
        #[cfg(unix)]
        ipc @ Stream::Ipc(_) => ipc,
    };

    let _permit = permit.ok_or(CloseReason::TooManyConnections)?;
    serve_zmtp(driver, stream.into(), peer, endpoint).await
}

/// Serves a connection from the start of its ZMTP handshake.
pub(super) async fn serve_zmtp(
    driver: &Driver,
    stream: Transport,
    peer: Peer,
    endpoint: Option<&Rc<EndpointState>>,
) -> Result<(), CloseReason> {
    // The connection is closed without an error message, because libzmq does not reconnect to an
    // address that sent one.
    await_ready(driver).await?;

    let handshake = shake_hands(driver, stream, peer, endpoint);
    let established = driver.pending.run_limited(handshake).await?;
    let remote = &established.remote;
    let key = established.remote.key.as_ref();

    // The settings may have changed during the handshake.
    if endpoint.is_some_and(|it| it.is_removed.get()) {
        return Err(CloseReason::Leaving);
    }

    let config = endpoint.map(|it| &it.config);
    let rule = driver.guards.borrow().rule_at(key, config);
    let refusal = driver.refusal(peer.ip(), key, remote.server_key.as_ref());
    if let Some(reason) = refusal.or_else(|| driver.exceeds_share(rule.as_deref())) {
        return Err(reason);
    }
    if let Some((right, name)) = denied_work(driver, key, endpoint, &established.kind) {
        note_refusal(driver, endpoint, peer, right.denial(name));
        note_denied_work(driver, peer, rule.as_deref(), right, name);
        // Without a pause, the client would reconnect at once.
        tokio::time::sleep(REFUSED_PAUSE).await;
        return Err(CloseReason::Denied);
    }

    let _crossing = established
        .description
        .as_ref()
        .map(|it| Crossing::from_description(driver, it));
    Err(session::run(driver, established).await)
}

/// Waits until the node has joined the mesh. Fails if a drain has got so far that the node accepts
/// no more clients.
pub(super) async fn await_ready(driver: &Driver) -> Result<(), CloseReason> {
    let mut phase = driver.phase.clone();
    match phase.wait_for(|phase| *phase != Phase::Joining).await {
        Ok(_) if driver.accepts_clients() => Ok(()),
        Ok(_) => Err(CloseReason::Leaving),
        Err(_) => Err(CloseReason::Io),
    }
}

/// Counts and logs the end of a client's connection. Ordinary and repeated reasons are logged only
/// at `debug`.
pub(super) fn report_closed(driver: &Driver, peer: Peer, reason: CloseReason) {
    driver.metrics.connection_closed(reason);
    driver.events.refusals().note_closed(reason, peer);
    let name = reason.name();
    let remedy = reason.remedy();
    let is_log_due = || {
        // Each of the two rate limits records the event, so both are always called.
        let is_due_for_address = driver.should_log_refusal(peer.ip(), reason);
        let is_due_for_reason = driver.should_log(name);
        is_due_for_address || is_due_for_reason
    };
    if reason.is_ordinary() || !is_log_due() {
        tracing::debug!(%peer, reason = name, remedy, "connection closed");
    } else if reason == CloseReason::WrongPort {
        tracing::warn!(%peer, reason = name, remedy, "a node sends gossip to the client port");
    } else {
        tracing::info!(%peer, reason = name, remedy, "connection closed");
    }
}

/// Waits for the first bytes. Returns what an HTTP connection asks for, or `None` for ZMTP.
async fn detect_protocol(
    driver: &Driver,
    stream: &TcpStream,
    serves_http: bool,
) -> Result<Option<Purpose>, CloseReason> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE)
        .with_interval(KEEPALIVE);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)?;

    let mut first = [0; SNIFF_BYTES];
    let peeked = tokio::time::timeout(driver.limits.handshake_timeout, stream.peek(&mut first));
    let count = peeked.await.map_err(|_| CloseReason::HandshakeTimeout)??;
    if serves_http && is_tls(&first[..count]) {
        return match driver.guards.borrow().tls() {
            Some(_) => Ok(Some(Purpose::Tls)),
            None => Err(CloseReason::Tls),
        };
    }

    if sniff(&first[..count])? == Protocol::Http && serves_http {
        http::await_request(stream).await.map(Some)
    } else {
        Ok(None)
    }
}
