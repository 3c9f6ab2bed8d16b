//! One attempt to connect to a node of the hub: its route, and the ZMTP handshake.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};
use tokio_util::io::InspectReader;
use zmesh_core::core::ClientKind;
use zmesh_handshake::dial::Target;

use super::failure::Failure;
use super::route::Routes;
use crate::clients::{Established, UPLINK};
use crate::keys::KeyPair;
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::greeting::{GreetingError, property_of};
use crate::zmtp::handshake::{self, HandshakeError, Keys, Remote};
use crate::zmtp::stream::Peer;
use crate::zmtp::transport::Transport;

/// The longest round trip that an uplink supports.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

const OLDER_HUB: &str = "this port accepts no uplinks: use the hub's client port, and upgrade the \
                         hub if it is older than 0.2.0";

const NO_ANSWER: &str = "no node answers: check that this is a client address, and on a slow line \
                         raise handshake-timeout at the edge and the hub";

const TOO_SLOW: &str = "the handshake took too long: on a slow line, raise handshake-timeout at \
                        the edge and the hub";

const OTHER_PORT: &str = "this is a ZeroMQ port, such as the hub's for gossip or links: set uplink \
                          to the hub's client port, by default 5555";

const OTHER_PROGRAM: &str = "another program answers there: set uplink to the hub's client port, \
                             by default 5555, or to the wss:// URL of its ingress";

const ONLY_TLS: &str = "If the proxy passes only TLS, set uplink to a wss:// URL";

/// By default, a hub closes the connection if the handshake takes this long.
const HUB_GIVES_UP: Duration = Duration::from_secs(5);

/// A connection after its handshake.
pub(super) struct Opened {
    /// Whether the connection uses neither a proxy nor WSS.
    pub(super) is_direct: bool,
    stream: Transport,
    peer: SocketAddr,
    remote: Remote,
    cipher: Option<Cipher>,
}

impl Opened {
    /// Converts the uplink's connection, so that a client session can serve it.
    pub(super) fn into_established(self) -> Established {
        Established {
            stream: self.stream,
            peer: Peer::Tcp(self.peer),
            endpoint: None,
            cipher: self.cipher,
            remote: self.remote,
            kind: ClientKind::Uplink,
            is_lossy: false,
            description: None,
            web: None,
            successor: None,
        }
    }
}

/// Connects to a hub node, and completes the handshake. TCP keepalive stays off, because its probes
/// would double the idle traffic of the uplink's own pings.
pub(super) async fn open(target: Target, routes: Arc<Routes>) -> Result<Opened, Failure> {
    let (stream, peer) = routes.connect(target).await?;
    let may_be_filtered = routes.settings.proxy.is_some() && !stream.is_websocket();
    let has_answered = AtomicBool::new(false);
    let opened = shake_hands(stream, peer, target, &routes, &has_answered).await;
    opened.map_err(|error| {
        if may_be_filtered && !has_answered.into_inner() {
            format!("{error}. {ONLY_TLS}").into()
        } else {
            error.into()
        }
    })
}

/// Sets `has_answered` when the first byte arrives.
async fn shake_hands(
    mut stream: Transport,
    peer: SocketAddr,
    target: Target,
    routes: &Routes,
    has_answered: &AtomicBool,
) -> Result<Opened, String> {
    let settings = &routes.settings;
    let limit = routes.handshake_timeout;
    let is_websocket = stream.is_websocket();
    let keys = settings.server_key.map(|server| Keys {
        own: settings.key.clone().unwrap_or_else(KeyPair::generate),
        server,
    });
    let is_encrypted = keys.is_some();
    let properties = [(UPLINK, &b"1"[..])];
    let (remote, cipher, metadata) = {
        let note = |bytes: &[u8]| _ = has_answered.fetch_or(!bytes.is_empty(), Relaxed);
        let io = stream.as_io().map_err(|error| error.to_string())?;
        let mut stream = InspectReader::new(io, note);
        let connecting = handshake::connect_with(&mut stream, "DEALER", &properties, keys);
        let mut connecting = std::pin::pin!(connecting);
        let began = Instant::now();
        let mut result = timeout(limit, &mut connecting).await;
        if result.is_err() && has_answered.load(Relaxed) {
            // The handshake needs up to two more round trips.
            result = timeout(limit.saturating_mul(2), connecting).await;
        }

        match result {
            Ok(Err(HandshakeError::Closed(_))) if began.elapsed() >= HUB_GIVES_UP => {
                return Err(format!("{TOO_SLOW}, or else check the keys and any proxy"));
            }
            Ok(Ok(connected)) => connected,
            Ok(Err(error)) if is_websocket => {
                return Err(explain_handshake_error(error, is_encrypted));
            }
            Ok(Err(error)) => {
                let wrong = timeout(CONNECT_TIMEOUT, wrong_port(target, routes))
                    .await
                    .ok()
                    .flatten();
                return Err(wrong.map_or_else(
                    || explain_handshake_error(error, is_encrypted),
                    String::from,
                ));
            }
            Err(_) if has_answered.load(Relaxed) => return Err(TOO_SLOW.into()),
            Err(_) => return Err(NO_ANSWER.into()),
        }
    };
    property_of(&metadata, UPLINK).ok_or(OLDER_HUB)?;
    Ok(Opened {
        is_direct: !is_websocket && settings.proxy.is_none(),
        stream,
        peer,
        remote,
        cipher,
    })
}

/// Returns an explanation if the target is not a client port. A wrong port and a wrong key fail the
/// handshake in the same way, but only a client port also answers HTTP.
async fn wrong_port(target: Target, routes: &Routes) -> Option<&'static str> {
    let mut stream = routes.connect_tcp(target).await.ok()?;
    stream
        .write_all(b"GET /livez HTTP/1.0\r\n\r\n")
        .await
        .ok()?;
    match stream.read_u8().await.ok()? {
        0xFF => Some(OTHER_PORT),
        b'H' => {
            let mut rest = *b"TTP/1.0 200";
            stream.read_exact(&mut rest).await.ok()?;
            let is_node = rest.ends_with(b"200") || rest.ends_with(b"503");
            if is_node { None } else { Some(OTHER_PROGRAM) }
        }
        _ => Some(OTHER_PROGRAM),
    }
}

fn explain_handshake_error(error: HandshakeError, is_encrypted: bool) -> String {
    match error {
        HandshakeError::Refused(why) => why,
        HandshakeError::Greeting(GreetingError::NotZmtp) => OTHER_PROGRAM.into(),
        _ if is_encrypted => format!(
            "{error}: check uplink-server-key, and that the hub's clients include uplink-key"
        ),
        HandshakeError::Closed(_) => "the connection was closed: check the hub and any proxy, \
            and if the hub has a key, set uplink-server-key"
            .into(),
        _ => format!("{error}: if the hub has a key, set uplink-server-key"),
    }
}
