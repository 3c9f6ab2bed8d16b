//! One attempt to link to a peer: reaches it, opens the link, and carries the session.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Notify;
use tokio::time::Instant;
use zmesh_core::core::Input;
use zmesh_core::dialing::{Attempt, Route, Target, pad};
use zmesh_core::mesh::Instance;
use zmesh_core::wire::Head;

use super::error::LinkError;
use super::relay::{self, Port};
use super::session::Link;
use super::timing::{CONNECT_TIMEOUT, OPEN_TIMEOUT, SELF_TEST_ROUND_TRIPS, open_timeout, within};
use crate::driver::{Driver, Handle, Side};
use crate::keys::PublicKey;
use crate::metrics::shortage;
use crate::report::EventKind;
use crate::zmtp::greeting::SIGNATURE_BYTES;
use crate::zmtp::handshake::{self, HandshakeError};

/// Lets an attempt take its next step.
#[derive(Default)]
pub(super) struct Signal {
    pub(super) next_step: Notify,
    pub(super) tries_plain: Cell<bool>,
}

/// What the attempts for one peer share.
pub(super) struct Peer {
    target: Target,
    /// The last address at which the peer has answered, so that a new link needs no DNS.
    last: Cell<Option<SocketAddr>>,
    /// Whether the last direct attempt has failed. If so, the name is looked up again.
    needs_lookup: Cell<bool>,
    /// Whether a failure was logged since the last link came up.
    is_logged: Cell<bool>,
}

impl Peer {
    pub(super) fn new(target: Target) -> Self {
        Self {
            target,
            last: Cell::default(),
            needs_lookup: Cell::default(),
            is_logged: Cell::default(),
        }
    }

    pub(super) fn is(&self, target: &Target) -> bool {
        self.target == *target
    }

    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let look_up = async { Ok(lookup_host(&self.target.address).await?.collect()) };
        let Some(last) = self.last.get() else {
            return look_up.await;
        };
        if self.needs_lookup.get()
            && let Ok(found) = within(OPEN_TIMEOUT, look_up).await
        {
            return Ok(found);
        }
        Ok(vec![last])
    }
}

/// Runs an attempt, and reports the outcome of each step.
pub(super) async fn run(driver: Rc<Driver>, attempt: Attempt, peer: Rc<Peer>, signal: Rc<Signal>) {
    let is_direct = attempt.route() == Route::Direct;
    let error = match open(&driver, attempt, &peer, &signal).await {
        Ok((link, handle)) => run_link(&driver, attempt, &peer.target, link, &handle).await,
        Err(error) => {
            if is_direct {
                peer.needs_lookup.set(true);
            }
            error
        }
    };
    driver.dial(|it, now| it.handle_failed(attempt, error.failure(), now));

    let Target { name, address, .. } = &peer.target;
    if let LinkError::Io(error) = &error
        && shortage::is_shortage(error)
    {
        shortage::report(&driver.metrics, "dial", error);
    } else if !is_direct {
        tracing::debug!(peer = name, %error, "no link through a relay");
    } else if !peer.is_logged.get() {
        peer.is_logged.set(true);
        tracing::info!(peer = name, address, %error, "direct link down, trying again");
    }
}

/// Connects and shakes hands. After each of the two steps, waits until the dialing state machine
/// lets the attempt continue. Then registers the link with the driver.
async fn open<'a>(
    driver: &'a Driver,
    attempt: Attempt,
    peer: &Peer,
    signal: &Signal,
) -> Result<(Link<'a>, Rc<Handle>), LinkError> {
    let is_direct = attempt.route() == Route::Direct;
    let addresses = if is_direct {
        peer.addresses().await?
    } else {
        Vec::new()
    };
    let start = Instant::now();
    let stream = within(
        reach_timeout(driver, attempt),
        connect_and_await_peer(driver, attempt, &addresses),
    )
    .await?;
    let limit = open_timeout(start.elapsed());
    let address = if is_direct {
        stream.peer_addr().ok()
    } else {
        None
    };
    driver.dial(|it, now| it.handle_reached(attempt, now));
    signal.next_step.notified().await;

    let opened = shake_hands(
        driver,
        attempt,
        &peer.target,
        stream,
        signal.tries_plain.get(),
    );
    let (link, key) = within(limit, opened).await?;
    driver.dial(|it, now| it.handle_opened(attempt, now));
    signal.next_step.notified().await;

    if is_direct {
        peer.last.set(address);
        peer.needs_lookup.set(false);
        peer.is_logged.set(false);
    }
    let handle = driver.add_link(attempt.peer(), Side::Dialed, key);
    handle.address.set(address);
    Ok((link, handle))
}

/// How long an attempt may take to reach its peer. A self-test crosses the line to its relay in
/// both legs, so it gets extra round trips, and does not fail on a slow line.
fn reach_timeout(driver: &Driver, attempt: Attempt) -> Duration {
    let is_self_test = attempt.peer() == driver.me.instance;
    if is_self_test
        && let Some(relay) = attempt.route().relay()
        && let Some(rtt) = driver.link_rtts().remove(&relay)
    {
        return CONNECT_TIMEOUT + rtt * SELF_TEST_ROUND_TRIPS;
    }
    CONNECT_TIMEOUT
}

/// Connects, and waits for the peer's first byte. An accepting node speaks first, so this tests the
/// whole path, even through a proxy or a relay.
async fn connect_and_await_peer(
    driver: &Driver,
    attempt: Attempt,
    direct: &[SocketAddr],
) -> Result<TcpStream, LinkError> {
    let stream = match attempt.route() {
        Route::Direct => TcpStream::connect(direct).await?,
        Route::Through(relay) => {
            let relay = driver.access(relay).ok_or(LinkError::Closed)?;
            let connected = relay::connect(relay, attempt.peer(), Port::Link).await;
            connected.map_err(|error| match error {
                HandshakeError::Refused(why) => LinkError::Declined(why),
                HandshakeError::Io(error) => error.into(),
                error => error.into(),
            })?
        }
    };
    super::socket::configure(&stream)?;
    match stream.peek(&mut [0]).await? {
        0 => Err(HandshakeError::Closed("it is full, or a proxy cannot reach it").into()),
        _ => Ok(stream),
    }
}

/// Performs the TLS or ZMTP handshake, and exchanges hellos. Returns the link and, with TLS, the
/// peer's key.
async fn shake_hands<'a>(
    driver: &'a Driver,
    attempt: Attempt,
    target: &Target,
    mut stream: TcpStream,
    tries_plain: bool,
) -> Result<(Link<'a>, Option<PublicKey>), LinkError> {
    let guard = Arc::clone(&driver.guards.borrow());
    let mut is_plain = tries_plain && guard.takes_plain_nodes();
    let keys = guard.next_keys(&mut is_plain);
    let packet_bytes = super::socket::packet_bytes(&stream);
    let (mut link, key) = match guard.link_tls() {
        Some(tls) if keys.is_some() => {
            handshake::read_signature(&mut stream, &mut [0; SIGNATURE_BYTES]).await?;
            let secured = tls.connect(stream).await.map_err(explain_tls)?;
            let key = Some(secured.key);
            (Link::over_tls(driver, secured), key)
        }
        _ => {
            let (_, cipher) = handshake::connect(&mut stream, "DEALER", keys).await?;
            (Link::new(driver, stream, cipher), None)
        }
    };

    // Raise the limits now, because the peer's hello may arrive together with further messages.
    link.trust();
    link.pad_hello(packet_bytes);
    let own = Head::Hello(attempt.route().announce(pad(link.hello())));
    link.send_head(&own).await?;

    let hello = match link.read_head().await? {
        Head::Hello(hello) => hello,
        Head::Refused { reason } => return Err(LinkError::Refused(reason)),
        _ => return Err(LinkError::NoHello),
    };
    let instance = link
        .check(&hello, attempt.route())
        .map_err(LinkError::Refused)?;
    if instance != attempt.peer() {
        return Err(LinkError::OtherProcess(target.name.clone()));
    }
    link.allow_compression(instance);
    Ok((link, key))
}

/// Explains a failed TLS handshake. A node without a key closes the connection, which must not
/// count as a sign that the node is dead.
fn explain_tls(error: io::Error) -> LinkError {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match error.kind() {
        BrokenPipe | ConnectionReset | UnexpectedEof => {
            HandshakeError::Closed("it uses no key").into()
        }
        _ => LinkError::of_tls(error),
    }
}

/// Announces that the link is up, and runs it. Returns why it has ended.
async fn run_link(
    driver: &Driver,
    attempt: Attempt,
    target: &Target,
    mut link: Link<'_>,
    handle: &Rc<Handle>,
) -> LinkError {
    let peer = attempt.peer();
    driver.handle(Input::LinkUp(peer));
    let mut text = format!("link to {} at {} is up", target.name, target.address);
    let relay = driver.read_dialing(|dialing| {
        let relay = dialing.target(attempt.route().relay()?)?;
        Some(relay.name.clone())
    });
    if let Some(relay) = &relay {
        text += &format!(", relayed by {relay}");
    }
    let field = relay.map(|it| ("relay", it));
    driver
        .events
        .emit(EventKind::LinkUp, &target.name, &text, field.as_slice());

    let mut down = LinkDownGuard {
        driver,
        peer,
        target,
        why: None,
    };

    let ended = link.run(peer, Side::Dialed, handle).await;
    down.why = Some(ended.to_string());
    ended
}

/// Reports the end of a link when dropped, so that the report is also made if the link's task is
/// aborted.
struct LinkDownGuard<'a> {
    driver: &'a Driver,
    peer: Instance,
    target: &'a Target,
    why: Option<String>,
}

impl Drop for LinkDownGuard<'_> {
    fn drop(&mut self) {
        self.driver.forget_link(self.peer, Side::Dialed);
        self.driver.handle(Input::LinkDown(self.peer));
        let is_member = self
            .driver
            .read_dialing(|it| it.target(self.peer).is_some());
        let otherwise = if is_member {
            "this node has closed it"
        } else {
            "the peer has left or is dead"
        };
        let why = self.why.take().unwrap_or_else(|| otherwise.into());
        let Target { name, address, .. } = self.target;
        let text = format!("link to {name} at {address} is down: {why}");
        let fields = [("why", why)];
        let events = &self.driver.events;
        events.emit(EventKind::LinkDown, name, &text, &fields);
    }
}
