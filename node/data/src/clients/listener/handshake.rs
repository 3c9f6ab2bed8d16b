//! The ZMTP handshake with a client: checks its key, permissions and socket type, and reports a
//! refusal.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use zmesh_core::core::ClientKind;

use super::{Established, REFUSED_PAUSE, UPLINK};
use crate::clients::socket_types::admit;
use crate::driver::{DrainPhase, Driver, EndpointState, frame_limits};
use crate::keys::PublicKey;
use crate::metrics::DENIED;
use crate::refusals::Refusal;
use crate::settings::{ClientRule, Right};
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::greeting::{CLUSTER, ENDPOINT, INSTANCE, QUEUE, TOPIC};
use crate::zmtp::handshake::{HandshakeError, Pending, Remote};
use crate::zmtp::stream::Peer;
use crate::zmtp::transport::Transport;
use crate::zmtp::{CloseReason, Io};

const NO_HUB: &str = "this node is part of an edge, and accepts no uplinks: connect to its hub";

const ONLY_UPLINKS: &str = "this WebSocket is only for the uplinks of edges";

const OWN_KEY: &str = "give the program the public key of this endpoint: ZMQ_CURVE_SERVERKEY";

/// Performs the ZMTP handshake with a client, and checks its key, permissions and socket type.
pub(super) async fn shake_hands(
    driver: &Driver,
    mut transport: Transport,
    peer: Peer,
    endpoint: Option<&Rc<EndpointState>>,
) -> Result<Established, CloseReason> {
    let guard = Arc::clone(&driver.guards.borrow());
    let accepts = |key: &PublicKey| guard.accepts_client(key);
    let mut policy = guard.for_clients(peer.ip(), &accepts);
    let own_key = endpoint.and_then(|it| it.config.key.as_ref());
    if let Some(key) = own_key {
        policy.keys = std::slice::from_ref(key);
        policy.plain = false;
    }
    // A WebSocket must use CURVE: it has passed no HTTP authentication, and its address is usually
    // that of an ingress.
    let is_websocket = transport.is_websocket();
    if is_websocket {
        policy.plain = false;
    }

    let handshake = async {
        let mut stream = transport.as_io()?;
        let pending = Pending::receive(&mut stream, &policy).await?;
        if is_websocket && pending.property(UPLINK).is_none() {
            pending.refuse(&mut stream, ONLY_UPLINKS).await?;
            return Err(HandshakeError::Denied(ONLY_UPLINKS.into()));
        }

        let pending = pass_drain(driver, pending, &mut stream, endpoint).await?;
        let rule = guard.rule_at(pending.key(), endpoint.map(|it| &it.config));
        if let Some((right, name)) = rule.and_then(|rule| find_denied_name(&rule, &pending)) {
            count_denial(driver, peer, right, &name);
            let reason = right.denial(&name);
            pending.refuse(&mut stream, &reason).await?;
            return Err(HandshakeError::Denied(reason));
        }

        // `zmesh pub` names its topic in the handshake. Like an XPUB socket, it waits for the node
        // instead of dropping messages.
        let waits = pending.property(TOPIC).is_some();
        let description = pending.property(ENDPOINT);
        let Accepted {
            mut remote,
            cipher,
            kind,
        } = answer_handshake(driver, pending, &mut stream, endpoint).await?;
        if kind == ClientKind::Uplink
            && let Some(stream) = transport.stream()
        {
            // An uplink needs no TCP keepalive. It has its own pings, at a rate that the edge
            // chooses.
            let _ = stream.socket().set_keepalive(false);
        }

        // A connection that uses the endpoint's own key stays open when the mesh's keys change.
        if own_key.is_some() {
            remote.server_key = None;
        }
        guard.note_use(remote.server_key.as_ref());
        Ok(Established {
            stream: transport,
            peer,
            endpoint: endpoint.cloned(),
            cipher,
            is_lossy: remote.socket_type == "PUB" && !waits,
            remote,
            kind,
            description,
            web: None,
            successor: None,
        })
    };

    let error = match tokio::time::timeout(driver.limits.handshake_timeout, handshake).await {
        Ok(Ok(established)) => return Ok(established),
        Ok(Err(error)) => error,
        Err(_) => return Err(CloseReason::HandshakeTimeout),
    };
    Err(report_failed_handshake(driver, peer, endpoint, error).await)
}

/// Keeps out the sockets that a drain has disconnected. A client gets no answer to its handshake,
/// so that its messages stay in its own queue. If the node closed the connection right away, the
/// client would assume that its key is wrong.
async fn pass_drain(
    driver: &Driver,
    pending: Pending,
    stream: &mut impl Io,
    endpoint: Option<&Rc<EndpointState>>,
) -> Result<Pending, HandshakeError> {
    if driver.drain_phase() == DrainPhase::Running {
        return Ok(pending);
    }
    let socket_type = zmesh_core::text::of(&pending.property("Socket-Type").unwrap_or_default());
    if pending.property(UPLINK).is_some() {
        pending.refuse(stream, "the node is stopping").await?;
    } else if driver.is_closed_to(&socket_type, endpoint.map(Rc::as_ref)) {
        tokio::time::sleep(driver.limits.handshake_timeout * 3 / 4).await;
    } else {
        return Ok(pending);
    }
    Err(std::io::Error::from(std::io::ErrorKind::ConnectionAborted).into())
}

/// Reports a failed handshake.
async fn report_failed_handshake(
    driver: &Driver,
    peer: Peer,
    endpoint: Option<&Rc<EndpointState>>,
    error: HandshakeError,
) -> CloseReason {
    let has_own_key = endpoint.is_some_and(|it| it.config.key.is_some());
    let reason = CloseReason::from(&error);
    let remedy = match reason {
        CloseReason::Encryption | CloseReason::ServerKey if has_own_key => OWN_KEY,
        _ => reason.remedy(),
    };
    log_refused(driver, peer, &error, remedy);

    match reason {
        reason if reason.is_ordinary() => {}
        CloseReason::Encryption => {
            note_refusal(driver, endpoint, peer, format!("{error}: {remedy}"));
        }
        _ => note_refusal(driver, endpoint, peer, error.to_string()),
    }

    if error.is_about_keys() {
        // libzmq reconnects at once and without end, so the client gets in as soon as its key has
        // been added.
        tokio::time::sleep(REFUSED_PAUSE).await;
    }
    error.into()
}

/// A client whose handshake has succeeded.
struct Accepted {
    remote: Remote,
    cipher: Option<Cipher>,
    kind: ClientKind,
}

/// Accepts or refuses a client by its socket type.
async fn answer_handshake(
    driver: &Driver,
    pending: Pending,
    stream: &mut impl Io,
    endpoint: Option<&Rc<EndpointState>>,
) -> Result<Accepted, HandshakeError> {
    let instance = driver.me.instance.0.to_string();
    let identity = [
        (CLUSTER, driver.me.cluster.as_bytes()),
        (INSTANCE, instance.as_bytes()),
    ];
    let is_uplink = pending.property(UPLINK).is_some();
    let properties: &[(&str, &[u8])] = if is_uplink {
        &[(UPLINK, b"1")]
    } else if pending.property(ENDPOINT).is_some() {
        &identity
    } else if pending.property("Socket-Type").as_deref() == Some(b"XSUB") {
        // An XSUB socket always gets the instance. libzmq cannot ask for it, and has no other way
        // to show which node a message is from.
        &identity[1..]
    } else {
        &[]
    };

    let mut kind = None;
    let decide = |socket_type: &str, username: Option<&[u8]>| {
        let (own, admitted) = admit(endpoint.map(Rc::as_ref), socket_type, username)?;
        kind = Some(match admitted {
            _ if !is_uplink => admitted,
            _ if driver.is_own_uplink(&ClientKind::Uplink) => return Err(NO_HUB.into()),
            ClientKind::Dealer => ClientKind::Uplink,
            _ => return Err("an uplink connects to the client port".into()),
        });
        Ok(own)
    };

    let limits = Some(frame_limits(&driver.limits));
    let (remote, cipher) = pending.accept(stream, limits, properties, decide).await?;
    let kind = match kind.expect("it was admitted") {
        ClientKind::Rep(service) => ClientKind::ReconnectingRep {
            service,
            has_ids: remote.answers_pings,
        },
        other => other,
    };
    Ok(Accepted {
        remote,
        cipher,
        kind,
    })
}

/// The topic or queue that a client names in its READY command, if the client has no permission for
/// it.
fn find_denied_name(rule: &ClientRule, pending: &Pending) -> Option<(Right, Vec<u8>)> {
    for (right, property) in [(Right::Publish, TOPIC), (Right::Push, QUEUE)] {
        if let Some(name) = pending.property(property)
            && !rule.allows(right, &name)
        {
            return Some((right, name));
        }
    }
    None
}

/// Logs why a client was refused, once in a while for each address and reason.
fn log_refused(driver: &Driver, peer: Peer, error: &HandshakeError, remedy: &str) {
    let reason = CloseReason::from(error);
    // One host can have sockets of several wrong types.
    let is_other_type = match error {
        HandshakeError::SocketType(socket_type, _) => ["PULL", "REP", "ROUTER", "PAIR"]
            .into_iter()
            .any(|it| it == socket_type && driver.should_log(it)),
        _ => false,
    };
    if !reason.is_ordinary() && (driver.should_log_refusal(peer.ip(), reason) || is_other_type) {
        tracing::warn!(%peer, reason = reason.name(), %error, remedy, "client refused");
    } else {
        tracing::debug!(%peer, %error, "client refused");
    }
}

/// The service or queue of a REP, ROUTER or PULL socket, if the client has no permission for it.
pub(crate) fn denied_work<'a>(
    driver: &Driver,
    key: Option<&PublicKey>,
    endpoint: Option<&Rc<EndpointState>>,
    kind: &'a ClientKind,
) -> Option<(Right, &'a Bytes)> {
    let (right, name) = work_of(kind)?;
    let rule = driver
        .guards
        .borrow()
        .rule_at(key, endpoint.map(|it| &it.config))?;
    if rule.allows(right, name) {
        None
    } else {
        Some((right, name))
    }
}

/// The service or queue of a REP, ROUTER or PULL socket, and the permission that the socket needs.
pub(in crate::clients) fn work_of(kind: &ClientKind) -> Option<(Right, &Bytes)> {
    match kind {
        ClientKind::Rep(service)
        | ClientKind::ReconnectingRep { service, .. }
        | ClientKind::Router { service, .. } => Some((Right::Serve, service)),
        ClientKind::Puller(queue) => Some((Right::Work, queue)),
        _ => None,
    }
}

/// Counts and logs the refusal of a REP, ROUTER or PULL socket. These sockets cannot receive an
/// error.
pub(in crate::clients) fn note_denied_work(
    driver: &Driver,
    peer: Peer,
    rule: Option<&ClientRule>,
    right: Right,
    name: &Bytes,
) {
    let reason = CloseReason::Denied;
    count_denial(driver, peer, right, name);
    if driver.should_log_refusal(peer.ip(), reason) {
        let why = right.denial(name);
        let remedy = reason.remedy();
        let reason = reason.name();
        let client = rule.map(|it| &it.name);
        tracing::warn!(%peer, client, reason, why, remedy, "a worker may not do this");
    }
}

fn count_denial(driver: &Driver, peer: Peer, right: Right, name: &[u8]) {
    driver.metrics.add(&DENIED, &[right.name()], 1);
    let refusal = Refusal::denied(right, &zmesh_core::text::of(name), peer);
    driver
        .events
        .refusals()
        .note(refusal, std::time::Instant::now());
}

pub(super) fn note_refusal(
    driver: &Driver,
    endpoint: Option<&Rc<EndpointState>>,
    peer: Peer,
    why: String,
) {
    if let Some(endpoint) = endpoint {
        endpoint.note_error(format!("{peer} was refused: {why}"), driver.now());
    }
}
