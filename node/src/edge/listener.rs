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
use tokio::sync::mpsc::error::TrySendError;
use tokio::task::spawn_local;

use super::session;
use super::sniff::{Protocol, SNIFF_BYTES, sniff};
use super::socket_types::{Port, named_port};
use crate::close::CloseReason;
use crate::config::Right;
use crate::guard::Guard;
use crate::hub::{Hub, Phase, frame_limits};
use crate::keys::PublicKey;
use crate::listen;
use crate::metrics::DENIED;
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::greeting::{QUEUE, TOPIC};
use crate::zmtp::handshake::{HandshakeError, Pending, Remote};

/// How often TCP checks whether the host of a silent client is still there.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// How long a client with a refused key or permission stays connected, to slow its next attempt
/// down.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// An accepted connection, by protocol.
enum Opened {
    Zmtp(TcpStream, Box<(Remote, Option<Cipher>)>),
    Http(std::net::TcpStream),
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
        let permit = Arc::clone(&hub.permits).try_acquire_owned();
        // `open` closes the connection if it is not HTTP.
        match permit.or_else(|_| Arc::clone(&hub.http_permits).try_acquire_owned()) {
            Ok(permit) => {
                let served = serve(Rc::clone(&hub), stream, peer, permit, port.clone());
                drop(spawn_local(served));
            }
            Err(_) => closed(&hub, peer, CloseReason::TooManyConnections),
        }
    }
}

async fn serve(
    hub: Rc<Hub>,
    stream: TcpStream,
    peer: SocketAddr,
    permit: OwnedSemaphorePermit,
    port: Port,
) {
    let http_only = Arc::ptr_eq(permit.semaphore(), &hub.http_permits);
    match open(&hub, stream, peer, &port, http_only).await {
        Ok(Opened::Zmtp(stream, shaken)) => {
            let (remote, cipher) = *shaken;
            let port = named_port(&remote).unwrap_or(port);
            // The settings may have changed during the handshake.
            let refusal = hub.refusal(peer, remote.key.as_ref(), remote.server_key.as_ref());
            if let Some(reason) = refusal {
                return closed(&hub, peer, reason);
            }
            if let Some((right, name)) = denied_work(&hub, &remote, &port) {
                refuse_worker(&hub, peer, right, name).await;
                return closed(&hub, peer, CloseReason::Denied);
            }
            let reason = session::run(&hub, (stream, cipher), peer, remote, port).await;
            closed(&hub, peer, reason);
        }
        Ok(Opened::Http(stream)) => match hub.http.try_send((stream, permit)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => closed(&hub, peer, CloseReason::TooManyConnections),
            Err(TrySendError::Closed(_)) => closed(&hub, peer, CloseReason::Leaving),
        },
        Err(reason) => closed(&hub, peer, reason),
    }
}

fn closed(hub: &Hub, peer: SocketAddr, reason: CloseReason) {
    hub.metrics.connection_closed(reason);
    let (name, remedy) = (reason.name(), reason.remedy());
    if reason.is_ordinary() || !hub.should_log(name) {
        tracing::debug!(%peer, reason = name, remedy, "connection closed");
    } else {
        tracing::info!(%peer, reason = name, remedy, "connection closed");
    }
}

async fn open(
    hub: &Hub,
    stream: TcpStream,
    peer: SocketAddr,
    port: &Port,
    http_only: bool,
) -> Result<Opened, CloseReason> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE)
        .with_interval(KEEPALIVE);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
    let timeout = hub.limits.handshake_timeout;
    let spoken = hub.pending.within(async {
        let peeked = tokio::time::timeout(timeout, peek(&stream));
        peeked.await.map_err(|_| CloseReason::HandshakeTimeout)?
    });
    let spoken = spoken.await?;
    if spoken == Protocol::Http && *port == Port::Clients {
        return Ok(Opened::Http(stream.into_std()?));
    }
    if http_only {
        return Err(CloseReason::TooManyConnections);
    }
    let mut phase = hub.phase.clone();
    match phase.wait_for(|phase| *phase != Phase::Joining).await {
        Ok(phase) if *phase == Phase::Ready => {}
        // The connection is closed without an error message, because libzmq does not reconnect to
        // an address that sent one.
        Ok(_) => return Err(CloseReason::Leaving),
        Err(_) => return Err(CloseReason::Io),
    }
    let shaken = shake_hands(hub, stream, peer, port);
    hub.pending.within(shaken).await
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
) -> Result<Opened, CloseReason> {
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
        pending.accept(&mut stream, limits, port.acceptor()).await
    };
    let error = match tokio::time::timeout(hub.limits.handshake_timeout, shaken).await {
        Ok(Ok(shaken)) => {
            guard.note_use(shaken.0.server_key.as_ref());
            return Ok(Opened::Zmtp(stream, Box::new(shaken)));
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

/// Logs why a client was refused: once for a while for each refused socket type, and for each
/// address if it is about keys or permissions.
fn log_refused(hub: &Hub, peer: SocketAddr, error: &HandshakeError) {
    if error.is_about_keys() || matches!(error, HandshakeError::Denied(_)) {
        let reason = CloseReason::from(error);
        if hub.should_log_refusal(peer.ip(), reason) {
            let (name, remedy) = (reason.name(), reason.remedy());
            tracing::warn!(%peer, reason = name, %error, remedy, "client refused");
        }
        return;
    }
    let socket_type = match error {
        HandshakeError::SocketType(socket_type, _) => match socket_type.as_str() {
            "PULL" => "PULL",
            "REP" => "REP",
            "ROUTER" => "ROUTER",
            "PAIR" => "PAIR",
            _ => "another",
        },
        _ => "",
    };
    if !socket_type.is_empty() && hub.should_log(socket_type) {
        tracing::warn!(%error, "client refused");
    } else {
        tracing::debug!(%error, "client refused");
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
