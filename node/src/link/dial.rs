//! Keeps a link to one other node, as long as the core needs it.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::time::Instant;
use zmesh_core::core::Input;
use zmesh_core::mesh::Instance;
use zmesh_core::wire::Head;

use super::WITH_TLS;
use super::error::LinkError;
use super::session::Link;
use super::timing::{CONNECT_TIMEOUT, FIRST_PAUSE, LAST_PAUSE, OPEN_TIMEOUT};
use crate::driver::{Hub, Side};
use crate::keys::PublicKey;
use crate::metrics::shortage;
use crate::report::EventKind;
use crate::zmtp::greeting::SIGNATURE_BYTES;
use crate::zmtp::handshake::{self, Keys};

/// A node to keep a link to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) instance: Instance,
    pub(crate) name: String,
    /// `host:port` of its links.
    pub(crate) address: String,
    /// The newest version of the link protocol that it supports.
    pub(crate) protocol: u16,
}

/// The round trips of handshake and hello with a key.
const ROUND_TRIPS: u32 = 4;

/// The last address at which the target has answered, so that a new link needs no DNS.
#[derive(Debug, Default)]
struct Route {
    last: Option<SocketAddr>,
    /// The last attempt has failed, so the name is looked up again.
    is_doubted: bool,
}

impl Route {
    async fn addresses(&mut self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let was_doubted = std::mem::replace(&mut self.is_doubted, true);
        let look_up = async { Ok(lookup_host(name).await?.collect()) };
        match self.last {
            None => look_up.await,
            Some(last) if was_doubted => within(OPEN_TIMEOUT, look_up).await.or(Ok(vec![last])),
            Some(last) => Ok(vec![last]),
        }
    }
}

async fn within<T, E: From<io::Error>>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let late = |_| Err(io::Error::from(io::ErrorKind::TimedOut).into());
    tokio::time::timeout(limit, step).await.unwrap_or_else(late)
}

/// Dials, and dials again whenever the link ends.
pub(crate) async fn dial(hub: Rc<Hub>, target: Target) {
    let mut pause = FIRST_PAUSE;
    let mut is_logged = false;
    let mut plain = false;
    let mut route = Route::default();
    loop {
        let keys = hub.guards.borrow().next_keys(&mut plain);
        let error = match open(&hub, &target, &mut route, keys).await {
            Ok((link, key)) => {
                (pause, is_logged, plain) = (FIRST_PAUSE, false, false);
                route.is_doubted = false;
                carry(&hub, &target, link, key).await
            }
            Err(error) => error,
        };
        report_to_gossip(&hub, &target, &error);
        if let LinkError::Io(error) = &error
            && shortage::is_shortage(error)
        {
            shortage::report(&hub.metrics, "dial", error);
        } else if !std::mem::replace(&mut is_logged, true) {
            tracing::info!(
                peer = target.name, address = target.address, %error, "link down, trying again"
            );
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(LAST_PAUSE);
    }
}

/// If the process at the other end has probably ended, gossip probes it at once.
fn report_to_gossip(hub: &Hub, target: &Target, error: &LinkError) {
    use std::io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset};
    let kind = match error {
        LinkError::Closed => ConnectionReset,
        LinkError::Io(error) => error.kind(),
        _ => return,
    };
    match kind {
        ConnectionRefused => {
            hub.handle(Input::LinkRefused(target.instance));
            hub.gossip.refused(target.address.clone());
        }
        ConnectionReset | BrokenPipe => hub.gossip.reset(target.address.clone()),
        _ => {}
    }
}

async fn open<'a>(
    hub: &'a Hub,
    target: &Target,
    route: &mut Route,
    keys: Option<Keys>,
) -> Result<(Link<'a>, Option<PublicKey>), LinkError> {
    let addresses = route.addresses(&target.address).await?;
    let start = Instant::now();
    // A node speaks first, so this measures the way to it, also through a proxy.
    let connect = async {
        let stream = TcpStream::connect(&addresses[..]).await?;
        stream.set_nodelay(true)?;
        stream.readable().await.map(|()| stream)
    };
    let stream = within(CONNECT_TIMEOUT, connect).await?;
    let address = stream.peer_addr().ok();
    let limit = OPEN_TIMEOUT + start.elapsed() * ROUND_TRIPS;
    let link = within(limit, shake_hands(hub, target, stream, keys)).await?;
    route.last = address;
    Ok(link)
}

async fn shake_hands<'a>(
    hub: &'a Hub,
    target: &Target,
    mut stream: TcpStream,
    keys: Option<Keys>,
) -> Result<(Link<'a>, Option<PublicKey>), LinkError> {
    let guard = Arc::clone(&hub.guards.borrow());
    let is_new = target.protocol >= WITH_TLS;
    let (mut link, key) = match guard.link_tls().filter(|_| is_new && keys.is_some()) {
        Some(tls) => {
            handshake::read_signature(&mut stream, &mut [0; SIGNATURE_BYTES]).await?;
            let secured = tls.connect(stream).await.map_err(explain_tls)?;
            let key = Some(secured.key);
            (Link::over_tls(hub, secured), key)
        }
        None => {
            let key = keys.as_ref().map(|keys| keys.own.public);
            let (_, cipher) = handshake::connect(&mut stream, "DEALER", keys).await?;
            (Link::new(hub, stream, cipher), key)
        }
    };
    // The peer's hello may arrive together with further messages.
    link.trust();
    let own = link.hello();
    link.send_head(&own).await?;
    let hello = match link.read_head().await? {
        Head::Hello(hello) => hello,
        Head::Refused { reason } => return Err(LinkError::Refused(reason)),
        _ => return Err(LinkError::NoHello),
    };
    let instance = link.check(&hello).map_err(LinkError::Refused)?;
    if instance != target.instance {
        hub.handle(Input::LinkRefused(target.instance));
        let reason = format!("{} is now another process", target.name);
        return Err(LinkError::Refused(reason));
    }
    if is_new {
        link.allow_compression(instance);
    }
    Ok((link, key))
}

/// A node without a key closes the connection. That is no sign of its death.
fn explain_tls(error: io::Error) -> LinkError {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match error.kind() {
        BrokenPipe | ConnectionReset | UnexpectedEof => {
            handshake::HandshakeError::Closed("it uses no key").into()
        }
        _ => LinkError::of_tls(error),
    }
}

async fn carry(
    hub: &Hub,
    target: &Target,
    mut link: Link<'_>,
    key: Option<PublicKey>,
) -> LinkError {
    let handle = hub.add_link(target.instance, Side::Dialed, key);
    hub.handle(Input::LinkUp(target.instance));
    let text = format!("link to {} at {} is up", target.name, target.address);
    hub.events.emit(EventKind::LinkUp, &target.name, &text, &[]);
    let mut down = Down {
        hub,
        target,
        why: "the peer has left or is dead".into(),
    };
    let ended = link.run(target.instance, Side::Dialed, &handle).await;
    down.why = ended.to_string();
    ended
}

/// Reports the end of a link when it is dropped, so that this also happens if its task is aborted.
struct Down<'a> {
    hub: &'a Hub,
    target: &'a Target,
    why: String,
}

impl Drop for Down<'_> {
    fn drop(&mut self) {
        let instance = self.target.instance;
        self.hub.forget_link(instance, Side::Dialed);
        self.hub.handle(Input::LinkDown(instance));
        let Target { name, address, .. } = self.target;
        let text = format!("link to {name} at {address} is down: {}", self.why);
        let fields = [("why", self.why.clone())];
        let events = &self.hub.events;
        events.emit(EventKind::LinkDown, name, &text, &fields);
    }
}
