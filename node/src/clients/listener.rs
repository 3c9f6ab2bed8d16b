//! Accepts connections on the client address and on the ports for workers, and detects their
//! protocol.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_local;

use super::http::Purpose;
use super::sniff::{Protocol, SNIFF_BYTES, sniff};
use super::socket_types::{Port, named_port};
use super::{http, session};
use crate::auth::Guard;
use crate::config::Right;
use crate::driver::frame_limits;
use crate::driver::{Hub, Phase};
use crate::keys::PublicKey;
use crate::listen;
use crate::metrics::DENIED;
use crate::zmtp::CloseReason;
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::greeting::{QUEUE, TOPIC};
use crate::zmtp::handshake::{HandshakeError, Pending, Remote};

/// How often TCP checks whether the host of a silent client is still there.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// How long a client with a refused key or permission stays connected, to slow its next attempt
/// down.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// A client after its handshake.
pub(super) struct Shaken {
    pub(super) stream: TcpStream,
    pub(super) cipher: Option<Cipher>,
    pub(super) remote: Remote,
    /// Whether its socket drops messages if the node does not read it.
    pub(super) is_lossy: bool,
}

/// Accepts clients until the node stops.
pub(crate) async fn listen(hub: Rc<Hub>, listener: TcpListener) {
    accept(hub, listener, Port::Clients).await;
}

/// Accepts workers until the node stops.
pub(crate) async fn listen_for_workers(hub: Rc<Hub>, listener: TcpListener, port: Port) {
    accept(hub, listener, port).await;
}

async fn accept(hub: Rc<Hub>, listener: TcpListener, port: Port) {
    let listener_name = match port {
        Port::Clients => "clients",
        Port::Service(_) | Port::Queue(_) => "workers",
    };
    loop {
        let (stream, peer) = listen::accept(&listener, listener_name, &hub.metrics).await;
        let permit = Arc::clone(&hub.permits).try_acquire_owned().ok();
        let (hub, port) = (Rc::clone(&hub), port.clone());
        drop(spawn_local(async move {
            if let Err(reason) = serve(&hub, stream, peer, permit, port).await {
                closed(&hub, peer, reason);
            }
        }));
    }
}

/// Serves a connection. Without a permit, it can only be HTTP.
async fn serve(
    hub: &Hub,
    stream: TcpStream,
    peer: SocketAddr,
    permit: Option<OwnedSemaphorePermit>,
    port: Port,
) -> Result<(), CloseReason> {
    let pending = match permit {
        Some(_) => &hub.pending,
        None => &hub.excess,
    };
    if let Some(purpose) = pending.within(detect(hub, &stream, &port)).await? {
        return http::hand_over(hub, stream, purpose, permit);
    }
    let _permit = permit.ok_or(CloseReason::TooManyConnections)?;
    let mut phase = hub.phase.clone();
    match phase.wait_for(|phase| *phase != Phase::Joining).await {
        Ok(phase) if *phase == Phase::Ready => {}
        // The connection is closed without an error message, because libzmq does not reconnect to
        // an address that sent one.
        Ok(_) => return Err(CloseReason::Leaving),
        Err(_) => return Err(CloseReason::Io),
    }
    let shaken = hub.pending.within(shake_hands(hub, stream, peer, &port));
    let shaken = shaken.await?;
    let remote = &shaken.remote;
    let port = named_port(remote).unwrap_or(port);
    // The settings may have changed during the handshake.
    let refusal = hub.refusal(peer, remote.key.as_ref(), remote.server_key.as_ref());
    if let Some(reason) = refusal.or_else(|| hub.over_share(remote.key.as_ref())) {
        return Err(reason);
    }
    if let Some((right, name)) = denied_work(hub, remote, &port) {
        refuse_worker(hub, peer, right, name).await;
        return Err(CloseReason::Denied);
    }
    Err(session::run(hub, shaken, peer, port).await)
}

fn closed(hub: &Hub, peer: SocketAddr, reason: CloseReason) {
    hub.metrics.connection_closed(reason);
    let (name, remedy) = (reason.name(), reason.remedy());
    let is_news = || hub.should_log_refusal(peer.ip(), reason) | hub.should_log(name);
    if reason.is_ordinary() || !is_news() {
        tracing::debug!(%peer, reason = name, remedy, "connection closed");
    } else if reason == CloseReason::WrongPort {
        tracing::warn!(%peer, reason = name, remedy, "a node sends gossip to the client port");
    } else {
        tracing::info!(%peer, reason = name, remedy, "connection closed");
    }
}

/// Waits for the first bytes. Returns what an HTTP connection asks for, or `None` for ZMTP.
async fn detect(
    hub: &Hub,
    stream: &TcpStream,
    port: &Port,
) -> Result<Option<Purpose>, CloseReason> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE)
        .with_interval(KEEPALIVE);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    let peeked = tokio::time::timeout(hub.limits.handshake_timeout, peek(stream));
    let spoken = peeked.await.map_err(|_| CloseReason::HandshakeTimeout)??;
    match spoken == Protocol::Http && *port == Port::Clients {
        true => http::await_request(stream).await.map(Some),
        false => Ok(None),
    }
}

async fn peek(stream: &TcpStream) -> Result<Protocol, CloseReason> {
    let mut first = [0; SNIFF_BYTES];
    let count = stream.peek(&mut first).await?;
    Ok(sniff(&first[..count])?)
}

async fn shake_hands(
    hub: &Hub,
    mut stream: TcpStream,
    peer: SocketAddr,
    port: &Port,
) -> Result<Shaken, CloseReason> {
    let guard = Arc::clone(&hub.guards.borrow());
    let accepts = |key: &PublicKey| guard.accepts_client(key);
    let policy = guard.for_clients(peer, &accepts);
    let shaken = async {
        let pending = Pending::receive(&mut stream, &policy).await?;
        if let Some((right, name)) = denied(&guard, &pending) {
            hub.metrics.add(&DENIED, &[right.name()], 1);
            let reason = right.denial(&name);
            pending.refuse(&mut stream, &reason).await?;
            return Err(HandshakeError::Denied(reason));
        }
        let limits = Some(frame_limits(&hub.limits));
        // `zmesh pub` names its topic. It waits for the node, like an XPUB socket.
        let waits = pending.property(TOPIC).is_some();
        let shaken = pending.accept(&mut stream, limits, port.acceptor()).await?;
        Ok((shaken, waits))
    };
    let error = match tokio::time::timeout(hub.limits.handshake_timeout, shaken).await {
        Ok(Ok(((remote, cipher), waits))) => {
            guard.note_use(remote.server_key.as_ref());
            return Ok(Shaken {
                stream,
                cipher,
                is_lossy: remote.socket_type == "PUB" && !waits,
                remote,
            });
        }
        Ok(Err(error)) => error,
        Err(_) => return Err(CloseReason::HandshakeTimeout),
    };
    log_refused(hub, peer, &error);
    if error.is_about_keys() {
        // libzmq reconnects at once and without end, so the client gets in as soon as its key has
        // been added.
        tokio::time::sleep(REFUSED_PAUSE).await;
    }
    Err(error.into())
}

/// The topic or queue in a client's READY command, if it has no permission for it.
fn denied(guard: &Guard, pending: &Pending) -> Option<(Right, Vec<u8>)> {
    let rule = guard.rule(pending.key())?;
    let sends = [(Right::Publish, TOPIC), (Right::Push, QUEUE)];
    let mut named_rights = sends
        .map(|(right, kind)| (right, pending.property(kind)))
        .into_iter();
    named_rights.find_map(|(right, name)| {
        name.filter(|it| !rule.allows(right, it))
            .map(|it| (right, it))
    })
}

/// Logs why a client was refused, once in a while for each address and reason.
fn log_refused(hub: &Hub, peer: SocketAddr, error: &HandshakeError) {
    let reason = CloseReason::from(error);
    // One host can have sockets of several wrong types.
    let is_other_type = match error {
        HandshakeError::SocketType(socket_type, _) => ["PULL", "REP", "ROUTER", "PAIR"]
            .into_iter()
            .any(|it| it == socket_type && hub.should_log(it)),
        _ => false,
    };
    if !reason.is_ordinary() && (hub.should_log_refusal(peer.ip(), reason) || is_other_type) {
        let (name, remedy) = (reason.name(), reason.remedy());
        tracing::warn!(%peer, reason = name, %error, remedy, "client refused");
    } else {
        tracing::debug!(%peer, %error, "client refused");
    }
}

/// The service or queue of a REP or PULL socket, if it has no permission for it.
fn denied_work<'a>(hub: &Hub, remote: &Remote, port: &'a Port) -> Option<(Right, &'a Bytes)> {
    let (right, name) = match port {
        Port::Clients => return None,
        Port::Service(service) => (Right::Serve, service),
        Port::Queue(queue) => (Right::Work, queue),
    };
    let rule = hub.guards.borrow().rule(remote.key.as_ref())?;
    (!rule.allows(right, name)).then_some((right, name))
}

/// Refuses such a socket. It reconnects at once and cannot receive an error, so the log explains
/// the reason.
async fn refuse_worker(hub: &Hub, peer: SocketAddr, right: Right, name: &Bytes) {
    let reason = CloseReason::Denied;
    hub.metrics.add(&DENIED, &[right.name()], 1);
    if hub.should_log_refusal(peer.ip(), reason) {
        let (why, reason, remedy) = (right.denial(name), reason.name(), reason.remedy());
        tracing::warn!(%peer, reason, why, remedy, "a worker may not do this");
    }
    tokio::time::sleep(REFUSED_PAUSE).await;
}
