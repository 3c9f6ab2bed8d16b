//! A client's ZMTP connection after the handshake: carries messages and subscriptions to and from
//! the core. A [`Connection`] decides what counts as delivered, and when the connection ends.

mod ahead;
mod alarm;
mod excess;
mod lifecycle;
mod machine;
mod pongs;
mod reading;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use zmesh_core::connection::{self, Connection};
use zmesh_core::core::{ClientKind, Input, UPLINK_LIMITS};
use zmesh_core::mesh::ClientId;

use self::ahead::Ahead;
use self::alarm::Alarm;
use self::lifecycle::{profile, report_disconnected, subscription};
use self::pongs::HELD_PONG_EVERY;
use super::adapter::{Export, Import};
use super::listener::Shaken;
use crate::driver::frame_limits;
use crate::driver::web::WebProtocol;
use crate::driver::{ClientInfo, Driver, EndpointState, Handle, Hold};
use crate::settings::Endpoint;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::FrameLimits;
use crate::zmtp::intake::Scanned;
use crate::zmtp::pipe::Pipe;
use crate::zmtp::stream::Peer;

/// How often a client with a large incomplete message is checked for progress.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// How long the response to a POST request can be held back. An HTTP client sends each message in a
/// new session, so delaying the response is the only way to throttle it.
const POST_THROTTLE: Duration = Duration::from_secs(30);

/// How many writes one connection may do before others get their turn.
const WRITES_PER_TURN: usize = 16;

struct Session<'a> {
    driver: &'a Driver,
    id: ClientId,
    peer: Peer,
    endpoint: Option<Rc<EndpointState>>,
    import: Option<Import>,
    export: Option<Export>,
    handle: Rc<Handle>,
    pipe: Pipe,
    limits: FrameLimits,
    scanned: Scanned,
    kind: ClientKind,
    connection: Rc<RefCell<Connection>>,
    /// When the client got its last PONG. Set only if the client numbers its PINGs.
    answered_at: Option<Instant>,
    ahead: Ahead<'a>,
    hold: Hold<'a>,
    /// Whether the client exceeds a budget of the core.
    is_throttled: bool,
    /// Whether the client is within all budgets, so that the node may read from it.
    is_read: bool,
    /// See [`Shaken::successor`].
    successor: Option<oneshot::Sender<()>>,
    /// How many messages a dialed ROUTER socket had sent when it got its last request.
    replies_before: Option<u64>,
    /// The address that the nodes compete for. Set for a publisher at an endpoint with `failover`.
    contested: Option<String>,
    /// Whether the last read emptied the socket.
    drained: bool,
    /// Whether the messages of the last read were spread over many ordered topics.
    is_scattered: bool,
    /// Whether the client has sent its first subscriptions. Until then it gets no messages, because
    /// one of these subscriptions may give it a name, and then another node may be the one to
    /// deliver.
    has_subscribed: bool,
    /// The routing id of the client's socket, or a generated unique id if the socket has none.
    identity: Vec<u8>,
    /// Set for a POST request: the time until which the response is held back while the client is
    /// throttled.
    responds_at: Option<Instant>,
}

/// Serves a client until its connection ends. Returns the reason.
pub(super) async fn run(driver: &Driver, shaken: Shaken) -> CloseReason {
    let id = driver.next_client();
    let connection = driver.open_connection(id, profile(&shaken));
    let remote = shaken.remote;
    let peer = shaken.peer;
    let endpoint = shaken.endpoint;
    let config = endpoint.as_ref().map(|it| &it.config);
    tracing::debug!(%peer, socket_type = remote.socket_type, "client connected");
    driver.metrics.connection_opened(&remote.socket_type);

    let (web, rule) = shaken.web.unzip();
    let info = ClientInfo {
        handle: Rc::default(),
        connection: Rc::new(connection.into()),
        peer,
        endpoint: endpoint.clone(),
        kind: shaken.kind,
        socket_type: remote.socket_type,
        program: remote.program,
        zmtp_minor: remote.minor,
        since: driver.now(),
        web,
        rule: rule.unwrap_or_else(|| driver.guards.borrow().rule_at(remote.key.as_ref(), config)),
        key: remote.key,
        server_key: remote.server_key,
        denied: BTreeMap::new(),
        wildcards: Vec::new(),
    };

    let pipe = Pipe::lenient(shaken.stream, shaken.cipher, limits_of(driver, &info.kind));
    let pipe = pipe.within(&driver.sealed);
    let mut session = Session::new(driver, id, &info, pipe, remote.answers_pings);
    session.successor = shaken.successor;
    if !remote.identity.is_empty() {
        session.identity = remote.identity;
    }
    driver.clients.borrow_mut().insert(session.id, info);
    session.enter();
    if shaken.is_lossy {
        driver.handle(Input::ClientLossy(session.id));
    }

    if session.kind == ClientKind::Publisher {
        for prefix in config.map_or(vec![""], Endpoint::program_prefixes) {
            session.pipe.queue(subscription(remote.minor, prefix));
        }
    }

    let connections = endpoint.as_ref().map(|it| &it.connections);
    connections.inspect(|it| it.set(it.get() + 1));
    let reason = match session.serve().await {
        Ok(()) => session.asked_to_close(),
        Err(CloseReason::PeerClosed) if session.half_closed() => CloseReason::Leaving,
        Err(reason) => reason,
    };
    connections.inspect(|it| it.set(it.get() - 1));
    session.remember_prefixes();

    let is_by_client = reason == CloseReason::PeerClosed;
    // An error would only ask to close the connection, which is closed already.
    let _ = session.tell(connection::Input::Closed { is_by_client });
    if reason == CloseReason::Leaving && driver.read(|core| core.services().asks(session.id)) {
        session.report_unanswered();
    }

    // The id has changed if a stopped worker was replaced.
    let id = session.id;
    if session.kind == ClientKind::Subscriber {
        driver.end_subscriptions(id).await;
    }
    driver.clients.borrow_mut().remove(&id);
    driver.handle(Input::ClientClosed(id));
    report_disconnected(driver, peer, reason);
    reason
}

impl<'a> Session<'a> {
    fn new(
        driver: &'a Driver,
        id: ClientId,
        info: &ClientInfo,
        pipe: Pipe,
        answers_pings: bool,
    ) -> Self {
        let endpoint = info.endpoint.as_ref();
        let is_post = info
            .web
            .as_ref()
            .is_some_and(|it| it.protocol == WebProtocol::Post);
        Self {
            driver,
            id,
            peer: info.peer,
            endpoint: endpoint.cloned(),
            import: endpoint.and_then(|it| Import::of(&it.config)),
            export: endpoint.and_then(|it| Some(Export::of(&it.config)?.after(it.former.take()))),
            handle: Rc::clone(&info.handle),
            pipe,
            limits: limits_of(driver, &info.kind),
            scanned: Scanned::default(),
            kind: info.kind.clone(),
            connection: Rc::clone(&info.connection),
            answered_at: None,
            ahead: Ahead::new(driver, answers_pings),
            hold: Hold::new(&driver.incomplete, info.rule.is_some()),
            is_throttled: false,
            is_read: true,
            successor: None,
            replies_before: None,
            contested: endpoint
                .filter(|_| info.kind == ClientKind::Publisher)
                .and_then(|it| it.config.contested(&driver.me.host)),
            drained: true,
            is_scattered: false,
            has_subscribed: !info.kind.subscribes(),
            identity: format!("{:016x} {}", driver.me.instance.0, id.0).into_bytes(),
            responds_at: is_post.then(|| Instant::now() + POST_THROTTLE),
        }
    }

    /// Why the core closed the connection.
    fn asked_to_close(&self) -> CloseReason {
        let refused = self.handle.refused.get();
        let has_moved = self.driver.read(|core| core.has_edge_moved(self.id));
        refused.unwrap_or(match has_moved || self.kind.only_replies() {
            true => CloseReason::Leaving,
            false if self.kind == ClientKind::Uplink => CloseReason::HeartbeatTimeout,
            false => CloseReason::SlowSubscriber,
        })
    }

    /// Reads and writes messages until the connection ends. Returns `Ok` if the core closes it.
    async fn serve(&mut self) -> Result<(), CloseReason> {
        let mut alarm = Alarm::new();
        let mut held = interval(HELD_PONG_EVERY);
        let mut progress = interval(PROGRESS_EVERY);
        let driver = self.driver;
        let mut writes = 0;
        loop {
            self.is_throttled = !self.may_read();
            self.hold.set_throttled(self.is_throttled);
            let fits = self.hold.may_grow()?;
            self.is_read = !self.is_throttled && fits;

            let may_have_more = !self.fill()?.is_all;
            let is_written = self.pipe.write();
            if is_written.is_err() {
                self.read_rest().await?;
            }
            let is_written = is_written?;

            self.tell(connection::Input::Written)?;
            if is_written && may_have_more && self.fill()?.is_any {
                writes += 1;
                if writes % WRITES_PER_TURN == 0 {
                    tokio::task::yield_now().await;
                }
                continue;
            }
            if !self.is_throttled && self.take_ahead()? {
                tokio::task::yield_now().await;
                continue;
            }

            self.tell(connection::Input::Flushed)?;

            let may_read = self.is_read && self.connection.borrow().may_read();
            let deadline = self.connection.borrow().next_deadline();
            let handle = Rc::clone(&self.handle);
            let reads_ahead = !may_read && fits && self.ahead.is_reading();
            tokio::select! {
                ready = self.pipe.ready(may_read || reads_ahead) => {
                    let ready = ready?;
                    if ready.is_readable() || ready.is_read_closed() {
                        match (may_read, reads_ahead) {
                            (true, _) => self.read().await?,
                            (false, true) => self.read_ahead()?,
                            (false, false) => {}
                        }
                    }
                }
                () = handle.wake.notified() => {}
                () = driver.incomplete.freed.notified(), if self.hold.is_waiting() => {}
                _ = progress.tick(), if self.hold.is_large() => self.hold.check(may_read)?,
                _ = held.tick(), if !self.is_read => self.answer_held()?,
                () = alarm.until(deadline, driver) => self.tell(connection::Input::Timeout)?,
            }
            if self.handle.closing.get() && !self.is_finishing() {
                return Ok(());
            }
        }
    }

    /// Whether the client is within its budgets for published messages and requests.
    fn may_read(&self) -> bool {
        let need = self
            .ahead
            .next_bytes()
            .or(self.hold.need())
            .filter(|_| self.kind == ClientKind::Publisher);
        self.has_turn()
            && self.driver.ask(|core| {
                core.may_read(self.id) && need.is_none_or(|it| core.router().has_room_for(it))
            })
    }
}

fn limits_of(driver: &Driver, kind: &ClientKind) -> FrameLimits {
    match kind {
        ClientKind::Uplink => UPLINK_LIMITS,
        _ => frame_limits(&driver.limits),
    }
}

/// Creates a timer that does not catch up on missed ticks.
fn interval(every: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + every, every);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
