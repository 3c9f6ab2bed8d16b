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

use self::ahead::ReadAhead;
use self::alarm::Alarm;
use self::lifecycle::{encode_subscription, profile, report_disconnected};
use self::pongs::PAUSED_PONG_EVERY;
use super::adapter::{Export, Import};
use super::listener::Established;
use crate::driver::frame_limits;
use crate::driver::web::WebProtocol;
use crate::driver::{ClientInfo, Driver, EndpointState, Handle, Reservation};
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
    ahead: ReadAhead<'a>,
    reservation: Reservation<'a>,
    /// Whether the client exceeds a budget of the core.
    is_throttled: bool,
    /// Whether the client is within all budgets, so that the node may read from it.
    is_read: bool,
    /// See [`Established::successor`].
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
pub(super) async fn run(driver: &Driver, established: Established) -> CloseReason {
    let id = driver.next_client();
    let connection = driver.open_connection(id, profile(&established));
    let remote = established.remote;
    let peer = established.peer;
    let endpoint = established.endpoint;
    let config = endpoint.as_ref().map(|it| &it.config);
    tracing::debug!(%peer, socket_type = remote.socket_type, "client connected");
    driver.metrics.connection_opened(&remote.socket_type);

    let (web, rule) = established.web.unzip();
    let info = ClientInfo {
        handle: Rc::default(),
        connection: Rc::new(connection.into()),
        peer,
        endpoint: endpoint.clone(),
        kind: established.kind,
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

    let pipe = Pipe::lenient(
        established.stream,
        established.cipher,
        limits_of(driver, &info.kind),
    );
    let pipe = pipe.within(&driver.sealed);
    let mut session = Session::new(driver, id, &info, pipe, remote.answers_pings);
    session.successor = established.successor;
    if !remote.identity.is_empty() {
        session.identity = remote.identity;
    }
    driver.clients.borrow_mut().insert(session.id, info);
    session.register_with_core();
    if established.is_lossy {
        driver.handle(Input::ClientLossy(session.id));
    }

    if session.kind == ClientKind::Publisher {
        for prefix in config.map_or(vec![""], Endpoint::program_prefixes) {
            session
                .pipe
                .queue(encode_subscription(remote.minor, prefix));
        }
    }

    if let Some(endpoint) = &endpoint {
        endpoint.connections.update(|count| count + 1);
    }
    let reason = match session.serve().await {
        Ok(()) => session.close_reason(),
        Err(CloseReason::PeerClosed) if session.half_closed() => CloseReason::Leaving,
        Err(reason) => reason,
    };
    if let Some(endpoint) = &endpoint {
        endpoint.connections.update(|count| count - 1);
    }
    session.remember_prefixes();

    let is_by_client = reason == CloseReason::PeerClosed;
    // An error would only ask to close the connection, which is closed already.
    let _ = session.handle_input(connection::Input::Closed { is_by_client });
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
    /// Creates the session of a client whose handshake is complete. The core does not know the
    /// client until [`Self::register_with_core`] is called.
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
            import: endpoint.and_then(|it| Import::for_endpoint(&it.config)),
            export: endpoint.and_then(|endpoint| {
                let export = Export::for_endpoint(&endpoint.config)?;
                Some(export.with_former(endpoint.former.take()))
            }),
            handle: Rc::clone(&info.handle),
            pipe,
            limits: limits_of(driver, &info.kind),
            scanned: Scanned::default(),
            kind: info.kind.clone(),
            connection: Rc::clone(&info.connection),
            answered_at: None,
            ahead: ReadAhead::new(driver, answers_pings),
            reservation: Reservation::new(&driver.incomplete, info.rule.is_some()),
            is_throttled: false,
            is_read: true,
            successor: None,
            replies_before: None,
            contested: match endpoint {
                Some(endpoint) if info.kind == ClientKind::Publisher => {
                    endpoint.config.failover_key(&driver.me.host)
                }
                _ => None,
            },
            drained: true,
            is_scattered: false,
            has_subscribed: !info.kind.subscribes(),
            identity: format!("{:016x} {}", driver.me.instance.0, id.0).into_bytes(),
            responds_at: is_post.then(|| Instant::now() + POST_THROTTLE),
        }
    }

    /// Why the core closed the connection.
    fn close_reason(&self) -> CloseReason {
        if let Some(reason) = self.handle.refused.get() {
            return reason;
        }

        let has_moved = self.driver.read(|core| core.has_edge_moved(self.id));
        if has_moved || self.kind.only_replies() {
            CloseReason::Leaving
        } else if self.kind == ClientKind::Uplink {
            CloseReason::HeartbeatTimeout
        } else {
            CloseReason::SlowSubscriber
        }
    }

    /// Reads and writes messages until the connection ends. Returns `Ok` if the core closes it.
    async fn serve(&mut self) -> Result<(), CloseReason> {
        let mut alarm = Alarm::new();
        let mut pong_timer = interval(PAUSED_PONG_EVERY);
        let mut progress = interval(PROGRESS_EVERY);
        let driver = self.driver;
        let mut writes = 0;
        loop {
            self.is_throttled = !self.may_read();
            self.reservation.set_throttled(self.is_throttled);
            let fits = self.reservation.may_grow()?;
            self.is_read = !self.is_throttled && fits;

            let may_have_more = !self.fill_write_queue()?.is_exhausted;
            let is_written = self.pipe.write();
            if is_written.is_err() {
                self.read_rest().await?;
            }
            let is_written = is_written?;

            self.handle_input(connection::Input::Written)?;
            if is_written && may_have_more && self.fill_write_queue()?.has_messages {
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

            self.handle_input(connection::Input::Flushed)?;

            let may_read = self.is_read && self.connection.borrow().may_read();
            let deadline = self.connection.borrow().next_deadline();
            let handle = Rc::clone(&self.handle);
            let reads_ahead = !may_read && fits && self.ahead.is_reading();
            tokio::select! {
                ready = self.pipe.ready(may_read || reads_ahead) => {
                    let ready = ready?;
                    if ready.is_readable() || ready.is_read_closed() {
                        if may_read {
                            self.read().await?;
                        } else if reads_ahead {
                            self.read_ahead()?;
                        }
                    }
                }
                () = handle.wake.notified() => {}
                () = driver.incomplete.freed.notified(), if self.reservation.is_waiting() => {}
                _ = progress.tick(), if self.reservation.is_large() => {
                    self.reservation.check(may_read)?;
                }
                _ = pong_timer.tick(), if !self.is_read => self.answer_while_paused()?,
                () = alarm.sleep_until(deadline, driver) => {
                    self.handle_input(connection::Input::Timeout)?;
                }
            }
            if self.handle.closing.get() && !self.is_finishing() {
                return Ok(());
            }
        }
    }

    /// Whether the client is within its budgets for published messages and requests.
    fn may_read(&self) -> bool {
        let next_bytes = if self.kind == ClientKind::Publisher {
            self.ahead.next_bytes().or(self.reservation.need())
        } else {
            None
        };
        if !self.has_turn() {
            return false;
        }

        self.driver.ask(|core| match next_bytes {
            Some(bytes) => core.may_read(self.id) && core.router().has_room_for(bytes),
            None => core.may_read(self.id),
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
