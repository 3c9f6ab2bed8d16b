//! Accepts links from other nodes.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_local;
use zmesh_core::core::Input;
use zmesh_core::dialing::Route;
use zmesh_core::mesh::Instance;
use zmesh_core::wire::{Head, Hello};

use super::error::LinkError;
use super::relay::{self, RELAY};
use super::session::Link;
use super::timing::HELLO_TIMEOUT;
use crate::driver::{Driver, HttpConnection, HttpPermit, Side};
use crate::keys::PublicKey;
use crate::listen;
use crate::listen::Pending;
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::greeting::GreetingError;
use crate::zmtp::handshake::{self, HandshakeError};
use crate::zmtp::{CloseReason, tunnel};

/// The maximum number of connections to the link port: links, HTTP and relayed ones.
const MAX_CONNECTIONS: usize = 4096;

/// How many connections may be open without having sent a hello. Above this limit, the oldest such
/// connection is closed, so that strangers leave room for nodes.
const MAX_UNKNOWN: usize = 1024;

/// The first byte of a TLS handshake. ZMTP begins with 0xFF.
const TLS_HANDSHAKE: u8 = 0x16;

/// Accepts links until the node stops.
pub(crate) async fn listen(driver: Rc<Driver>, listener: TcpListener) {
    let open = Rc::new(());
    let unknown = Rc::new(Pending::new(MAX_UNKNOWN));
    loop {
        let (stream, peer) = listen::accept(&listener, "links", &driver.metrics).await;
        if Rc::strong_count(&open) > MAX_CONNECTIONS {
            refuse_excess(&driver, peer);
            continue;
        }
        let driver = Rc::clone(&driver);
        let open = Rc::clone(&open);
        let unknown = Rc::clone(&unknown);
        spawn_local(async move {
            serve(&driver, &unknown, stream, peer).await;
            drop(open);
        });
    }
}

/// The purpose of a connection.
enum Opened<'a> {
    /// A link from another node.
    Link(Box<Link<'a>>, Hello, Option<PublicKey>),
    /// An encrypted HTTP request of another node.
    Http(TcpStream, Box<Cipher>),
    /// A connection to relay to this address.
    Relay(TcpStream, SocketAddr),
}

/// Serves a connection to the link port until it ends: a link, a relayed connection, or an HTTP
/// request of another node.
async fn serve(driver: &Driver, unknown: &Pending, stream: TcpStream, peer: SocketAddr) {
    let opened = tokio::time::timeout(HELLO_TIMEOUT, open(driver, stream));
    let opened = match unknown.run_limited(async { Ok(opened.await) }).await {
        Ok(opened) => opened,
        Err(_) => return refuse_excess(driver, peer),
    };
    let (mut link, hello, key) = match opened {
        Ok(Ok(Opened::Link(link, hello, key))) => (link, hello, key),
        Ok(Ok(Opened::Relay(stream, to))) => {
            if let Err(error) = relay::serve(driver, stream, to).await {
                tracing::debug!(%peer, %to, %error, "a relayed connection ended");
            }
            return;
        }
        Ok(Ok(Opened::Http(stream, cipher))) => {
            if let Err(error) = serve_http(driver, stream, *cipher).await {
                tracing::debug!(%peer, %error, "an HTTP request of another node ended early");
            }
            return;
        }
        Ok(Err(error)) => return report_refused(driver, peer, &error, error.reason()),
        Err(_) => {
            let error = std::io::ErrorKind::TimedOut.into();
            let reason = Some(CloseReason::HandshakeTimeout);
            return report_refused(driver, peer, &LinkError::Io(error), reason);
        }
    };

    let instance = Instance(hello.instance);
    let name = &hello.name;
    if instance == driver.me.instance {
        // This node has dialed itself as a self-test, which is complete after the hellos.
        return;
    }

    driver.dial(|it, now| it.handle_accepted(instance, Route::of(&hello), now));
    let handle = driver.add_link(instance, Side::Accepted, key);
    driver.handle(Input::LinkAccepted(instance));
    tracing::debug!(peer = name, "link accepted");

    let error = link.run(instance, Side::Accepted, &handle).await;
    if driver.remove_link(instance, Side::Accepted, &handle) {
        driver.handle(Input::LinkClosed(instance));
    }

    match error.reason().filter(|reason| !reason.is_ordinary()) {
        Some(reason) => {
            driver.metrics.link_refused(reason);
            let address = peer;
            let reason = reason.name();
            tracing::info!(peer = name, %address, reason, %error, "incoming link failed");
        }
        None => tracing::debug!(peer = name, reason = %error, "accepted link ended"),
    }
}

fn refuse_excess(driver: &Driver, peer: SocketAddr) {
    let reason = CloseReason::TooManyConnections;
    driver.metrics.link_refused(reason);
    if driver.should_log_refusal(peer.ip(), reason) {
        tracing::info!(%peer, reason = reason.name(), "link refused");
    }
}

/// Counts and logs a connection that has not become a link.
fn report_refused(
    driver: &Driver,
    peer: SocketAddr,
    error: &LinkError,
    reason: Option<CloseReason>,
) {
    let Some(reason) = reason else { return };
    let name = reason.name();
    // A peer that disconnects by itself was not refused. For example, `zmesh doctor` only checks
    // whether a node is listening.
    if !reason.is_ordinary() {
        driver.metrics.link_refused(reason);
    }

    match error {
        // An operator should see if two meshes meet.
        LinkError::Refused(why) => tracing::warn!(%peer, reason = name, why, "link refused"),
        _ if reason.is_ordinary() => {
            tracing::debug!(%peer, reason = name, "closed before it became a link")
        }
        LinkError::NoHello | LinkError::Wire(_) | LinkError::Handshake(_) => {
            let remedy = "if this is no node with a wrong key: clients connect to --port, and a \
                          --seed is a --gossip-port";
            tracing::info!(%peer, reason = name, %error, remedy, "link refused");
        }
        _ => tracing::info!(%peer, reason = name, %error, "link refused"),
    }
}

/// Passes the connection to the HTTP server, as if it had arrived on the client port.
async fn serve_http(driver: &Driver, stream: TcpStream, cipher: Cipher) -> io::Result<()> {
    let permit = HttpPermit::new(driver, Arc::clone(&driver.permits).try_acquire_owned().ok());
    let permit = permit.ok_or_else(|| io::Error::other("too many connections"))?;
    let (own, other) = tunnel::pair()?;
    let handed = driver.http.others.try_send(HttpConnection {
        stream: other,
        permit,
        is_tls: false,
    });
    handed.map_err(|_| io::Error::other("too many wait for an answer"))?;
    tunnel::carry_bytes(own, stream, cipher).await
}

/// Performs the TLS or ZMTP handshake, and finds out what the connection is for.
async fn open(driver: &Driver, mut stream: TcpStream) -> Result<Opened<'_>, LinkError> {
    stream.set_nodelay(true)?;
    let guard = Arc::clone(&driver.guards.borrow());
    handshake::send_signature(&mut stream).await?;

    let mut first = [0];
    stream.peek(&mut first).await?;
    if first == [TLS_HANDSHAKE] {
        let tls = guard
            .link_tls()
            .ok_or_else(|| HandshakeError::from(GreetingError::Mechanism("TLS".into())))?;
        let secured = tls.accept(stream).await.map_err(LinkError::of_tls)?;
        let key = Some(secured.key);
        guard.note_use(key.as_ref());
        return answer_hello(Link::over_tls(driver, secured), key).await;
    }

    let accepts = |key: &PublicKey| guard.accepts_node(key);
    let answer = |socket_type: &str, _: Option<&[u8]>| match socket_type {
        "DEALER" => Ok("ROUTER"),
        RELAY => Ok(RELAY),
        tunnel::HTTP => Ok(tunnel::HTTP),
        _ => Err("this is the port for links between zmesh nodes".into()),
    };

    let policy = guard.for_nodes(&accepts);
    let pending = handshake::Pending::receive_after_signature(&mut stream, &policy).await?;
    let is_relay = pending.property("Socket-Type").as_deref() == Some(RELAY.as_bytes());
    let mut destination = None;
    if is_relay {
        match relay::resolve_destination(driver, &pending) {
            Ok(address) => destination = Some(address),
            Err(why) => {
                pending.refuse(&mut stream, why).await?;
                return Err(LinkError::Declined(why.into()));
            }
        }
    }

    let (remote, cipher) = pending.accept(&mut stream, None, &[], answer).await?;
    guard.note_use(remote.server_key.as_ref());
    if let Some(to) = destination {
        return Ok(Opened::Relay(stream, to));
    }
    if remote.socket_type == tunnel::HTTP {
        let cipher = cipher.ok_or(HandshakeError::Encryption)?;
        return Ok(Opened::Http(stream, Box::new(cipher)));
    }
    answer_hello(Link::new(driver, stream, cipher), remote.key).await
}

/// Answers the hello of a peer that has proved this key.
async fn answer_hello(mut link: Link<'_>, key: Option<PublicKey>) -> Result<Opened<'_>, LinkError> {
    let Head::Hello(hello) = link.read_head().await? else {
        return Err(LinkError::NoHello);
    };
    match link.check(&hello, Route::of(&hello)) {
        Ok(_) => {
            link.trust();
            let own = Head::Hello(link.hello());
            link.send_head(&own).await?;
            let link = Box::new(link);
            Ok(Opened::Link(link, hello, key))
        }
        Err(reason) => {
            link.send_head(&Head::Refused {
                reason: reason.clone(),
            })
            .await?;
            Err(LinkError::Refused(reason))
        }
    }
}
